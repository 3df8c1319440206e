package linkrole

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// A switchover or failover moves the token of one link. This file says what the new writer needs on
// its other links. The kind of an admin.Need says what it needs of such a link's peer:
//
//	NeedClaim        that peer is a standby, and must give up the link's token
//	NeedFence        it is known to be lost, and must be fenced off here too
//	NeedFailback     it has failed over from this cluster, which must fail back first
//	NeedUpstream     it is the source of a one-way link, and would get none of the new writes
//	NeedLease        it must grant write leases, or be fenced off
//	NeedTargetLease  it must grant write leases, and as a mere target cannot be fenced off
//
// In a link's status, TableRole is nil for release 0.3.0 or earlier. Roles().Sources lists the
// links by which that end's cluster receives rows of third clusters.

// needsOnOtherLinks lists what this cluster lacks on its other links to become the writer by link k.
func (t *Table) needsOnOtherLinks(k *Link) (list []admin.Need) {
	if t.Writer() {
		return nil
	}
	for _, other := range t.without(k.Name) {
		if kind := t.needOn(other, k); kind != "" {
			list = append(list, admin.Need{Kind: kind, Link: other.Name, Remote: other.Remote, Risk: t.riskOfFencing(other)})
		}
		if other.NeedsLease() && !other.receives() { // a mere target grants leases, and cannot be fenced off
			list = append(list, admin.Need{Kind: admin.NeedTargetLease, Link: other.Name, Remote: other.Remote})
		}
	}
	return list
}

// needOn returns what this cluster lacks on link other to become the writer by link k, or "".
func (t *Table) needOn(other, k *Link) admin.NeedKind {
	blocks, inbound := t.blocksWrites(other), t.receivingFrom(other.Remote)
	switch {
	case other.ThirdFailover != nil || other.HasFencedPeer() && blocks: // its peer is lost, and must be fenced off here too
		return admin.NeedFence
	case !blocks && other.NeedsLease() && other.receives(): // the token is here already
		return admin.NeedLease
	case !blocks || t.isIndependentSource(other, k): // another source of a fan-in keeps its token
		return ""
	case other.NeedsFailback():
		return admin.NeedFailback
	case inbound != nil && inbound.PeerIsLost(): // takeOtherTokens takes this token with that of the inbound link
		return ""
	case !t.publishesTo(other.Remote): // its peer would get none of the writes, so it must be lost
		return admin.NeedUpstream
	}
	return admin.NeedClaim
}

// Peer is what another cluster says of one link. The zero value is that of a cluster that does not answer.
type Peer struct {
	Role         admin.SiteRole
	HoldsToken   bool
	FailedOver   bool // the link itself needs a failback
	Switching    bool // its switchover by this link is unfinished
	LacksLink    bool // it answers, and lacks the link
	OlderRelease bool // it knows no claims
}

// PeerOf converts the other cluster's status of a link.
func PeerOf(k *admin.Link) Peer {
	return Peer{
		Role: k.SiteRole(), HoldsToken: k.HoldsToken(), FailedOver: k.HasFailedOver(), Switching: k.IsHandingOver(),
		OlderRelease: k.TableRole == nil,
	}
}

// OtherWriterError refuses a takeover from a cluster that is not the writer.
type OtherWriterError struct{ Writer, Link, Here string }

func (e *OtherWriterError) Error() string {
	return fmt.Sprintf("cluster %s is the table's writer. To move the writes, run pegasus site switch --link %s --to %s", e.Writer, e.Link, e.Here)
}

// Takeover is a cluster's attempt to become the writer of a table, by a switchover or a failover.
type Takeover struct {
	Here string // the cluster's name
	// Lost are the clusters that a failover fences off, and Links the links on which it does. A switchover has neither.
	Lost, Links []string
	Override    bool
	// Ask returns what the other cluster of a link says.
	Ask func(admin.Need) Peer
}

func (x Takeover) isFailover() bool { return len(x.Lost) > 0 }

