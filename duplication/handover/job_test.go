package handover

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// journal stores the state of a job.
type journal struct{ stored []byte }

func (j *journal) Enter(ctx context.Context, _ string, _ time.Duration, _ string, data any) (err error) {
	if err = ctx.Err(); err == nil {
		j.stored, err = json.Marshal(data)
	}
	return err
}

func (j *journal) Decide(ctx context.Context, state string, within time.Duration, why string, data any) error {
	return j.Enter(ctx, state, within, why, data)
}
func (*journal) Progress(int64, int64, string, string) {}
func (*journal) Retrying(error)                        {}

// pair is two clusters with a standby link from a to b, and one partition each.
type pair struct {
	a, b *fakeCluster
	// requests counts down. At 0 the job's process dies: no later request has any effect.
	requests int
	kill     context.CancelFunc
}

type fakeCluster struct {
	Control
	pair    *pair
	self    admin.Remote
	peer    *fakeCluster
	link    admin.Link
	down    bool
	ended   bool
	denies  bool
	syncing bool
	yielded []int64
	owed    int64
}

func newPair() *pair {
	p := &pair{requests: -1}
	p.a = &fakeCluster{pair: p, self: admin.Remote{Name: "a", ID: 1}}
	p.b = &fakeCluster{pair: p, self: admin.Remote{Name: "b", ID: 2}, peer: p.a}
	p.a.peer = p.b
	for _, c := range []*fakeCluster{p.a, p.b} {
		in := links.InboundConfig{Source: links.Cluster{ID: c.peer.self.ID}, SourceTableID: 1, SourcePartitions: 1}
		c.link = admin.Link{LinkPart: admin.LinkPart{Name: "k", Inbound: &admin.LinkInbound{Config: links.Encode(&in)}}, RemoteID: c.peer.self.ID}
		c.link.Stream = new(admin.LinkStream)
	}
	p.b.link.ReadOnly = "standby"
	return p
}

func (p *pair) of(r admin.Remote) *fakeCluster                         { return []*fakeCluster{p.a, p.b}[r.ID-1] }
func (p *pair) Control(r admin.Remote) Control                         { return p.of(r) }
func (p *pair) Nodes(_ context.Context, r admin.Remote) (Nodes, error) { return p.of(r), nil }
func (p *pair) Answers(_ context.Context, r admin.Remote) bool         { return !p.of(r).down }

