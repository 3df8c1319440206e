package linkrole

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Every second, each end of a link requests the PeerState of the other:
//
//	the peer     AnswerPeer       describes its end, and grants a write lease
//	this end     ApplyPeerState   makes the transitions that follow, if it WouldChange anything
//	             RecordPeerState  takes the lease, once those transitions are durable
//
// The answer has released names. An admin.PeerWord is the whole answer: by link, GivenUp has the
// fences and Roles the write leases, and Serving lists the links of which the answering cluster is
// the active source. An admin.LinkWord is the report on one link. A link's RoleMS is the length of
// its write lease.

// PeerState is the part of a peer's answer that is about one link.
type PeerState struct {
	Fence        *admin.GivenUp // set if the peer has fenced off the asking cluster
	Lease        time.Duration  // granted to the asking cluster, counted from its request
	ActiveSource bool           // see Link.IsActiveSource; only with a lease
	// Terms is nil if the peer does not know the asking cluster, or its release sends none.
	Terms *admin.LeaseTerms
	// Link is nil if the peer lacks the link, or its release sends none.
	Link *admin.LinkWord
	// ReportsLinks says that the peer's release is known to send a Link for each link that the peer has.
	ReportsLinks bool
}

// isStrict reports whether the peer has the link with a strict fence.
func (p PeerState) isStrict() bool { return p.Lease > 0 || p.Terms != nil && p.Terms.LeaseMS > 0 }

// PeerStateOf returns one link's part of an answer.
func PeerStateOf(answer *admin.PeerWord, link string) PeerState {
	p := PeerState{Lease: millis(answer.Roles[link]), ActiveSource: slices.Contains(answer.Serving, link)}
	p.ReportsLinks = answer.Cluster != "" || len(answer.Tables) > 0
	if fence, ok := answer.GivenUp[link]; ok {
		p.Fence = &fence
	}
	if answer.Terms != nil {
		p.Terms = new(answer.Terms[link])
	}
	if report, ok := answer.Tables[link]; ok {
		p.Link = &report
	}
	return p
}

// AddTo is the reverse of PeerStateOf. The maps of the answer must exist.
func (p PeerState) AddTo(answer *admin.PeerWord, link string) {
	answer.Tables[link] = *p.Link
	if p.Fence != nil {
		answer.GivenUp[link] = *p.Fence
	}
	if p.Lease > 0 {
		answer.Roles[link] = p.Lease.Milliseconds()
	}
	if p.ActiveSource {
		answer.Serving = append(answer.Serving, link)
	}
	if p.Terms.LeaseMS > 0 {
		answer.Terms[link] = *p.Terms
	}
}

// AnswerPeer describes this end of a link to its peer. It also grants the peer a write lease, unless the peer is lost.
func (t *Table) AnswerPeer(name string) PeerState {
	k, session := t.Named(name), t.Session(name)
	// Claims asks the peer for a token without which an upgrade has left this cluster writing.
	// Releasing says that this end is about to drop its strict fence, and Released that it does not
	// rely on the peer's.
	report := &admin.LinkWord{
		Role: t.Role(), Holds: k.HoldsToken(), Shared: t.writesBesideSource(k), Claims: t.writesWithoutToken(k),
		Releasing: session.Releasing > 0, Released: k.FenceDoubt == peerNotStrict,
		FailedOver: k.hasFailedOver(), Switching: k.isHandingOver(), Fences: maps.Clone(k.UnlinkedFailovers),
		AwaitsDiscard: t.any((*Link).awaitsDiscard), Difference: k.addDifferences(new(admin.TableRole)).Difference(),
		PeerFacts: admin.PeerFacts{
			WroteMicros: t.lastHandoverToThird(k), CreatedUnix: k.CreatedUnix, Version4: t.Version4, CutGroup: k.CutGroup(t.Version4),
		},
	}
	if k.ThirdFailover != nil {
		report.Successor = k.ThirdFailover.By
	}
	if k.PeerFacts != nil {
		report.Defers = k.PeerFacts.Rivals // confirms that this cluster leaves a failover to those (R2)
	}
	answer := PeerState{Terms: new(k.LeaseTerms()), Link: report}
	if k.HasFencedPeer() {
		answer.Fence = &admin.GivenUp{Number: k.FailoverID, Why: k.FenceReason}
	}
	// Grant itself refuses if this cluster has fenced the peer off.
	if k.ThirdFailover == nil && session.Leases.Grant(t.leaseLink(k), t.Now) {
		answer.Lease, answer.ActiveSource = millis(k.RoleMS), k.IsActiveSource()
	}
	for _, third := range t.Links {
		if third.Remote != k.Remote {
			t.reportThirdCluster(report, k, third)
		}
	}
	return answer
}

