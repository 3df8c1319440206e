package linkrole

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R4 where the other cluster of a link hears nothing: of a removed link, or, if it is of release
// 0.3.0 or earlier, of any third cluster. The control plane lists that cluster's links, and asks it to resync.

// PeerResync is a resync that the other cluster of a link needs, and would not start by itself.
type PeerResync struct {
	Reason string `json:"why"`
	// Removed has the ids of the writers whose links were removed here. This cluster then resyncs after the other.
	RemovedWriters []int `json:"removed,omitempty"`
	// Fetched is set once it has also begun a resync that does not wait for the other's. That needs an answer: a
	// resync from a lost cluster would keep a failover from applying its backlog.
	FirstResyncBegun bool `json:"fetched,omitempty"`
	// Relay is added to State.Relayed at the end.
	Failbacks map[uint8]int64 `json:"relay,omitempty"`
	// Due is set once the resync may begin. Its number differs from After.
	Due        bool  `json:"due,omitempty"`
	PeerSyncID int64 `json:"after,omitempty"`
	// Again says that the other cluster is older, and still applied such a writer when the resync became due.
	// The resyncs are repeated once it has stopped.
	Repeat bool `json:"again,omitempty"`
}

// pending reports whether the copies may differ for now.
func (p *PeerResync) pending() bool { return p != nil && (p.Due || !p.Repeat) }

// resyncPeer adds a reason for such a resync, which begins again.
func (t *Table) resyncPeer(k *Link, p PeerResync) {
	if old := k.PeerResync; old != nil {
		p.RemovedWriters, p.Failbacks = slices.Concat(old.RemovedWriters, p.RemovedWriters), union(old.Failbacks, p.Failbacks)
	}
	t.edit(k.Name, "resync peer", p.Reason).PeerResync = &p
}

func union(old, newer map[uint8]int64) map[uint8]int64 {
	all := map[uint8]int64{}
	maps.Copy(all, old)
	maps.Copy(all, newer)
	return all
}

// drop exchanges the last writes of the cluster of a removed link with the other clusters.
func (t *Table) drop(removed *Link) {
	if !t.appliesWriter(removed) && !removed.PeerIsLost() || t.from(removed.Remote) != nil {
		return
	}
	id, why := t.RemoteID(removed.Remote), "the link with cluster "+removed.Remote+" was removed"
	for _, k := range t.Links {
		if k.Remote == removed.Remote || k.Stream == nil && !t.mayBeLinked(k, removed) {
			continue
		}
		if k.Stream == nil && !t.Writer() || k.Inbound == nil && t.older(k) {
			t.unresolve(k, admin.Unresolved{There: k.Inbound == nil, Unlinked: true, Why: why}, id)
		}
		if t.older(k) || t.appliesWriter(removed) || removed.HasFencedPeer() && unreconciled(k, removed.FailoverID) {
			t.Session(k.Name).dropped = t.Now
			t.resyncPeer(k, PeerResync{Reason: why, RemovedWriters: []int{int(id)}})
		}
	}
}

// mayBeLinked is false for two sources that are known to be independent.
func (t *Table) mayBeLinked(a, b *Link) bool {
	return a.PeerFacts == nil || b.PeerFacts == nil || b.PeerIsLost() || names(a.PeerFacts.Partners, t.RemoteID(b.Remote)) || names(b.PeerFacts.Partners, t.RemoteID(a.Remote))
}

// appliesWriter reports whether k brings the rows of a cluster that may accept writes, and no failover has stopped it.
func (t *Table) appliesWriter(k *Link) bool {
	heard := t.Session(k.Name).heard.Link // only its last answer tells an active-active peer from a standby
	return k.Inbound != nil && !k.PeerIsLost() && (!k.HoldsToken() || heard == nil || heard.Role == admin.RoleWriter)
}

// dropping reports whether nodes may still apply a removed link, of which they report nothing.
func (t *Table) dropping(s *Session) bool {
	return t.Now.Before(s.dropped.Add(hearsay)) || t.MayApplyRemovedLink != nil && t.MayApplyRemovedLink()
}

// NeedsPeerLinks reports whether the control plane must list the other cluster's links for ReadPeer.
func (t *Table) NeedsPeerLinks(k *Link) bool {
	return t.older(k) || k.PeerResync != nil || k.Unresolved != nil
}

