package linkrole

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// Link is one cluster's part of a link, as the control plane stores it. It is immutable: a transition
// replaces it with a copy.
type Link struct {
	admin.LinkPart
	State
}

// State is the part of a Link that applying a configuration does not set.
type State struct {
	TableID     int32  `json:"table_id,omitempty"`
	Paused      string `json:"paused,omitempty"` // who paused it and why
	PausedUnix  int64  `json:"paused_unix,omitempty"`
	CreatedUnix int64  `json:"created_unix,omitempty"`
	ChangedUnix int64  `json:"changed_unix,omitempty"`

	Turn             metaapi.Turn `json:"turn,omitempty"`     // switchover state, "" = as configured
	TokenReason      string       `json:"turn_why,omitempty"` // who set Turn and why
	TokenChangedUnix int64        `json:"turn_unix,omitempty"`
	TokenRunID       string       `json:"turn_run,omitempty"` // id of the switchover or claim that set Turn
	// Unheld is set while a switchover drains a cluster that did not hold the token. Undoing it gives none.
	Unheld bool `json:"unheld,omitempty"`
	// Ceded is set if the token went to a claim. The table then serves reads, and does not redirect.
	Ceded bool `json:"ceded,omitempty"`
	// AwaitsUnfencing is set while the file makes this cluster a writer, and the other one still has the strict fence (R3).
	AwaitsUnfencing bool `json:"deferred,omitempty"`
	// Handovers counts the times that this cluster has given the token up, so that a late request cannot take it (R1).
	Handovers int64 `json:"handovers,omitempty"`
	// WroteMicros is at or after the timestamp of the last write before this cluster handed over by this link.
	LastWriteMicros int64 `json:"wrote_micros,omitempty"`
	// Waived lets a cluster that has taken over by another link write without this link's token.
	ExemptFromToken bool `json:"waived,omitempty"`
	// Replaced is set while the other cluster is linked with a successor of this one (R6).
	Replaced bool `json:"replaced,omitempty"`
	// Doubt is why a strict fence may not stop the other cluster (R2).
	FenceDoubt FenceDoubt `json:"doubt,omitempty"`
	// Peer is what the other cluster last said of third ones; nil if its release says nothing.
	PeerFacts *admin.PeerFacts `json:"peer,omitempty"`
	// Follows is a third cluster's failover from the other one (R4). It needs cluster version 4.
	ThirdFailover *ThirdFailover `json:"follows,omitempty"`
	// Abandoned has, by cluster id, this cluster's failovers whose links were removed without a failback. The
	// other cluster may have yet to hear of them (R4).
	UnlinkedFailovers map[uint8]int64 `json:"abandoned,omitempty"`
	// Reconciled is the newest failover from a third cluster for which this one has resynced from the other one (R4).
	ReconciledFailoverID int64 `json:"reconciled,omitempty"`
	// PeerResync is set until the other cluster has made a resync that R4 requires.
	PeerResync *PeerResync `json:"peer_resync,omitempty"`
	// Relayed has, by cluster id, the failbacks at third clusters that this one reports to the other as its own (R4).
	RelayedFailbacks map[uint8]int64 `json:"relayed,omitempty"`
	// Unresolved is set while an operator must decide about rows that only the target may have.
	Unresolved *Unresolved `json:"unresolved,omitempty"`
	// PeerYield is the newest failback of the other, older cluster with a third one for which this one has resynced (R4).
	OlderPeerFailbackID int64 `json:"peer_yield,omitempty"`
	// TwoWritersUnix is when this standby stopped accepting the writes that an earlier release allowed.
	TwoWritersUnix int64 `json:"two_writers_unix,omitempty"`

	// GivenUp says who fenced off the other cluster and why, "" = it is not fenced off. Nothing from
	// a fenced-off cluster is applied, except to finish a step to a consistent point.
	FenceReason string `json:"given_up,omitempty"`
	// GivenUps is the number of this cluster's latest failover: a unix time that only grows.
	FailoverID int64 `json:"given_ups,omitempty"`
	// Repeats are the earlier numbers of a failover that was repeated, newest first.
	EarlierFailoverIDs []int64 `json:"repeats,omitempty"`
	// Yield is the other cluster's GivenUps at this cluster's last failback. See metaapi.Inbound.
	FailbackID int64 `json:"yield,omitempty"`
	// Withdrawn is metaapi.Inbound.Withdrawn.
	RollbackCancelled bool `json:"withdrawn,omitempty"`
	// Reverted lists the other cluster's latest failovers that were failed back. Comparing with Yield
	// is not enough: that cluster's numbers fall if it loses its disks after its clock was ahead.
	FailbackHistory []int64 `json:"reverted,omitempty"`
	// Owed is the other cluster's latest known failover. Until this cluster has failed back, it
	// applies nothing from the other, because that would mix the two histories.
	PeerFailoverID int64 `json:"owed,omitempty"`
	// LongestRoleMS is the largest RoleMS so far: the other cluster may still hold such a lease.
	LongestLeaseMS int64 `json:"longest_role_ms,omitempty"`
	// Enrolment is a new number whenever the link is given another witness; see writelease.W2.
	WitnessEnrolment int64 `json:"enrolment,omitempty"`
	// PeerTerms is what the other cluster last said of a link with a witness; see writelease.W5.
	PeerLeaseTerms *admin.LeaseTerms `json:"peer_terms,omitempty"`
	// Seed numbers the latest initial sync or resync that the link requires, and FirstSeed its initial sync. See metaapi.Inbound.
	SyncID      int64 `json:"seed,omitempty"`
	FirstSyncID int64 `json:"first_seed,omitempty"`
	// Resolution is an operator's decision. It is valid only for the resync numbered ResolutionSeed.
	Resolution       metaapi.Resolution `json:"resolution,omitempty"`
	ResolutionSyncID int64              `json:"resolution_seed,omitempty"`
	// DecidedFor is the source history for which the newest decision to remove rows was made: a
	// discard, a failback, or on_existing. nil = the nodes have yet to bind it.
	DecidedFor *admin.SourceHistory `json:"decided_for,omitempty"`

	// Point is the consistent point that the table is advancing to, or last reached. PointBefore is
	// the time of the previous point, 0 = the table was not consistent. Finished means that the
	// source is fenced off and the last step has ended; PointBefore is then the table's final point.
	Point               *metaapi.LinkPoint `json:"point,omitempty"`
	PreviousPointMicros uint64             `json:"point_before,omitempty"`
	LastStepEnded       bool               `json:"finished,omitempty"`
}

