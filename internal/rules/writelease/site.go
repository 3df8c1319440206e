package writelease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// driftDivisor sets the margin for clocks that run at different rates: this fraction of a lease.
	driftDivisor = 10
	// Every is how often a cluster renews its leases.
	Every = time.Second
	// reportLifetime is for how long a report or a verdict describes the present.
	reportLifetime = 4 * Every
)

// A cluster sends the witness a report every second, and gets a verdict. In a verdict, LeaseMS is a
// lease for this cluster, and RenewMS one that may only extend a valid lease. Fenced is the id of
// the cluster that gets no leases, and Failover the id of the failover from it. PeerLeaseMS is the
// time left on the peer's lease from the witness. A claim is a standby's request for an automatic
// failover, and not the claim of a token in package linkrole.

// Link is a cluster's durable state of a link.
type Link struct {
	Name            string
	Peer            admin.WitnessCluster
	Length, Longest time.Duration // of a lease: now, and the longest so far
	ActiveSource    bool          // it publishes, and its switchover state allows writes
	Fencing         bool          // it has fenced off the peer
	Failover        int64         // the number of its latest failover
	Enrolment       int64         // see admin.WitnessReport; 0 = there is no witness
	MaxLoss         time.Duration
	TermsDiffer     bool // the peer has removed the link, or has another fence, lease or witness (W5)
	OldPeer         bool // it may run release 0.3.0, which opens on a verdict from before the end of the leases (W6)
}

// Disagreement says why the witness can neither keep the writer going nor replace it, "" if it can.
func (k Link) Disagreement() string {
	if !k.TermsDiffer {
		return ""
	}
	return fmt.Sprintf("cluster %s lacks the link, or has another fence, fence_timeout or witness: run pegasus link apply --all", k.Peer.Name)
}

// Site is what the leader of a control plane knows of a link's leases. The zero value is that of a
// new link.
type Site struct {
	ownLeaseEnd  time.Time // until when this cluster may accept writes; only grows
	peerLeaseEnd time.Time // until when the peer may, by a lease from here; only grows
	peerAskedAt  time.Time // when the peer last asked for one
	// Both clusters report being the active source if one has lost a switchover with its disks. Only the
	// soleWriter, which has been so while the other was not, renews its lease; the other is contested.
	soleWriter, contested bool
	openClaims            int // requests to the witness for a failover; nothing is granted meanwhile

	verdict          admin.WitnessVerdict // the last one
	verdictAt        time.Time
	verdictEnrolment int64 // that the verdict is about
	queryErr         error // of the last query

	confirmedFailover   int64     // the newest failover that the witness still knew after all leases had ended
	peerWitnessLeaseEnd time.Time // when the peer's last lease from the witness has ended
}

