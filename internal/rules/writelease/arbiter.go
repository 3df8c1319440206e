package writelease

import (
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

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

func (r *Record) enrolled() bool { return r.Ends[0].Confirmed && r.Ends[1].Confirmed }

// presence is what a witness knows of one cluster of a link since it started.
type presence struct {
	heard, granted time.Time // when it last reported, and last got a lease
	serving        bool
	down           string
	unfencing      bool // it has said since the start that it does not fence off its peer (W6)
	// Its clock showed at most newest at stamped, which is zero until that is known.
	newest, stamped time.Time
}

// clockAt bounds the cluster's clock at a time of the witness, with twice the drift that NTP allows.
func (p *presence) clockAt(t time.Time) time.Time {
	since := max(0, t.Sub(p.stamped))
	return p.newest.Add(since + since/1000)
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
	unstored bool
	start    time.Time
	present  map[string]*[2]presence
	// Decided is told of each decision, before it is stored.
	Decided func(Decision)
}

// NewArbiter starts a witness on its ledger. store makes that durable.
func NewArbiter(l *Ledger, store func(*Ledger) error, now time.Time) (*Arbiter, error) {
	if l.Starts++; l.Links == nil {
		l.Links = map[string]*Record{}
	}
	return &Arbiter{ledger: l, store: store, start: now, present: map[string]*[2]presence{}, Decided: func(Decision) {}}, store(l)
}

// run identifies this start. The count alone would repeat on an old copy of the ledger.
func (a *Arbiter) run() int64 { return a.start.UnixNano() + a.ledger.Starts }

// hearing is one report with the state that it is about.
type hearing struct {
	*admin.WitnessReport
	*Arbiter
	key       string
	from      admin.WitnessCluster
	record    *Record
	end       *End
	own, peer *presence
	now       time.Time
}

// Hear answers a query. Nothing is answered before the state behind it is durable.
func (a *Arbiter) Hear(q *admin.WitnessQuery, now time.Time) (admin.WitnessAnswer, error) {
	answer := admin.WitnessAnswer{ID: a.ledger.ID}
	if q.Witness != a.ledger.ID {
		return answer, fmt.Errorf("%w: its ID is %s, not %.64s, as after the loss of its disk: run pegasus link apply --all", ErrOtherWitness, a.ledger.ID, q.Witness)
	}
	var all, claims []*hearing
	for i := range q.Links {
		h, err := a.hearing(q.From, &q.Links[i], now)
		if err != nil {
			return answer, err
		}
		before := *h.record
		h.enrol()
		h.followFence()
		h.note()
		if a.unstored, all = a.unstored || before != *h.record, append(all, h); h.Claim != nil {
			claims = append(claims, h)
		}
	}
	if len(claims) > 0 {
		answer.LossMS, answer.Refused = a.judge(claims)
	}
	if a.unstored {
		if err := a.store(a.ledger); err != nil {
			return admin.WitnessAnswer{}, err
		}
		a.unstored = false
	}
	for _, h := range all {
		answer.Links = append(answer.Links, h.verdict())
	}
	return answer, nil
}

// ErrBadReport is wrapped if a report cannot be one of a cluster.
var ErrBadReport = errors.New("invalid report")

func (a *Arbiter) hearing(from admin.WitnessCluster, r *admin.WitnessReport, now time.Time) (*hearing, error) {
	low, high, i := from, r.Peer, 0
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
	if a.present[key] == nil { // the process before this one may have just granted a lease (W1)
		a.present[key] = &[2]presence{{heard: a.start, granted: a.start}, {heard: a.start, granted: a.start}}
	}
	record, both := a.ledger.Links[key], a.present[key]
	return &hearing{r, a, key, from, record, &record.Ends[i], &both[i], &both[1-i], now}, nil
}

func (h *hearing) decided(kind, format string, args ...any) {
	h.Decided(Decision{Kind: kind, Link: h.key, What: fmt.Sprintf(format, args...)})
}

// fresh reports whether the report was made after this start. Only then does its round mean anything,
// because an old copy of the ledger uses rounds again.
func (h *hearing) fresh() bool { return h.Stamp.Start == h.run() }

// enrol keeps W2.
func (h *hearing) enrol() {
	r := h.record
	if h.end.Enrolment != h.Enrolment {
		*r = Record{Round: r.Round + 1, LongestMS: r.LongestMS, Ends: [2]End{{Enrolment: r.Ends[0].Enrolment}, {Enrolment: r.Ends[1].Enrolment}}}
		h.end.Enrolment = h.Enrolment
	}
	r.LongestMS = max(r.LongestMS, h.LongestMS)
	if !h.end.Confirmed && h.fresh() && h.Round == r.Round {
		if h.end.Confirmed = true; r.enrolled() {
			h.own.granted, h.peer.granted = h.now, h.now // an earlier witness may have just granted one
			h.decided("enrolled", "both clusters have enrolled")
		}
	}
}

// followFence stores the fence of the reporting cluster, or lifts it (W3).
func (h *hearing) followFence() {
	switch r := h.record; {
	case h.Fencing && h.Failover > max(h.end.Lifted, r.Failover) && r.Fenced != h.from.ID:
		r.Fenced, r.Failover, r.Writer = h.Peer.ID, h.Failover, h.from.ID
		h.decided("fenced", "cluster %s has fenced off %s in failover %d", h.from.Name, h.Peer.Name, h.Failover)
	case r.Fenced == h.Peer.ID && !h.Fencing && !h.Claiming && h.fresh() && h.Round == r.Round && h.Failover >= r.Failover:
		r.Fenced, r.Failover, h.end.Lifted = 0, 0, h.Failover
		h.decided("lifted", "cluster %s no longer fences off %s", h.from.Name, h.Peer.Name)
	}
}

// note records the cluster's condition, and whether it is the writer.
func (h *hearing) note() {
	h.own.heard, h.own.serving, h.own.down = h.now, h.Serving, h.Down
	h.own.unfencing = h.own.unfencing || h.fresh() && !h.Fencing && !h.Claiming
	if stamped := h.start.Add(millis(h.Stamp.MS)); h.fresh() && !stamped.Before(h.own.stamped) {
		h.own.newest, h.own.stamped = time.UnixMicro(h.NewestMicros), stamped
	}
	first := h.record.Writer == 0 && h.peer.heard.After(h.start) && !h.peer.serving
	if h.Serving && (h.Alone || first) && h.record.Fenced != h.from.ID {
		h.record.Writer = h.from.ID
	}
}

// peerDown returns what the peer has recently reported as unavailable.
func (h *hearing) peerDown() string {
	if h.now.Sub(h.peer.heard) > hearsay {
		return ""
	}
	return h.peer.down
}

// judge promises the fences of all claims, or says why none.
func (a *Arbiter) judge(claims []*hearing) (lossMS int64, refused string) {
	first, lost := claims[0], false
	for _, h := range claims {
		loss, why := h.loss()
		if why != "" && refused == "" {
			refused = fmt.Sprintf("link %s: %s", h.Link, why)
		}
		lossMS, lost = max(lossMS, loss.Milliseconds()+1), lost || h.peerDown() != "" || silentFor(h.now.Sub(h.peer.heard), millis(h.LeaseMS))
	}
	if !lost && refused == "" {
		refused = fmt.Sprintf("the witness heard from cluster %s %s ago", first.Peer.Name, first.now.Sub(first.peer.heard).Round(time.Millisecond))
	}
	if refused != "" {
		first.decided("refused", "cluster %s may not take over: %s", first.from.Name, refused)
		return 0, refused
	}
	for _, h := range claims {
		h.record.Fenced, h.record.Round, a.unstored = h.Peer.ID, h.record.Round+1, true
		h.decided("agreed", "cluster %s may take over from %s, and loses at most %s", h.from.Name, h.Peer.Name, millis(lossMS))
	}
	return lossMS, ""
}

// loss bounds the time between a claim's recovery point and the peer's last write (W4).
func (h *hearing) loss() (_ time.Duration, refused string) {
	switch {
	case !h.record.enrolled():
		return 0, "both clusters must have enrolled the witness"
	case h.record.Fenced == h.from.ID:
		return 0, fmt.Sprintf("cluster %s has taken over, and must be failed back first", h.Peer.Name)
	case h.peer.stamped.IsZero():
		return 0, unknownLoss(h.Peer.Name)
	}
	lease := millis(h.LeaseMS)
	granted := later(h.peer.granted, h.now.Add(-millis(h.Claim.GrantedAgoMS)))
	loss := max(0, h.peer.clockAt(granted).Add(lease).Sub(time.UnixMicro(h.Claim.RecoveryMicros)))
	return loss, excessiveLoss(loss, millis(h.Claim.MaxLossMS))
}

// verdict grants the lease, if any.
func (h *hearing) verdict() admin.WitnessVerdict {
	r := h.record
	v := admin.WitnessVerdict{Round: r.Round, Stamp: admin.WitnessStamp{Start: h.run(), MS: h.now.Sub(h.start).Milliseconds()}}
	if !r.enrolled() {
		return v
	}
	v.Enrolled, v.Fenced, v.Failover = true, r.Fenced, r.Failover
	if r.Writer == h.from.ID && r.Fenced != h.from.ID {
		if h.own.granted = h.now; h.peer.unfencing {
			v.LeaseMS = h.LeaseMS
		} else {
			v.RenewMS = h.LeaseMS
		}
	}
	longest := millis(r.LongestMS)
	if left := h.peer.granted.Add(longest + longest/drift).Sub(h.now); left > 0 {
		v.PeerLeaseMS = left.Milliseconds() + 1
	}
	v.PeerSilentMS, v.PeerDown = h.now.Sub(h.peer.heard).Milliseconds(), h.peerDown()
	if !h.peer.stamped.IsZero() {
		v.PeerMicros = h.peer.clockAt(h.now).UnixMicro()
	}
	return v
}
