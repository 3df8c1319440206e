package meta

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Heartbeat processes a node's heartbeat and replies with orders. done is called once, possibly
// before Heartbeat returns. It waits for a write if the node's row must change, as for a new,
// restarted or wiped node. The error is a *metaapi.NotLeaderError or a failed write; the node
// retries.
func (s *Service) Heartbeat(hb *metaapi.Heartbeat, done func(*metaapi.HeartbeatReply, error)) {
	s.mu.Lock()
	defer s.unlock()
	s.settle()
	now := s.opts.Now()
	s.follow(now)
	l := s.lead
	if l == nil {
		s.rebuild.gather(now, hb)
		s.noteEarlyNode(hb)
		err := s.notLeader()
		s.after = append(s.after, func() { done(nil, err) })
		return
	}
	if !l.nodes.completes(hb) {
		s.after = append(s.after, func() { done(&metaapi.HeartbeatReply{Resend: true}, nil) })
		return
	}
	v := l.nodes.judge(hb)
	if v.store == nil {
		reply := l.reply(now, hb, v)
		reply.Copies.BeginTimeline = l.parts.orderTimelines(hb)
		s.after = append(s.after, func() { done(reply, nil) })
		return
	}
	s.do(now, func(tx *tx) {
		if v = tx.l.nodes.judge(hb); v.store != nil { // again: the state may have changed while the command was queued
			v.store(tx)
		}
	}, func(err error) { s.admitted(hb, v, err, done) })
}

// HeartbeatWait is the blocking form of Heartbeat.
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
	if m := s.Leader(); m != nil && m.Node != s.opts.Self {
		return &metaapi.NotLeaderError{Leader: m.PeerAddr}
	}
	return &metaapi.NotLeaderError{}
}

// admitted replies to a heartbeat after the write of its node's row.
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
	if l.nodes.completes(hb) { // again: the leader may have changed, or another heartbeat arrived, during the write
		reply = l.reply(s.opts.Now(), hb, verdict{refused: v.refused, forNow: v.forNow})
	}
	s.unlock()
	done(reply, nil)
}

// verdict is the result of checking a heartbeat's identity.
type verdict struct {
	refused   string    // the reason, "" = accepted
	forNow    bool      // the refusal may be temporary
	overtaken bool      // an older heartbeat of the same process: gets a reply, but is ignored
	store     func(*tx) // stages the rows that must be durable before the reply
}

func refuse(format string, args ...any) verdict {
	return verdict{refused: fmt.Sprintf(format, args...)}
}

// judge checks a heartbeat's identity against the stored cluster and node (meta.M3).
func (lv *liveness) judge(hb *metaapi.Heartbeat) verdict {
	c := lv.state.cluster
	switch {
	case hb.ClusterName != c.Name:
		return refuse("this is cluster %q, the node is configured for %q: correct cluster.name or meta.members", c.Name, hb.ClusterName)
	case hb.ClusterID != 0 && hb.ClusterID != c.ID:
		return refuse("this cluster has id %d, the node is configured for %d: correct cluster.id", c.ID, hb.ClusterID)
	case hb.ClusterUUID != "" && hb.ClusterUUID != c.UUID:
		return refuse("the node's data belongs to another cluster of the name %q (uuid %s, here %s): use an empty node.data_dir", c.Name, hb.ClusterUUID, c.UUID)
	case hb.Node == 0 || hb.Incarnation == "":
		return refuse("a heartbeat needs a node id and an incarnation")
	case hb.Versions.Supported.OrFirst() < lv.state.version.Finalized:
		return refuse("the cluster is at version %d, and the release of node %d (%s) supports only version %d: upgrade this node",
			lv.state.version.Finalized, hb.Node, hb.Version, hb.Versions.Supported.OrFirst())
	}
	if _, err := wire.ParseAddress(hb.ClientAddr); err != nil {
		return refuse("cannot advertise %q to clients: advertise.data must be an IPv4 address and a port", hb.ClientAddr)
	}
	n := lv.state.nodes[hb.Node]
	if n == nil && !lv.state.allowed(hb.ClientAddr) {
		return refuse("node %d at %s is not on fd.allow_list", hb.Node, hb.ClientAddr)
	}
	switch {
	case n == nil && knowsOfLoss(hb): // it has missed a rebuild of the control plane
		return verdict{store: func(tx *tx) {
			lv.rebirth(tx, &node{ID: hb.Node, Generation: 1, FirstSeenUnix: tx.now.Unix()}, hb, lostItsLog)
		}}
	case n == nil:
		return verdict{store: func(tx *tx) { lv.admit(tx, hb, &node{ID: hb.Node, Generation: 1, FirstSeenUnix: tx.now.Unix()}) }}
	case n.Removed:
		return lv.judgeRemoved(n, hb)
	case n.Incarnation != hb.Incarnation:
		return lv.judgeStranger(n, hb)
	case n.StartUnixMS != hb.StartUnixMS:
		return lv.judgeRestart(n, hb)
	}
	return lv.judgeKnown(n, hb)
}

// holdsReplicas reports whether the node may have replicas. An incremental heartbeat counts as yes.
func holdsReplicas(hb *metaapi.Heartbeat) bool { return hb.Base != 0 || len(hb.Replicas) > 0 }

// keepOldFiles ends the refusal of a disk whose replicas are never compared or set aside.
const keepOldFiles = "keep the old files if a forced recovery may have left writes only there; to read them, see docs/runbooks/quorum-lost.md"

