package linkrole

import (
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The admin API has released names for the stored state: Turn is the switchover state, GivenUp the
// reason for a fence, GivenUps a failover's id, Yield a failback's id, and Seed a sync's id. Role
// is the write lease, and TableRole the table's role, such as writer or standby.

// Describe returns the part of a link's status that follows from the stored state, the leases and the
// peers' answers.
func (t *Table) Describe(name string) admin.Link {
	k := t.Named(name)
	out := admin.Link{
		LinkPart: k.LinkPart, TableID: k.TableID, RemoteID: t.RemoteID(k.Remote), Paused: k.Paused, PausedAt: fromUnix(k.PausedUnix),
		Created: time.Unix(k.CreatedUnix, 0).UTC(), Changed: time.Unix(k.ChangedUnix, 0).UTC(),
		Turn: k.Token.SwitchoverState(), TurnWhy: k.TokenReason, TurnedAt: fromUnix(k.TokenChangedUnix),
		GivenUp: k.FenceReason, GivenUps: k.FailoverID, Yield: k.FailbackID, AwaitsFailback: k.NeedsFailback(),
		Seed: k.SyncID, TableRole: t.describeRole(k),
	}
	if len(k.EarlierFailoverIDs)+len(k.failbacks()) > 0 {
		out.Failovers = &admin.Failovers{Repeats: k.EarlierFailoverIDs, Reverted: k.failbacks()}
	}
	if granted := t.PeerLeaseLeft(k); k.isStrict() || granted > 0 { // a lease outlives a dropped fence
		until := t.Session(name).Leases.LeaseEnd()
		out.Role = &admin.Role{ // the API's word for the write lease
			Serving: k.NeedsLease() && t.Writer(), Until: until.UTC(), Holds: until.After(t.Now),
			GrantedMS: (granted + time.Millisecond - 1).Milliseconds(),
		}
	}
	return out
}

// describeRole returns the table's role at this cluster, and what the status of link k shows about other clusters.
func (t *Table) describeRole(k *Link) *admin.TableRole {
	peer := t.recentReport(k)
	r := &admin.TableRole{
		Role:            t.Role(),
		ThirdSite:       t.any(func(other *Link) bool { return other.Remote != k.Remote }),
		Shared:          t.writesBesideSource(k) || peer.Shared,
		TwoWritersUntil: fromUnix(k.TwoWritersUnix),
		Risk:            t.riskOfFencing(k),
		Unconfirmed:     k.FenceDoubt != noDoubt && !k.HoldsToken(),
		Needs:           t.needsOnOtherLinks(k),
		Sources:         t.thirdSources(k),
		Unreconciled:    t.unreconciledStandbys(k),
		WroteUntil:      fromMicros(t.lastHandoverToThird(k)),
		WithholdsLease:  k.withholdsLease(),
		Replaced:        k.Replaced,
		PeerDifference:  peer.Difference,
	}
	k.addDifferences(r)
	// A job sends the epoch back in its requests. Below cluster version 4, a node of an earlier
	// release could become the leader, and would refuse that field.
	if t.Version4 {
		r.Epoch = k.tokenEpoch()
	}
	if t.Session(k.Name).answerIsFresh() { // an answer from before a switchover would show two writers
		r.Peer, r.PeerThirdSite = peer.Role, len(peer.Partners) > 0
	}
	if t.peerIsWriter(k) {
		r.Writer = k.Remote
	} else if writer := t.find(t.peerIsWriter); writer != nil {
		r.Writer = writer.Remote
	}
	if k.receives() && !t.Writer() { // only a standby could fail over by this link
		r.Obstacle = t.FailoverObstacle(k)
		// The peer is a standby too, and names a writer from which this cluster receives nothing.
		if w := peer.Writer; w != nil && r.Writer == "" && t.linkWith(w.ID) == nil {
			r.UnlinkedWriter = w.Name
		}
	}
	if k.ThirdFailover != nil {
		r.Follows = k.ThirdFailover.By
	}
	return r
}

// addDifferences adds to r why the two copies may differ although the streams keep up, and returns r.
func (k *Link) addDifferences(r *admin.TableRole) *admin.TableRole {
	if k.PeerResync.isPending() {
		r.PeerResync = k.PeerResync.Reason
	}
	if k.Unresolved != nil {
		r.Unresolved = &k.Unresolved.Unresolved
	}
	return r
}

// thirdSources describes the links by which the table receives rows of other clusters than the peer of k.
func (t *Table) thirdSources(k *Link) (list []admin.ThirdSource) {
	for _, third := range t.Links {
		if third.Remote == k.Remote || !third.receives() {
			continue
		}
		s := admin.ThirdSource{
			Link: third.Name, Remote: third.Remote, RemoteID: t.RemoteID(third.Remote), Strict: third.isStrict(),
			Holds: third.HoldsToken(), Fences: third.HasFencedPeer(), Follows: third.ThirdFailover != nil,
			Unreconciled: third.HasFencedPeer() && k.needsReconciling(third.FailoverID),
		}
		if third.PeerFacts != nil && !third.PeerIsLost() { // nobody can wait for a lost cluster's last writes
			s.WroteUntil = fromMicros(third.PeerFacts.WroteMicros)
		}
		list = append(list, s)
	}
	return list
}

// writesBesideSource reports whether this cluster is the target of one-way link k, and is meant to
// accept writes all the same: the links file says so, as in a chain, or this cluster has replaced
// one source of a fan-in. An exemption from the token that only an upgrade has left
// (writesWithoutToken) is temporary, and does not count.
func (t *Table) writesBesideSource(k *Link) bool {
	return k.configuredReadOnly() && (t.configuredWriter() || k.ExemptFromToken && !t.writesWithoutToken(k))
}

func fromUnix(seconds int64) time.Time { return fromMicros(seconds * 1e6) }

// fromMicros returns the zero time for 0.
func fromMicros(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}
