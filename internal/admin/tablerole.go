package admin

import "time"

// SiteRole is what a cluster does for a linked table. Package linkrole derives it from all links of the table.
type SiteRole string

// The roles. Only a writer accepts client writes, and under a strict fence it also needs its leases.
const (
	RoleWriter         SiteRole = "writer"
	RoleStandby        SiteRole = "standby"         // serves reads of its copy
	RolePromoting      SiteRole = "promoting"       // has fenced off a cluster, and its failover is unfinished
	RoleDraining       SiteRole = "draining"        // a switchover from this cluster is unfinished
	RoleRedirecting    SiteRole = "redirecting"     // sends its clients to the writer
	RoleAwaitsFailback SiteRole = "awaits-failback" // redirects, and may have writes that must be rolled back
)

// TableRole is the role of a table at one cluster, as seen from one of its links.
type TableRole struct {
	Role SiteRole `json:"role"` // writer, standby, promoting, draining, redirecting or awaits-failback
	// Rises whenever this cluster gives up the link's write token; absent below cluster version 4.
	Epoch int64 `json:"epoch,omitempty"`
	// The timestamp at which this cluster last handed the writes to a third one.
	WroteUntil time.Time `json:"wrote_until,omitzero"`
	// Another cluster that has said within the last seconds that it is a writer.
	Writer string `json:"writer,omitempty"`
	// The writer that the remote cluster follows, if this standby has a link from no writer.
	UnlinkedWriter string `json:"unlinked_writer,omitempty"`
	// The role that the link's remote cluster has reported within the last seconds; absent = unknown.
	Peer SiteRole `json:"peer,omitempty"`
	// That cluster runs release 0.3.0 or earlier, and its links show it to be a second writer.
	PeerOlder bool `json:"peer_older,omitempty"`
	// The table has links with more than one other cluster.
	ThirdSite bool `json:"third_site,omitempty"`
	// The remote cluster has reported that it receives rows of a third one, or has a strict fence with it.
	PeerThirdSite bool `json:"peer_third_site,omitempty"`
	// The remote cluster is now linked with another cluster that has this one's name and id.
	Replaced bool `json:"replaced,omitempty"`
	// The link is one-way, and its target is meant to write beside its source, as in a chain.
	Shared bool `json:"shared,omitempty"`
	// The cluster that has taken over from the link's remote one, which is not applied here until its failback.
	Follows string `json:"follows,omitempty"`
	// Until when an earlier release let this standby accept writes. A resync of the link clears it.
	TwoWritersUntil time.Time `json:"two_writers_until,omitzero"`
	// Why a failover from the remote cluster could leave two writers, and so needs risk_two_writers.
	Risk string `json:"risk,omitempty"`
	// Why a failover from the remote cluster would be refused: the risk, or what the other links lack.
	Obstacle string `json:"obstacle,omitempty"`
	// The remote cluster has not been heard since this link's last change of role. It is a cause of risk.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// This standby has dropped the strict fence and grants no write lease. The remote cluster may still need one.
	WithholdsLease bool `json:"withholds_lease,omitempty"`
	// What this cluster needs on its other links to take over by this one.
	Needs []Need `json:"needs,omitempty"`
	// The links by which the table receives rows of third clusters.
	Sources []ThirdSource `json:"sources,omitempty"`
	// Clusters whose rows of the fenced-off remote one have yet to be requested. A failback waits for them.
	Unreconciled []string `json:"unreconciled,omitempty"`
	// Why the remote cluster may have other rows than this one, until a resync that this cluster requests.
	PeerResync string `json:"peer_resync,omitempty"`
	// The link's target may have rows that its source lacks, until link resolve has finished there.
	Unresolved *Unresolved `json:"unresolved,omitempty"`
	// Why the rows may differ according to the remote cluster's answer within the last seconds.
	PeerDifference string `json:"peer_difference,omitempty"`
}

// Difference says why the ends of the link may have other rows although its streams keep up, or returns "".
func (r TableRole) Difference() string {
	if r.Unresolved != nil {
		return r.Unresolved.Why
	}
	return r.PeerResync
}