// run runs a job at b, or resumes it, and kills it after a number of requests (-1 = never).
func (p *pair) run(t *testing.T, kind string, spec Spec, log *journal, requests int) (*Job, error) {
	spec.Link = "k"
	j := &Job{Kind: kind, Spec: spec, Here: p.b.self, Network: p, Journal: log}
	if log.stored != nil {
		if err := json.Unmarshal(log.stored, &j.State); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	p.requests, p.kill = requests, cancel
	return j, j.Run(ctx)
}

func (c *fakeCluster) do(change func()) error {
	if c.pair.requests == 0 {
		c.pair.kill()
		return context.Canceled
	}
	if c.pair.requests--; c.down {
		return admin.ErrUnreachable
	}
	change()
	return nil
}

func (c *fakeCluster) Link(context.Context, string) (admin.Link, error) {
	if c.denies {
		return admin.Link{}, &admin.RefusedError{Status: 403, Message: "permission denied"}
	}
	return c.link, c.do(func() {})
}
func (c *fakeCluster) Jobs(context.Context) ([]admin.Job, error) { return nil, c.do(func() {}) }
func (c *fakeCluster) Links(context.Context) ([]admin.Link, error) {
	return []admin.Link{c.link}, c.do(func() {})
}
func (c *fakeCluster) Remotes(context.Context) ([]admin.Remote, error) {
	return []admin.Remote{c.peer.self}, c.do(func() {})
}
func (c *fakeCluster) Table(context.Context, string) (direct.Table, error) {
	return direct.Table{ID: 1, Partitions: 1}, c.do(func() {})
}
func (c *fakeCluster) End(context.Context, export.EndQuery) error {
	return c.do(func() { c.ended = true })
}
func (c *fakeCluster) Yield(_ context.Context, _ string, n int64, _, _ string) error {
	return c.do(func() { c.link.Yield, c.yielded = max(c.link.Yield, n, c.owed), append(c.yielded, n) })
}

func (c *fakeCluster) TurnLink(_ context.Context, _ string, q admin.TurnQuery) error {
	if q.Turn != c.link.Turn && !slices.Contains(q.If, c.link.Turn) {
		return &admin.RefusedError{Status: 409, Message: "the switchover state has changed"}
	}
	return c.do(func() {
		if c.link.Turn, c.owed = q.Turn, max(c.owed, q.Owed); q.Owed > 0 {
			c.link.GivenUp = ""
		}
	})
}

func (c *fakeCluster) GiveUp(_ context.Context, _ string, givenUp bool, _, _ string) error {
	return c.do(func() {
		if !givenUp {
			c.link.GivenUp, c.ended = "", false
		} else {
			c.link.GivenUp, c.link.GivenUps, c.owed = "lost", max(c.link.GivenUps, c.link.Yield, c.owed)+1, 0
		}
	})
}

func (c *fakeCluster) Heads(context.Context, direct.Table, bool) ([]export.Header, error) {
	const now = hlc.Timestamp(1000)
	of := stream.PartitionOf{Cluster: c.peer.self.ID, Table: 1}
	h := export.Header{
		Cluster: c.self.ID, Table: 1, HLC: now, Closed: now,
		Inbound: []export.Inbound{{Source: of, Closed: now}}, Seeds: []stream.Seeding{{Source: of, Done: !c.syncing, Yield: c.link.Yield}},
	}
	if !c.link.Writable() {
		h.ReadOnly = "read-only"
	}
	return []export.Header{h}, c.do(func() {})
}

func failedOver(t *testing.T) *pair {
	p := newPair()
	p.a.down = true
	if _, err := p.run(t, KindFailover, Spec{}, &journal{}, -1); err != nil {
		t.Fatal(err)
	}
	p.a.down = false
	return p
}

// killAtEachRequest kills a job before its first request, its second, and so on, and calls resume.
func killAtEachRequest(t *testing.T, kind string, spec Spec, setUp func(*testing.T) *pair, resume func(t *testing.T, p *pair, run func() error)) {
	for n, killed := 0, true; killed; n++ {
		synctest.Test(t, func(t *testing.T) {
			p, log := setUp(t), &journal{}
			_, err := p.run(t, kind, spec, log, n)
			if killed = err != nil; !killed && n < 10 || n > 200 {
				t.Fatalf("after %d requests: %v", n, err)
			}
			resume(t, p, func() error { _, err := p.run(t, kind, spec, log, -1); return err })
			if t.Failed() {
				t.Fatalf("killed after %d requests, with %s", n, log.stored)
			}
		})
	}
}

func sourceDown(*testing.T) *pair {
	p := newPair()
	p.a.down = true
	return p
}

func TestSwitchoverResumesWithOneWriter(t *testing.T) {
	killAtEachRequest(t, KindSwitchover, Spec{}, func(*testing.T) *pair { return newPair() }, func(t *testing.T, p *pair, run func() error) {
		err := run()
		switched := p.a.link.Turn == admin.TurnGone && p.b.link.Writable()
		undone := p.a.link.Writable() && !p.b.link.Writable() && errors.Is(err, job.ErrHopeless)
		if !undone && (!switched || err != nil) {
			t.Errorf("a is %q, b is %q: %v", p.a.link.Turn, p.b.link.Turn, err)
		}
	})
}

// deciding is a journal that calls a function when its job is decided, and when it retries.
type deciding struct {
	journal
	then func()
}

func (d *deciding) Decide(context.Context, string, time.Duration, string, any) error {
	d.then()
	return nil
}

func (d *deciding) Retrying(error) { d.then() }

func TestInterruptedSwitchoverNamesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair()
		j := &Job{Kind: KindSwitchover, Spec: Spec{Link: "k"}, Here: p.b.self, Network: p}
		j.Journal = &deciding{then: func() { p.a.down = j.State.Step == "switching" && j.lastErr == nil }}
		if err := j.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "interrupted (cluster a does not answer") {
			t.Errorf("after a failed request: %v", err)
		}
		j.Journal, j.lastErr, j.State.Step = &journal{}, nil, "switching"
		if err := j.Run(t.Context()); !errors.Is(err, ErrRestarted) {
			t.Errorf("after a restart: %v", err)
		}
	})
}

func TestFailoverResumes(t *testing.T) {
	killAtEachRequest(t, KindFailover, Spec{}, sourceDown, func(t *testing.T, p *pair, run func() error) {
		if err := run(); err != nil || !p.b.link.Writable() || !p.b.ended || p.b.link.GivenUps != 1 {
			t.Errorf("b has %+v, stream ended: %t: %v", p.b.link, p.b.ended, err)
		}
	})
}

// On old disks, the source has already failed the first one back.
func TestRepeatedFailoverTakesOneNewNumber(t *testing.T) {
	lostAgain := func(t *testing.T) *pair {
		p := failedOver(t)
		p.a.down = true
		return p
	}
	killAtEachRequest(t, KindFailover, Spec{}, lostAgain, func(t *testing.T, p *pair, run func() error) {
		if err := run(); err != nil || !p.b.link.Writable() || p.b.link.GivenUps != 2 {
			t.Errorf("b has %+v: %v", p.b.link, err)
		}
	})
}

