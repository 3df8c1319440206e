package linkrole

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// needs lists what this cluster lacks on its other links to become the writer by k.
func (t *Table) needs(k *Link) (list []admin.Need) {
	if t.Writer() {
		return nil
	}
	for _, o := range t.without(k.Name) {
		if kind := t.need(o, k); kind != "" {
			list = append(list, admin.Need{Kind: kind, Link: o.Name, Remote: o.Remote, Risk: t.risk(o)})
		}
		if o.NeedsLease() && o.Inbound == nil {
			list = append(list, admin.Need{Kind: admin.NeedTargetLease, Link: o.Name, Remote: o.Remote})
		}
	}
	return list
}

func (t *Table) need(o, k *Link) admin.NeedKind {
	switch in := t.from(o.Remote); {
	case o.ThirdFailover != nil || o.HasFencedPeer() && t.blocks(o):
		return admin.NeedFence
	case !t.blocks(o) && o.NeedsLease() && o.Inbound != nil:
		return admin.NeedLease
	case !t.blocks(o) || t.independent(o, k):
		return ""
	case o.NeedsFailback():
		return admin.NeedFailback
	case in != nil && in.PeerIsLost(): // see takeOverBy
		return ""
	case !t.publishesTo(o.Remote):
		return admin.NeedUpstream
	}
	return admin.NeedClaim
}

// Peer is what another cluster says of one link. The zero value is that of a cluster that does not answer.
type Peer struct {
	Role       admin.SiteRole
	HoldsToken bool
	// FailedOver says that the link itself needs a failback, and Switching that its switchover is unfinished.
	FailedOver, Switching bool
	LacksLink             bool // it answers, and lacks the link
	OlderRelease          bool // its release knows no claims
}

// PeerOf converts the other cluster's status of a link.
func PeerOf(k *admin.Link) Peer {
	return Peer{
		Role: k.SiteRole(), HoldsToken: k.HoldsToken(), FailedOver: k.HasFencedPeer() || k.AwaitsFailback, Switching: k.Turn.Leaves(), OlderRelease: k.TableRole == nil,
	}
}

// OtherWriterError refuses a takeover from a cluster that is not the writer.
type OtherWriterError struct{ Writer, Link, Here string }

func (e *OtherWriterError) Error() string {
	return fmt.Sprintf("cluster %s is the table's writer. To move the writes, run pegasus site switch --link %s --to %s", e.Writer, e.Link, e.Here)
}

// Takeover is a cluster's attempt to become the writer of a table, by a switchover or a failover.
type Takeover struct {
	Here string
	// Lost are the clusters that a failover fences off, and Links the links on which it does.
	Lost, Links []string
	Override    bool
	// Ask returns what the other cluster of a link says.
	Ask func(admin.Need) Peer
}

// Plan returns the claims and fences that the takeover must make on other links, or why it cannot succeed.
func (x Takeover) Plan(needs []admin.Need) (steps []admin.Need, refusal error) {
	for _, n := range needs {
		lost := slices.Contains(x.Lost, n.Remote)
		if slices.Contains(x.Links, n.Link) || lost && n.Kind == admin.NeedClaim {
			continue
		}
		var peer Peer
		if !lost && (n.Kind != admin.NeedFence || len(x.Lost) == 0) {
			peer = x.Ask(n)
		}
		if peer.Role == admin.RoleWriter && peer.HoldsToken && !peer.OlderRelease && !peer.FailedOver {
			return nil, &OtherWriterError{Writer: n.Remote, Link: n.Link, Here: x.Here}
		}
		if err := x.obstacle(n, peer); refusal == nil {
			refusal = err
		}
		if n.Kind == admin.NeedClaim || n.Kind == admin.NeedFence {
			steps = append(steps, n)
		}
	}
	return steps, refusal
}

