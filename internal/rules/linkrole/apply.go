package linkrole

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file applies the links file at one cluster. It keeps invariant R3 of doc.go: no edit may
// leave two writers under a strict fence. The two clusters apply a file at different times, so the
// peer may still have the old settings.
//
// A link's RoleMS is the length of its write lease, and 0 without a strict fence. Its ReadOnly is
// "" if the file gives this end the write token. In the peer's answer, Fence is set if the peer has
// fenced this cluster off, and Link is nil if the peer lacks the link. Link.Holds says that the
// peer has the token, and Link.Released that its failovers no longer rely on this end's strict
// fence.

// Edit describes an operator's request to change or remove links.
type Edit struct {
	Since   time.Time // when it arrived; older answers of peers prove nothing
	DryRun  bool      // no peer was asked to release its fence
	Applied []string  // the links of the file; others are left over from an earlier one
	// Override allows the changes that would be refused; see OverrideFlag. The caller asks the peers first.
	Override bool
	// SameSources says that a source with another name was only renamed.
	SameSources bool
	// Resume and DecidedFor are those of admin.LinkSet.
	Resume     map[string]bool
	DecidedFor map[string]admin.SourceHistory
}

// Apply adds a link, or changes its configuration. open is the OpenFailover of the table's last link with
// that cluster, which the caller then forgets. The caller ends the edit with EndEdit.
func (t *Table) Apply(part admin.LinkPart, table int32, open *admin.OpenFailover, e Edit) error {
	old := t.Named(part.Name)
	if old == nil {
		t.setUnlinkedFailover(part.Remote, 0) // the new link continues or ends a removed link's failover
		old = new(Link)
		if open != nil && e.resumes(&part, open) {
			old.State = stateAfter(open, t.Now)
		}
		old.CreatedUnix = t.Now.Unix()
	}
	k := t.put(Link{LinkPart: part, State: old.State})
	k.TableID, k.ChangedUnix = table, t.Now.Unix()
	k.LongestLeaseMS = max(k.LongestLeaseMS, k.RoleMS) // the peer may still hold a longer lease
	// A new target needs an initial sync.
	if k.receives() && !old.receives() {
		k.SyncID = t.NextSyncID()
		k.FirstSyncID = k.SyncID
	}
	// A new witness must hear from both clusters before it takes part (writelease.W2).
	if k.Witness != nil && old.LeaseTerms().Witness != k.Witness.ID {
		k.WitnessEnrolment = t.NextSyncID()
	}
	sameSource := k.receives() && old.receives() && old.Remote == k.Remote && (old.Inbound.Source == k.Inbound.Source || e.SameSources)
	if !sameSource { // the point, and any third cluster's failover, were about the former source
		k.Point, k.ReachedPointMicros = nil, 0
		k.ThirdFailover = nil
	}
	// An operator's decision to keep or discard rows was made for the former source and role. The
	// table may now have rows that the decision did not cover.
	if !sameSource || k.ReadOnly != old.ReadOnly {
		k.Resolution = ""
	}
	t.applyFence(old, k, e)
	if old.LeaseTerms() != k.LeaseTerms() {
		t.forgetFailoverOrder()
	}
	failoverIsUnfinished := old.HasFencedPeer() && !old.HoldsToken()
	if failoverIsUnfinished && old.receives() && !k.receives() {
		return fmt.Errorf("link %q: its failover is unfinished, and needs this cluster to be a target: first repeat pegasus site failover --link %[1]s", k.Name)
	}
	// After a failover, the peer applies nothing from here anyway, so the stream may be removed.
	isPromotedWriter := k.isPromoted() && t.Writer()
	if isPromotedWriter && !k.HasFencedPeer() && old.publishes() && !k.publishes() {
		return fmt.Errorf("link %q: this cluster accepts the table's writes, and would stop duplicating them: "+
			"first run pegasus site switch --link %s --to %s", k.Name, k.Name, old.Remote)
	}
	return nil
}

// applyFence follows a change of the configuration from old to k. A changed fence is in doubt until the peer
// confirms it (R2), and under a strict fence the token stays at the end that has it (R3).
func (t *Table) applyFence(old, k *Link, e Edit) {
	switch {
	case old.isStrict() && !k.isStrict():
		k.FenceDoubt = peerStillStrict
	case k.isStrict() && (!old.isStrict() || old.Remote != k.Remote || dropsWitness(old, k)):
		// The fence is new, or has a new peer, or the peer may still get leases from the dropped
		// witness. In each case, withholding leases is not yet known to stop the peer.
		k.FenceDoubt = peerNotStrict
		if !e.DryRun { // answers that were requested before now cannot confirm the fence
			t.Session(k.Name).changedAt = t.Now
		}
	}
	if k.Token == AwaitsFenceRemoval { // the new file decides again, below or in EndEdit
		k.Token, k.TokenReason = AsConfigured, ""
	}
	// If the file moved the token, both ends would hold it until the peer had applied the file too.
	if old.fenceIsReliedOn() && k.isStrict() && old.HoldsToken() != k.HoldsToken() {
		kept := Claimed
		if old.HoldsToken() {
			kept = Promoted
		}
		k.recordToken(kept, "the links file: under a strict fence, only a switchover moves the writes", t.Now)
	}
}

