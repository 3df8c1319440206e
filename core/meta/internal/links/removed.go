package links

import (
	"encoding/json"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file remembers removed links. Applying one again is no new decision to remove rows, and
// continues its failover (linkrole.R5).

// removedLinks returns Env.RemovedLinks with the changes so far. The caller must not change it.
func (e *edit) removedLinks() []admin.RemovedLink {
	if e.removed != nil {
		return e.removed
	}
	return e.tx.RemovedLinks()
}

// remember records a link that is being removed. The oldest records without an open failover make room.
func (e *edit) remember(k *Link) {
	r := admin.RemovedLink{Table: k.Table, TableID: k.TableID, Remote: k.Remote, Config: json.RawMessage("{}"), Failover: k.OpenFailover()}
	if r.Failover != nil && e.tx.Pair.Maintains(&k.LinkPart) {
		r.Failover.Link = k.Name
	}
	if k.Inbound != nil {
		r.Config = k.Inbound.Config
	} else if r.Failover == nil {
		return
	}
	list := slices.DeleteFunc(slices.Clone(e.removedLinks()), func(o admin.RemovedLink) bool { return o.Table == r.Table && o.Remote == r.Remote })
	excess := len(list) + 1 - admin.MaxRemovedLinks
	e.removed = append(slices.DeleteFunc(list, func(o admin.RemovedLink) bool {
		if o.Failover != nil && e.table(o.TableID) != nil {
			return false
		}
		excess--
		return excess >= 0
	}), r)
}

// openFailover returns the failover with which a table's last link to a cluster was removed, or nil.
func (e *edit) openFailover(t *metaapi.Table, remote string) *admin.OpenFailover {
	if r := admin.FailedOverLink(e.removedLinks(), t.ID, remote); r != nil && t.Linked {
		return r.Failover
	}
	return nil
}

// forgetFailovers drops the open failovers that new links have continued or ended.
func (e *edit) forgetFailovers() {
	for _, c := range e.changes {
		if k := e.links[c.Name]; c.Kind == "link" && c.Action == "add" && admin.FailedOverLink(e.removedLinks(), k.TableID, k.Remote) != nil {
			e.removed = slices.Clone(e.removedLinks())
			admin.FailedOverLink(e.removed, k.TableID, k.Remote).Failover = nil
		}
	}
}

// openIdentities lets the remotes that have no link yet be any cluster again.
func (e *edit) openIdentities() {
	linked := e.tx.LinkedRemotes()
	for name, r := range e.remotes {
		if linked[name] != nil {
			continue
		}
		delete(e.tx.sightings, name)
		if len(r.Identity.Former) > 0 && !r.Identity.Open {
			opened := *r
			opened.Identity.Open = true
			e.remotes[name] = &opened
		}
	}
}