// Plan returns the claims and fences that the takeover must make on other links, or why it cannot succeed.
func (x Takeover) Plan(needs []admin.Need) (steps []admin.Need, refusal error) {
	for _, need := range needs {
		lost := slices.Contains(x.Lost, need.Remote)
		if slices.Contains(x.Links, need.Link) || lost && need.Kind == admin.NeedClaim { // the failover itself meets the need
			continue
		}
		var peer Peer
		// A failover must not wait for clusters that are known to be lost. A switchover does ask
		// them, because one may have returned.
		if !lost && (need.Kind != admin.NeedFence || !x.isFailover()) {
			peer = x.Ask(need)
		}
		// A third cluster is the writer, so a switchover from there is the remedy. That advice
		// would be wrong for an older release or a link that needs a failback, which checkNeed
		// explains.
		if peer.Role == admin.RoleWriter && peer.HoldsToken && !peer.OlderRelease && !peer.FailedOver {
			return nil, &OtherWriterError{Writer: need.Remote, Link: need.Link, Here: x.Here}
		}
		refusal = cmp.Or(refusal, x.checkNeed(need, peer))
		if need.Kind == admin.NeedClaim || need.Kind == admin.NeedFence {
			steps = append(steps, need)
		}
	}
	return steps, refusal
}

// checkNeed says why the takeover cannot meet a need on a link whose peer is in a given state, or returns nil.
func (x Takeover) checkNeed(n admin.Need, peer Peer) error {
	failOverFromAll := "pegasus site failover --peer " + strings.Join(append(slices.Clone(x.Lost), n.Remote), ",")
	answers := peer.Role != ""
	switch {
	case n.Kind == admin.NeedFence && answers && !peer.FailedOver: // a switchover can wait
		return fmt.Errorf("cluster %s has returned, and link %s does not run yet: finish its failback first, and see pegasus link status %[2]s", n.Remote, n.Link)
	case n.Kind == admin.NeedFence && n.Risk != "" && !x.Override:
		return &RiskError{Link: n.Link, Risk: n.Risk}
	case n.Kind == admin.NeedFence: // the takeover can fence that cluster off
	case peer.LacksLink:
		return fmt.Errorf("cluster %s lacks link %s: apply the links file there, or run pegasus link rm %[2]s at %s", n.Remote, n.Link, x.Here)
	case !answers && (slices.Contains(x.Lost, n.Remote) || !x.isFailover() || n.Kind == admin.NeedTargetLease):
		// Adding the silent cluster to a failover is no remedy: the failover names it already, this
		// is a switchover, or the cluster cannot be fenced off.
		return fmt.Errorf("%s cannot accept writes without cluster %s, which does not answer. If that is lost, run pegasus link rm %s at %[1]s, "+
			"and add %[4]s if its fence is strict", x.Here, n.Remote, n.Link, OverrideFlag)
	case !answers:
		return fmt.Errorf("cluster %s could take over too, and does not answer. If it is lost as well, run %s", n.Remote, failOverFromAll)
	case n.Kind == admin.NeedFailback || peer.FailedOver:
		return fmt.Errorf("the link between %s and %s has failed over: first run pegasus site failback --link %s", x.Here, n.Remote, n.Link)
	case n.Kind == admin.NeedUpstream && x.isFailover():
		return fmt.Errorf("cluster %s answers, and would get none of the writes, because link %s is one-way: fail over at %[1]s, "+
			"which %[3]s then follows. To fence off %[1]s too, run %[4]s --force", n.Remote, n.Link, x.Here, failOverFromAll)
	case n.Kind == admin.NeedUpstream:
		return fmt.Errorf("link %s is one-way, so cluster %s would get none of the writes: apply it with direction: standby first", n.Link, n.Remote)
	case n.Kind != admin.NeedClaim: // only a lease is needed, and its grantor answers
	case peer.OlderRelease:
		return fmt.Errorf("cluster %s runs an earlier release, in which it may accept writes as well: upgrade it first, or move the writes there", n.Remote)
	case peer.Switching || peer.HoldsToken && mayWrite(peer.Role):
		return fmt.Errorf("cluster %s is %s: finish its switchover or failover first, as pegasus link status LINK says there", n.Remote, peer.Role)
	}
	return nil
}

// FailoverObstacle says why a failover from the peer of a link would be refused, or returns "". It goes by the
// recent answers of the other clusters.
func (t *Table) FailoverObstacle(k *Link) string {
	failover := Takeover{Here: t.Name, Lost: []string{k.Remote}, Ask: t.recentPeer}
	if _, err := failover.Plan(t.needsOnOtherLinks(k)); err != nil {
		return err.Error()
	}
	reached := func(s admin.ThirdSource) time.Time { return t.Reached(s.Link) }
	return cmp.Or(t.riskOfFencing(k), MissingWrites(t.thirdSources(k), reached))
}