// Resume returns the Site of a new leader, whose predecessor may have just granted a lease (W1).
func Resume(k Link, now time.Time) *Site {
	s := &Site{peerAskedAt: now}
	if k.Longest > 0 {
		s.peerLeaseEnd = now.Add(k.Longest)
	}
	return s
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// Begin gives a link that has needed no lease so far its first one.
func (s *Site) Begin(k Link, now time.Time) {
	s.ownLeaseEnd, s.peerAskedAt = later(s.ownLeaseEnd, now.Add(k.Length)), now
}

// PeerChanged records that the peer has new lease terms. It may have written without a lease until now, and has then
// given itself a first one, so its earlier silence proves nothing (W5).
func (s *Site) PeerChanged(k Link, now time.Time) {
	s.peerLeaseEnd, s.peerAskedAt = later(s.peerLeaseEnd, now.Add(k.Longest)), now
}

// LeaseEnd returns the end of this cluster's lease, zero before the first.
func (s *Site) LeaseEnd() time.Time { return s.ownLeaseEnd }

// Grant reports whether the peer gets a lease of k.Length, and records its end. A cluster grants none while it fences
// the peer off, or asks the witness for that.
func (s *Site) Grant(k Link, now time.Time) bool {
	s.peerAskedAt = now
	if k.Length == 0 || k.Fencing || s.openClaims > 0 {
		return false
	}
	s.peerLeaseEnd = later(s.peerLeaseEnd, now.Add(k.Length))
	return true
}

// FromPeer takes the lease in the peer's answer to a request that was sent at asked. peerServes
// says that the peer reports being the active source. If both clusters are, only the one that has
// been so alone takes the lease, because the other has returned to disks from before a switchover.
func (s *Site) FromPeer(k Link, asked time.Time, lease time.Duration, peerServes bool) {
	if lease <= 0 {
		return
	}
	s.soleWriter = k.ActiveSource && (s.soleWriter || !peerServes)
	if s.contested = k.ActiveSource && !s.soleWriter; !s.contested { // a standby needs its lease at once after a switchover
		s.ownLeaseEnd = later(s.ownLeaseEnd, asked.Add(min(k.Length, lease)))
	}
}

// TookOver records a switchover or failover to this cluster, which has made sure that the peer has stopped.
func (s *Site) TookOver() { s.soleWriter, s.contested = true, false }

// PeerLeaseLeft returns how long the peer may still accept writes. confirmed is false while that is
// unknown, because the witness has not confirmed the fence since the leases ended (W1, W6).
func (s *Site) PeerLeaseLeft(k Link, now time.Time) (left time.Duration, confirmed bool) {
	if !s.peerLeaseEnd.IsZero() {
		left = max(0, s.peerLeaseEnd.Add(k.Longest/driftDivisor).Sub(now))
	}
	switch {
	case k.Enrolment == 0: // there is no witness, so only this cluster grants leases
		return left, true
	case k.Fencing && s.confirmedFailover != k.Failover:
		return max(left, k.Longest), false // the witness may be granting a lease right now
	case k.Fencing: // the witness has confirmed that its last lease has ended
		return left, true
	}
	return max(left, s.peerWitnessLeaseEnd.Sub(now)), true
}

// Report returns this cluster's report for the witness. down says why the cluster cannot serve, if so. newest is at or
// after the timestamp of every write here.
func (s *Site) Report(k Link, down string, newest time.Time) admin.WitnessReport {
	r := admin.WitnessReport{
		Link: k.Name, Peer: k.Peer, Enrolment: k.Enrolment, Stamp: s.verdict.Stamp,
		LeaseMS: k.Length.Milliseconds(), LongestMS: k.Longest.Milliseconds(), Serving: k.ActiveSource, Alone: k.ActiveSource && s.soleWriter,
		Down: down, NewestMicros: newest.UnixMicro(), Failover: k.Failover, Fencing: k.Fencing, Claiming: s.openClaims > 0,
	}
	if s.verdictEnrolment == k.Enrolment {
		r.Round = s.verdict.Round
	}
	return r
}

// FromWitness records the witness's verdict on a report that was sent at asked. It takes any lease in the verdict,
// notes when the peer's lease from the witness ends, and counts this cluster's failover as confirmed once all the
// peer's leases have ended (W6).
func (s *Site) FromWitness(k Link, r *admin.WitnessReport, asked, now time.Time, v admin.WitnessVerdict) {
	if r.Enrolment != k.Enrolment { // the link has got another witness since the report
		return
	}
	s.verdict = v
	s.verdictAt = now
	s.verdictEnrolment = r.Enrolment
	s.queryErr = nil
	// A renewal extends only a lease that is valid by both clocks: the monotonic one stops during a suspend.
	if !k.OldPeer && now.Before(s.ownLeaseEnd) && now.Round(0).Before(s.ownLeaseEnd) {
		s.verdict.LeaseMS = max(v.LeaseMS, v.RenewMS)
	}
	// The witness's lease is no protection if the peer may be the true writer (contested), or may
	// fail over without this witness (W5).
	if s.verdict.LeaseMS > 0 && !s.contested && !k.TermsDiffer {
		s.ownLeaseEnd = later(s.ownLeaseEnd, asked.Add(min(k.Length, millis(s.verdict.LeaseMS))))
	}
	if v.PeerLeaseMS > 0 {
		s.peerWitnessLeaseEnd = later(s.peerWitnessLeaseEnd, now.Add(millis(v.PeerLeaseMS)))
	}
	// The verdict confirms the failover only if both grantors' leases had ended, and the witness
	// still has this fence. A witness on an old ledger then finds no lease left to renew.
	expired := v.PeerLeaseMS == 0 && !asked.Before(s.peerLeaseEnd.Add(k.Longest/driftDivisor))
	if expired && r.Fencing && v.Fenced == k.Peer.ID && v.Failover >= r.Failover {
		s.confirmedFailover = max(s.confirmedFailover, r.Failover)
	}
}

// ConfirmIn returns how soon the peer's last lease ends, so that a new report could confirm this cluster's failover. It
// is 0 if no failover waits for that, or the witness has not stored the fence yet.
func (s *Site) ConfirmIn(k Link, now time.Time) time.Duration {
	if !k.Fencing || s.confirmedFailover == k.Failover || s.verdict.Fenced != k.Peer.ID || s.verdict.Failover < k.Failover {
		return 0
	}
	return max(time.Millisecond, later(s.peerLeaseEnd.Add(k.Longest/driftDivisor), s.peerWitnessLeaseEnd).Sub(now))
}

// WitnessFailed records why a query got no answer.
func (s *Site) WitnessFailed(err error) { s.queryErr = err }

// verdictIsStale reports whether the witness's last verdict is too old to rely on, or is about an earlier enrolment.
func (s *Site) verdictIsStale(k Link, now time.Time) bool {
	return now.Sub(s.verdictAt) > reportLifetime || s.verdictEnrolment != k.Enrolment
}

// WitnessFault says whether the witness is unreachable or was replaced, as an admin.Automatic.WitnessFault. It is "" if
// the witness answers, or fails in another way.
func (s *Site) WitnessFault(k Link, now time.Time) string {
	dial, _ := errors.AsType[*net.OpError](s.queryErr)
	switch {
	case !s.verdictIsStale(k, now):
	case errors.Is(s.queryErr, ErrOtherWitness) || admin.Refused(s.queryErr, http.StatusConflict):
		return admin.WitnessReplaced
	case dial != nil && dial.Op == "dial" || errors.Is(s.queryErr, context.DeadlineExceeded):
		return admin.WitnessUnreachable
	}
	return ""
}

// WhyUnconfirmable says why the witness cannot confirm a failover to this cluster, "" if it can.
func (s *Site) WhyUnconfirmable(k Link, now time.Time) string {
	switch stale := s.verdictIsStale(k, now); {
	case stale && s.queryErr != nil:
		return fmt.Sprintf("the witness cannot be asked: %v", s.queryErr)
	case stale:
		return "the witness has not answered yet"
	case !s.verdict.Enrolled:
		return fmt.Sprintf("the witness has not heard from cluster %s since it was enrolled: if that lasts, run pegasus link apply --all", k.Peer.Name)
	case s.verdict.Fenced != 0 && s.verdict.Fenced != k.Peer.ID:
		return fmt.Sprintf("the witness has fenced this cluster off for cluster %s", k.Peer.Name)
	}
	return ""
}

// WhyNoLease says why the writer has no lease from the witness, "" if it has.
func (s *Site) WhyNoLease(k Link, now time.Time) string {
	why := cmp.Or(k.Disagreement(), s.WhyUnconfirmable(k, now))
	if why == "" && s.verdict.LeaseMS == 0 && s.verdict.RenewMS > 0 {
		why = fmt.Sprintf("the witness has not heard from cluster %s since it started, and cannot rule out a failover there", k.Peer.Name)
	}
	if why == "" && (s.verdict.LeaseMS == 0 || s.contested) {
		why = "the witness does not know this cluster as the writer"
	}
	return why
}

// PeerIsSilent reports whether the peer has not asked for a lease for the length of one.
func (s *Site) PeerIsSilent(k Link, now time.Time) bool { return now.Sub(s.peerAskedAt) >= k.Length }

// DroppedByPeer finds the links that the peer has left out of its last report to the witness: their peer has been silent
// there for longer than that of the others. All sites are of links with one peer. A link without a verdict proves
// nothing.
func DroppedByPeer(sites []*Site) map[*Site]bool {
	least, dropped := int64(math.MaxInt64), map[*Site]bool{}
	for _, s := range sites {
		if !s.verdictAt.IsZero() {
			least = min(least, s.verdict.PeerSilentMS)
		}
	}
	for _, s := range sites {
		dropped[s] = s.verdict.PeerSilentMS-Every.Milliseconds() > least
	}
	return dropped
}

// WhyPeerIsLost says why this cluster and the witness take the peer for lost, "" if they do not.
func (s *Site) WhyPeerIsLost(k Link, now time.Time) string {
	switch {
	case s.WhyUnconfirmable(k, now) != "":
		return ""
	case s.PeerIsSilent(k, now) && confirmsSilence(millis(s.verdict.PeerSilentMS), k.Length):
		return fmt.Sprintf("cluster %s has not been heard for %s here, and for %s at the witness", k.Peer.Name,
			now.Sub(s.peerAskedAt).Round(time.Second), (millis(s.verdict.PeerSilentMS) + now.Sub(s.verdictAt)).Round(time.Second))
	case s.verdict.PeerDown != "":
		return fmt.Sprintf("cluster %s reports that %s", k.Peer.Name, s.verdict.PeerDown)
	}
	return ""
}

// confirmsSilence reports whether the witness has missed the peer for long enough to confirm that the standby has
// missed it for a lease. The two are asked at different times, and a verdict is up to a period old.
func confirmsSilence(silence, lease time.Duration) bool { return silence >= lease-2*Every }

// Loss estimates for how long after the recovery point the peer may have accepted writes, as the Arbiter would for a
// claim. why is set if that is unknown, or exceeds the link's limit.
func (s *Site) Loss(k Link, recovery, now time.Time) (loss time.Duration, why string) {
	if s.verdict.PeerMicros == 0 {
		return 0, unknownLoss(k.Peer.Name)
	}
	// The peer's last write is at most one lease after it last asked either grantor. PeerMicros is its clock at verdictAt.
	sinceLastGrant := min(now.Sub(s.peerAskedAt), now.Sub(s.verdictAt)+millis(s.verdict.PeerSilentMS))
	loss = max(0, time.UnixMicro(s.verdict.PeerMicros).Add(now.Sub(s.verdictAt)-sinceLastGrant+k.Length).Sub(recovery))
	return loss, excessiveLoss(loss, k.MaxLoss)
}

func unknownLoss(peer string) string {
	return fmt.Sprintf("the loss is unknown: the witness has not heard from cluster %s since it started", peer)
}

// excessiveLoss says that a loss is above the link's limit, or returns "".
func excessiveLoss(loss, most time.Duration) string {
	if loss <= most {
		return ""
	}
	return fmt.Sprintf("the writes of up to %s could be lost, and max_loss is %s", cmp.Or(loss.Round(100*time.Millisecond), loss), most)
}

// Claim begins an automatic failover: this cluster stops granting leases. It returns the evidence for the witness. The
// caller calls EndClaim once its fence is durable, or will never be written.
func (s *Site) Claim(k Link, recovery, now time.Time) *admin.WitnessClaim {
	s.openClaims++
	return &admin.WitnessClaim{RecoveryMicros: recovery.UnixMicro(), GrantedAgoMS: now.Sub(s.peerAskedAt).Milliseconds(), MaxLossMS: k.MaxLoss.Milliseconds()}
}

// EndClaim ends a Claim.
func (s *Site) EndClaim() { s.openClaims-- }