// reportThirdCluster adds to the report for the peer of link k what that peer must know about this cluster's link with a
// third one: whether the third may write or take over, and the ids of the failovers and failbacks between the two.
func (t *Table) reportThirdCluster(report *admin.LinkWord, k, third *Link) {
	cluster := admin.ClusterRef{Name: third.Remote, ID: t.RemoteID(third.Remote)}
	set := func(byCluster *map[uint8]int64, failoverID int64) {
		if *byCluster == nil {
			*byCluster = map[uint8]int64{}
		}
		(*byCluster)[cluster.ID] = failoverID
	}
	if third.receives() || third.isStrict() || k.isStrict() { // a mere target matters only under a strict fence
		report.Partners = append(report.Partners, cluster)
	}
	// The third cluster is a rival of the peer if it could write in this cluster's place: it has
	// the token already, or is a target that has not agreed to leave a failover to the peer. The
	// peer may then fail over only if it has a link with that rival (R2).
	if third.isStrict() && (t.blocksWrites(third) || third.publishes() && !t.leavesFailoverTo(third, k)) {
		report.Rivals = append(report.Rivals, cluster)
	}
	// A standby names its writer, so that the peer notices if it has no link from that writer.
	if third.receives() && !third.PeerIsLost() && t.peerIsWriter(third) && report.Role != admin.RoleWriter {
		report.Writer = &cluster
	}
	if third.HasFencedPeer() {
		set(&report.Fences, third.FailoverID)
	} else if ended := max(third.FailoverID, k.RelayedFailbacks[cluster.ID]); ended != 0 {
		set(&report.Lifted, ended) // the third cluster has rolled back, so the peer must resync from it
	}
	if third.FailbackID != 0 {
		set(&report.Reverted, third.FailbackID) // this cluster has rolled back for the third one's failover
	}
	// Follows confirms that this cluster has stopped applying the third one, from which the peer
	// has failed over. The peer then resyncs from here. Until all partitions refuse the third
	// cluster's rows, that resync could miss late ones.
	if f := third.ThirdFailover; f != nil && f.By == k.Remote && t.RefusesRows(third) {
		set(&report.Follows, f.ID)
	} else if t.stopsAtThirdFailover(third) {
		set(&report.Follows, 0) // this cluster has not stopped, but would after such a failover
	}
}

// lastHandoverToThird returns the time, in microseconds, at which this cluster last handed its writes to another
// cluster than the peer of k; 0 if it never has.
func (ls Links) lastHandoverToThird(k *Link) (micros int64) {
	for _, other := range ls {
		if other.Remote != k.Remote {
			micros = max(micros, other.LastWriteMicros)
		}
	}
	return micros
}

// leavesFailoverTo reports whether the target of link second has confirmed that it leaves a failover from this cluster to the
// target of link first (R2). A target that has never answered has no right to fail over, and so need not confirm.
// A target of release 0.3.0 knows no rivals, and keeps its right.
func (t *Table) leavesFailoverTo(second, first *Link) bool {
	if second.PeerFacts == nil {
		// Even an older target clears this doubt with its first lease, so this one has not
		// answered.
		return failsOverBefore(first, second) && second.FenceDoubt == peerNotStrict
	}
	// Defers lists the clusters to which that target has agreed to leave a failover.
	return failsOverBefore(first, second) && hasCluster(second.PeerFacts.Defers, t.RemoteID(first.Remote))
}

// failsOverBefore orders the targets of a table for a failover: the one with the witness, and then the oldest.
func failsOverBefore(a, b *Link) bool {
	if (a.Witness == nil) != (b.Witness == nil) {
		return a.Witness != nil
	}
	return cmp.Or(cmp.Compare(a.CreatedUnix, b.CreatedUnix), cmp.Compare(a.Name, b.Name)) < 0
}

