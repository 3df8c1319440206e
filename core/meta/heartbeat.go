package meta

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// nodeSeen is what this leader has heard from a node.
type nodeSeen struct {
	at      time.Time // of the last heartbeat, or of the take-over
	heard   bool      // at least once by this leader
	barred  bool      // it was refused for replicas that must not run
	hb      metaapi.Heartbeat
	list    []*metaapi.ReplicaReport // complete, as of hb: what was left out of it is from an earlier one
	reports map[keys.ReplicaID]*metaapi.ReplicaReport
}

// partitionSeen is what this leader has heard about a partition.
type partitionSeen struct {
	leader  uint64 // member that was the last to lead, by term; 0 = none heard of
	node    keys.NodeID
	term    uint64
	serving bool
	lagging []uint64
	// members is the newest configuration heard of, made by the entry at confIndex.
	members   []metaapi.Member
	confIndex uint64
	epoch     uint64
	applied   uint64 // the highest index that any of its replicas said to have applied
	copy      copySeen
}

// Heartbeat takes what a node says of itself and answers with orders. done is called once, possibly before Heartbeat returns: at once
// for a node that is known, after a write for one that is new, has restarted or has lost its disk. The error is a
// *metaapi.NotLeaderError or says that the write failed: the node tries again.
func (s *Service) Heartbeat(hb *metaapi.Heartbeat, done func(*metaapi.HeartbeatReply, error)) {
	s.mu.Lock()
	defer s.unlock()
	s.settle()
	now := s.opts.Now()
	s.follow(now)
	l := s.lead
	if l == nil {
		s.gather(now, hb)
		err := s.notLeader()
		s.after = append(s.after, func() { done(nil, err) })
		return
	}
	if !l.completes(hb) {
		s.after = append(s.after, func() { done(&metaapi.HeartbeatReply{Resend: true}, nil) })
		return
	}
	v := l.judge(hb)
	if v.store == nil {
		reply := l.reply(now, hb, v)
		s.after = append(s.after, func() { done(reply, nil) })
		return
	}
	s.do(now, func(tx *tx) {
		if v = tx.l.judge(hb); v.store != nil { // anew: others were admitted in the meantime
			v.store(tx)
		}
	}, func(err error) { s.admitted(hb, v, err, done) })
}

// HeartbeatWait is Heartbeat for callers that can wait.
func (s *Service) HeartbeatWait(ctx context.Context, hb *metaapi.Heartbeat) (*metaapi.HeartbeatReply, error) {
	type answer struct {
		reply *metaapi.HeartbeatReply
		err   error
	}
	answers := make(chan answer, 1)
	s.Heartbeat(hb, func(r *metaapi.HeartbeatReply, err error) { answers <- answer{r, err} })
	select {
	case a := <-answers:
		return a.reply, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("heartbeat of node %d: %w", hb.Node, ctx.Err())
	}
}

func (s *Service) notLeader() *metaapi.NotLeaderError {
	if m := s.leader(); m != nil && m.Node != s.opts.Self {
		return &metaapi.NotLeaderError{Leader: m.PeerAddr}
	}
	return &metaapi.NotLeaderError{}
}

// admitted answers a heartbeat whose node was stored.
func (s *Service) admitted(hb *metaapi.Heartbeat, v verdict, err error, done func(*metaapi.HeartbeatReply, error)) {
	if err != nil {
		done(nil, fmt.Errorf("store node %d: %w", hb.Node, err))
		return
	}
	s.mu.Lock()
	l := s.lead
	if l == nil {
		err := s.notLeader()
		s.unlock()
		done(nil, err)
		return
	}
	reply := &metaapi.HeartbeatReply{Resend: true}
	if l.completes(hb) { // anew: while the node was stored another leader, or another heartbeat, may have come
		reply = l.reply(s.opts.Now(), hb, verdict{refused: v.refused, forNow: v.forNow})
	}
	s.unlock()
	done(reply, nil)
}

// verdict is what a heartbeat's identity comes to.
type verdict struct {
	refused   string    // the reason, "" = the node is who it says
	forNow    bool      // the reason may pass by itself
	overtaken bool      // an older heartbeat of the same process: answered, not believed
	store     func(*tx) // what must be durable before the node is answered
}

func refuse(format string, args ...any) verdict {
	return verdict{refused: fmt.Sprintf(format, args...)}
}