// FenceDoubt is a reason not to rely on the other cluster's strict fence; "" = there is none.
type FenceDoubt string

const (
	unconfirmed FenceDoubt = "unconfirmed" // it is not known to hold the token, so it may fail over too
	unfenced    FenceDoubt = "unfenced"    // it is not known to need this cluster's write leases
	// lingering is for a link that was strict: the other cluster may still rely on that.
	lingering FenceDoubt = "lingering"
)

// ThirdFailover identifies the failover of another cluster.
type ThirdFailover struct {
	By string `json:"by"`
	ID int64  `json:"number"`
}

// HoldsToken reports whether this cluster has the link's write token.
func (k *Link) HoldsToken() bool { return k.HoldsIn(k.Turn) }

// IsActiveSource reports whether this cluster holds the token and publishes, so that the other could fail over.
func (k *Link) IsActiveSource() bool { return k.Stream != nil && k.HoldsToken() }

// HasFencedPeer reports whether this cluster has fenced off the other one.
func (k *Link) HasFencedPeer() bool { return k.FenceReason != "" }

// PeerIsLost reports whether this cluster or a third one has failed over from the other.
func (k *Link) PeerIsLost() bool { return k.HasFencedPeer() || k.ThirdFailover != nil }

// NeedsFailback reports whether the other cluster has failed over, and this one has yet to roll back.
func (k *Link) NeedsFailback() bool { return k.PeerFailoverID > k.FailbackID }