func (x Takeover) obstacle(n admin.Need, peer Peer) error {
	both := "pegasus site failover --peer " + strings.Join(append(slices.Clone(x.Lost), n.Remote), ",")
	switch lost := slices.Contains(x.Lost, n.Remote); {
	case n.Kind == admin.NeedFence && peer.Role != "" && !peer.FailedOver: // a switchover can wait
		return fmt.Errorf("cluster %s has returned, and link %s does not run yet: finish its failback first, and see pegasus link status %[2]s", n.Remote, n.Link)
	case n.Kind == admin.NeedFence && n.Risk != "" && !x.Override:
		return &RiskError{Link: n.Link, Risk: n.Risk}
	case n.Kind == admin.NeedFence:
	case peer.LacksLink:
		return fmt.Errorf("cluster %s lacks link %s: apply the links file there, or run pegasus link rm %[2]s at %s", n.Remote, n.Link, x.Here)
	case peer.Role == "" && (lost || len(x.Lost) == 0 || n.Kind == admin.NeedTargetLease):
		return fmt.Errorf("%s cannot accept writes without cluster %s, which does not answer. If that is lost, run pegasus link rm %s at %[1]s, "+
			"and add %[4]s if its fence is strict", x.Here, n.Remote, n.Link, OverrideFlag)
	case peer.Role == "":
		return fmt.Errorf("cluster %s could take over too, and does not answer. If it is lost as well, run %s", n.Remote, both)
	case n.Kind == admin.NeedFailback || peer.FailedOver:
		return fmt.Errorf("the link between %s and %s has failed over: first run pegasus site failback --link %s", x.Here, n.Remote, n.Link)
	case n.Kind == admin.NeedUpstream && len(x.Lost) > 0:
		return fmt.Errorf("cluster %s answers, and would get none of the writes, because link %s is one-way: fail over at %[1]s, "+
			"which %[3]s then follows. To fence off %[1]s too, run %[4]s --force", n.Remote, n.Link, x.Here, both)
	case n.Kind == admin.NeedUpstream:
		return fmt.Errorf("link %s is one-way, so cluster %s would get none of the writes: apply it with direction: standby first", n.Link, n.Remote)
	case n.Kind != admin.NeedClaim:
	case peer.OlderRelease:
		return fmt.Errorf("cluster %s runs an earlier release, in which it may accept writes as well: upgrade it first, or move the writes there", n.Remote)
	case peer.Switching || keepsToken(peer.Role, peer.HoldsToken):
		return fmt.Errorf("cluster %s is %s: finish its switchover or failover first, as pegasus link status LINK says there", n.Remote, peer.Role)
	}
	return nil
}

// FailoverObstacle says why a failover from the other cluster of a link would be refused, by what the other
// clusters have said recently; "" if it would not.
func (t *Table) FailoverObstacle(k *Link) string {
	_, err := Takeover{Here: t.Name, Lost: []string{k.Remote}, Ask: func(n admin.Need) Peer {
		s, w := t.Session(n.Link), t.peer(t.Named(n.Link))
		if w.Role == "" && s.heard.Lease > 0 && t.Now.Sub(s.asked) <= hearsay {
			return Peer{Role: admin.RoleStandby, OlderRelease: true}
		}
		return Peer{Role: w.Role, HoldsToken: w.Holds, FailedOver: w.FailedOver, Switching: w.Switching}
	}}.Plan(t.needs(k))
	if err != nil {
		return err.Error()
	}
	return cmp.Or(t.risk(k), MissingWrites(t.sources(k), func(s admin.ThirdSource) time.Time { return t.Reached(s.Link) }))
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

// CheckSwitchover refuses to hand a token to a cluster that has no link with a third one which may write. That
// is left of a mesh when one of its links is removed. source and target are the ends of the link.
func CheckSwitchover(source, target *admin.Link) error {
	for _, s := range source.Roles().Sources {
		linked := slices.ContainsFunc(target.Roles().Sources, func(o admin.ThirdSource) bool { return o.RemoteID == s.RemoteID })
		if !linked && target.TableRole != nil && !s.Fences && (s.Strict || !s.Holds && !source.Writable()) {
			return fmt.Errorf("cluster %s has no link from %s, so both could accept writes. Add one with pegasus link apply -f FILE --all, "+
				"or run pegasus link rm %s at %s", source.Remote, s.Remote, s.Link, target.Remote)
		}
	}
	return checkSameRows(source.Name, source.Roles(), target.Roles())
}

// checkSameRows refuses a switchover that could hide writes, or bring rolled-back ones back (R4). The writes may
// leave a cluster that awaits a decision, which it can only carry out as a standby.
func checkSameRows(link string, source, target admin.TableRole) error {
	why := cmp.Or(source.PeerResync, target.PeerResync)
	if u := source.Unresolved; u != nil && u.There {
		why = u.Why
	} else if u := target.Unresolved; u != nil && !u.There {
		why = u.Why
	}
	if why != "" {
		return fmt.Errorf("the clusters of link %s may have different rows, because %s: see pegasus link status %[1]s", link, why)
	}
	return nil
}

// Unreconciled reports whether the ends of a link have yet to request a lost cluster's last writes from each
// other. The target of a switchover would fence that cluster off, and then request nothing (R4).
func Unreconciled(source, target *admin.Link) bool {
	for _, s := range source.Roles().Sources {
		follows := func(o admin.ThirdSource) bool { return o.RemoteID == s.RemoteID && !o.Fences }
		if s.Unreconciled && source.Writable() && slices.ContainsFunc(target.Roles().Sources, follows) {
			return true
		}
	}
	return false
}
