package linkrole

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The transitions of a failover, at the cluster that takes over and at the lost one:
//
//	event                         at        from            to
//	Fence                         survivor  any             HasFencedPeer, with a new FailoverID
//	the peer reports its fence    lost      active source   NeedsFailback, and Redirecting
//	RollBack                      lost      NeedsFailback   normal; a resync rolls its writes back
//	SetFence lifts the fence      survivor  HasFencedPeer   normal; a resync from the peer begins
//	both have fenced each other   either    HasFencedPeer   NeedsFailback at the end whose failover admin.Overrules rejects

// Failover is the state of the failovers between the two ends of a link. The id of a failover is its time in
// seconds since 1970, raised above all ids that its cluster knows.
type Failover struct {
	// FenceReason says who has fenced the peer off, and why; "" if it is not fenced off. Nothing from a
	// fenced-off peer is applied, except to finish a step to a consistent point.
	FenceReason string `json:"given_up,omitempty"`
	// FailoverID identifies this cluster's latest failover from the peer. It stays after the failback.
	FailoverID int64 `json:"given_ups,omitempty"`
	// EarlierFailoverIDs are the ids that the open failover had before an operator repeated it, newest first. The failback
	// adds them to the peer's FailbackHistory, so that old disks of this cluster cannot fence the peer off again.
	EarlierFailoverIDs []int64 `json:"repeats,omitempty"`

	// PeerFailoverID identifies the peer's latest known failover from this cluster. Until its failback, this
	// cluster applies nothing from the peer, because that would mix the two histories.
	PeerFailoverID int64 `json:"owed,omitempty"`
	// FailbackID identifies this cluster's latest failback, and only grows: nodes roll back once for each new value. It is
	// at least the id of the peer's failover, and higher if an earlier failback has used that id or a higher one.
	FailbackID int64 `json:"yield,omitempty"`
	// FailbackHistory lists the peer's latest failovers for which this cluster has begun to roll back, newest first.
	// Comparing with FailbackID is not enough: the peer's ids fall if it loses its disks after its clock was ahead.
	FailbackHistory []int64 `json:"reverted,omitempty"`
	// RollbackCancelled says that this cluster has failed over since its failback. Rows that are not rolled back yet stay.
	RollbackCancelled bool `json:"withdrawn,omitempty"`
}

// Bounds of FailbackHistory and EarlierFailoverIDs. Old disks that name a forgotten failover fence a cluster off again.
const maxFailbackHistory, maxEarlierFailovers = 64, 16

// prepend returns a new list of at most limit ids.
func prepend(first int64, rest []int64, limit int) []int64 {
	return append([]int64{first}, rest[:min(len(rest), limit-1)]...)
}

// HasFencedPeer reports whether this cluster has failed over from the peer, and the failback has not ended.
func (f *Failover) HasFencedPeer() bool { return f.FenceReason != "" }

// NeedsFailback reports whether the peer has failed over from this cluster, which has yet to roll back.
func (f *Failover) NeedsFailback() bool { return f.PeerFailoverID > f.FailbackID }

// hasFailedOver reports whether either end has failed over from the other, and the failback is still to come.
func (f *Failover) hasFailedOver() bool { return f.HasFencedPeer() || f.NeedsFailback() }

// PeerIsLost reports whether this cluster or a third one has failed over from the peer.
func (k *Link) PeerIsLost() bool { return k.HasFencedPeer() || k.ThirdFailover != nil }

// StoppedByFailover reports whether any cluster's failover keeps the link from running until a failback.
func (k *Link) StoppedByFailover() bool { return k.PeerIsLost() || k.NeedsFailback() }

// failbacks returns FailbackHistory. An earlier release has stored only the last id.
func (f *Failover) failbacks() []int64 {
	if len(f.FailbackHistory) == 0 && f.FailbackID != 0 {
		return []int64{f.FailbackID}
	}
	return f.FailbackHistory
}

// HasFailedBack reports whether this cluster has rolled back for one of the peer's failovers. A peer that still
// reports that failover has returned to older disks, and must not get the clients again.
func (f *Failover) HasFailedBack(id int64) bool { return slices.Contains(f.failbacks(), id) }

// MayFence returns the error that Fence would.
func (t *Table) MayFence(name string, override bool) error {
	k := t.Named(name)
	if k.Replaced {
		return admin.ReplacedError(k.Remote)
	}
	if !k.receives() && !k.HasFencedPeer() {
		return notATarget(k)
	}
	if risk := t.riskOfFencing(k); risk != "" && !override {
		return &RiskError{Link: name, Risk: risk}
	}
	return nil
}

// Fence begins a failover: it stops applying the peer's writes, and stops granting its write leases. A repeated
// failover gets a new id, because a peer on old disks may already have failed back the last one.
func (t *Table) Fence(name, reason string, override bool) error {
	if err := t.MayFence(name, override); err != nil {
		return err
	}
	if t.riskOfFencing(t.Named(name)) != "" {
		reason += " (" + OverrideFlag + ")"
	}
	id := t.nextFailoverID()
	k := t.edit(name, "given up", reason)
	if k.HasFencedPeer() {
		k.EarlierFailoverIDs = prepend(k.FailoverID, k.EarlierFailoverIDs, maxEarlierFailovers)
	} else {
		k.FenceReason = reason
		k.PeerFailoverID = 0 // it is now the peer that must roll back
		k.ThirdFailover = nil
		k.LastStepEnded = false
	}
	k.FailoverID = id
	// An unfinished rollback must stop, because this cluster's rows now win. That is also set for a
	// repetition: an earlier release may have made the first failover.
	k.RollbackCancelled = k.FailbackID != 0
	return nil
}