// forgetFailoverOrder forgets which targets have agreed to leave a failover to others (R2). Any change of a link's lease
// terms calls for that, because the target with a witness goes first (failsOverBefore).
func (t *Table) forgetFailoverOrder() {
	for _, k := range t.Links {
		// Defers lists the clusters to which the peer of k has agreed to leave a failover.
		if k.PeerFacts != nil && len(k.PeerFacts.Defers) > 0 {
			facts := *k.PeerFacts
			facts.Defers = nil
			t.put(*k).PeerFacts = &facts
		}
	}
}

func dropsWitness(old, k *Link) bool { return old.Witness != nil && k.Witness == nil }

// Remove removes this cluster's end of a link. The caller ends the edit with EndEdit.
func (t *Table) Remove(name string) {
	removed := t.Named(name)
	t.Links = t.without(name)
	wasLastWithPeer := t.linkWith(t.RemoteID(removed.Remote)) == nil
	if wasLastWithPeer && removed.HasFencedPeer() {
		t.setUnlinkedFailover(removed.Remote, removed.FailoverID)
	}
	t.exchangeLastWrites(removed)
	for _, k := range t.Links { // the peer can no longer report the end of its failovers
		if wasLastWithPeer && k.ThirdFailover != nil && k.ThirdFailover.By == removed.Remote {
			t.resumeFromPeer(t.edit(k.Name, "follow", "no more: link "+name+" is removed"))
		}
	}
}

// EndEdit checks that an edit, which began with the links before, cannot leave two writers under a strict fence (R3).
// It keeps this cluster read-only where it must wait for a peer, applies an override, and returns the refusals.
func (t *Table) EndEdit(before Links, e Edit) (refusals []*RiskError) {
	for _, old := range before {
		if !old.fenceIsReliedOn() {
			continue
		}
		k := t.Named(old.Name) // nil if the link with that peer is removed
		if k != nil && k.Remote != old.Remote {
			k = nil
		}
		becomesWritable := func() bool { return k != nil && before.blocksWrites(old) && !t.blocksWrites(k) }
		if becomesWritable() && !k.isStrict() {
			k = t.awaitFenceRemoval(k)
		}
		risk, awaitsPeer := t.riskOfEdit(old, k, e)
		// The file adds the opposite one-way link, and so opens this cluster, while the strict link
		// k of an earlier file still makes the peer the writer.
		if becomesWritable() && k.isStrict() && !slices.Contains(e.Applied, k.Name) {
			risk, awaitsPeer = "with a one-way link in each direction, this cluster would write beside "+k.Remote, false
		}
		// Removing a link that has kept this cluster from writing may open it. That includes a
		// writer whose peer has removed the link first: it gets no lease, and may have been
		// replaced. A peer that this cluster has fenced off is no risk.
		peer := t.Session(old.Name).answer
		wasBlocked := !before.Writer() || peer.Link == nil && !peer.isStrict()
		if risk == "" && k == nil && !old.HasFencedPeer() && wasBlocked {
			risk = t.riskOfOpening(old)
		}
		if risk != "" && e.Override {
			t.override(old, k, risk)
		} else if risk != "" {
			refusals = append(refusals, &RiskError{Link: old.Name, Risk: risk, AwaitsPeer: awaitsPeer})
		}
	}
	return refusals
}

// awaitFenceRemoval keeps this cluster from writing until the peer has dropped the strict fence too. It returns the changed link.
func (t *Table) awaitFenceRemoval(k *Link) *Link {
	reason := "read-only here until cluster " + k.Remote + " has dropped the strict fence too"
	k = t.edit(k.Name, "wait", reason)
	k.recordToken(AwaitsFenceRemoval, "the links file: "+reason, t.Now)
	return k
}

// openAfterFenceRemoval ends AwaitsFenceRemoval once the peer has the link without a strict fence.
// It does not after a failover by either end, which decides about the token itself. Nor does it if
// the peer has removed the link, because that peer has not agreed to a second writer.
func (t *Table) openAfterFenceRemoval(k *Link, peer PeerState) {
	if k.Token == AwaitsFenceRemoval && !k.hasFailedOver() && !peer.isStrict() && peer.Fence == nil && !k.peerHasRemoved(peer) {
		t.setToken(k.Name, AsConfigured, "", "cluster "+k.Remote+" has dropped the strict fence")
	}
}

// peerHasRemoved reports whether the peer once had the link, and now answers without it. Terms shows that the peer still
// knows this cluster, unlike a rebuilt one.
func (k *Link) peerHasRemoved(peer PeerState) bool {
	return k.PeerFacts != nil && peer.Link == nil && peer.Terms != nil && !peer.isStrict()
}

