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

// rememberRemoved records a link that is being removed, if it has received rows or has an open failover, which is one
// without a failback. The oldest records make room, except those with an open failover of a table that still exists.
func (e *edit) rememberRemoved(k *Link) {
	r := admin.RemovedLink{Table: k.Table, TableID: k.TableID, Remote: k.Remote, Config: json.RawMessage("{}"), Failover: k.OpenFailover()}
	if r.Failover != nil && e.tx.Pair.Maintains(&k.LinkPart) { // a pair's lost cluster is still told of the failover
		r.Failover.Link = k.Name
	}
	if k.Inbound != nil {
		r.Config = k.Inbound.Config
	} else if r.Failover == nil { // it has neither received rows nor failed over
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

// openFailover returns the failover with which a table's last link to a cluster was removed, or nil. An operator's
// unlinking of the table ends that failover.
func (e *edit) openFailover(t *metaapi.Table, remote string) *admin.OpenFailover {
	if r := admin.FailedOverLink(e.removedLinks(), t.ID, remote); r != nil && t.Linked {
		return r.Failover
	}
	return nil
}

// forgetFailoversOfReaddedLinks drops the open failovers of removed links, which new links have continued or ended.
func (e *edit) forgetFailoversOfReaddedLinks() {
	for _, c := range e.changes {
		if k := e.links[c.Name]; c.Kind == "link" && c.Action == "add" && admin.FailedOverLink(e.removedLinks(), k.TableID, k.Remote) != nil {
			e.removed = slices.Clone(e.removedLinks())
			admin.FailedOverLink(e.removed, k.TableID, k.Remote).Failover = nil
		}
	}
}

// openIdentities lets the remotes that have no link yet be any cluster again, even a Former one that was replaced.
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