func TestFailbackResumes(t *testing.T) {
	killAtEachRequest(t, KindFailback, Spec{Reverts: 1}, failedOver, func(t *testing.T, p *pair, run func() error) {
		if err := run(); err != nil || p.a.link.Writable() || p.a.link.Yield != 1 || !p.b.link.Writable() || p.b.link.GivenUp != "" {
			t.Errorf("a has %+v, b has %+v: %v", p.a.link, p.b.link, err)
		}
	})
}

// The cluster that runs a job is lost, and operators fail over from it. When it returns, its job must
// not take the writes back (handover.T4).
func TestResumedJobYieldsToALaterFailover(t *testing.T) {
	for kind, setUp := range map[string]func(*testing.T) *pair{
		KindSwitchover: func(*testing.T) *pair { return newPair() }, KindFailover: sourceDown, KindFailback: failedOver,
	} {
		check := func(t *testing.T, p *pair, run func() error) {
			p.a.down, p.a.link.Turn, p.a.link.GivenUp, p.a.link.GivenUps = false, admin.TurnServing, "lost", 10
			p.b.link.Turn = admin.TurnGone
			yield := p.a.link.Yield
			err := run()
			if !p.a.link.Writable() || p.b.link.Writable() || p.a.link.Yield != yield || p.b.link.Yield != 0 || p.b.link.GivenUps > 10 {
				t.Errorf("%s: a has %+v, b has %+v: %v", kind, p.a.link, p.b.link, err)
			}
		}
		killAtEachRequest(t, kind, Spec{}, setUp, check)
		killAtEachRequest(t, kind, Spec{Force: true, Reverts: 1}, setUp, check)
	}
}

func TestRefusalIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, log := newPair(), &journal{}
		_, err := p.run(t, KindFailover, Spec{}, log, -1)
		if !IsRefused(err) || !strings.Contains(string(log.stored), `"refused":true`) || p.b.link.GivenUp != "" {
			t.Errorf("a failover from a source that answers: %v, stored %s", err, log.stored)
		}
	})
}

func TestCheckRejectsBadSpecs(t *testing.T) {
	for spec, ok := range map[string]bool{
		`{"link":"k","to":"b"}`: true, `{}`: false, `{"link":"k","target":"b"}`: false, `{"link":"k","within_ms":-1}`: false, ``: false,
	} {
		if err := (Worker{}).Check([]byte(spec)); (err == nil) != ok {
			t.Errorf("%s: %v", spec, err)
		}
	}
}

// Cluster b is put back to disks from between its failover and the failback.
func TestFailbackThatWasForgotten(t *testing.T) {
	for _, turn := range []admin.Turn{admin.TurnServing, admin.TurnGone} {
		synctest.Test(t, func(t *testing.T) {
			p := failedOver(t)
			p.a.link.Yield, p.a.link.Turn = p.b.link.GivenUps, turn
			if turn == admin.TurnGone { // as a standby, it waits for a decision
				p.b.syncing, p.b.link.In = true, &admin.LinkSide{State: admin.LinkPeerDiverged}
			}
			_, err := p.run(t, KindFailback, Spec{}, &journal{}, -1)
			if err != nil && !IsRefused(err) || IsRefused(err) != p.b.syncing || p.a.link.Turn != turn || p.b.link.GivenUp != "" {
				t.Errorf("%s: %v; now a is %s", turn, err, p.a.link.Turn)
			}
		})
	}
}

// Cluster a has failed back a higher number, from a clock that was ahead.
func TestFailbackRevertsEveryNumberOfItsFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := failedOver(t)
		p.a.link.Yield, p.a.link.Failovers = 99, &admin.Failovers{Reverted: []int64{99}}
		p.b.link.GivenUps, p.b.link.Failovers = 3, &admin.Failovers{Repeats: []int64{2, 1}}
		_, err := p.run(t, KindFailback, Spec{}, &journal{}, -1)
		if err != nil || p.a.link.Writable() || p.a.link.Yield != 100 || !slices.Equal(p.a.yielded, []int64{3, 2, 1}) {
			t.Errorf("a is %q, has resynced for %d and reverted %v: %v", p.a.link.Turn, p.a.link.Yield, p.a.yielded, err)
		}
	})
}

