package meta

import "github.com/pegasuskv/pegasus/core/meta/metaapi"

// reconcileDropped takes a dropped table one step towards its removal.
func (l *leading) reconcileDropped(tx *tx, t *metaapi.Table) { l.expireTable(tx, t) }
