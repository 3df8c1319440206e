package linkrole

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R4 where the peer's PeerState cannot tell it to resync: after a link was removed here, or because the peer
// is of release 0.3.0 or earlier. The control plane then lists the peer's links every few seconds (ApplyPeerLinks):
//
//	PeerResync  once                                            effect
//	new         the peer answers                                with RemovedWriters: this end resyncs from the peer
//	waiting     the rows here are final, and the peer is idle   it is Due
//	Due         the peer's sync id is still PeerSyncID          the control plane asks the peer to resync
//	Due         the peer's resync has ended                     it ends; with RemovedWriters, this end resyncs again

// PeerResync is a resync that the peer of a link needs, and would not start by itself.
type PeerResync struct {
	Reason string `json:"why"`
	// RemovedWriters has the ids of the writers whose links were removed here. The two ends may have different parts
	// of their last writes, so this end resyncs too, before and after the peer.
	RemovedWriters []int `json:"removed,omitempty"`
	// FirstResyncBegun is set once the first of those has begun. It needs an answer of the peer: a
	// resync from a lost cluster would keep a failover from applying its backlog.
	FirstResyncBegun bool `json:"fetched,omitempty"`
	// Failbacks is added to RelayedFailbacks at the end.
	Failbacks map[uint8]int64 `json:"relay,omitempty"`
	// Due is set once the peer's resync may begin.
	Due bool `json:"due,omitempty"`
	// PeerSyncID is the peer's SyncID at that time. Any other shows that the resync has begun.
	PeerSyncID int64 `json:"after,omitempty"`
	// Repeat says that the peer is of an older release, and still applied a removed writer when the resync became due.
	// The resyncs are repeated once it has stopped.
	Repeat bool `json:"again,omitempty"`
}

// isPending reports whether the two copies may differ for now. p may be nil. The wait for a repetition does not count.
func (p *PeerResync) isPending() bool { return p != nil && (p.Due || !p.Repeat) }

// requirePeerResync gives a link a PeerResync. One that is under way starts again, and keeps its removed writers and failbacks.
func (t *Table) requirePeerResync(k *Link, p PeerResync) {
	if old := k.PeerResync; old != nil {
		p.RemovedWriters = slices.Concat(old.RemovedWriters, p.RemovedWriters)
		p.Failbacks = merged(old.Failbacks, p.Failbacks)
	}
	t.edit(k.Name, "resync peer", p.Reason).PeerResync = &p
}

// merged returns a new map with the entries of both. Those of newer win.
func merged(old, newer map[uint8]int64) map[uint8]int64 {
	all := map[uint8]int64{}
	maps.Copy(all, old)
	maps.Copy(all, newer)
	return all
}

// exchangeLastWrites follows the removal of a link from a writer. This cluster and the peers of its other links may
// have different parts of that writer's last writes, so they resync from each other. A one-way link cannot carry
// its target's rows back, and so may need an operator's decision.
func (t *Table) exchangeLastWrites(removed *Link) {
	hadWrites := t.receivesFromWriter(removed) || removed.PeerIsLost()
	stillReceives := t.receivingFrom(removed.Remote) != nil // by another link with that writer
	if !hadWrites || stillReceives {
		return
	}
	writerID := t.RemoteID(removed.Remote)
	reason := "the link with cluster " + removed.Remote + " was removed"
	for _, k := range t.Links {
		// A peer that receives neither from here nor from the removed writer, like another source
		// of a fan-in, is not meant to have that writer's rows.
		if k.Remote == removed.Remote || !k.publishes() && !t.peersMayBeLinked(k, removed) {
			continue
		}
		// The read-only target of a one-way link may keep rows that it cannot send back. A newer
		// peer records that itself, but an older one would not notice.
		isReadOnlyTarget := !k.publishes() && !t.Writer()
		peerIsOlderTarget := !k.receives() && t.peerMayBeOlder(k)
		if isReadOnlyTarget || peerIsOlderTarget {
			t.addUnresolved(k, admin.Unresolved{There: !k.receives(), Unlinked: true, Why: reason}, writerID)
		}
		// After a failover, the survivors resync by themselves (third.go). That does not happen
		// with an older peer or without a failover, and may not once the failover's link is
		// removed.
		failoverIsUnreconciled := removed.HasFencedPeer() && k.needsReconciling(removed.FailoverID)
		if t.peerMayBeOlder(k) || t.receivesFromWriter(removed) || failoverIsUnreconciled {
			t.Session(k.Name).linkRemovedAt = t.Now
			t.requirePeerResync(k, PeerResync{Reason: reason, RemovedWriters: []int{int(writerID)}})
		}
	}
}

// peersMayBeLinked is false only if the peers of two links have both reported that they have no link with each other.
func (t *Table) peersMayBeLinked(a, b *Link) bool {
	unknown := a.PeerFacts == nil || b.PeerFacts == nil || b.PeerIsLost()
	return unknown || t.peerIsLinkedWith(a, b.Remote) || t.peerIsLinkedWith(b, a.Remote)
}

// receivesFromWriter reports whether k brings the rows of a cluster that may accept writes, and no failover has stopped it.
func (t *Table) receivesFromWriter(k *Link) bool {
	report := t.Session(k.Name).answer.Link // if this end holds a token, only that tells an active-active peer from a standby
	return k.receives() && !k.PeerIsLost() && (!k.HoldsToken() || report == nil || report.Role == admin.RoleWriter)
}

// NeedsPeerLinks reports whether the control plane must list the peer's links for ApplyPeerLinks.
func (t *Table) NeedsPeerLinks(k *Link) bool {
	return t.peerMayBeOlder(k) || k.PeerResync != nil || k.Unresolved != nil
}