// Unresolved describes a difference that no resync removes.
type Unresolved struct {
	Why   string `json:"why"`
	There bool   `json:"there,omitempty"` // that target is the remote cluster
	Link  string `json:"link,omitempty"`  // to resolve there; absent until that is known
	// The rows are those of a cluster whose link was removed here. If link is the target's from that cluster, it must be removed first.
	Unlinked bool `json:"unlinked,omitempty"`
}

// ThirdSource describes another link of a table to a peer, which may not read that link.
type ThirdSource struct {
	Link     string `json:"link"`
	Remote   string `json:"remote"`
	RemoteID uint8  `json:"remote_id"`
	Strict   bool   `json:"strict,omitempty"`  // its fence
	Holds    bool   `json:"holds,omitempty"`   // this cluster has its write token
	Fences   bool   `json:"fences,omitempty"`  // this cluster has failed over from its source
	Follows  bool   `json:"follows,omitempty"` // another cluster has
	// This cluster has failed over from its source, and has yet to request that source's rows from the peer.
	Unreconciled bool `json:"unreconciled,omitempty"`
	// The timestamp at which its source stopped being the writer; absent if it never has, or is lost.
	WroteUntil time.Time `json:"wrote_until,omitzero"`
}

// Need is what a cluster lacks on one link to become the writer.
type Need struct {
	Kind   NeedKind `json:"kind"` // claim, fence, failback, upstream, lease or target-lease
	Link   string   `json:"link"`
	Remote string   `json:"remote"`
	Risk   string   `json:"risk,omitempty"` // of fencing that cluster off
}

// NeedKind says how a Need is met.
type NeedKind string

// The kinds of Need.
const (
	NeedClaim       NeedKind = "claim"        // the remote cluster gives up the link's write token
	NeedFence       NeedKind = "fence"        // it is known to be lost, and is fenced off here too
	NeedFailback    NeedKind = "failback"     // it has failed over from this cluster
	NeedUpstream    NeedKind = "upstream"     // it would receive none of the writes, so it must be lost
	NeedLease       NeedKind = "lease"        // it grants write leases, or is fenced off
	NeedTargetLease NeedKind = "target-lease" // it grants write leases, and cannot be fenced off
)

// ClusterRef names a cluster to a third one.
type ClusterRef struct {
	Name string `json:"name"`
	ID   uint8  `json:"id"`
}

// LinkWord is what a cluster tells its peer about one link and its table.
type LinkWord struct {
	Role   SiteRole `json:"role"`
	Holds  bool     `json:"holds,omitempty"`  // it has the link's write token
	Shared bool     `json:"shared,omitempty"` // see TableRole
	// The link needs a failback.
	FailedOver bool `json:"failed_over,omitempty"`
	// Its switchover by this link is unfinished.
	Switching bool `json:"switching,omitempty"`
	// It has written without that token since an earlier release promoted it, and asks for the token.
	Claims bool `json:"claims,omitempty"`
	// It is about to drop the strict fence, and waits for Released.
	Releasing bool `json:"releasing,omitempty"`
	// It does not rely on the asking cluster's strict fence.
	Released bool `json:"released,omitempty"`
	// By cluster id: its failovers from third clusters that are in effect.
	Fences map[uint8]int64 `json:"fences,omitempty"`
	// By cluster id: the latest failovers of third clusters for which it has rolled back.
	Reverted map[uint8]int64 `json:"reverted,omitempty"`
	// By cluster id: the asking cluster's failovers for which it has stopped applying that cluster. 0 = it would.
	Follows map[uint8]int64 `json:"follows,omitempty"`
	// One of its targets may still have writes that it has rolled back.
	AwaitsDiscard bool `json:"awaits_discard,omitempty"`
	// Why its rows may differ from the asking cluster's, although the streams keep up.
	Difference string `json:"difference,omitempty"`
	// The third cluster whose writes it receives as a standby.
	Writer *ClusterRef `json:"writer,omitempty"`
	// The third cluster that has taken over from the asking one, until the failback.
	Successor string `json:"successor,omitempty"`
	PeerFacts
}

