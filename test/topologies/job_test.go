package topologies

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// command is a job of package handover at a cluster.
type command struct {
	at    uint8
	kind  string
	links []string
	spec  handover.Spec
	state handover.State // as stored, if the job resumes
}

func (c command) String() string {
	text := fmt.Sprintf("%s %s at %d", c.kind, strings.Join(c.links, ","), c.at)
	for i, word := range []string{" --to " + c.spec.To, " --force", " --risk-two-writers", " (resumed)"} {
		if []bool{c.spec.To != "", c.spec.Force, c.spec.RiskTwoWriters, c.state.Step != ""}[i] {
			text += word
		}
	}
	return text
}

// attempt is one run of a command. It implements the Network, Journal and Clock of its job.
type attempt struct {
	command
	cut     cut
	lagging bool // the links are a minute behind
	// syncing says that the latest resyncs have not begun: the nodes have yet to hear of them.
	syncing bool
	// clocks changes the timestamps of a partition, unless it is nil.
	clocks func(*export.Header)

	w         *world
	stored    handover.State
	deadlines []func()
	sleeps    int
	kill      func()
	// interrupted gets the state after each write, unless it is nil.
	interrupted func(*world)
	wrote       func(write) // likewise
}

func (a *attempt) String() string {
	if a.lagging {
		return a.command.String() + ", while the links lag"
	}
	return a.command.String() + a.cut.String()
}

type interruption struct{ *attempt }

func (i interruption) String() string { return i.attempt.String() + ", interrupted" }

// run changes a.w.
func (a *attempt) run() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a.kill = cancel
	j := &handover.Job{Kind: a.kind, Spec: a.spec, State: cloneState(a.state), Here: a.w.plane(a.at).Remote(), Network: a, Journal: a, Clock: a}
	if len(a.links) == 1 {
		j.Link = a.links[0]
	} else {
		j.Kind, j.Site = handover.KindSite, &handover.SiteSpec{Action: a.kind, Links: a.links}
	}
	return j.Run(ctx)
}

func cloneState(s handover.State) handover.State {
	if s.Switchover != nil {
		s.Switchover = new(*s.Switchover)
	}
	if s.Failover != nil {
		s.Failover = new(*s.Failover)
	}
	if site := s.Site; site != nil {
		s.Site = &handover.SiteState{Links: map[string]*handover.State{}, Failed: maps.Clone(site.Failed)}
		for name, link := range site.Links {
			s.Site.Links[name] = new(cloneState(*link))
		}
	}
	return s
}

func (a *attempt) Enter(_ context.Context, _ string, _ time.Duration, _ string, data any) error {
	a.stored = cloneState(*data.(*handover.State))
	return nil
}

func (a *attempt) Decide(ctx context.Context, state string, d time.Duration, why string, data any) error {
	return a.Enter(ctx, state, d, why, data)
}

func (*attempt) Progress(int64, int64, string, string) {}
func (*attempt) Retrying(error)                        {}
func (a *attempt) Now() time.Time                      { return a.w.now }

func (a *attempt) WithTimeout(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	end := a.w.now.Add(d)
	a.deadlines = append(a.deadlines, func() {
		if a.w.now.After(end) {
			cancel(cause)
		}
	})
	return ctx, func() { cancel(nil) }
}

// Sleep kills a job that has waited for several leases: nothing changes any more.
func (a *attempt) Sleep(ctx context.Context, _ time.Duration) error {
	if a.sleeps++; a.sleeps > int(4*lease/tick) {
		a.kill()
	}
	a.w.pass(a.cut, tick)
	for _, check := range a.deadlines {
		check()
	}
	return context.Cause(ctx)
}

func (a *attempt) Answers(_ context.Context, r admin.Remote) bool {
	return a.w.connects(a.cut, a.at, r.ID)
}

func (a *attempt) Control(r admin.Remote) handover.Control {
	p := a.w.plane(r.ID)
	return linkplane.Control{Plane: p, Complete: func(*admin.Link) {}, Call: func(ctx context.Context, request func() error) error {
		if !a.Answers(ctx, r) {
			return admin.ErrUnreachable
		}
		before := p.Links
		err := request()
		if slices.Equal(before, p.Links) {
			return err
		}
		if a.wrote != nil {
			a.wrote(write{p, request})
		}
		if a.w.checkWriters(); a.interrupted != nil {
			w, job := a.w.next(interruption{a}), a.command
			w.parent, w.job, job.state = a.w.parent, &job, a.stored
			a.interrupted(w)
		}
		return err
	}}
}

func (a *attempt) Nodes(ctx context.Context, r admin.Remote) (handover.Nodes, error) {
	if !a.Answers(ctx, r) {
		return nil, admin.ErrUnreachable
	}
	return nodes{a, a.w.plane(r.ID)}, nil
}

// nodes have one partition without rows. A link that runs is always current, and has finished its resyncs.
type nodes struct {
	*attempt
	plane *linkplane.Plane
}

func (nodes) End(context.Context, export.EndQuery) error { return nil }

func (nodes) Table(context.Context, string) (direct.Table, error) {
	return direct.Table{Name: "t", ID: 1, Partitions: 1}, nil
}

func (nodes) Backlog(context.Context, export.BacklogQuery) (*export.Backlog, error) {
	return new(export.Backlog), nil
}

func (n nodes) Heads(context.Context, direct.Table, bool) ([]export.Header, error) {
	var d metaapi.Table
	n.plane.Table().UpdateDescriptor(&d)
	now := hlc.Of(n.w.now)
	h := export.Header{Cluster: n.plane.ID, Table: 1, Partitions: 1, ReadOnly: d.ReadOnly, HLC: now, Closed: now}
	for _, in := range d.Inbound {
		source := stream.PartitionOf{Cluster: in.Cluster, Table: 1}
		received, seed := export.Inbound{Source: source, Closed: now, Partitions: 1}, stream.Seeding{Source: source, Partitions: 1, Done: true, Number: in.Seed, Yield: in.Yield}
		if in.Paused != "" || n.lagging {
			received.Closed, seed.Yield = hlc.Of(n.w.now.Add(-time.Minute)), -1
		}
		if n.syncing {
			seed.Number--
		}
		h.Inbound, h.Seeds = append(h.Inbound, received), append(h.Seeds, seed)
	}
	if n.clocks != nil {
		n.clocks(&h)
	}
	return []export.Header{h}, nil
}