// judge compares who a heartbeat says it is from with who is known (M3).
func (l *leading) judge(hb *metaapi.Heartbeat) verdict {
	c := l.state.cluster
	switch {
	case hb.ClusterName != c.Name:
		return refuse("this is cluster %q, the node is configured for %q: correct cluster.name or meta.members", c.Name, hb.ClusterName)
	case hb.ClusterID != 0 && hb.ClusterID != c.ID:
		return refuse("this cluster has id %d, the node is configured for %d: correct cluster.id", c.ID, hb.ClusterID)
	case hb.ClusterUUID != "" && hb.ClusterUUID != c.UUID:
		return refuse("the node's data belongs to another cluster of the name %q (uuid %s, here %s): use an empty node.data_dir", c.Name, hb.ClusterUUID, c.UUID)
	case hb.Node == 0 || hb.Incarnation == "":
		return refuse("a heartbeat needs a node id and an incarnation")
	}
	if _, err := wire.ParseAddress(hb.ClientAddr); err != nil {
		return refuse("clients cannot be told %q: advertise.data must be an IPv4 address and a port", hb.ClientAddr)
	}
	n := l.state.nodes[hb.Node]
	if n == nil && !l.allowed(hb.ClientAddr) {
		return refuse("node %d at %s is not on fd.allow_list", hb.Node, hb.ClientAddr)
	}
	switch {
	case n == nil:
		return verdict{store: func(tx *tx) { l.admit(tx, hb, &node{ID: hb.Node, Generation: 1, FirstSeenUnix: tx.now.Unix()}) }}
	case n.Removed:
		return l.judgeRemoved(n, hb)
	case n.Incarnation != hb.Incarnation:
		return l.judgeStranger(n, hb)
	case n.StartUnixMS != hb.StartUnixMS:
		return l.judgeRestart(n, hb)
	}
	return l.judgeKnown(n, hb)
}

// completes says whether hb and what is known of its node are a complete list. They must be of the same process: numbers start anew with
// each.
func (l *leading) completes(hb *metaapi.Heartbeat) bool {
	if hb.Base == 0 {
		return true
	}
	seen := l.seen[hb.Node]
	return seen != nil && seen.heard && seen.hb.Number == hb.Base && seen.hb.Incarnation == hb.Incarnation && seen.hb.StartUnixMS == hb.StartUnixMS
}

// holdsReplicas says whether the node has any. It counts those that were left out, too.
func holdsReplicas(hb *metaapi.Heartbeat) bool { return hb.Base != 0 || len(hb.Replicas) > 0 }

// judgeRemoved is about a node that was removed: it may come back with nothing.
func (l *leading) judgeRemoved(n *node, hb *metaapi.Heartbeat) verdict {
	if n.Incarnation == hb.Incarnation || holdsReplicas(hb) {
		return refuse("node %d was removed from the cluster: it can come back with an empty data directory", n.ID)
	}
	return verdict{store: func(tx *tx) { l.rebirth(tx, n, hb, "it came back after it was removed") }}
}

// judgeStranger is about another incarnation under a known id: a node with a new disk, or a second machine with the same id.
func (l *leading) judgeStranger(n *node, hb *metaapi.Heartbeat) verdict {
	if l.alive(n.ID) {
		v := refuse("node id %d is in use by the node at %s (incarnation %s): give this machine another node.id; if it replaces that one, stop that one and wait %v",
			n.ID, n.ClientAddr, n.Incarnation, l.s.opts.NodeTimeout)
		v.forNow = true
		return v
	}
	if holdsReplicas(hb) {
		return refuse("node id %d is known with incarnation %s, this data directory has incarnation %s and holds %d replicas of another life: use the right data directory, or an empty one",
			n.ID, n.Incarnation, hb.Incarnation, len(hb.Replicas))
	}
	return verdict{store: func(tx *tx) { l.rebirth(tx, n, hb, "it came with a new, empty disk") }}
}

// judgeRestart is about a new process of a known incarnation, which may have an old copy of the disk.
func (l *leading) judgeRestart(n *node, hb *metaapi.Heartbeat) verdict {
	if slices.Contains(n.EarlierStarts, hb.StartUnixMS) {
		return refuse("another process of node %d has started after this one", n.ID)
	}
	if hb.StartUnixMS < n.StartUnixMS && l.alive(n.ID) {
		// Most likely the last words of a process that has ended, which were long on their way. Whoever is alive says it again.
		v := refuse("a process of node %d that started later is alive", n.ID)
		v.forNow = true
		return v
	}
	if known := l.sequence(n.ID); hb.LogSequence < known {
		why := fmt.Sprintf("its log store is at sequence %d and was at %d before: the disk is an old copy", hb.LogSequence, known)
		return verdict{store: func(tx *tx) { l.rebirth(tx, n, hb, why) }}
	}
	return verdict{store: func(tx *tx) { l.admit(tx, hb, n) }}
}