// recentPeer returns what the peer of a need's link has recently answered. An older release answers only with a lease. Its
// role is unknown, and RoleStandby is a placeholder, because an empty role would mean that it does not answer.
func (t *Table) recentPeer(need admin.Need) Peer {
	session, report := t.Session(need.Link), t.recentReport(t.Named(need.Link))
	if report.Role == "" && session.answer.Lease > 0 && t.Now.Sub(session.askedAt) <= answerLifetime {
		return Peer{Role: admin.RoleStandby, OlderRelease: true}
	}
	return Peer{Role: report.Role, HoldsToken: report.Holds, FailedOver: report.FailedOver, Switching: report.Switching}
}

// MissingWrites names a former writer whose last writes have not all arrived, or returns "". Its successor does not
// forward them. reached returns the time of a source up to which its writes are here.
func MissingWrites(sources []admin.ThirdSource, reached func(admin.ThirdSource) time.Time) string {
	for _, s := range sources {
		if !s.WroteUntil.IsZero() && reached(s).Before(s.WroteUntil) {
			return fmt.Sprintf("cluster %s was the writer until %s, and its writes up to then may not all have arrived: see pegasus link status %s",
				s.Remote, s.WroteUntil.Format(time.RFC3339), s.Link)
		}
	}
	return ""
}

// CheckSwitchover refuses to hand a token to a cluster that has no link with a third one which may write, as in a mesh
// from which a link was removed. It also applies checkSameRows. source and target are the ends of the link.
func CheckSwitchover(source, target *admin.Link) error {
	for _, third := range source.Roles().Sources {
		targetIsLinked := slices.ContainsFunc(target.Roles().Sources, func(s admin.ThirdSource) bool { return s.RemoteID == third.RemoteID })
		// The switchover's source has not fenced the third cluster off (Fences). Under a strict
		// fence, the third cluster could then take over at any time. Otherwise it matters only if
		// it has their link's token (the source Holds none), and so keeps the source from writing.
		thirdMayWrite := !third.Fences && (third.Strict || !third.Holds && !source.Writable())
		if thirdMayWrite && !targetIsLinked && target.TableRole != nil { // an older target lists no Sources
			return fmt.Errorf("cluster %s has no link from %s, so both could accept writes. Add one with pegasus link apply -f FILE --all, "+
				"or run pegasus link rm %s at %s", source.Remote, third.Remote, third.Link, target.Remote)
		}
	}
	return checkSameRows(source.Name, source.Roles(), target.Roles())
}

// checkSameRows refuses a switchover while its target may have other rows than its source: that
// could hide writes, or bring rolled-back ones back (R4). PeerResync is the reason for a resync
// that is still due. Unresolved describes extra rows that await an operator's decision: at the
// other end if There is set, and otherwise at the reporting end. Extra rows at the source are no
// obstacle, because only a standby can discard rows.
func checkSameRows(link string, source, target admin.TableRole) error {
	reason := cmp.Or(source.PeerResync, target.PeerResync)
	if u := source.Unresolved; u != nil && u.There {
		reason = u.Why
	} else if u := target.Unresolved; u != nil && !u.There {
		reason = u.Why
	}
	if reason != "" {
		return fmt.Errorf("the clusters of link %s may have different rows, because %s: see pegasus link status %[1]s", link, reason)
	}
	return nil
}

// Unreconciled reports whether the writer at one end of a link has yet to request a lost cluster's last writes from the
// other end. A switchover must wait for that: its target would fence the lost cluster off, and then request nothing (R4).
func Unreconciled(source, target *admin.Link) bool {
	for _, lost := range source.Roles().Sources {
		// Only a target that has yet to fence the lost cluster off (Fences) is affected.
		isUnfenced := func(s admin.ThirdSource) bool { return s.RemoteID == lost.RemoteID && !s.Fences }
		if lost.Unreconciled && source.Writable() && slices.ContainsFunc(target.Roles().Sources, isUnfenced) {
			return true
		}
	}
	return false
}