// override lets a risky change from old to k pass; k is nil if the link is removed. The operator vouches that
// the peer is stopped, so a weakened fence leaves no doubt.
func (t *Table) override(old, k *Link, risk string) {
	t.Changes = append(t.Changes, admin.LinkChange{Kind: "link", Name: old.Name, Action: "override", What: "risks TWO WRITERS: " + risk})
	// The fence is dropped, or a standby drops its witness. A stopped peer could never confirm
	// that.
	if k != nil && (!k.isStrict() || dropsWitness(old, k) && !k.HoldsToken()) {
		t.put(*k).FenceDoubt = noDoubt
	}
}

// riskOfOpening judges the removal of a link that has kept this cluster from writing. Both former ends may write only if
// no third cluster is still linked with both. A third cluster of an earlier release does not say, and so counts as linked.
func (t *Table) riskOfOpening(removed *Link) string {
	third := t.find(func(k *Link) bool { return k.PeerFacts == nil || t.peerIsLinkedWith(k, removed.Remote) })
	if third == nil || !t.Writer() || t.linkWith(t.RemoteID(removed.Remote)) != nil {
		return ""
	}
	return fmt.Sprintf("this cluster would accept writes beside %s, and both may be linked with %s; first remove the link between %[1]s and %[2]s, "+
		"or run pegasus link rm %[3]s here", removed.Remote, third.Remote, third.Name)
}

// riskOfEdit says why changing the strict link old to k could leave two writers, or returns "". k is nil if the link is
// removed. awaitsPeer says that a new answer of the peer may remove the risk.
func (t *Table) riskOfEdit(old, k *Link, e Edit) (risk string, awaitsPeer bool) {
	session, remote := t.Session(old.Name), "cluster "+old.Remote
	peer, removed := session.answer, k == nil
	// If neither end has the token or is about to get it, either may remove the link first.
	nobodyHolds := peer.Link != nil && !peer.Link.Holds && !mayWrite(peer.Link.Role) && peer.Fence == nil && !old.isHandingOver()
	// The peer must confirm (Released) that it no longer relies on the strict fence if this end
	// could then write without the peer's leases: it has the token, can regain it by undoing its
	// drain, has a witness, or has no link any more.
	peerMustRelease := old.HoldsToken() || old.IsDraining() || old.Witness != nil || removed
	switch {
	case !removed && k.isStrict() && (!dropsWitness(old, k) || old.HoldsToken()):
		// The fence stays. A writer that drops its witness only loses a grantor of leases, whereas
		// a standby could then fail over while the witness still grants them.
	case old.HasFencedPeer() && (old.HoldsToken() || t.PeerLeaseLeft(old) == 0):
		// This cluster has failed over, and the peer's last lease has ended.
	case old.HasFencedPeer():
		return "the failover is unfinished, and " + remote + " may still have a write lease", false
	case !removed && t.blocksWrites(k) && old.Witness == nil && t.riskOfFencing(old) == "" && !old.HoldsToken():
		// This end stays a standby, and is the writer's only grantor of leases. Its failover would
		// still wait for the last lease, so the peer need not answer.
	case session.askedAt.Before(e.Since): // all later cases need an answer from after the request
		return remote + " does not answer, and may accept writes or take over", true
	case old.HoldsToken() && (peer.ActiveSource && old.publishes() || peer.Fence != nil):
		return remote + " is set to accept writes too; see pegasus link status " + old.Name, false
	case old.HoldsToken() && !removed && old.peerHasRemoved(peer):
		return remote + " has removed the link, and may have taken over; apply the file there first", false
	case !old.HoldsToken() && peer.isStrict() && removed && !nobodyHolds:
		// Without the link, this standby could accept writes while the peer still has its lease.
		return remote + " still has the link; run pegasus link rm " + old.Name + " there first", false
	case peerMustRelease && peer.isStrict() && peer.Link != nil && !peer.Link.Released && !e.DryRun:
		return remote + " has not confirmed the change, so its failover would still rely on the fence", true
	}
	return "", false
}

// CheckOlderRemoval keeps R3 for a cluster of release 0.3.0 or earlier, which removes any link. It refuses to remove
// the standby's end k of a strict link while the peer may still write under its own.
func CheckOlderRemoval(k *admin.Link, override bool, listPeer func() (links []admin.Link, answers bool)) error {
	checksItself := k.TableRole != nil // only newer releases report a TableRole
	isStrictStandby := k.RoleMS != 0 && !k.HoldsToken() && !k.HasFencedPeer()
	if override || checksItself || !isStrictStandby {
		return nil
	}
	isWritingEnd := func(end admin.Link) bool {
		return end.Name == k.Name && end.RoleMS > 0 && (end.HoldsToken() || end.IsHandingOver() || end.HasFencedPeer())
	}
	if links, answers := listPeer(); answers && !slices.ContainsFunc(links, isWritingEnd) {
		return nil
	}
	return &RiskError{Link: k.Name, Risk: "cluster " + k.Remote + " may still have the link; run pegasus link rm " + k.Name + " there first"}
}