func (l *leading) judgeKnown(n *node, hb *metaapi.Heartbeat) verdict {
	seen := l.seen[n.ID]
	if seen != nil && seen.heard && hb.Number != 0 && hb.Number <= seen.hb.Number {
		return verdict{overtaken: true}
	}
	if n.ClientAddr != hb.ClientAddr || n.PeerAddr != hb.PeerAddr || n.Version != hb.Version || !maps.Equal(n.Labels, hb.Labels) {
		return verdict{store: func(tx *tx) { l.admit(tx, hb, n) }}
	}
	return verdict{}
}

// sequence is the largest log sequence that the node is known to have reached in its present life.
func (l *leading) sequence(id keys.NodeID) uint64 {
	known := l.state.sequences[id]
	if seen := l.seen[id]; seen != nil && seen.heard {
		known = max(known, seen.hb.LogSequence)
	}
	if noted, ok := l.s.noted[id]; ok && noted.generation == l.state.generation(id) {
		known = max(known, noted.sequence)
	}
	return known
}

// noted is the log sequence of a node in one of its lives.
type noted struct {
	generation uint32
	sequence   uint64
}

// earlierStarts is how many earlier processes of a node are remembered.
const earlierStarts = 4

// admit stores a node as its heartbeat describes it.
func (l *leading) admit(tx *tx, hb *metaapi.Heartbeat, old *node) {
	n := *old
	if n.StartUnixMS != hb.StartUnixMS && n.StartUnixMS != 0 {
		n.EarlierStarts = append(slices.Clone(n.EarlierStarts), n.StartUnixMS)
		n.EarlierStarts = n.EarlierStarts[max(0, len(n.EarlierStarts)-earlierStarts):]
		l.s.log.Info("node has restarted", "node", n.ID, "addr", hb.ClientAddr)
	}
	if n.Incarnation == "" {
		l.s.log.Info("new node", "node", n.ID, "addr", hb.ClientAddr, "labels", hb.Labels)
	}
	n.Incarnation, n.StartUnixMS, n.Version = hb.Incarnation, hb.StartUnixMS, hb.Version
	n.ClientAddr, n.PeerAddr, n.Labels = hb.ClientAddr, hb.PeerAddr, hb.Labels
	tx.putNode(&n)
}

// rebirth begins another life of a node: all members that it had are lost (M3).
func (l *leading) rebirth(tx *tx, old *node, hb *metaapi.Heartbeat, why string) {
	n := *old
	n.Generation++
	n.Removed = false
	n.Wiped, n.WipedUnix = why, tx.now.Unix()
	l.s.log.Warn("treat node as wiped: its replicas are removed and made anew", "node", n.ID, "addr", hb.ClientAddr, "reason", why)
	l.admit(tx, hb, &n)
	sequences := maps.Clone(l.state.sequences)
	sequences[n.ID] = hb.LogSequence
	tx.putSequences(sequences)
	delete(l.seen, n.ID)
}

// absorb takes in what a heartbeat reports.
func (l *leading) absorb(now time.Time, hb *metaapi.Heartbeat) {
	seen := l.seen[hb.Node]
	if seen == nil {
		seen = &nodeSeen{}
		l.seen[hb.Node] = seen
	}
	l.dirty = true
	if l.s.noted == nil {
		l.s.noted = map[keys.NodeID]noted{}
	}
	l.s.noted[hb.Node] = noted{l.state.generation(hb.Node), max(l.sequence(hb.Node), hb.LogSequence)}
	seen.at, seen.heard, seen.hb = now, true, *hb
	seen.list = merged(seen.list, hb)
	seen.reports = make(map[keys.ReplicaID]*metaapi.ReplicaReport, len(seen.list))
	for _, r := range seen.list { // also those that were left out: what is made of a report depends on what is stored as well
		seen.reports[r.ID()] = r
		l.absorbReport(hb.Node, r)
	}
	l.noticeSilentLeaders(hb.Node, seen)
}