// PeerLinks is what the control plane has read of the links of the peer's copy of the table.
type PeerLinks struct {
	Links []*admin.Link
	// Resolved has, by link, the id of the last resync in which all partitions carried out a decision.
	Resolved map[string]int64
}

func (l PeerLinks) find(is func(*admin.Link) bool) *admin.Link {
	if i := slices.IndexFunc(l.Links, is); i >= 0 {
		return l.Links[i]
	}
	return nil
}

func (l PeerLinks) named(name string) *admin.Link {
	return l.find(func(k *admin.Link) bool { return k.Name == name })
}

// ApplyPeerLinks makes the transitions that follow from the peer's links of the table. It returns why the peer
// must be asked to resync the link now, or "". The cases follow the table above; the API calls a sync id Seed.
func (t *Table) ApplyPeerLinks(name string, peer PeerLinks) (resyncReason string) {
	t.endResolved(t.Named(name), peer)
	t.resyncAfterOlderFailback(t.Named(name), peer)
	k, peerEnd := t.Named(name), peer.named(name)
	if k.PeerResync == nil || peerEnd == nil {
		return ""
	}
	p := *k.PeerResync
	// An older peer reports no TableRole, and does not resync by itself once it has removed its own link with the writer.
	appliesRemovedWriter := peerEnd.TableRole == nil && peer.find(func(other *admin.Link) bool {
		return other.Inbound != nil && !other.PeerIsLost() && slices.Contains(p.RemovedWriters, int(other.RemoteID))
	}) != nil
	peerReceives := peerEnd.Inbound != nil
	switch {
	case len(p.RemovedWriters) > 0 && !p.FirstResyncBegun:
		p.FirstResyncBegun = true
		t.put(*k).PeerResync = &p
		t.resyncFrom(k.Remote, p.Reason)
	case !p.Due && (p.Repeat && appliesRemovedWriter || t.rowsMayStillChange(k)):
		// Wait: rows may still change at the peer or here, and a resync now would miss those
		// changes.
	case !p.Due && peerReceives && !isRunning(peerEnd):
		// Wait: the peer's current resync may carry out an operator's decision, which a new request
		// would cancel.
	case !p.Due:
		p.Due = true
		p.PeerSyncID = peerEnd.Seed
		p.Repeat = appliesRemovedWriter
		t.edit(name, "resync peer", "it is due").PeerResync = &p
	case peerReceives && peerEnd.Seed == p.PeerSyncID:
		return p.Reason // the peer's sync id is unchanged, so it has not got the request yet
	case !peerReceives || isRunning(peerEnd):
		// The peer needs no resync, or has finished it. In the latter case its partition leaders
		// have a recent descriptor, and so apply no link that the peer has removed.
		t.endPeerResync(name, p)
	}
	return ""
}

// rowsMayStillChange reports whether it is too early for the PeerResync of k: a failback may still roll rows back
// here, or nodes may still apply a removed link, of which they report nothing.
func (t *Table) rowsMayStillChange(k *Link) bool {
	removesRolledBackRows := func(other *Link) bool {
		return k.PeerResync.Failbacks[t.RemoteID(other.Remote)] != 0 && t.isSyncing(other)
	}
	if t.any(t.mayBeRollingBack) || t.any(removesRolledBackRows) {
		return true
	}
	justRemoved := t.Now.Before(t.Session(k.Name).linkRemovedAt.Add(answerLifetime))
	return justRemoved || t.MayApplyRemovedLink != nil && t.MayApplyRemovedLink()
}

// endPeerResync follows the end of the peer's resync p.
func (t *Table) endPeerResync(name string, p PeerResync) {
	k := t.edit(name, "resync peer", "it has ended")
	k.RelayedFailbacks = merged(k.RelayedFailbacks, p.Failbacks)
	k.PeerResync = nil
	if p.Repeat {
		p.Due = false
		k.PeerResync = &p
	}
	if len(p.RemovedWriters) > 0 {
		t.resyncFrom(k.Remote, "it may have more writes of a removed cluster")
	}
}

func (t *Table) isSyncing(k *Link) bool { return t.Syncing != nil && t.Syncing(k) }

// mayBeRollingBack reports whether this cluster has begun a failback on link k, and has not seen
// that the peer has lifted its fence, which ends the failback. Only a fresh answer without a Fence
// shows that. A cluster that holds the token again is not rolling back either.
func (t *Table) mayBeRollingBack(k *Link) bool {
	s := t.Session(k.Name)
	return k.FailbackID != 0 && !k.HoldsToken() && (s.askedAt.IsZero() || !s.answerIsFresh() || s.answer.Fence != nil)
}

// isRunning reports whether every partition of a link's target has ended its latest resync, and applies the stream.
func isRunning(k *admin.Link) bool { return k.In.All(metaapi.LinkRunning) }

// resyncAfterOlderFailback resyncs from a peer of an older release once that peer has rolled writes
// back in a failback with a third cluster. No stream carries a rollback, so this cluster would keep
// those writes. It waits until the peer's link with the third cluster runs again, because the
// rollback has then ended.
func (t *Table) resyncAfterOlderFailback(k *Link, peer PeerLinks) {
	var failbackID int64
	for _, other := range peer.Links {
		if other.RemoteID != t.ID && other.TableRole == nil && isRunning(other) { // an older release has no TableRole
			failbackID = max(failbackID, other.Yield) // the API's word for FailbackID
		}
	}
	if k.receives() && failbackID > k.HandledPeerFailbackID {
		t.edit(k.Name, "hear", "cluster "+k.Remote+" has failed back").HandledPeerFailbackID = failbackID
		t.resyncFrom(k.Remote, "its failback has rolled writes back")
	}
}