// judgeRemoved handles a removed node, which may rejoin only with a new, empty disk.
func (lv *liveness) judgeRemoved(n *node, hb *metaapi.Heartbeat) verdict {
	if n.Incarnation == hb.Incarnation || holdsReplicas(hb) {
		return refuse("node %d was removed from the cluster: it can rejoin with an empty data directory, but "+keepOldFiles, n.ID)
	}
	return verdict{store: func(tx *tx) { lv.rebirth(tx, n, hb, "it rejoined after it was removed") }}
}

// judgeStranger handles a new incarnation of a known id: a new disk, or a second machine with the
// same id.
func (lv *liveness) judgeStranger(n *node, hb *metaapi.Heartbeat) verdict {
	if lv.alive(n.ID) {
		v := refuse("node id %d is in use by the node at %s (incarnation %s): give this machine another node.id; if it replaces that one, stop that one and wait %v",
			n.ID, n.ClientAddr, n.Incarnation, lv.opts.NodeTimeout)
		v.forNow = true
		return v
	}
	if holdsReplicas(hb) {
		return refuse("node id %d is known with incarnation %s, but this data directory has incarnation %s and replicas of its own (%d): use the right data directory, or an empty one, but "+keepOldFiles,
			n.ID, n.Incarnation, hb.Incarnation, len(hb.Replicas))
	}
	return verdict{store: func(tx *tx) { lv.rebirth(tx, n, hb, "it started with a new, empty disk") }}
}

// judgeRestart handles a new process of a known incarnation, whose disk may have been rolled back.
func (lv *liveness) judgeRestart(n *node, hb *metaapi.Heartbeat) verdict {
	if slices.Contains(n.EarlierStarts, hb.StartUnixMS) {
		return refuse("another process of node %d has started after this one: stop one of them, or give it another node.id", n.ID)
	}
	if hb.StartUnixMS < n.StartUnixMS && lv.alive(n.ID) {
		// Probably a delayed heartbeat from a process that has exited. A live one will retry.
		v := refuse("a newer process of node %d is running: stop one of them, or give it another node.id", n.ID)
		v.forNow = true
		return v
	}
	if known := lv.sequence(n.ID); hb.LogSequence < known {
		why := fmt.Sprintf("its log store is at sequence %d and was at %d before: the disk is an old copy", hb.LogSequence, known)
		return verdict{store: func(tx *tx) { lv.rebirth(tx, n, hb, why) }}
	}
	if knowsOfLoss(hb) {
		return verdict{store: func(tx *tx) { lv.rebirth(tx, n, hb, lostItsLog) }}
	}
	return verdict{store: func(tx *tx) { lv.admit(tx, hb, n) }}
}

func (lv *liveness) judgeKnown(n *node, hb *metaapi.Heartbeat) verdict {
	seen := lv.seen[n.ID]
	if seen != nil && seen.heard && hb.Number != 0 && hb.Number <= seen.hb.Number {
		return verdict{overtaken: true}
	}
	labels, kept := n.labelsAfter(hb)
	if n.ClientAddr != hb.ClientAddr || n.PeerAddr != hb.PeerAddr || n.Version != hb.Version || !maps.Equal(n.Labels, labels) || n.SiteKept != kept {
		return verdict{store: func(tx *tx) { lv.admit(tx, hb, n) }}
	}
	return verdict{}
}

// earlierStarts is how many earlier processes of a node are remembered.
const earlierStarts = 4

// admit stores a node as its heartbeat describes it.
func (lv *liveness) admit(tx *tx, hb *metaapi.Heartbeat, old *node) {
	n := *old
	if n.StartUnixMS != hb.StartUnixMS && n.StartUnixMS != 0 {
		n.EarlierStarts = append(slices.Clone(n.EarlierStarts), n.StartUnixMS)
		n.EarlierStarts = n.EarlierStarts[max(0, len(n.EarlierStarts)-earlierStarts):]
		lv.log.Info("node has restarted", "node", n.ID, "addr", hb.ClientAddr)
	}
	if n.Incarnation == "" {
		lv.log.Info("new node", "node", n.ID, "addr", hb.ClientAddr, "labels", hb.Labels)
		tx.doubtExpired(hb)
	}
	n.Incarnation = hb.Incarnation
	n.StartUnixMS = hb.StartUnixMS
	n.Version = hb.Version
	n.ClientAddr, n.PeerAddr = hb.ClientAddr, hb.PeerAddr
	n.Labels, n.SiteKept = n.labelsAfter(hb)
	tx.putNode(&n)
}

// rebirth starts a new generation of a node, which makes all its members lost (meta.M3).
func (lv *liveness) rebirth(tx *tx, old *node, hb *metaapi.Heartbeat, why string) {
	n := *old
	n.Generation++
	if n.Removed { // another machine may have taken its id
		n.Removed, n.Labels = false, nil
	}
	n.Wiped, n.WipedUnix = why, tx.now.Unix()
	lv.log.Warn("treating node as wiped: its replicas will be removed and rebuilt", "node", n.ID, "addr", hb.ClientAddr, "reason", why)
	lv.admit(tx, hb, &n)
	sequences := maps.Clone(lv.state.sequences)
	sequences[n.ID] = hb.LogSequence
	tx.putSequences(sequences)
	delete(lv.seen, n.ID)
}

// allowed reports whether an unknown node may join.
func (s *state) allowed(clientAddr string) bool {
	list := s.knobList(knobAllowList)
	return len(list) == 0 || slices.Contains(list, strings.TrimSpace(clientAddr))
}