// merged is the complete list: that of a heartbeat, or the one that it is based on with the differences.
func merged(before []*metaapi.ReplicaReport, hb *metaapi.Heartbeat) []*metaapi.ReplicaReport {
	if hb.Base != 0 && len(hb.Replicas) == 0 && len(hb.Gone) == 0 {
		return before
	}
	told := make(map[keys.ReplicaID]bool, len(hb.Replicas)+len(hb.Gone))
	for _, id := range hb.Gone {
		told[id] = true
	}
	for i := range hb.Replicas {
		told[hb.Replicas[i].ID()] = true
	}
	var list []*metaapi.ReplicaReport
	if hb.Base != 0 {
		for _, r := range before {
			if !told[r.ID()] {
				list = append(list, r)
			}
		}
	}
	for i := range hb.Replicas {
		list = append(list, &hb.Replicas[i])
	}
	return list
}

// absorbReport takes in what a replica says. Members that are lost are not believed: their memory may have gaps. One that is not stored
// is believed if it knows a newer configuration, as after a rebuild without its node.
func (l *leading) absorbReport(from keys.NodeID, r *metaapi.ReplicaReport) {
	p := l.state.partitions[r.Partition]
	if p == nil {
		return
	}
	m := p.member(r.Member)
	if r.Epoch < p.Epoch || m == nil && !p.outdatedBy(r) || m != nil && (m.Node != from || l.state.lost(m)) || r.Quarantined != "" {
		return
	}
	seen := l.parts[p.ID]
	if seen == nil {
		seen = &partitionSeen{}
		l.parts[p.ID] = seen
	}
	seen.applied = max(seen.applied, r.Applied)
	if r.RefusedBytes > 0 {
		seen.copy.refusedBytes, seen.copy.refused = r.RefusedBytes, l.s.opts.Now()
	}
	if len(r.Members) > 0 && (r.Epoch > seen.epoch || r.Epoch == seen.epoch && r.ConfIndex > seen.confIndex) {
		seen.members, seen.confIndex, seen.epoch = r.Members, r.ConfIndex, r.Epoch
	}
	if r.Role == metaapi.RoleLeader && r.Term >= seen.term {
		l.newLeader(p.ID, seen, from, r)
	}
}

func (l *leading) newLeader(id keys.PartitionID, seen *partitionSeen, from keys.NodeID, r *metaapi.ReplicaReport) {
	if seen.leader != r.Member && l.state.partitions[id].Operator == nil {
		l.unrest = l.s.opts.Now()
	}
	if seen.leader != r.Member || seen.serving != r.Serving || seen.term != r.Term {
		l.version++
		l.s.log.Debug("leader", "table", id.Table, "partition", id.Index, "node", from, "term", r.Term, "serving", r.Serving)
	}
	seen.leader, seen.node, seen.term, seen.serving, seen.lagging = r.Member, from, r.Term, r.Serving, r.Lagging
}

// noticeSilentLeaders finds the partitions that a node led and does not report to lead any more.
func (l *leading) noticeSilentLeaders(from keys.NodeID, node *nodeSeen) {
	for id, seen := range l.parts {
		if seen.node != from || !seen.serving {
			continue
		}
		r := node.reports[keys.ReplicaID{Partition: id, Member: seen.leader}]
		if r == nil || r.Role != metaapi.RoleLeader || !r.Serving {
			seen.serving = false
			l.version++
		}
	}
}

// alive says whether the node's heartbeats arrive.
func (l *leading) alive(id keys.NodeID) bool {
	n, seen := l.state.nodes[id], l.seen[id]
	return n != nil && !n.Removed && seen != nil && l.s.opts.Now().Sub(seen.at) < l.s.opts.NodeTimeout
}

// fresh says whether this leader has heard the node so lately that steps may count on it: a node that has just died is not given a
// leader, and nobody is removed in the belief that it will carry on.
func (l *leading) fresh(id keys.NodeID) bool {
	return l.alive(id) && l.seen[id].heard && !l.seen[id].barred && l.s.opts.Now().Sub(l.seen[id].at) <= l.s.opts.NodeTimeout/2
}

// gone says whether the node's replicas are to be replaced.
func (l *leading) gone(id keys.NodeID) bool {
	n, seen := l.state.nodes[id], l.seen[id]
	if n == nil || n.Removed {
		return true
	}
	return seen != nil && l.s.opts.Now().Sub(seen.at) > max(l.repairDelay(), l.s.opts.NodeTimeout)
}

func (l *leading) repairDelay() time.Duration {
	if ms := l.knobInt(knobAssignDelay); ms >= 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return l.s.opts.RepairDelay
}

// allowed says whether a node that is not known yet may join.
func (l *leading) allowed(clientAddr string) bool {
	list := l.knobList(knobAllowList)
	return len(list) == 0 || slices.Contains(list, strings.TrimSpace(clientAddr))
}