// PeerFacts is the part of a LinkWord that the peer stores, because it needs them when the cluster is lost.
type PeerFacts struct {
	// Third clusters that it is linked with, except mere targets if neither link has a strict fence.
	Partners []ClusterRef `json:"partners,omitempty"`
	// Third clusters that may take over from it ahead of the asking one.
	Rivals []ClusterRef `json:"rivals,omitempty"`
	// By cluster id: its latest failovers from third clusters, if they have ended.
	Lifted map[uint8]int64 `json:"lifted,omitempty"`
	// The rivals that the asking cluster has named, and that it has stored.
	Defers []ClusterRef `json:"defers,omitempty"`
	// The timestamp at which it last handed the writes to a third cluster.
	WroteMicros int64 `json:"wrote_micros,omitempty"`
	// When it created its part of the link.
	CreatedUnix int64 `json:"created_unix,omitempty"`
	// It has cluster version 4 or later, so none of its nodes can run release 0.3.0.
	Version4 bool `json:"version4,omitempty"`
	// The group with whose tables it cuts this one, for mode: consistent.
	CutGroup string `json:"cut_group,omitempty"`
}

// SiteRole returns the role of the link's table. For the answer of an earlier release, that is the role
// which this link alone gives it.
func (k *Link) SiteRole() SiteRole {
	switch {
	case k.TableRole != nil:
		return k.TableRole.Role
	case k.HoldsToken():
		return RoleWriter
	case k.AwaitsFailback:
		return RoleAwaitsFailback
	case k.HasFencedPeer():
		return RolePromoting
	case k.Turn.Leaves():
		return RoleDraining
	case k.Turn == TurnGone:
		return RoleRedirecting
	}
	return RoleStandby
}

// Roles returns TableRole, or as much of it as the answer of an earlier release has.
func (k *Link) Roles() TableRole {
	if k.TableRole != nil {
		return *k.TableRole
	}
	return TableRole{Role: k.SiteRole()}
}

// Writable reports whether this cluster is a writer of the link's table.
func (k *Link) Writable() bool { return k.SiteRole() == RoleWriter }

// HoldsToken reports whether this cluster has the link's write token. A writer needs those of all its links.
func (k *Link) HoldsToken() bool { return k.HoldsIn(k.Turn) }

// HoldsIn reports whether the cluster has the link's write token in a switchover state.
func (k *LinkPart) HoldsIn(turn Turn) bool {
	return turn == TurnServing || turn == "" && k.ReadOnly == ""
}

// HasFencedPeer reports whether this cluster has failed over from the remote one, and has not failed it back.
func (k *Link) HasFencedPeer() bool { return k.GivenUp != "" }

// NeedsFailback reports whether the remote cluster has failed over from this one, which has yet to roll back.
func (k *Link) NeedsFailback() bool { return k.AwaitsFailback }

// HasFailedOver reports whether this end knows of a failover by either end, whose failback is still to come.
func (k *Link) HasFailedOver() bool { return k.HasFencedPeer() || k.NeedsFailback() }

// TokenHasMoved reports whether a switchover, claim or failover decides about the write token, and not the links file.
func (k *Link) TokenHasMoved() bool { return k.Turn != "" }

// IsPromoted reports whether a switchover, claim or failover has given this cluster the write token.
func (k *Link) IsPromoted() bool { return k.Turn == TurnServing }

// IsHandingOver reports whether a switchover from this cluster has begun, and has not ended.
func (k *Link) IsHandingOver() bool { return k.Turn.Leaves() }

// IsDrained reports whether such a switchover can no longer be undone.
func (k *Link) IsDrained() bool { return k.Turn == TurnLeft }

// HasHandedOver reports whether this cluster has given the write token to the remote one.
func (k *Link) HasHandedOver() bool { return k.Turn == TurnGone }

// PeerIsLost reports whether nothing of the remote cluster is applied here, because this cluster or a
// third one has failed over from it.
func (k *Link) PeerIsLost() bool { return k.HasFencedPeer() || k.Roles().Follows != "" }

// Released types have fields of type Link, so its earlier methods stay.

// Deprecated: use HoldsToken.
func (k *Link) Holds() bool { return k.HoldsToken() }

// Deprecated: use HasFencedPeer.
func (k *Link) Fences() bool { return k.HasFencedPeer() }

// Deprecated: use PeerIsLost.
func (k *Link) RemoteLost() bool { return k.PeerIsLost() }
