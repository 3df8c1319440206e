package metagroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Join does the next step towards making a node, whose disk was lost or which is new, a member. It is asked again until the answer says that
// the member has joined. Only the leader answers; the error says so otherwise, or why the node is not taken.
func (m *Member) Join(_ context.Context, q *metaapi.Join) (*metaapi.JoinReply, error) {
	g := m.opts.Host.Find()
	switch {
	case q.ClusterName != m.opts.Cluster:
		return nil, fmt.Errorf("this is cluster %q, node %d is configured for %q", m.opts.Cluster, q.Node, q.ClusterName)
	case g == nil || !g.Status().Serving:
		return nil, fmt.Errorf("node %d does not lead the control plane", m.opts.Self)
	case q.Member < lowestDrawn:
		return nil, fmt.Errorf("member number %d is not valid for joining", q.Member)
	}
	if err := m.checkVersion(q.Node, q.Versions.Supported); err != nil {
		return nil, err
	}
	st := g.Status()
	v, err := m.localView()
	if err != nil {
		return nil, err
	}
	if !v.wants(q.Node) {
		return nil, fmt.Errorf("node %d is not a member of the control plane: run pegasus cluster member add %[1]d", q.Node)
	}
	waits := func(err error, format string, args ...any) (*metaapi.JoinReply, error) {
		text := fmt.Sprintf(format, args...)
		if err != nil {
			text += ": " + err.Error()
		}
		return &metaapi.JoinReply{Waits: text}, nil
	}
	if old, ok := leaves(q, v, st.Members); ok {
		if why := m.mayLive(old); why != "" {
			return waits(nil, "member %d on node %d must be removed first, but %s", old.Number, old.Node, why)
		}
		m.log.Warn("removing a member of the control plane: its node has returned with another disk", "member", old.Number, "node", old.Node, "reason", q.Why)
		return waits(g.RemoveMember(old.Number, st.ConfIndex), "member %d on node %d is being removed", old.Number, old.Node)
	}
	if !slices.ContainsFunc(st.Members, func(o replica.Member) bool { return o.Number == q.Member }) {
		m.log.Info("add a member of the control plane", "member", q.Member, "node", q.Node)
		return waits(g.AddLearner(replica.Member{Number: q.Member, Node: q.Node}, st.ConfIndex), "member %d is being added", q.Member)
	}
	return &metaapi.JoinReply{Joined: true}, nil
}

// leaves is a member that has to go before the new one comes: another one of its node, or one whose node is no longer wanted.
func leaves(q *metaapi.Join, v view, members []replica.Member) (replica.Member, bool) {
	for _, o := range members {
		if o.Number != q.Member && (o.Node == q.Node || !v.wants(o.Node)) {
			return o, true
		}
	}
	return replica.Member{}, false
}

// mayLive is why a member that would be removed may still be at work elsewhere, "" when it is not.
func (m *Member) mayLive(o replica.Member) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.opts.Now()
	if at, ok := m.heard[o.Number]; ok && now.Sub(at) < m.opts.NodeTimeout {
		return fmt.Sprintf("it was seen %v ago: is another machine using this node.id?", now.Sub(at).Round(100_000_000))
	}
	if up := now.Sub(m.start); up < m.opts.NodeTimeout {
		return "the leader has just started and cannot tell yet whether it is alive"
	}
	return ""
}

// tend evicts removed members and promotes learners, where this member leads.
func (m *Member) tend() {
	g := m.opts.Host.Find()
	if g == nil {
		return
	}
	st := g.Status()
	if !st.Serving {
		return
	}
	if err := m.evict(g, st); err != nil {
		m.log.Debug("a member of the control plane cannot be removed yet", "error", err)
	}
	for _, o := range st.Members {
		if !o.Learner {
			continue
		}
		err := g.Promote(o.Number, st.ConfIndex)
		switch {
		case err == nil:
			m.log.Info("a member of the control plane has caught up and is now a voter", "member", o.Number, "node", o.Node)
		case !errors.Is(err, replica.ErrBehind) && !errors.Is(err, replica.ErrStaleOrder):
			m.log.Debug("promote a member of the control plane", "member", o.Number, "error", err)
		}
	}
}

// Rebuild makes this member the first and only one of a new group that begins with these rows; the others join it. What was left of the old
// group on this node is deleted. It fails where a member is known to lead.
func (m *Member) Rebuild(rows []meta.Row) error {
	m.stepping.Lock()
	defer m.stepping.Unlock()
	epoch := uint64(0)
	for _, a := range m.answers {
		if a.Serving {
			return fmt.Errorf("node %d leads the control plane", a.Node)
		}
		epoch = max(epoch, a.Epoch)
	}
	old := uint64(0)
	if g := m.opts.Host.Find(); g != nil {
		st := g.Status()
		if st.Serving {
			return errors.New("this node leads the control plane")
		}
		old, epoch = g.ID().Member, max(epoch, st.Epoch)
	} else if id, _, ok := m.opts.Host.Failed(); ok {
		old = id.Member
	}
	number, err := drawNumber(m.opts.Rand)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.rebuilder = true
	m.mu.Unlock()
	if old != 0 {
		if err := m.opts.Host.Remove(keys.ReplicaID{Partition: Partition, Member: old}); err != nil {
			return err
		}
	}
	spec := replica.Spec{
		ID: keys.ReplicaID{Partition: Partition, Member: number}, Initial: []replica.Member{{Number: number, Node: m.opts.Self}},
		Table: json.RawMessage("{}"), Campaign: true, Gated: true, Epoch: epoch + 1,
	}
	for _, r := range rows {
		spec.Rows = append(spec.Rows, mutation.Mutation{Op: mutation.OpPut, Key: r.Key, Value: r.Value})
	}
	if err := m.make(spec, false); err != nil {
		return err
	}
	m.admit()
	return nil
}
