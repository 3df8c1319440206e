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
	// Origin is the id of a third cluster that has written those rows. While the target has a link from
	// that cluster, only a decision on that link affects them.
	Origin uint8 `json:"origin,omitempty"`
	// Seed and CreatedUnix are those of the target's link Link, when that was first read.
	Seed        int64 `json:"seed,omitempty"`
	CreatedUnix int64 `json:"created_unix,omitempty"`
}

func (t *Table) unresolve(k *Link, u admin.Unresolved, origin uint8) {
	t.edit(k.Name, "unresolved", u.Why).Unresolved = &Unresolved{Unresolved: u, SinceMicros: t.Now.UnixMicro(), Origin: origin}
}

// AwaitsDecision reports whether Table.ReadPeer needs the other cluster's link with its details.
func (k *Link) AwaitsDecision() bool { return k.Unresolved != nil && k.Unresolved.There }

// readDecision ends an Unresolved once the other cluster has carried out a newer decision.
func (t *Table) readDecision(k *Link, there *admin.Link, far []*admin.Link) {
	if !k.AwaitsDecision() {
		return
	}
	u := *k.Unresolved
	if i := slices.IndexFunc(far, func(f *admin.Link) bool { return f.RemoteID == u.Origin && f.Inbound != nil }); i >= 0 {
		there = far[i]
	}
	if u.Link != there.Name || u.CreatedUnix != there.Created.Unix() {
		if u.Link != "" { // a decision on another link does not count
			u.SinceMicros = t.Now.UnixMicro()
		}
		u.Link, u.CreatedUnix, u.Seed = there.Name, there.Created.Unix(), there.Seed
		t.put(*k).Unresolved = &u
	} else if runs(there) && t.decided(k, there) {
		t.edit(k.Name, "resolve", "at cluster "+k.Remote).Unresolved = nil
	}
}

func (t *Table) decided(k *Link, there *admin.Link) bool {
	u, history := k.Unresolved, there.DecidedFor
	if there.Name != k.Name { // only the origin may read the decision, and an older one does not
		origin := t.with(u.Origin)
		return there.Seed != u.Seed && (origin == nil || t.older(origin) || t.peer(origin).Role != "" && !t.peer(origin).AwaitsDecision)
	}
	since := func(p admin.PartitionHistory) bool { return p.Timestamp.Time().UnixMicro() > u.SinceMicros } // both are this cluster's clocks
	return history != nil && (slices.ContainsFunc(history.Partitions, since) || history.Incarnation == admin.Unconfirmed && there.Seed != u.Seed)
}

// failedBack is for the older targets of a cluster that has ended the failback of the cluster of returned.
func (t *Table) failedBack(returned *Link) {
	for _, k := range t.Links {
		if k.Remote != returned.Remote && k.Stream != nil && t.older(k) {
			t.unresolve(k, admin.Unresolved{There: true, Why: rollbackOf(returned)}, t.RemoteID(returned.Remote))
		}
	}
}

// rolledBack is for the targets that will not hear of this cluster's rollback from the cluster of successor.
func (t *Table) rolledBack(successor *Link) {
	why := "a failback with cluster " + successor.Remote + " has rolled writes back"
	for _, k := range t.Links {
		switch {
		case k.Remote == successor.Remote || k.Stream == nil:
		case t.older(k):
			t.unresolve(k, admin.Unresolved{There: true, Why: why}, 0)
		case t.older(successor) || !names(k.Peer.Partners, t.RemoteID(successor.Remote)):
			t.resyncPeer(k, PeerResync{Why: why})
		}
	}
}
