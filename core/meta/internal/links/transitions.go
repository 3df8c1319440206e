package links

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Package linkrole decides the roles of linked tables. This file runs its transitions, and stores their results.

// RemoteID implements linkrole.Cluster.
func (e *edit) RemoteID(name string) uint8 { return RemoteID(e.remotes, name) }

// Session implements linkrole.Cluster.
func (e *edit) Session(link string) *linkrole.Session { return e.tx.Leases.Session(link) }

// rolesOf returns the state machine of a table, with the changes so far.
func (e *edit) rolesOf(table int32) *linkrole.Table {
	t := e.tx.Monitor.RolesOf(table)
	if changed, ok := e.roles[table]; ok {
		t.Links = changed
	}
	t.Cluster = e
	t.Now = e.tx.now
	t.NextSyncID = e.nextNumber
	return t
}

// addTransitions adds the results of a table's transitions to the edit.
func (e *edit) addTransitions(table int32, t *linkrole.Table) {
	if len(t.Changes) == 0 && slices.Equal(t.Links, e.rolesOf(table).Links) {
		return
	}
	for _, k := range t.Links {
		e.links[k.Name] = k
	}
	e.roles[table] = t.Links
	e.changedTables[table] = true
	e.changes = append(e.changes, t.Changes...)
}

// run adds the result of a transition on one link to the edit.
func (e *edit) run(name string, step Transition) error {
	k, err := e.tx.LinkNamed(name)
	if err != nil {
		return err
	}
	t := e.rolesOf(k.TableID)
	if err := step(t, name); errors.Is(err, linkrole.ErrFinishing) {
		return fmt.Errorf("%w: %s. If it cannot, apply the link with mode: fresh", err, e.tx.Monitor.Waits(k))
	} else if err != nil {
		return err
	}
	e.addTransitions(k.TableID, t)
	return nil
}

// Transition stages the results of one transition on each of some links, or nothing.
func (tx *Tx) Transition(step Transition, names ...string) error {
	e := tx.editLinks()
	for _, name := range names {
		if err := e.run(name, step); err != nil {
			return err
		}
	}
	return e.finish(false)
}

// MoveToken runs one step of a switchover. A link of the pair is drained only if the pair allows a handover.
func (tx *Tx) MoveToken(name string, q *admin.TurnQuery) error {
	return tx.Transition(func(t *linkrole.Table, link string) error {
		// TurnLeaving asks this end to refuse writes (drain). A job also sends it to take over a
		// drain that has begun, in order to finish or undo that. Refusing it then would leave no
		// writer.
		if k := t.Named(link); q.Turn == admin.TurnLeaving && !k.IsDraining() && k == tx.PairLink(k.TableID) {
			if err := tx.Pair.MayHandOver(tx.PairWatch.Peer.Catalog); err != nil {
				return err
			}
		}
		return t.MoveToken(link, q)
	}, name)
}

// UpgradeRoles corrects the tables that an earlier release has left with two writers, as many as fit into a write. It
// reports whether it has staged anything. Once nothing is left, or the edit is refused, this leader does not look again.
func (tx *Tx) UpgradeRoles() bool {
	if tx.rolesUpgraded {
		return false
	}
	e := tx.editLinks()
	for _, id := range tx.tableIDs() {
		if t := e.rolesOf(id); len(e.changes) < PerWrite {
			t.Upgrade(tx.Tables[id])
			e.addTransitions(id, t)
		}
	}
	tx.rolesUpgraded = len(e.changes) == 0 || e.finish(false) != nil
	return !tx.rolesUpgraded
}
