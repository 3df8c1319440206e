package meta

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// This file connects package links to the control plane.

func newLinkService(o *Options, host links.Host) *links.Service {
	s := &links.Service{
		Host: host, Log: o.Logger, Now: o.Now, ClusterID: o.ClusterID, ClusterName: o.ClusterName,
		AskWitness: o.AskWitness, PeerControl: o.PeerControl, PeerResolved: o.PeerResolved,
		WitnessWake: make(chan struct{}, 1), PollWake: make(chan struct{}, 1),
	}
	s.AskPeer = convertAskPeer(o.AskPeer)
	if o.SettingChecks != nil {
		s.CheckSchedule = o.SettingChecks.Schedule
	}
	return s
}

// convertAskPeer converts the released type of a poll's answer. nil stays nil.
func convertAskPeer(ask func(context.Context, []string) (PeerWord, error)) func(context.Context, []string) (*admin.PeerWord, error) {
	if ask == nil {
		return nil
	}
	return func(ctx context.Context, metas []string) (*admin.PeerWord, error) {
		answer, err := ask(ctx, metas)
		return answer.api(), err
	}
}

// linkHost implements links.Host.
type linkHost struct{ s *Service }

func (h linkHost) View(f func(*links.Leader)) error {
	return errorOf(h.s.view(func(l *leading) outcome { f(l.links); return done }))
}

func (h linkHost) Locked(f func(*links.Leader)) {
	h.s.mu.Lock()
	defer h.s.unlock()
	if h.s.lead == nil {
		f(nil)
		return
	}
	f(h.s.lead.links)
}

func (h linkHost) Queue(run func(*links.Tx) error) <-chan error { return linkCaller(h.s.decide)(run) }

func (h linkHost) Commit(ctx context.Context, what string, run func(*links.Tx)) error {
	return h.s.ask(ctx, what, func(tx *tx) outcome { run(tx.links()); return done })
}

// linkCaller converts the function decide of a Service or a caller.
func linkCaller(decide func(func(*tx) outcome, func(outcome))) links.Caller {
	return func(run func(*links.Tx) error) <-chan error {
		ended := make(chan error, 1)
		decide(func(tx *tx) outcome { return outcomeOf(run(tx.links())) }, func(out outcome) { ended <- errorOf(out) })
		return ended
	}
}

func errorOf(out outcome) error {
	if out.ok() {
		return nil
	}
	return &links.Refusal{Code: out.code, Text: out.hint}
}

// outcomeOf converts an error of package links, or nil.
func outcomeOf(err error) outcome {
	switch refusal, hasCode := errors.AsType[*links.Refusal](err); {
	case err == nil:
		return done
	case hasCode:
		return failed(refusal.Code, "%v", err)
	case errors.Is(err, linkrole.ErrInvalid):
		return badRequest(err)
	}
	return failed(wire.ErrInvalidState, "%v", err)
}

// links returns the part of tx that changes links, feeds and the pair.
func (tx *tx) links() *links.Tx {
	if tx.linkTx == nil {
		tx.linkTx = tx.l.links.Begin(linkWrite{tx}, tx.now, tx.l.log)
	}
	return tx.linkTx
}

// linkEnv returns what package links sees of a leadership.
func (l *leading) linkEnv() *links.Env {
	st := l.state
	return &links.Env{
		Rows: &st.Rows, Tables: st.tables, Nodes: linkNodes{l.parts, func() uint64 { return l.tables }},
		ClusterID: st.cluster.ID, ClusterName: st.cluster.Name, Identity: admin.IdentityOf(st.cluster.UUID), Since: l.since,
		Now: l.opts.Now, Membership: l.membership, PeerRefusal: l.opts.PeerRefusal, Warn: l.warn,
		Pairs: l.opts.Pairs,
		ReadyTable: func(name string) (*metaapi.Table, error) {
			t, out := st.readyTable(name)
			return t, errorOf(out)
		},
		RequireVersion: func(v metaapi.ClusterVersion, what string) error {
			if err := l.requireVersion(v, what); err != nil {
				return &links.Refusal{Code: wire.ErrInvalidVersion, Text: err.Error()}
			}
			return nil
		},
		Catalog:        func() links.Catalog { return l.catalogOf(st) },
		LastGeneration: func() uint32 { return st.settings.LastGeneration },
		Acknowledged:   func() metaapi.ClusterVersion { return st.version.Acknowledged },
		RemovedLinks:   func() []admin.RemovedLink { return st.settings.RemovedLinks },
		ResendTables:   func() { l.tables++ },
	}
}

func (l *leading) catalogOf(st *state) links.Catalog {
	return links.Catalog{
		Tables: st.tables, Policy: st.policy, Schedules: st.schedules,
		Replicas: int32(l.opts.Replicas), Nodes: int32(len(st.nodes)), OpenNodes: st.openNodes(),
	}
}

// linkNodes implements links.Nodes.
type linkNodes struct {
	*partitionTracker
	tablesVersion func() uint64
}

func (n linkNodes) Reports(t *metaapi.Table) iter.Seq[links.Report] {
	return func(yield func(links.Report) bool) {
		now := n.opts.Now()
		for _, id := range n.state.nodeIDs() {
			seen := n.nodes.last(id)
			if seen == nil || !seen.heard || !n.nodes.alive(id) {
				continue
			}
			for _, r := range seen.links[t.ID] {
				if r.Partition.Index >= 0 && r.Partition.Index < n.opts.MaxPartitions && !yield(links.Report{LinkReport: r, Node: id, Age: now.Sub(seen.at)}) {
					return
				}
			}
		}
	}
}

func (n linkNodes) LastLeader(id keys.PartitionID) keys.NodeID {
	if seen := n.last(id); seen != nil {
		return seen.node
	}
	return 0
}

func (n linkNodes) HasLeader(t *metaapi.Table) iter.Seq2[keys.PartitionID, bool] {
	return func(yield func(keys.PartitionID, bool) bool) {
		for _, p := range n.state.partitionsOf(t) {
			if !yield(p.ID, n.ledBy(n.standIn(p)) != 0) {
				return
			}
		}
	}
}

func (n linkNodes) Serves(t *metaapi.Table) bool { return n.serves(t) }

func (n linkNodes) RefusesRows(table int32, cluster uint8, failover int64) bool {
	return !n.followsLoad(table) && !n.anyPartition(table, func(p *partition) bool {
		leader := n.leaderReport(p)
		return leader == nil || leader.Follows[cluster] != failover
	})
}

func (n linkNodes) MayApplyRemovedLink(table int32) bool {
	return n.followsLoad(table) || n.anyPartition(table, func(p *partition) bool {
		leader := n.nodes.last(n.ledBy(p))
		return leader == nil || !leader.heard || leader.hb.TablesVersion != n.tablesVersion()
	})
}

func (n linkNodes) anyPartition(table int32, is func(*partition) bool) bool {
	t := n.state.tables[table]
	return t != nil && slices.ContainsFunc(n.state.partitionsOf(t), is)
}

// followsLoad reports whether a table is ingesting another cluster's bulk load, which can outlast its link.
func (n linkNodes) followsLoad(table int32) bool {
	row, loadsInto := n.state.tables[table], n.opts.Split.Blocks
	for _, j := range n.state.jobs {
		if j.Kind == admin.FollowKind && !j.Ended() && row != nil && loadsInto != nil && loadsInto(j, row) {
			return true
		}
	}
	return false
}
