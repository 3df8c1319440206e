package linkrole

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// Under a strict fence, the writer needs a write lease from its peer, so the peer can stop it by granting none. A
// cluster may rely on that, and fail over, only while it has no FenceDoubt (R2). The transitions of that doubt:
//
//	event                                              from           to
//	the file makes the fence strict                    any            peerNotStrict
//	the peer has no such fence, or is dropping it      any            peerNotStrict
//	the peer grants a lease                            peerNotStrict  holderUnconfirmed
//	this end gives up the token, or is fenced off      noDoubt        holderUnconfirmed
//	the peer grants a lease, and has the token         any            noDoubt
//	the file drops the strict fence                    any            peerStillStrict
//	the peer has dropped it too                        any            noDoubt

// MaxLease bounds a write lease, which a failover must wait out.
const MaxLease = time.Hour

// Lease is what one end stores about the write leases of a strict fence. The leases themselves are in Session.
type Lease struct {
	// FenceDoubt is why withholding leases may not stop the peer from writing (R2).
	FenceDoubt FenceDoubt `json:"doubt,omitempty"`
	// LongestLeaseMS is the longest lease that the link has ever had: the peer may still hold such a lease.
	LongestLeaseMS int64 `json:"longest_role_ms,omitempty"`
	// WitnessEnrolment is a new number whenever the link is given another witness. The witness compares it, and grants
	// nothing until both clusters have reported since the change, so it first learns of any fence (writelease.W2).
	WitnessEnrolment int64 `json:"enrolment,omitempty"`
	// PeerLeaseTerms are the lease length and witness that the peer last reported, if the link has a witness (writelease.W5).
	PeerLeaseTerms *admin.LeaseTerms `json:"peer_terms,omitempty"`
}

// FenceDoubt is a reason why the two ends may disagree about a strict fence.
type FenceDoubt string

const (
	noDoubt           FenceDoubt = ""
	holderUnconfirmed FenceDoubt = "unconfirmed" // the peer is not known to hold the token, so it may fail over too
	peerNotStrict     FenceDoubt = "unfenced"    // the peer is not known to need this cluster's write leases
	peerStillStrict   FenceDoubt = "lingering"   // this end has dropped the strict fence, on which the peer may still rely
)

// isStrict reports whether this end has a strict fence. RoleMS is the length of its write lease.
func (k *Link) isStrict() bool { return k.RoleMS > 0 }

// requestsLease reports whether this end keeps renewing its write lease. A standby does so too,
// because it needs the lease immediately after a switchover.
func (k *Link) requestsLease() bool { return k.isStrict() && k.publishes() }

// NeedsLease reports whether writes here need a lease. After a failover from the peer, they do not.
func (k *Link) NeedsLease() bool { return k.requestsLease() && !k.HasFencedPeer() }

// MayFailOverAutomatically reports whether the link's witness could make this cluster take over.
func (k *Link) MayFailOverAutomatically() bool {
	return k.Witness != nil && k.receives() && !k.IsActiveSource() && !k.StoppedByFailover() && !k.Replaced
}

// fenceIsReliedOn reports whether either cluster may rely on a strict fence to keep this one from writing beside the peer.
func (k *Link) fenceIsReliedOn() bool {
	return k.isStrict() || k.Token == AwaitsFenceRemoval || k.withholdsLease()
}

// withholdsLease reports whether this standby has dropped a strict fence, and so grants no lease, while the peer may still need one.
func (k *Link) withholdsLease() bool {
	return !k.isStrict() && k.FenceDoubt == peerStillStrict && !k.HoldsToken()
}

// peerTermsDiffer reports whether the peer has another fence, lease length or witness (writelease.W5).
func (k *Link) peerTermsDiffer() bool {
	return k.PeerLeaseTerms != nil && *k.PeerLeaseTerms != k.LeaseTerms()
}

// requireConfirmation withdraws this cluster's right to fail over, until the peer confirms that it holds the token (R2).
func (k *Link) requireConfirmation() {
	if k.isStrict() {
		k.FenceDoubt = cmp.Or(k.FenceDoubt, holderUnconfirmed)
	}
}

