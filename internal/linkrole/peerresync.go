package linkrole

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// A cluster of release 0.3.0 or earlier says nothing of third clusters, and hears nothing of them. This file
// keeps R4 with such a peer, from the list of its links, and with one that is not linked with the new writer.

// PeerResync is a resync that the other cluster of a link needs, and would not start by itself.
type PeerResync struct {
	Why string `json:"why"`
	// Removed lists the writers whose links were removed here. The resync waits until the other cluster has
	// stopped applying them too, and this cluster resyncs after it.
	Removed []admin.ClusterRef `json:"removed,omitempty"`
	// RolledBack is set after a failback. The resync waits for cluster version 4 there, because nodes of
	// earlier releases keep the overwrites and deletes that were rolled back.
	RolledBack bool `json:"rolled_back,omitempty"`
	// Due is set once the resync may begin. Its number differs from After.
	Due   bool  `json:"due,omitempty"`
	After int64 `json:"after,omitempty"`
}

// resyncPeer adds a reason for such a resync, which begins again.
func (t *Table) resyncPeer(k *Link, p PeerResync) {
	if old := k.PeerResync; old != nil {
		p.Removed, p.RolledBack = slices.Concat(old.Removed, p.Removed), p.RolledBack || old.RolledBack
	}
	t.edit(k.Name, "resync peer", p.Why).PeerResync = &p
}

func (k *Link) awaitsUpgrade() bool {
	return k.PeerResync.RolledBack && (k.Peer == nil || !k.Peer.Version4)
}

// resyncThirdSites is for the targets that will not hear of this cluster's rollback from the cluster of successor.
func (t *Table) resyncThirdSites(successor *Link) {
	for _, k := range t.Links {
		hears := !t.older(k) && !t.older(successor) && names(k.Peer.Partners, t.RemoteID(successor.Remote))
		if k.Remote != successor.Remote && k.Stream != nil && !hears {
			t.resyncPeer(k, PeerResync{Why: "a failback with cluster " + successor.Remote + " has rolled writes back", RolledBack: true})
		}
	}
}

// ReadsPeer reports whether the control plane must list the other cluster's links for ReadPeer.
func (t *Table) ReadsPeer(k *Link) bool { return t.older(k) || k.PeerResync != nil }

// older reports whether the other cluster of k may be of such a release. One that was upgraded can be rolled
// back until it has cluster version 4.
func (t *Table) older(k *Link) bool {
	s := t.Session(k.Name)
	return k.Peer == nil || !k.Peer.Version4 && s.heard.Link == nil
}

// ReadPeer makes the transitions that follow from the other cluster's links of the table, which are read
// every few seconds. It returns why that cluster must be asked to resync the link now, or "".
func (t *Table) ReadPeer(name string, far []*admin.Link) (resync string) {
	i := slices.IndexFunc(far, func(f *admin.Link) bool { return f.Name == name })
	if i < 0 {
		return ""
	}
	t.readRollbacks(t.Named(name), far)
	k, there := t.Named(name), far[i]
	switch p := k.PeerResync; {
	case p == nil || k.awaitsUpgrade():
	case !p.Due:
		applied := func(f *admin.Link) bool { return f.Inbound != nil && !f.RemoteLost() && t.removed(p, f.RemoteID) }
		if !slices.ContainsFunc(far, applied) && !t.any(t.rollsBack) && !t.dropping(t.Session(name)) {
			due := *p
			due.Due, due.After = true, there.Seed
			t.edit(name, "resync peer", "it is due").PeerResync = &due
		}
	case there.Inbound != nil && there.Seed == p.After:
		return p.Why
	case there.Inbound == nil || runs(there): // so its leaders have heard of its removals too
		if t.edit(name, "resync peer", "it has ended").PeerResync = nil; len(p.Removed) > 0 {
			t.resyncFrom(k.Remote, "it may have more writes of a removed cluster")
		}
	}
	return ""
}

// removed reports whether p waits for a writer that was not linked again since.
func (t *Table) removed(p *PeerResync, id uint8) bool {
	return names(p.Removed, id) && t.with(id) == nil
}

// rollsBack reports whether the other cluster of k may have yet to lift its fence, which ends a failback.
func (t *Table) rollsBack(k *Link) bool {
	s := t.Session(k.Name)
	return k.Yield != 0 && !k.Holds() && (s.asked.IsZero() || s.asked.Before(s.changed) || s.heard.Fence != nil)
}

// runs reports whether every partition of a link has ended its latest resync.
func runs(k *admin.Link) bool {
	return k.In != nil && len(k.In.States) == 1 && k.In.States[metaapi.LinkRunning] > 0
}

// readRollbacks resyncs from an older cluster after its failback with a third one.
func (t *Table) readRollbacks(k *Link, far []*admin.Link) {
	var newest int64
	for _, f := range far {
		if f.RemoteID != t.ID && f.TableRole == nil && runs(f) {
			newest = max(newest, f.Yield)
		}
	}
	if k.Inbound != nil && newest > k.PeerYield {
		t.edit(k.Name, "hear", "cluster "+k.Remote+" has failed back").PeerYield = newest
		t.resyncFrom(k.Remote, "its failback has rolled writes back")
	}
}

// peerResync describes a link's PeerResync.
func (t *Table) peerResync(k *Link) *admin.PeerResync {
	p := k.PeerResync
	if p == nil {
		return nil
	}
	out := &admin.PeerResync{Why: p.Why, AwaitsUpgrade: k.awaitsUpgrade()}
	for _, c := range p.Removed {
		if !p.Due && t.removed(p, c.ID) {
			out.Removed = append(out.Removed, c.Name)
		}
	}
	return out
}
