package linksim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// network is the handover.Network of one job.
type network struct {
	x   *world
	job *runner
}

func (n network) cluster(r admin.Remote) cluster {
	s := n.x.sites[r.ID-1]
	return cluster{n, linkplane.Control{
		Plane: s.plane,
		Call:  func(ctx context.Context, request func() error) error { return n.call(ctx, s, request) },
		Complete: func(k *admin.Link) {
			if k.Inbound != nil {
				config := n.x.way(k.RemoteID, s).config()
				config.Source.ID = k.RemoteID
				k.Inbound = &admin.LinkInbound{Config: links.Encode(&config)}
			}
		},
	}, s}
}

func (n network) Control(r admin.Remote) handover.Control { return n.cluster(r) }

func (n network) Nodes(_ context.Context, r admin.Remote) (handover.Nodes, error) {
	return n.cluster(r), nil
}

func (n network) Answers(_ context.Context, r admin.Remote) bool {
	if s := n.cluster(r).site; s.guard != nil {
		return s == n.job.at || s.guard.reachedFrom(n.job.at.guard)
	}
	return n.x.answers(n.cluster(r).site)
}

func linkName(a, b *site) string { return fmt.Sprintf("%d-%d", min(a.id, b.id), max(a.id, b.id)) }

// cluster is a site as a job sees it: its real nodes, and the links of its control plane.
type cluster struct {
	network
	linkplane.Control
	site *site
}

var errNoAnswer = errors.New("no answer")

// call runs a request at a control plane. The request or its answer may be lost.
func (n network) call(ctx context.Context, s *site, request func() error) error {
	if err := n.job.roundTrip(ctx); err != nil {
		return err
	}
	if !n.Answers(ctx, s.plane.Remote()) || n.x.fault().Lost {
		return errNoAnswer
	}
	var refused error
	n.x.store(s, func() { refused = request() })
	if n.x.fault().Lost {
		return errNoAnswer
	}
	return cmp.Or(n.job.roundTrip(ctx), refused)
}

// store runs transitions at a control plane, and tells its nodes and the checkers what has changed.
func (x *world) store(s *site, transitions func()) {
	before := s.plane.Links
	transitions()
	if slices.Equal(before, s.plane.Links) {
		return
	}
	for _, w := range x.ways {
		old := before.Named(linkName(w.from, w.to))
		if w.to != s || old == nil {
			continue
		}
		k := w.link()
		w.upset = w.upset || k.SyncID != old.SyncID || k.FailbackID != old.FailbackID || k.HasFencedPeer() || k.NeedsFailback()
		if !k.HasFencedPeer() {
			maps.DeleteFunc(x.ended, func(p pair, _ int32) bool { return p.way == w })
		}
		if k.Token == linkrole.Drained && old.Token != k.Token { // handover.T1
			if rows, err := w.from.Rows(w.from.table); err == nil && !w.from.dividing() && !(x.res.Lost && s == x.sites[0]) {
				x.checkAcknowledged(CheckDrained, s, w.from, rows)
			}
		}
	}
	s.Described()
}

// change is an operator's command at the target of a way, which must succeed.
func (x *world) change(w *way, transition func(t *linkrole.Table, link string) error) {
	x.store(w.to, func() {
		if err := w.to.plane.Run(func(t *linkrole.Table) error { return transition(t, w.link().Name) }); err != nil {
			x.Fail(CheckStream, "link %s: %v", w, err)
		}
	})
}

func (x *world) resync(w *way) {
	x.change(w, func(t *linkrole.Table, link string) error { return t.Resync(link, new(admin.Because)) })
}

func (x *world) setPaused(w *way, by string) {
	x.change(w, func(t *linkrole.Table, link string) error { t.Pause(link, by); return nil })
}

// answers reports whether other clusters reach a control plane, unless the profile is Witnessed.
func (x *world) answers(s *site) bool { return s != x.lost || x.returned }

// askPeers is what the leader of a control plane does every second.
func (x *world) askPeers(s *site) {
	for _, peer := range x.sites {
		if peer != s && x.answers(s) && x.answers(peer) {
			x.store(s, func() { s.plane.Ask(peer.plane) })
		}
	}
}

func (x *world) watchPeers() {
	for _, s := range x.sites {
		x.askPeers(s)
	}
	x.After(writelease.Every, x.watchPeers)
}

func (c cluster) Table(context.Context, string) (direct.Table, error) {
	return direct.Table{Name: c.site.table.Name, ID: c.site.table.ID, Partitions: c.site.table.Partitions}, nil
}

func (c cluster) Heads(ctx context.Context, _ direct.Table, _ bool) ([]export.Header, error) {
	if err := c.job.roundTrip(ctx); err != nil {
		return nil, err
	}
	if heads := c.x.heads(c.site); heads != nil {
		return heads, nil
	}
	return nil, errNoAnswer
}

// Backlog implements handover.Measurer.
func (c cluster) Backlog(ctx context.Context, q export.BacklogQuery) (*export.Backlog, error) {
	if err := c.job.roundTrip(ctx); err != nil {
		return nil, err
	}
	t := c.x.sites[q.Source.Cluster-1].topic(q.Source.Partition)
	return handover.Measure(ctx, &q, func(stream.Position) handover.Topic { return scan{c.x, t, q.Source.Table} }), nil
}

// scan is a topic as a handover.Topic.
type scan struct {
	x     *world
	topic *topic
	table int32 // records of others are passed over
}

func (s scan) Bounds(context.Context) (first, end int64, err error) {
	if !s.x.quiet && s.x.Chance(0.01) {
		err = errSink
	}
	return int64(s.topic.first), int64(len(s.topic.records)), err
}

func (s scan) Locate(_ context.Context, first, _ int64) (int64, error) { return first, nil }

func (s scan) Read(_ context.Context, offset, end int64) ([]stream.Record, int64, error) {
	next := min(end, offset+1+s.x.Rand.Int64N(200))
	return slices.DeleteFunc(slices.Clone(s.topic.records[offset:next]), func(r stream.Record) bool { return r.Table != s.table }), next, nil
}

// End tells the checker "stream" of each partition that has confirmed the end of a stream.
func (c cluster) End(ctx context.Context, q export.EndQuery) error {
	err := c.site.exports.End(ctx, q)
	for _, w := range c.x.ways {
		if err == nil && w.to == c.site && w.from.id == q.Source.Cluster {
			c.x.ended[pair{w, q.Source, q.Partition.Partition}] = q.Count
		}
	}
	return err
}
