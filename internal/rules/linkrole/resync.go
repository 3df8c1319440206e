package linkrole

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Pause pauses this cluster's part of a link, or resumes it if by is "".
func (t *Table) Pause(name, by string) {
	switch paused := t.Named(name).Paused != ""; {
	case !paused && by != "":
		k := t.edit(name, "pause", by)
		k.Paused, k.PausedUnix = by, t.Now.Unix()
	case paused && by == "":
		k := t.edit(name, "resume", "")
		k.Paused, k.PausedUnix = "", 0
	}
}

// Resync requests a resync of a link, in addition to its normal stream.
func (t *Table) Resync(name string, q *admin.Because) error {
	if k := t.Named(name); k.Inbound == nil {
		return notATarget(k)
	}
	k := t.edit(name, "seed", Attribution(q.By, q.Why))
	k.SyncID, k.TwoWritersUnix = t.NextSyncID(), 0
	return nil
}

// Resolve requests one resync that carries out an operator's decision about rows that the source has lost.
func (t *Table) Resolve(name string, q *admin.Resolve) error {
	switch old := t.Named(name); {
	case q.Resolution != metaapi.ResolveKeep && q.Resolution != metaapi.ResolveDiscard:
		return invalidf("resolution %q: want keep or discard", q.Resolution)
	case old.Inbound == nil:
		return notATarget(old)
	case q.Resolution == metaapi.ResolveDiscard && old.HoldsToken() && t.Writer():
		return fmt.Errorf("link %q: this cluster accepts writes, so its rows cannot be discarded", name)
	}
	k := t.edit(name, "resolve", string(q.Resolution)+", "+Attribution(q.By, q.Why))
	k.SyncID, k.TwoWritersUnix = t.NextSyncID(), 0
	k.Resolution, k.ResolutionSyncID, k.DecidedFor = q.Resolution, k.SyncID, q.DecidedFor
	if q.Resolution == metaapi.ResolveKeep { // it also withdraws on_existing and a failback
		k.DecidedFor = &admin.SourceHistory{Incarnation: admin.Unconfirmed}
	}
	if k.Stream == nil { // all that is left of it is a resync here, which would cancel the decision
		k.PeerResync = nil
	}
	k.PeerFailoverID = min(k.PeerFailoverID, k.FailbackID) // a source that has forgotten its failover never asks for the failback
	return nil
}

// Decide stores the source history for which an added or changed link may replace rows.
func (t *Table) Decide(name string, history admin.SourceHistory) {
	k := t.put(*t.Named(name))
	if k.DecidedFor = &history; k.resolution() == metaapi.ResolveDiscard {
		k.Resolution = "" // it was made for another history
	}
}

// Bind completes the source history of a decision. Nodes request that before they remove a row.
func (t *Table) Bind(name string, q *admin.Bind) error {
	switch k := t.Named(name); {
	case q.History.Incarnation == "" || len(q.History.Partitions) == 0:
		return invalidf("the history needs an incarnation and partitions")
	case q.Seed != k.SyncID:
		return fmt.Errorf("link %q is at resync number %d, but the request is for number %d", name, k.SyncID, q.Seed)
	case k.DecidedFor == nil || len(k.DecidedFor.Partitions) == 0 && k.DecidedFor.Incarnation == q.History.Incarnation:
		t.put(*k).DecidedFor = &q.History
	}
	return nil
}