// Each cluster has failed over from the other, a last. Only a new decision at b changes who is rolled back.
func TestRepeatedFailoverIsTheLaterDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := failedOver(t)
		p.a.link.GivenUp, p.a.link.GivenUps = "lost", 10
		for _, force := range []bool{false, true} {
			j, err := p.run(t, KindFailover, Spec{Force: force}, &journal{}, -1)
			if IsRefused(err) == force || !force && !strings.Contains(err.Error(), "pegasus site failback --link k") {
				t.Errorf("force %t: %v", force, err)
			}
			j.State = State{}
			if plan, err := j.PlanFailback(t.Context()); err != nil || plan.Returned == "a" != force {
				t.Errorf("force %t: %+v, %v", force, plan, err)
			}
		}
	})
}

func TestForcedFailoverSaysThatItMayBeOverruled(t *testing.T) {
	for _, source := range []string{"answers", "denies", "down"} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair()
			p.a.link.GivenUp, p.a.link.GivenUps = "lost", 10
			p.a.denies, p.a.down = source == "denies", source == "down"
			for _, check := range []bool{false, true} {
				j := &Job{Spec: Spec{Link: "k", Force: true}, Here: p.b.self, Network: p, Journal: &journal{}}
				if plan, err := j.PlanFailover(t.Context(), check); err != nil || (plan.Others == nil) != (source == "answers") {
					t.Errorf("%s: the plan is %+v: %v", source, plan, err)
				}
			}
			j, err := p.run(t, KindFailover, Spec{Force: true}, &journal{}, -1)
			if overruled := p.b.link.GivenUps <= 10; err != nil || overruled != (len(j.State.Failover.Others) == 1) {
				t.Errorf("%s: failover %d reports %+v: %v", source, p.b.link.GivenUps, j.State.Failover, err)
			}
		})
	}
}

func TestFilteredLinkIsSwitchedByForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair()
		p.b.link.Inbound.Config = links.Encode(&links.InboundConfig{
			Source: links.Cluster{ID: 1}, SourceTableID: 1, SourcePartitions: 1, HashKeyPrefixes: []string{"eu"},
		})
		for _, force := range []bool{false, true} {
			j, err := p.run(t, KindSwitchover, Spec{To: "b", Force: force}, &journal{}, -1)
			if IsRefused(err) == force || p.b.link.Writable() != force || force && !j.State.Switchover.Filtered {
				t.Errorf("force %t: %v", force, err)
			}
		}
		if j, err := p.run(t, KindFailover, Spec{Force: true}, &journal{}, -1); err != nil || !j.State.Failover.Filtered {
			t.Errorf("%+v: %v", j.State.Failover, err)
		}
	})
}

func TestFailbackIsDatedBeforeItsFirstRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := failedOver(t)
		p.b.link.GivenUps = time.Now().Add(time.Hour).Unix()
		p.a.link.TurnedAt = time.Now().Add(-time.Hour)
		for name, c := range map[string]struct {
			turn   admin.Turn
			awaits bool
			yield  int64
			want   time.Time
		}{
			"still serving":            {turn: admin.TurnServing, want: time.Now()},
			"an old switchover":        {turn: admin.TurnGone, want: time.Now()},
			"it knows of the failover": {turn: admin.TurnGone, awaits: true, want: p.a.link.TurnedAt},
			"an interrupted failback":  {turn: admin.TurnGone, yield: p.b.link.GivenUps, want: p.a.link.TurnedAt},
		} {
			p.a.link.Turn, p.a.link.AwaitsFailback, p.a.link.Yield = c.turn, c.awaits, c.yield
			j := &Job{Spec: Spec{Link: "k"}, Here: p.b.self, Network: p}
			if plan, err := j.PlanFailback(t.Context()); err != nil || plan.Since.Unix() != c.want.Unix() {
				t.Errorf("%s: %+v, %v", name, plan, err)
			}
		}
	})
}

func TestJobOfAnUnknownKindIsNotComplete(t *testing.T) {
	if err := (&Job{Kind: "other"}).Run(t.Context()); err == nil || !strings.Contains(err.Error(), `kind "other"`) {
		t.Errorf("got %v", err)
	}
}

// telling is a journal that keeps the last text of a job.
type telling struct {
	journal
	last string
}

func (j *telling) Progress(_, _ int64, _, why string) { j.last = why }

func TestFinishedJobNamesTheNewWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for kind, p := range map[string]*pair{KindSwitchover: newPair(), KindFailover: sourceDown(t)} {
			said := &telling{}
			j := &Job{Kind: kind, Spec: Spec{Link: "k"}, Here: p.b.self, Network: p, Journal: said}
			if err := j.Run(t.Context()); err != nil || said.last != kind+" of link k to b is complete" {
				t.Errorf("%s: %q, %v", kind, said.last, err)
			}
		}
	})
}
