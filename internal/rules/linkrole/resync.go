package linkrole

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// The target's nodes run a sync whenever SyncID is above that of their last one. A sync removes rows that its
// source has lost only by a decision, and only while the source continues the history in DecidedFor.
//
//	event                       SyncID  decision
//	the link is added           new     that of on_existing, if Decide stores one
//	Resync; a fence is lifted   new     a Resolution lapses
//	Resolve                     new     the Resolution, for this sync only
//	RollBack                    same    the failback, whose history the nodes have yet to Bind
//	Bind                        same    DecidedFor gets the history that the nodes have found
//
// To bind a decision is to store the source's present history with it.

// Resync is the initial sync or resync that the target of a link needs. See metaapi.Inbound.
type Resync struct {
	// SyncID identifies the latest sync that was requested. It only grows.
	SyncID int64 `json:"seed,omitempty"`
	// FirstSyncID identifies the link's initial sync. Lower ids belong to earlier links of that name.
	FirstSyncID int64 `json:"first_seed,omitempty"`
	// Resolution is an operator's decision to keep or to discard the rows that the source has lost.
	Resolution metaapi.Resolution `json:"resolution,omitempty"`
	// ResolutionSyncID identifies the only resync for which Resolution is valid.
	ResolutionSyncID int64 `json:"resolution_seed,omitempty"`
	// DecidedFor is the state of the source for which the newest decision to remove rows here was
	// made: a discard, a failback, or on_existing: replace. If the source is rebuilt or rolled back
	// afterwards, the sync stops, instead of removing rows that the operator expected the source to
	// have. It has four forms:
	//
	// A complete history has the source table's incarnation, and each partition's last log entry.
	//
	// nil means that there is no decision, or that its history was not read yet. The first sync
	// that would remove rows reads the history, and stores it by Table.Bind.
	//
	// An incarnation without partitions names only the table. Bind adds the partitions.
	//
	// The incarnation admin.Unconfirmed matches no table, and so lets no decision remove rows. It
	// is stored if the operator keeps the rows, or if on_existing is not confirmed for them.
	DecidedFor *admin.SourceHistory `json:"decided_for,omitempty"`
}

// currentResolution returns the decision that the link's latest resync carries out, or "".
func (r *Resync) currentResolution() metaapi.Resolution {
	if r.ResolutionSyncID != r.SyncID {
		return ""
	}
	return r.Resolution
}

// Resync requests an operator's resync of a link, in addition to its normal stream. That also
// clears the warning about two earlier writers (TwoWritersUnix).
func (t *Table) Resync(name string, q *admin.Because) error {
	if k := t.Named(name); !k.receives() {
		return notATarget(k)
	}
	k := t.edit(name, "seed", Attribution(q.By, q.Why))
	k.SyncID = t.NextSyncID()
	k.TwoWritersUnix = 0
	return nil
}

// resyncFrom requests a resync of the link that receives from a cluster, unless there is none or that cluster is lost.
func (t *Table) resyncFrom(remote, reason string) {
	if k := t.receivingFrom(remote); k != nil && !k.PeerIsLost() {
		t.edit(k.Name, "seed", reason).SyncID = t.NextSyncID()
	}
}

// Resolve requests one resync that carries out an operator's decision about rows that the source has lost.
func (t *Table) Resolve(name string, q *admin.Resolve) error {
	switch old := t.Named(name); {
	case q.Resolution != metaapi.ResolveKeep && q.Resolution != metaapi.ResolveDiscard:
		return invalidf("resolution %q: want keep or discard", q.Resolution)
	case !old.receives():
		return notATarget(old)
	case q.Resolution == metaapi.ResolveDiscard && old.HoldsToken() && t.Writer():
		return fmt.Errorf("link %q: this cluster accepts writes, so its rows cannot be discarded", name)
	}
	k := t.edit(name, "resolve", string(q.Resolution)+", "+Attribution(q.By, q.Why))
	k.SyncID = t.NextSyncID()
	k.TwoWritersUnix = 0
	k.Resolution, k.ResolutionSyncID = q.Resolution, k.SyncID
	k.DecidedFor = q.DecidedFor
	if q.Resolution == metaapi.ResolveKeep { // no history matches this one, which withdraws on_existing and a failback too
		k.DecidedFor = &admin.SourceHistory{Incarnation: admin.Unconfirmed}
	}
	if !k.publishes() { // a PeerResync would only end in a resync here, which would cancel the decision
		k.PeerResync = nil
	}
	// End any wait for a failback, which keeps this end from applying the source. A source that has
	// lost its state has forgotten its failover, and would never ask for the failback.
	k.PeerFailoverID = min(k.PeerFailoverID, k.FailbackID)
	return nil
}

// Decide stores the source's history for which on_existing lets an added or changed link replace rows.
func (t *Table) Decide(name string, history admin.SourceHistory) {
	k := t.put(*t.Named(name))
	k.DecidedFor = &history
	if k.currentResolution() == metaapi.ResolveDiscard {
		k.Resolution = "" // it was made for another history
	}
}

// Bind stores the source's history for a decision that has none yet, or only an incarnation. Nodes
// request that before they remove a row. A complete history is never replaced. Nor is a decision
// that names another table or is Unconfirmed, which must stop the sync.
func (t *Table) Bind(name string, q *admin.Bind) error {
	switch k := t.Named(name); {
	case q.History.Incarnation == "" || len(q.History.Partitions) == 0:
		return invalidf("the history needs an incarnation and partitions")
	case q.Seed != k.SyncID: // Seed is the API's word for the sync id
		return fmt.Errorf("link %q is at resync number %d, but the request is for number %d", name, k.SyncID, q.Seed)
	case k.DecidedFor == nil || len(k.DecidedFor.Partitions) == 0 && k.DecidedFor.Incarnation == q.History.Incarnation:
		t.put(*k).DecidedFor = &q.History
	}
	return nil
}