// nextFailoverID returns an id above all that this cluster knows of. The clock orders only failovers that
// two clusters have made without knowing of each other's.
func (t *Table) nextFailoverID() int64 {
	id := t.Now.Unix()
	for _, k := range t.Links {
		id = max(id, k.FailoverID+1, k.PeerFailoverID+1, k.FailbackID+1, k.ReconciledFailoverID+1)
	}
	return id
}

// SetFence fences the peer off without an override, or lifts the fence, which is the last step of a
// failback. q.Number, unless 0, is the id of the failover to end, so that a delayed request cannot
// lift a later fence.
func (t *Table) SetFence(name string, q *admin.GiveUp) error {
	k := t.Named(name)
	switch {
	case q.GivenUp: // the API's word for fenced off
		return t.Fence(name, Attribution(q.By, q.Why), false)
	case !k.HasFencedPeer():
		return nil
	case q.Number != 0 && q.Number != k.FailoverID:
		return fmt.Errorf("link %q has failed over again since this failback began: repeat pegasus site failback --link %[1]s", name)
	}
	t.resumeFromPeer(t.edit(name, "given up", "no more, "+Attribution(q.By, q.Why)))
	t.warnOlderTargetsOfFailback(k)
	return nil
}

// resumeFromPeer makes an edited link apply a lost peer again. That begins with a new resync, which supersedes any earlier request.
func (t *Table) resumeFromPeer(k *Link) {
	if !k.PeerIsLost() {
		return
	}
	k.FenceReason = ""
	k.EarlierFailoverIDs = nil
	k.ThirdFailover = nil
	k.LastStepEnded = false
	k.SyncID = t.NextSyncID()
}

// applyPeerFence acts on the peer's report that it has fenced this cluster off, in the failover
// with the id fence.Number: the table's clients are redirected to the peer. No rows are rolled back
// before an operator's failback.
//
// It ignores the report if this cluster is a plain standby or already redirects, if it has rolled
// back for that failover before, or if both have failed over and this cluster's failover wins.
func (t *Table) applyPeerFence(k *Link, fence *admin.GivenUp) {
	mayHaveWritten := k.IsActiveSource() || k.isHandingOver() || k.HasFencedPeer()
	ownFailoverWins := k.HasFencedPeer() && admin.Overrules(k.FailoverID, t.ID, fence.Number, t.RemoteID(k.Remote))
	if !mayHaveWritten || k.HasFailedBack(fence.Number) || ownFailoverWins {
		return
	}
	reason := "it took over while this cluster was unreachable (" + fence.Why + ")"
	if k.HasFencedPeer() {
		reason += ", and overruled this cluster's own failover"
	}
	redirected := t.setToken(k.Name, Redirecting, "", Attribution("cluster "+k.Remote, reason))
	t.recordPeerFailover(redirected, max(fence.Number, k.FailbackID+1)) // NeedsFailback must hold, whatever the peer's id
}

// SetReplaced records whether the peer is linked with another cluster in place of this one (R6). A replaced cluster
// gives up its token as after a failover. If the peer accepts this cluster again, the token does not return by itself.
func (t *Table) SetReplaced(name string, replaced bool) {
	k := t.edit(name, "hear", fmt.Sprintf("cluster %s has replaced this one: %t", t.Named(name).Remote, replaced))
	k.Replaced = replaced
	if replaced && (k.IsActiveSource() || k.isHandingOver() || k.HasFencedPeer()) {
		reason := Attribution("cluster "+k.Remote, "it is linked with another cluster in place of this one")
		t.recordPeerFailover(t.setToken(name, Redirecting, "", reason), k.FailbackID+1)
	}
}

// recordPeerFailover notes in an edited link that the peer has failed over from this cluster. That ends this
// cluster's own failover from the peer, and any switchover to a third cluster.
func (t *Table) recordPeerFailover(k *Link, id int64) {
	k.PeerFailoverID = max(k.PeerFailoverID, id)
	k.requireConfirmation()
	t.resumeFromPeer(k)
	for _, other := range t.Links {
		if other.Name != k.Name && other.isHandingOver() {
			t.releaseToken(other, "", k.TokenReason)
		}
	}
}

// RollBack begins a failback: this cluster rolls back the writes that the peer, which had fenced it
// off, never received. q.Number is the id of the peer's failover. The rollback is a resync, so this
// end must receive from the peer, and its clients must have stopped writing.
func (t *Table) RollBack(name string, q *admin.Yield) error {
	old := t.Named(name)
	if !old.receives() || old.Token.SwitchoverState() != admin.TurnGone { // gone: the peer has the token
		return fmt.Errorf("link %q: cannot roll back: the link must write to this cluster, and this cluster must redirect its "+
			"clients to the other one", name)
	}
	if old.HasFailedBack(q.Number) {
		return nil
	}
	k := t.edit(name, "yield", Attribution(q.By, q.Why))
	k.FailbackHistory = prepend(q.Number, old.failbacks(), maxFailbackHistory)
	k.requireConfirmation()
	id := max(q.Number, k.PeerFailoverID)
	if id <= k.FailbackID { // the rollback for a higher id covers this failover
		return nil
	}
	// The new id makes the nodes roll back. The failback replaces any earlier decision about rows.
	k.FailbackID = id
	k.RollbackCancelled = false
	k.Resolution, k.DecidedFor = "", nil
	t.resumeFromPeer(k)
	t.warnTargetsOfRollback(k)
	return nil
}
