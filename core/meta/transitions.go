package meta

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Package linkrole decides the roles of linked tables. This file runs its transitions, and stores their results.

// RemoteID implements linkrole.Cluster.
func (e *linkEdit) RemoteID(name string) uint8 { return links.RemoteID(e.remotes, name) }

// Session implements linkrole.Cluster.
func (e *linkEdit) Session(link string) *linkrole.Session { return e.tx.l.links.Leases.Session(link) }

// rolesOf returns the state machine of a table, with the changes so far.
func (e *linkEdit) rolesOf(table int32) *linkrole.Table {
	t := e.tx.l.links.Monitor.RolesOf(table)
	if changed, ok := e.roles[table]; ok {
		t.Links = changed
	}
	t.Cluster = e
	t.Now = e.tx.now
	t.NextSyncID = e.number
	return t
}

// adopt adds the results of a table's transitions to the edit.
func (e *linkEdit) adopt(table int32, t *linkrole.Table) {
	if len(t.Changes) == 0 && slices.Equal(t.Links, e.rolesOf(table).Links) {
		return
	}
	for _, k := range t.Links {
		e.links[k.Name] = k
	}
	e.roles[table] = t.Links
	e.touched[table] = true
	e.changes = append(e.changes, t.Changes...)
}

func (e *linkEdit) run(name string, step links.Transition) outcome {
	k, out := e.tx.state().linkNamed(name)
	if !out.ok() {
		return out
	}
	t := e.rolesOf(k.TableID)
	if err := step(t, name); errors.Is(err, linkrole.ErrFinishing) {
		return refusedBy(fmt.Errorf("%w: %s. If it cannot, apply the link with mode: fresh", err, e.tx.l.links.Monitor.Waits(k)))
	} else if err != nil {
		return refusedBy(err)
	}
	e.adopt(k.TableID, t)
	return done
}

// transition stages the results of one transition on each of some links, or nothing.
func (tx *tx) transition(step links.Transition, names ...string) outcome {
	e := tx.editLinks()
	for _, name := range names {
		if out := e.run(name, step); !out.ok() {
			return out
		}
	}
	return e.finish(false)
}

// refusedBy converts an error of package linkrole.
func refusedBy(err error) outcome {
	if errors.Is(err, linkrole.ErrInvalid) {
		return failed(wire.ErrInvalidParameters, "%v", err)
	}
	return failed(wire.ErrInvalidState, "%v", err)
}

// onLink serves a route whose body is the argument of a transition.
func onLink[Q any](a api, route routes.Route[Q, none], step func(t *linkrole.Table, link string, q *Q) error) {
	change(a, route, func(tx *tx, r *http.Request, q Q) (none, outcome) {
		return nil, tx.transition(func(t *linkrole.Table, link string) error { return step(t, link, &q) }, r.PathValue("link"))
	})
}

func apiTurn(tx *tx, r *http.Request, q admin.TurnQuery) (none, outcome) {
	return nil, tx.transition(func(t *linkrole.Table, link string) error {
		// A drain that has begun is exempt, because only the run that takes it over can undo it.
		if k := t.Named(link); q.Turn == admin.TurnLeaving && !k.IsDraining() && k == tx.state().PairLink(k.TableID) {
			if err := tx.state().Pair.MayHandOver(tx.l.pairWatch.peer.Catalog); err != nil {
				return err
			}
		}
		return t.MoveToken(link, &q)
	}, r.PathValue("link"))
}

// roleChanged records the transitions that no operator has asked for as events.
func (tx *tx) roleChanged(old, k *link) {
	if k.TwoWritersUnix > old.TwoWritersUnix {
		tx.event("link", k.Name, "two-writers", []string{k.Table}, "table %s had TWO WRITERS until now: an earlier release let this standby "+
			"accept writes beside cluster %s. Compare the copies with pegasus link verify", k.Table, k.Remote)
	}
	if k.ThirdFailover != nil && k.ThirdFailover != old.ThirdFailover {
		tx.event("link", k.Name, "follows", []string{k.Table}, "link %s stops until the failback: cluster %s has taken over from %s",
			k.Name, k.ThirdFailover.By, k.Remote)
	}
	if k.NeedsFailback() && !old.NeedsFailback() {
		tx.l.log.Warn("another cluster took a table over while this one was unreachable: run pegasus site failback --link LINK, which rolls back "+
			"writes that were not replicated", "link", k.Name, "cluster", k.Remote)
	}
}

// upgradeRoles corrects the tables that an earlier release has left with two writers. It reports whether
// it has staged anything.
func (l *leading) upgradeRoles(tx *tx) bool {
	if l.rolesUpgraded {
		return false
	}
	e := tx.editLinks()
	for _, id := range l.state.tableIDs() {
		if t := e.rolesOf(id); len(e.changes) < linksPerWrite {
			t.Upgrade(l.state.tables[id])
			e.adopt(id, t)
		}
	}
	l.rolesUpgraded = len(e.changes) == 0 || !e.finish(false).ok()
	return !l.rolesUpgraded
}
