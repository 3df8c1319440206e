package linkrole

import (
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Unresolved says that the target of a link may have rows that its source lacks, and that no resync removes.
// A read-only copy cannot send the last writes of a lost cluster back, and release 0.3.0 keeps overwrites and
// deletes that were rolled back. It lasts until an operator has decided at that target.
type Unresolved struct {
	admin.Unresolved
	SinceMicros int64 `json:"since_micros"`
	// Seed is the other cluster's sync number when it was first read since.
	Seed *int64 `json:"seed,omitempty"`
}

func (t *Table) unresolve(k *Link, u admin.Unresolved) {
	t.edit(k.Name, "unresolved", u.Why).Unresolved = &Unresolved{Unresolved: u, SinceMicros: t.Now.UnixMicro()}
}

// AwaitsDecision reports whether Table.ReadPeer needs the other cluster's link with its details.
func (k *Link) AwaitsDecision() bool { return k.Unresolved != nil && k.Unresolved.There }

// readDecision ends an Unresolved once the other cluster has carried out a newer decision.
func (t *Table) readDecision(k *Link, there *admin.Link) {
	if !k.AwaitsDecision() {
		return
	}
	u, decided := *k.Unresolved, there.DecidedFor
	since := func(p admin.PartitionHistory) bool { return p.Timestamp.Time().UnixMicro() > u.SinceMicros } // both are this cluster's clocks
	switch {
	case u.Seed == nil:
		u.Seed = &there.Seed
		t.put(*k).Unresolved = &u
	case decided == nil || !runs(there):
	case slices.ContainsFunc(decided.Partitions, since), decided.Incarnation == admin.Unconfirmed && there.Seed != *u.Seed:
		t.edit(k.Name, "resolve", "at cluster "+k.Remote).Unresolved = nil
	}
}

// failedBack is for the older targets of a cluster that has ended the failback of the cluster of returned.
func (t *Table) failedBack(returned *Link) {
	for _, k := range t.Links {
		if k.Remote != returned.Remote && k.Stream != nil && t.older(k) {
			t.unresolve(k, admin.Unresolved{There: true, Why: rollbackOf(returned)})
		}
	}
}

// rolledBack is for the targets that will not hear of this cluster's rollback from the cluster of successor.
func (t *Table) rolledBack(successor *Link) {
	why := "a failback with cluster " + successor.Remote + " has rolled writes back"
	for _, k := range t.Links {
		switch {
		case k.Remote == successor.Remote || k.Stream == nil:
		case t.older(k) && t.older(successor): // else the successor reports it
			t.unresolve(k, admin.Unresolved{There: true, Why: why})
		case !t.older(k) && (t.older(successor) || !names(k.Peer.Partners, t.RemoteID(successor.Remote))):
			t.resyncPeer(k, PeerResync{Why: why})
		}
	}
}