// Draining reports whether a switchover from this cluster may still be undone.
func (k *Link) Draining() bool { return k.Turn == metaapi.TurnLeaving }

// MayFailOverAutomatically reports whether the link's witness could make this cluster take over.
func (k *Link) MayFailOverAutomatically() bool {
	return k.Witness != nil && k.Inbound != nil && !k.IsActiveSource() && !k.PeerIsLost() && !k.NeedsFailback() && !k.Replaced
}

// epoch changes whenever the token is given up, or the link is added again. It is exact as a JSON number.
func (k *Link) epoch() int64 { return k.CreatedUnix<<20 + k.Handovers + 1 }

func (k *Link) failedOver() bool { return k.HasFencedPeer() || k.NeedsFailback() }

func (k *Link) strict() bool { return k.RoleMS > 0 }

// asksForLease reports whether this cluster keeps renewing its write lease. A standby does so too,
// because it needs the lease immediately after a switchover.
func (k *Link) asksForLease() bool { return k.strict() && k.Stream != nil }

// NeedsLease reports whether writes here need a lease. After a failover from the other cluster, they do not.
func (k *Link) NeedsLease() bool { return k.asksForLease() && !k.HasFencedPeer() }

// Consistent reports whether the link is in consistent mode at this target.
func (k *Link) Consistent() bool { return k.Inbound != nil && k.Inbound.Points }

// PublishesCuts reports whether this source publishes consistent cuts for the link.
func (k *Link) PublishesCuts() bool {
	return k.Stream != nil && k.Stream.CutEveryMS > 0 && k.Paused == ""
}

// CutGroup returns the group with whose tables this source cuts the link's table, "" = none.
func (k *Link) CutGroup(version4 bool) string {
	if !version4 || !k.PublishesCuts() {
		return ""
	}
	return k.Group
}

// InLastStep reports whether the source is fenced off, and the last step to a consistent point has not ended.
func (k *Link) InLastStep() bool {
	return k.Consistent() && k.Point != nil && k.HasFencedPeer() && !k.LastStepEnded
}

// termsDiffer reports whether the other cluster has another fence, lease or witness (writelease.W5).
func (k *Link) termsDiffer() bool {
	return k.PeerLeaseTerms != nil && *k.PeerLeaseTerms != k.LeaseTerms()
}

// LeaseLink returns what the link's leases depend on. remote is the other cluster's id.
func (k *Link) LeaseLink(remote uint8) writelease.Link {
	terms := writelease.Link{
		Name: k.Name, Peer: admin.WitnessCluster{Name: k.Remote, ID: remote}, Length: millis(k.RoleMS), Longest: millis(k.LongestLeaseMS),
		Serving: k.IsActiveSource(), Fencing: k.HasFencedPeer(), Failover: k.FailoverID,
	}
	if k.Witness != nil {
		terms.Enrolment, terms.MaxLoss, terms.Differs = k.WitnessEnrolment, millis(k.Witness.MaxLossMS), k.termsDiffer()
		terms.OldPeer = k.PeerFacts == nil || !k.PeerFacts.Version4
	}
	return terms
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// resolution returns the decision that the link's current resync carries out, "" = none.
func (k *Link) resolution() metaapi.Resolution {
	if k.ResolutionSyncID != k.SyncID {
		return ""
	}
	return k.Resolution
}

// reverted is Reverted, or the one failover that an earlier release has remembered.
func (k *Link) reverted() []int64 {
	if len(k.FailbackHistory) == 0 && k.FailbackID != 0 {
		return []int64{k.FailbackID}
	}
	return k.FailbackHistory
}

// HasFailedBack reports whether a failback has reverted a failover. A cluster that still reports that
// failover was rolled back to older disks, and must not get the clients again.
func (k *Link) HasFailedBack(number int64) bool { return slices.Contains(k.reverted(), number) }