// LeaseLink returns what package writelease needs to know of the link.
func (k *Link) LeaseLink(peerID uint8) writelease.Link {
	link := writelease.Link{
		Name: k.Name, Peer: admin.WitnessCluster{Name: k.Remote, ID: peerID}, Length: millis(k.RoleMS), Longest: millis(k.LongestLeaseMS),
		ActiveSource: k.IsActiveSource(), Fencing: k.HasFencedPeer(), Failover: k.FailoverID,
	}
	if k.Witness != nil {
		link.Enrolment = k.WitnessEnrolment
		link.MaxLoss = millis(k.Witness.MaxLossMS)
		link.TermsDiffer = k.peerTermsDiffer()
		// Until the peer has cluster version 4, it can be rolled back to release 0.3.0.
		link.OldPeer = k.PeerFacts == nil || !k.PeerFacts.Version4
	}
	return link
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

func (t *Table) leaseLink(k *Link) writelease.Link { return k.LeaseLink(t.RemoteID(k.Remote)) }

// PeerLeaseLeft returns how long the peer of a link may still accept writes (writelease.W1).
func (t *Table) PeerLeaseLeft(k *Link) time.Duration {
	left, _ := t.Session(k.Name).Leases.PeerLeaseLeft(t.leaseLink(k), t.Now)
	return left
}

// LeaseEnd returns the end of the table's write lease: the earliest over its links that need one. It is
// zero if there is no such link, as after a rebuild of the control plane.
func (t *Table) LeaseEnd() (end time.Time) {
	first := true
	for _, k := range t.Links {
		until := t.Session(k.Name).Leases.LeaseEnd()
		if k.NeedsLease() && (first || until.Before(end)) {
			end, first = until, false
		}
	}
	return end
}

// BeginLeases gives the links that an edit has made strict their first lease, so that writes continue. A table
// that was read-only waits for the peer's answer instead: a rebuilt control plane may have forgotten a switchover.
func (t *Table) BeginLeases(before Links, wasWritable bool) {
	for _, k := range t.Links {
		old := before.Named(k.Name)
		becameStrict := k.isStrict() && (old == nil || !old.isStrict())
		if becameStrict && (wasWritable || !k.HoldsToken()) { // without the token, a lease permits no writes
			t.Session(k.Name).Leases.Begin(t.leaseLink(k), t.Now)
		}
	}
}

// applyPeerTerms stores what the peer's answer says about its fence (R2, writelease.W5). The peer's
// Terms are its lease length and its witness. fresh says that the answer was requested after the
// link's last change here.
func (t *Table) applyPeerTerms(old *Link, peer PeerState, fresh bool) {
	doubt := old.doubtAfter(peer, fresh)
	newTerms := old.Witness != nil && peer.Terms != nil && (old.PeerLeaseTerms == nil || *old.PeerLeaseTerms != *peer.Terms)
	if doubt == old.FenceDoubt && !newTerms {
		return
	}
	k := t.edit(old.Name, "hear", "the fence of cluster "+old.Remote+" is "+cmp.Or(string(doubt), "confirmed"))
	k.FenceDoubt = doubt
	if newTerms {
		k.PeerLeaseTerms = peer.Terms
	}
	// The peer may have written without this cluster's leases until now. A failover must therefore
	// wait as if the peer had just been granted one.
	if newTerms || old.FenceDoubt == peerNotStrict {
		if peer.Terms != nil { // the peer has given itself a first lease of its own length
			k.LongestLeaseMS = max(k.LongestLeaseMS, min(peer.Terms.LeaseMS, MaxLease.Milliseconds()))
		}
		t.Session(k.Name).Leases.PeerChanged(t.leaseLink(k), t.Now)
	}
}

// doubtAfter returns the link's FenceDoubt after an answer of the peer. Only a fresh answer, which was requested
// after the link's last change here, lessens the doubt of a strict link.
func (k *Link) doubtAfter(peer PeerState, fresh bool) FenceDoubt {
	terms := peer.Terms
	// The peer has no strict fence, or could get leases from a witness that this end does not ask.
	otherFence := terms != nil && (terms.LeaseMS == 0 || terms.Witness != "" && terms.Witness != k.LeaseTerms().Witness)
	peerIsDroppingFence := peer.Link != nil && peer.Link.Releasing
	switch {
	case !k.isStrict() && peer.isStrict(): // the peer may still rely on a fence that this end has dropped
		return k.FenceDoubt
	case !k.isStrict():
		return noDoubt
	case otherFence || peerIsDroppingFence:
		return peerNotStrict
	case peer.Fence != nil: // the peer has failed over from this cluster, and so needs no lease
		return cmp.Or(k.FenceDoubt, holderUnconfirmed)
	case !fresh || peer.Lease == 0: // only a fresh answer with a lease proves that the peer has the fence
		return k.FenceDoubt
	case !k.HoldsToken() && (peer.ActiveSource || terms == nil):
		// The peer has the token. A release without terms does not say so, and is assumed to have
		// it.
		return noDoubt
	case k.FenceDoubt == peerNotStrict: // the peer has the fence, but is not known to be the only holder
		return holderUnconfirmed
	}
	return k.FenceDoubt
}

// OverrideFlag is the operator's override of R2 and R3.
const OverrideFlag = "--risk-two-writers"

// RiskError refuses a change that could leave two writers under a strict fence.
type RiskError struct {
	Link, Risk string
	// AwaitsPeer is set if a new answer of the peer may lift the refusal.
	AwaitsPeer bool
}

func (e *RiskError) Error() string {
	return fmt.Sprintf("link %s has a strict fence, and this risks TWO WRITERS: %s. If you know that no other cluster accepts "+
		"the table's writes, or will, add %s", e.Link, e.Risk, OverrideFlag)
}

// riskOfFencing says why a failover from the peer of a strict link could leave two writers, or returns "" (R2).
func (t *Table) riskOfFencing(k *Link) string {
	switch {
	case !k.isStrict() || k.HasFencedPeer() || !k.receives():
		return "" // the link promises no single writer, has failed over already, or cannot fail over
	case k.IsActiveSource(): // this end has the token, so it is the peer that has the right to fail over
		return "cluster " + k.Remote + " may take over without this one, and cannot be asked whether it has"
	case k.FenceDoubt == peerNotStrict:
		return "cluster " + k.Remote + " is not known to have the same fence, so it may write without a lease from here"
	case k.Witness != nil && !k.peerTermsDiffer(): // the witness confirms the failover of only one of the two ends
	case k.NeedsFailback():
		return "cluster " + k.Remote + " has failed over from this one, and needs no write lease until the failback"
	case k.FenceDoubt != noDoubt || k.isHandingOver():
		return "cluster " + k.Remote + " has not confirmed the last switchover or failback, and may have been told to take over"
	}
	if k.PeerFacts == nil {
		return ""
	}
	// Rivals are third clusters that may take over from the peer too. Only the token of a link with
	// such a cluster could keep both from becoming writers.
	for _, rival := range k.PeerFacts.Rivals {
		if t.linkWith(rival.ID) == nil {
			return "cluster " + rival.Name + " may take over from " + k.Remote + " too, and has no link with this one"
		}
	}
	return ""
}