// older reports whether the other cluster of k may be of release 0.3.0 or earlier. One that was upgraded can be rolled
// back until it has cluster version 4.
func (t *Table) older(k *Link) bool {
	s := t.Session(k.Name)
	return k.PeerFacts == nil || !k.PeerFacts.Version4 && s.heard.Link == nil
}

// PeerLinks is what the control plane has read of another cluster's copy of the table.
type PeerLinks struct {
	Links []*admin.Link
	// Resolved has, by link, the number of the last resync in which all partitions carried out a decision.
	Resolved map[string]int64
}

func (l PeerLinks) named(name string) *admin.Link {
	if i := slices.IndexFunc(l.Links, func(k *admin.Link) bool { return k.Name == name }); i >= 0 {
		return l.Links[i]
	}
	return nil
}

// ApplyPeerLinks makes the transitions that follow from the other cluster's links of the table, which are read
// every few seconds. It returns why that cluster must be asked to resync the link now, or "".
func (t *Table) ApplyPeerLinks(name string, far PeerLinks) (resync string) {
	t.readDecisions(t.Named(name), far)
	t.readRollbacks(t.Named(name), far.Links)
	k, there := t.Named(name), far.named(name)
	if k.PeerResync == nil || there == nil {
		return ""
	}
	p := *k.PeerResync
	applies := there.TableRole == nil && slices.ContainsFunc(far.Links, func(f *admin.Link) bool {
		return f.Inbound != nil && !f.PeerIsLost() && slices.Contains(p.RemovedWriters, int(f.RemoteID))
	})
	removing := func(o *Link) bool { return p.Failbacks[t.RemoteID(o.Remote)] != 0 && t.syncing(o) }
	switch {
	case len(p.RemovedWriters) > 0 && !p.FirstResyncBegun:
		p.FirstResyncBegun = true
		t.put(*k).PeerResync = &p
		t.resyncFrom(k.Remote, p.Reason)
	case !p.Due && (p.Repeat && applies || t.any(t.rollsBack) || t.any(removing) || t.dropping(t.Session(name))):
	case !p.Due && there.Inbound != nil && !runs(there): // a request would cancel an operator's decision there
	case !p.Due:
		p.Due, p.PeerSyncID, p.Repeat = true, there.Seed, applies
		t.edit(name, "resync peer", "it is due").PeerResync = &p
	case there.Inbound != nil && there.Seed == p.PeerSyncID:
		return p.Reason
	case there.Inbound == nil || runs(there): // so its leaders have heard of its removals too
		k = t.edit(name, "resync peer", "it has ended")
		k.RelayedFailbacks = union(k.RelayedFailbacks, p.Failbacks)
		if k.PeerResync, p.Due = nil, false; p.Repeat {
			k.PeerResync = &p
		}
		if len(p.RemovedWriters) > 0 {
			t.resyncFrom(k.Remote, "it may have more writes of a removed cluster")
		}
	}
	return ""
}

func (t *Table) syncing(k *Link) bool { return t.Syncing != nil && t.Syncing(k) }

// rollsBack reports whether the other cluster of k may have yet to lift its fence, which ends a failback.
func (t *Table) rollsBack(k *Link) bool {
	s := t.Session(k.Name)
	return k.FailbackID != 0 && !k.HoldsToken() && (s.asked.IsZero() || s.asked.Before(s.changed) || s.heard.Fence != nil)
}

// runs reports whether every partition of a link has ended its latest resync.
func runs(k *admin.Link) bool { return k.In.All(metaapi.LinkRunning) }

// readRollbacks resyncs from an older cluster after its failback with a third one.
func (t *Table) readRollbacks(k *Link, far []*admin.Link) {
	var newest int64
	for _, f := range far {
		if f.RemoteID != t.ID && f.TableRole == nil && runs(f) {
			newest = max(newest, f.Yield)
		}
	}
	if k.Inbound != nil && newest > k.OlderPeerFailbackID {
		t.edit(k.Name, "hear", "cluster "+k.Remote+" has failed back").OlderPeerFailbackID = newest
		t.resyncFrom(k.Remote, "its failback has rolled writes back")
	}
}
