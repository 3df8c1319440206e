package writelease

import (
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// A cluster's report says whether it is the active source (Serving), has seen that its peer is not (Alone), has fenced
// the peer off (Fencing), or has asked the witness for that (Claiming). A claim is a standby's request for an automatic
// failover, and a promise the witness's stored agreement, before the standby has a failover id.
//
// Each verdict has the record's Round and a Stamp of the witness's clock. A cluster repeats both in
// its next report, which proves that the report was made after that verdict. A cluster's Enrolment
// is a number that changes whenever its link is given another witness.

// Ledger is the durable state of a witness; see docs/formats/witness.md.
type Ledger struct {
	ID     string             `json:"id"`
	Starts int64              `json:"starts"`
	Links  map[string]*Record `json:"links"` // by the two clusters and the link's name
}

// Record is a witness's durable state of one link.
type Record struct {
	// Round rises when an enrolment begins (W2), and with each promise (W3).
	Round int64 `json:"round"`
	// Ends are the two clusters, the lower id first.
	Ends      [2]End `json:"ends"`
	LongestMS int64  `json:"longest_ms"`
	Writer    uint8  `json:"writer,omitempty"`   // the cluster that gets leases
	Fenced    uint8  `json:"fenced,omitempty"`   // the cluster that gets none
	Failover  int64  `json:"failover,omitempty"` // of the other one, for which it is fenced off; 0 = a promise
}

// End is a witness's durable state of one cluster of a link.
type End struct {
	Enrolment int64 `json:"enrolment,omitempty"`
	Confirmed bool  `json:"confirmed,omitempty"` // it has repeated the round of the enrolment
	Lifted    int64 `json:"lifted,omitempty"`    // its newest failover that was failed back
}

// enrolled reports whether both clusters have confirmed the witness's enrolment (W2).
func (r *Record) enrolled() bool { return r.Ends[0].Confirmed && r.Ends[1].Confirmed }

// clusterStatus is what a witness knows of one cluster of a link since it started.
type clusterStatus struct {
	reportedAt, grantedAt time.Time // when it last reported, and last got a lease
	activeSource          bool
	downReason            string
	reportedNoFence       bool // it has said since the start that it does not fence off its peer (W6)
	// Its clock showed at most clockBound at clockBoundAt, which is zero until that is known.
	clockBound, clockBoundAt time.Time
}

// clockAt returns an upper bound on the cluster's clock at a time of the witness. It allows twice the drift that NTP
// does.
func (p *clusterStatus) clockAt(t time.Time) time.Time {
	since := max(0, t.Sub(p.clockBoundAt))
	return p.clockBound.Add(since + since/1000)
}

// maxRecords bounds the links of a witness.
const maxRecords = 100_000

// ErrOtherWitness is wrapped if a query is meant for a witness with another ID.
var ErrOtherWitness = errors.New("this witness is not the one that was enrolled")

// Decision is a change of a link's fence or enrolment, or a refused claim.
type Decision struct{ Kind, Link, What string }

// Arbiter is the logic of a witness. It is for one goroutine at a time.
type Arbiter struct {
	ledger   *Ledger
	store    func(*Ledger) error
	dirty    bool
	start    time.Time
	statuses map[string]*[2]clusterStatus
	// Decided is told of each decision, before it is stored.
	Decided func(Decision)
}

// NewArbiter starts a witness on its ledger. store makes that durable.
func NewArbiter(l *Ledger, store func(*Ledger) error, now time.Time) (*Arbiter, error) {
	l.Starts++
	if l.Links == nil {
		l.Links = map[string]*Record{}
	}
	return &Arbiter{ledger: l, store: store, start: now, statuses: map[string]*[2]clusterStatus{}, Decided: func(Decision) {}}, store(l)
}

// startID identifies this start of the witness. The count of starts alone would repeat on an old copy of the ledger.
func (a *Arbiter) startID() int64 { return a.start.UnixNano() + a.ledger.Starts }

// linkReport is one cluster's report on one link, with the witness's state of that link.
type linkReport struct {
	*admin.WitnessReport
	*Arbiter
	key       string
	from      admin.WitnessCluster
	record    *Record
	end       *End
	own, peer *clusterStatus
	now       time.Time
}

// Answer answers a query. Nothing is answered before the state behind it is durable.
func (a *Arbiter) Answer(q *admin.WitnessQuery, now time.Time) (admin.WitnessAnswer, error) {
	answer := admin.WitnessAnswer{ID: a.ledger.ID}
	if q.Witness != a.ledger.ID {
		return answer, fmt.Errorf("%w: its ID is %s, not %.64s, as after the loss of its disk: run pegasus link apply --all", ErrOtherWitness, a.ledger.ID, q.Witness)
	}
	var all, claims []*linkReport
	for i := range q.Links {
		l, err := a.openReport(q.From, &q.Links[i], now)
		if err != nil {
			return answer, err
		}
		before := *l.record
		l.enrol()
		l.applyFence()
		l.recordStatus()
		a.dirty = a.dirty || before != *l.record
		all = append(all, l)
		if l.Claim != nil {
			claims = append(claims, l)
		}
	}
	if len(claims) > 0 {
		answer.LossMS, answer.Refused = a.judgeClaims(claims)
	}
	if a.dirty {
		if err := a.store(a.ledger); err != nil {
			return admin.WitnessAnswer{}, err
		}
		a.dirty = false
	}
	for _, l := range all {
		answer.Links = append(answer.Links, l.verdict())
	}
	return answer, nil
}

// ErrBadReport is wrapped if a report cannot be one of a cluster.
var ErrBadReport = errors.New("invalid report")

// openReport validates a report, and finds or creates the state of its link.
func (a *Arbiter) openReport(from admin.WitnessCluster, r *admin.WitnessReport, now time.Time) (*linkReport, error) {
	low := from
	high := r.Peer
	i := 0
	if low.ID > high.ID {
		low, high, i = high, low, 1
	}
	key := fmt.Sprintf("%s/%d/%s/%d/%s", low.Name, low.ID, high.Name, high.ID, r.Link)
	if low.ID == 0 || low.ID == high.ID || r.Enrolment == 0 || r.LeaseMS <= 0 || r.LongestMS < r.LeaseMS || len(key) > 1024 {
		return nil, fmt.Errorf("%w of link %.200q", ErrBadReport, key)
	}
	if a.ledger.Links[key] == nil {
		if len(a.ledger.Links) >= maxRecords {
			return nil, fmt.Errorf("%w: this witness is at its limit of %d links", ErrBadReport, maxRecords)
		}
		a.ledger.Links[key] = new(Record)
	}
	if a.statuses[key] == nil { // the process before this one may have just granted a lease (W1)
		a.statuses[key] = &[2]clusterStatus{{reportedAt: a.start, grantedAt: a.start}, {reportedAt: a.start, grantedAt: a.start}}
	}
	record, both := a.ledger.Links[key], a.statuses[key]
	return &linkReport{r, a, key, from, record, &record.Ends[i], &both[i], &both[1-i], now}, nil
}

// logDecision passes a decision about the report's link to Arbiter.Decided.
func (l *linkReport) logDecision(kind, format string, args ...any) {
	l.Decided(Decision{Kind: kind, Link: l.key, What: fmt.Sprintf(format, args...)})
}

// isFromThisStart reports whether the cluster has had a verdict since the witness last started. Only then does the
// report's round prove anything, because an old copy of the ledger uses rounds again.
func (l *linkReport) isFromThisStart() bool { return l.Stamp.Start == l.startID() }

// enrol starts a new round when a cluster reports a new enrolment, and marks the cluster as confirmed once it repeats
// that round. The witness takes part in the link when both have (W2).
func (l *linkReport) enrol() {
	r := l.record
	if l.end.Enrolment != l.Enrolment { // the link may have had another witness, so the record is outdated
		*r = Record{Round: r.Round + 1, LongestMS: r.LongestMS, Ends: [2]End{{Enrolment: r.Ends[0].Enrolment}, {Enrolment: r.Ends[1].Enrolment}}}
		l.end.Enrolment = l.Enrolment
	}
	r.LongestMS = max(r.LongestMS, l.LongestMS)
	if !l.end.Confirmed && l.isFromThisStart() && l.Round == r.Round {
		l.end.Confirmed = true
		if r.enrolled() {
			l.own.grantedAt, l.peer.grantedAt = l.now, l.now // an earlier witness may have just granted one
			l.logDecision("enrolled", "both clusters have enrolled")
		}
	}
}

// applyFence stores the fence of a newer failover of the reporting cluster. It lifts that cluster's fence if a report
// that is provably newer has none (W3).
func (l *linkReport) applyFence() {
	switch r := l.record; {
	case l.Fencing && l.Failover > max(l.end.Lifted, r.Failover) && r.Fenced != l.from.ID:
		// A delayed report must not restore a lifted fence. And a cluster that is fenced off itself
		// cannot fence its peer, so the witness confirms the failover of only one.
		r.Fenced = l.Peer.ID
		r.Failover = l.Failover
		r.Writer = l.from.ID
		l.logDecision("fenced", "cluster %s has fenced off %s in failover %d", l.from.Name, l.Peer.Name, l.Failover)
	case r.Fenced == l.Peer.ID && !l.Fencing && !l.Claiming && l.isFromThisStart() && l.Round == r.Round && l.Failover >= r.Failover:
		// The cluster has failed back, or abandoned its claim. A report from before the promise has
		// an earlier round, and one from before the fence a lower failover id.
		r.Fenced = 0
		r.Failover = 0
		l.end.Lifted = l.Failover
		l.logDecision("lifted", "cluster %s no longer fences off %s", l.from.Name, l.Peer.Name)
	}
}

// recordStatus records when the cluster has reported and what, and a bound on its clock. It also makes the cluster the
// link's writer if it is the only active source, and is not fenced off.
func (l *linkReport) recordStatus() {
	l.own.reportedAt = l.now
	l.own.activeSource = l.Serving
	l.own.downReason = l.Down
	l.own.reportedNoFence = l.own.reportedNoFence || l.isFromThisStart() && !l.Fencing && !l.Claiming
	// The report repeats the stamp of a verdict, so its cluster has read its clock after that time of the witness.
	if stamped := l.start.Add(millis(l.Stamp.MS)); l.isFromThisStart() && !stamped.Before(l.own.clockBoundAt) {
		l.own.clockBound, l.own.clockBoundAt = time.UnixMicro(l.NewestMicros), stamped
	}
	// Without a stored writer, the witness can also see for itself that only one cluster is the
	// active source. That needs a report of the peer since the start.
	firstWriter := l.record.Writer == 0 && l.peer.reportedAt.After(l.start) && !l.peer.activeSource
	if l.Serving && (l.Alone || firstWriter) && l.record.Fenced != l.from.ID {
		l.record.Writer = l.from.ID
	}
}

// peerDown returns why the peer has recently said that it cannot serve, or "".
func (l *linkReport) peerDown() string {
	if l.now.Sub(l.peer.reportedAt) > reportLifetime {
		return ""
	}
	return l.peer.downReason
}

// judgeClaims decides on the automatic failovers of one query, all or none. It agrees if the peer is lost here too, and
// each loss is within its limit. It then stops granting the peer leases, and returns the largest loss.
func (a *Arbiter) judgeClaims(claims []*linkReport) (lossMS int64, refused string) {
	first, peerIsLost := claims[0], false
	for _, l := range claims {
		loss, why := l.loss()
		if why != "" && refused == "" {
			refused = fmt.Sprintf("link %s: %s", l.Link, why)
		}
		lossMS = max(lossMS, loss.Milliseconds()+1)
		peerIsLost = peerIsLost || l.peerDown() != "" || confirmsSilence(l.now.Sub(l.peer.reportedAt), millis(l.LeaseMS))
	}
	if !peerIsLost && refused == "" {
		refused = fmt.Sprintf("the witness heard from cluster %s %s ago", first.Peer.Name, first.now.Sub(first.peer.reportedAt).Round(time.Millisecond))
	}
	if refused != "" {
		first.logDecision("refused", "cluster %s may not take over: %s", first.from.Name, refused)
		return 0, refused
	}
	for _, l := range claims {
		l.record.Fenced = l.Peer.ID
		l.record.Round++
		a.dirty = true
		l.logDecision("agreed", "cluster %s may take over from %s, and loses at most %s", l.from.Name, l.Peer.Name, millis(lossMS))
	}
	return lossMS, ""
}

// loss bounds the time between a claim's recovery point and the peer's last write (W4).
func (l *linkReport) loss() (_ time.Duration, refused string) {
	switch {
	case !l.record.enrolled():
		return 0, "both clusters must have enrolled the witness"
	case l.record.Fenced == l.from.ID:
		return 0, fmt.Sprintf("cluster %s has taken over, and must be failed back first", l.Peer.Name)
	case l.peer.clockBoundAt.IsZero():
		return 0, unknownLoss(l.Peer.Name)
	}
	lease := millis(l.LeaseMS)
	// The peer's last write is at most one lease after its last grant, by the witness or the
	// standby.
	granted := later(l.peer.grantedAt, l.now.Add(-millis(l.Claim.GrantedAgoMS)))
	loss := max(0, l.peer.clockAt(granted).Add(lease).Sub(time.UnixMicro(l.Claim.RecoveryMicros)))
	return loss, excessiveLoss(loss, millis(l.Claim.MaxLossMS))
}

// verdict returns the answer to the report: a lease if the cluster is the writer, and what the witness knows of the
// peer. Until the peer has reported without a fence, the lease is only a renewal (W6).
func (l *linkReport) verdict() admin.WitnessVerdict {
	r := l.record
	v := admin.WitnessVerdict{Round: r.Round, Stamp: admin.WitnessStamp{Start: l.startID(), MS: l.now.Sub(l.start).Milliseconds()}}
	if !r.enrolled() {
		return v
	}
	v.Enrolled = true
	v.Fenced = r.Fenced
	v.Failover = r.Failover
	if r.Writer == l.from.ID && r.Fenced != l.from.ID {
		l.own.grantedAt = l.now
		if l.peer.reportedNoFence {
			v.LeaseMS = l.LeaseMS
		} else {
			v.RenewMS = l.LeaseMS
		}
	}
	longest := millis(r.LongestMS)
	if left := l.peer.grantedAt.Add(longest + longest/driftDivisor).Sub(l.now); left > 0 {
		v.PeerLeaseMS = left.Milliseconds() + 1
	}
	v.PeerSilentMS, v.PeerDown = l.now.Sub(l.peer.reportedAt).Milliseconds(), l.peerDown()
	if !l.peer.clockBoundAt.IsZero() {
		v.PeerMicros = l.peer.clockAt(l.now).UnixMicro()
	}
	return v
}