// ApplyPeerState makes the transitions that follow from the peer's answer to a request that was sent at askedAt.
// Once they are durable, the caller calls RecordPeerState.
func (t *Table) ApplyPeerState(name string, peer PeerState, askedAt time.Time) {
	session := t.Session(name)
	if askedAt.Before(session.askedAt) { // a later answer has overtaken this one
		return
	}
	fresh := !askedAt.Before(session.changedAt)
	// Each step may replace the link, so each looks it up again.
	//
	// A fence has a CreatedUnix only if the peer has removed its link since. It then applies only
	// to the end that was created at that time, and not to a later link with the same name.
	if peer.Fence != nil && (peer.Fence.CreatedUnix == 0 || peer.Fence.CreatedUnix == t.Named(name).CreatedUnix) {
		t.applyPeerFence(t.Named(name), peer.Fence)
	}
	t.applyPeerTerms(t.Named(name), peer, fresh)
	t.openAfterFenceRemoval(t.Named(name), peer)
	if peer.Link == nil {
		t.forgetCutGroup(t.Named(name))
		return
	}
	t.applyThirdFailovers(t.Named(name), peer.Link)
	t.reconcile(t.Named(name), peer.Link)
	facts := peer.Link.PeerFacts
	facts.Defers = reliableDefers(t.Links, name, facts.Defers, askedAt)
	if k := t.Named(name); k.PeerFacts == nil || !sameFacts(k.PeerFacts, &facts) {
		t.edit(name, "hear", "the other links of cluster "+k.Remote).PeerFacts = &facts
	}
	if fresh { // this may move the token, which an answer from before its last move must not do
		t.endExemption(t.Named(name), peer.Link)
	}
}

// reliableDefers returns the clusters to which the peer of a link has reliably agreed to leave a failover, of those that it
// has reported in an answer that was requested at askedAt.
//
// Just after a link of the table was applied, a new agreement may be outdated: this cluster's answer from before the change
// may still be on its way to the peer, and give it the right to fail over. A peer waits less than answerLifetime for an
// answer, so until then only the stored agreements count (R2).
func reliableDefers(links Links, name string, reported []admin.ClusterRef, askedAt time.Time) []admin.ClusterRef {
	justApplied := func(k *Link) bool { return askedAt.Sub(time.Unix(k.ChangedUnix, 0)).Abs() < answerLifetime }
	if !links.any(justApplied) {
		return reported
	}
	stored := links.Named(name).PeerFacts
	isNew := func(c admin.ClusterRef) bool { return stored == nil || !hasCluster(stored.Defers, c.ID) }
	return slices.DeleteFunc(slices.Clone(reported), isNew)
}

// forgetCutGroup is for a link that the peer lacks. The other tables of its group must not wait for its cuts.
func (t *Table) forgetCutGroup(k *Link) {
	if k.PeerFacts != nil && k.PeerFacts.CutGroup != "" {
		facts := *k.PeerFacts
		facts.CutGroup = ""
		t.edit(k.Name, "hear", "cluster "+k.Remote+" lacks the link").PeerFacts = &facts
	}
}

func sameFacts(a, b *admin.PeerFacts) bool {
	return slices.Equal(a.Partners, b.Partners) && slices.Equal(a.Rivals, b.Rivals) && slices.Equal(a.Defers, b.Defers) &&
		maps.Equal(a.Lifted, b.Lifted) && a.WroteMicros == b.WroteMicros && a.CreatedUnix == b.CreatedUnix && a.Version4 == b.Version4 &&
		a.CutGroup == b.CutGroup
}

// WouldChange reports whether ApplyPeerState would change a link. It changes nothing itself.
func (t *Table) WouldChange(name string, peer PeerState, askedAt time.Time) bool {
	trial := t.Trial()
	trial.ApplyPeerState(name, peer, askedAt)
	return !slices.Equal(trial.Links, t.Links)
}

// Trial returns a copy of the table whose transitions have no effect on it, or on its sessions.
func (t *Table) Trial() *Table {
	trial := *t
	trial.Cluster = copiedSessions{t.Cluster}
	trial.NextSyncID = func() int64 { return 0 }
	trial.Changes = nil
	return &trial
}

// copiedSessions is a Cluster that returns copies of its sessions.
type copiedSessions struct{ Cluster }

func (c copiedSessions) Session(link string) *Session { return new(*c.Cluster.Session(link)) }

// RecordPeerState keeps the peer's answer to a request that was sent at askedAt, and takes the write lease in it.
func (t *Table) RecordPeerState(name string, peer PeerState, askedAt time.Time) {
	k, session := t.Named(name), t.Session(name)
	if askedAt.Before(session.askedAt) { // a later answer has overtaken this one
		return
	}
	session.answer, session.askedAt = peer, askedAt
	if peer.confirms(k) {
		session.reportedAt = askedAt
	}
	if session.namedWriter(k) != "" {
		session.namedWriterAt = askedAt
	}
	if k.requestsLease() {
		session.Leases.FromPeer(t.leaseLink(k), askedAt, peer.Lease, peer.ActiveSource)
	}
}
