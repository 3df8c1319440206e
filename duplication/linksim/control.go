package linksim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// network is the handover.Network of one job.
type network struct {
	x   *world
	job *runner
}

func (n network) cluster(r admin.Remote) cluster { return cluster{n, n.x.sites[r.ID-1]} }

func (n network) Control(r admin.Remote) handover.Control { return n.cluster(r) }

func (n network) Nodes(_ context.Context, r admin.Remote) (handover.Nodes, error) {
	return n.cluster(r), nil
}

func (n network) Answers(_ context.Context, r admin.Remote) bool {
	if s := n.cluster(r).site; s.guard != nil {
		return s == n.job.at || s.guard.reachedFrom(n.job.at.guard)
	}
	return n.cluster(r).site != n.x.lost || n.x.returned
}

func (s *site) remote() admin.Remote { return admin.Remote{Name: fmt.Sprint(s.id), ID: s.id} }

func linkName(a, b *site) string { return fmt.Sprintf("%d-%d", min(a.id, b.id), max(a.id, b.id)) }

// turned makes a cluster read-only while any of its links drains it or redirects its clients.
func (s *site) turned(x *world) {
	s.readOnly = ""
	if slices.ContainsFunc(x.ways, func(w *way) bool { return w.to == s && (w.turn == admin.TurnGone || metaapi.Turn(w.turn).Leaves()) }) {
		s.readOnly = "another cluster took over"
	} else if s.guard != nil && !s.guard.serving() {
		s.readOnly = "it is a standby"
	}
	s.Described()
}

// cluster is a site as a job sees it: its real nodes, and a model of its control plane's links.
type cluster struct {
	network
	site *site
}

var errNoAnswer = errors.New("no answer")

// call runs a request against the inbound direction of a link. The request or its answer may be lost.
func (c cluster) call(ctx context.Context, name string, fn func(w *way)) error {
	if err := c.job.roundTrip(ctx); err != nil {
		return err
	}
	if !c.Answers(ctx, c.site.remote()) || c.x.fault().Lost {
		return errNoAnswer
	}
	for _, w := range c.x.ways {
		if w.to == c.site && (name == "" || name == linkName(w.from, w.to)) {
			fn(w)
		}
	}
	if c.x.fault().Lost {
		return errNoAnswer
	}
	return c.job.roundTrip(ctx)
}

func (c cluster) change(ctx context.Context, name string, fn func(w *way)) error {
	return c.call(ctx, name, func(w *way) {
		fn(w)
		w.upset = true
		w.to.turned(c.x)
	})
}

func (w *way) link() admin.Link {
	config := w.config()
	config.Source.ID = w.from.id
	k := admin.Link{
		LinkPart: admin.LinkPart{
			Name: linkName(w.from, w.to), Table: w.to.table.Name, Remote: w.from.remote().Name,
			Inbound: &admin.LinkInbound{Config: links.Encode(&config)},
		},
		TableID: w.to.table.ID, RemoteID: w.from.id, Paused: w.paused, Turn: w.turn, GivenUp: w.givenUp, GivenUps: w.givenUps, Seed: w.seed,
	}
	if g := w.to.guard; g != nil {
		g.describe(&k)
	}
	return k
}

func (c cluster) Link(ctx context.Context, name string) (k admin.Link, err error) {
	err = c.call(ctx, name, func(w *way) { k = w.link() })
	return k, err
}

func (c cluster) Links(ctx context.Context) (list []admin.Link, err error) {
	err = c.call(ctx, "", func(w *way) { list = append(list, w.link()) })
	return list, err
}

func (c cluster) Remotes(ctx context.Context) (list []admin.Remote, err error) {
	err = c.call(ctx, "", func(w *way) { list = append(list, w.from.remote()) })
	return list, err
}

func (c cluster) TurnLink(ctx context.Context, name string, q admin.TurnQuery) error {
	var refused error
	err := c.call(ctx, name, func(w *way) {
		otherRun := w.turn == admin.TurnLeaving && q.Turn != admin.TurnLeaving && q.Run != "" && q.Run != w.run
		if otherRun || q.Turn != w.turn && !slices.Contains(q.If, w.turn) {
			refused = &admin.RefusedError{Status: http.StatusConflict, Message: "the switchover state has changed"}
			return
		}
		if g := w.to.guard; g != nil && !g.turn(q.Turn) {
			refused = &admin.RefusedError{Status: http.StatusConflict, Message: "the other cluster has a write lease"}
			return
		}
		if q.Turn == admin.TurnLeft { // handover.T1
			if rows, err := w.from.Rows(w.from.table); err == nil && !w.from.dividing() {
				c.x.checkAcknowledged(CheckDrained, w.to, w.from, rows)
			}
		}
		w.turn, w.run = q.Turn, q.Run
		w.to.turned(c.x)
	})
	return cmp.Or(err, refused)
}

func (c cluster) SeedLink(ctx context.Context, name, _, _ string) error {
	return c.change(ctx, name, func(w *way) { w.seed = c.x.number() })
}

func (c cluster) GiveUp(ctx context.Context, name string, givenUp bool, _, _ string) error {
	return c.change(ctx, name, func(w *way) {
		if givenUp {
			w.givenUp, w.givenUps = "the source is fenced off", c.x.number()
		} else if w.givenUp != "" {
			w.givenUp, w.seed = "", c.x.number()
			maps.DeleteFunc(c.x.ended, func(p pair, _ int32) bool { return p.way == w })
		}
	})
}

func (c cluster) Yield(ctx context.Context, name string, number int64, _, _ string) error {
	return c.change(ctx, name, func(w *way) { w.yield, w.awaitsFailback = max(w.yield, number), false })
}

// Jobs and CancelJob: the simulation has no bulk loads.
func (cluster) Jobs(context.Context) ([]admin.Job, error)       { return nil, nil }
func (cluster) CancelJob(context.Context, string, string) error { return errors.ErrUnsupported }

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
