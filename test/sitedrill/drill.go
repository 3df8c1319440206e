package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// fenceTimeout is the default length of a write lease. The other site cannot open before it has passed.
const fenceTimeout = 10 * time.Second

// fault takes a site away, and returns what brings it back.
type fault struct {
	name      string
	reachable bool // applications and operators still reach the site
	darkFirst bool // the first member of the standby is dark meanwhile
	strike    func(s *twosites.Sites, site int) (heal func() error)
}

var faults = []fault{
	{"killed", false, false, func(s *twosites.Sites, site int) func() error {
		each(s, site, (*harness.Node).Pause) // so that all end at once
		each(s, site, (*harness.Node).Kill)
		return func() (err error) {
			each(s, site, func(n *harness.Node) { err = errors.Join(err, n.Start()) })
			return err
		}
	}},
	{"frozen", false, false, func(s *twosites.Sites, site int) func() error {
		each(s, site, (*harness.Node).Pause)
		return func() error { each(s, site, (*harness.Node).Resume); return nil }
	}},
	{"dark", false, true, func(s *twosites.Sites, site int) func() error {
		return s.Darken(site, s.Clusters[site].Nodes...).End
	}},
	{"cut off", true, false, func(s *twosites.Sites, site int) func() error {
		connect := func(p tcpproxy.Passing) error {
			s.ToKafka[site].Set(p)
			s.Connect(site, p, p)
			s.Connect(1-site, p, tcpproxy.PassAll)
			return nil
		}
		_ = connect(tcpproxy.PassNothing)
		return func() error { return connect(tcpproxy.PassAll) }
	}},
}

func each(s *twosites.Sites, site int, do func(*harness.Node)) {
	for _, n := range s.Clusters[site].Nodes {
		do(n)
	}
}

type drill struct {
	*twosites.Sites
	apps     *applications
	operator *operator
	writer   int
	out      io.Writer
	missed   error // a goal
}

// judge prints a time, and notes whether it misses its goal.
func (d *drill) judge(what string, took, most time.Duration) {
	fmt.Fprintf(d.out, "%s %.1f s\n", what, took.Seconds())
	if took > most {
		d.missed = errors.Join(d.missed, fmt.Errorf("%s more than %s", what, most))
	}
}

// outcome has the rounds of each fault, and the goals that the dark machines have made the sites miss.
type outcome struct {
	rounds map[string][]result
	missed error
}

// runDrill darkens a machine of the writer, and then loses the writer in some ways.
func runDrill(ctx context.Context, opts twosites.Options, ways []fault, rounds int, out io.Writer) (o outcome, err error) {
	d := &drill{out: out}
	defer func() { o.missed = d.missed }()
	opts.Paired = true
	d.Sites, err = twosites.Start(ctx, opts)
	defer func() { err = errors.Join(err, d.Close()) }()
	if err != nil {
		return o, err
	}
	d.apps, err = startApplications(ctx, d.Sites)
	defer func() { err = errors.Join(err, d.apps.close()) }()
	d.operator = (&operator{Sites: d.Sites, sdk: d.apps.sdk})
	if err == nil {
		err = d.operator.begin(ctx)
	}
	if err == nil {
		err = d.darkenAtWriter(ctx)
	}
	o.rounds = map[string][]result{}
	for i := 0; i < rounds*len(ways) && err == nil; i++ {
		f, site := ways[(i+i/len(ways))%len(ways)], twosites.Names[d.writer] // the order shifts, so that each fault strikes both sites
		var r result
		if r, err = d.round(ctx, f); err != nil {
			return o, fmt.Errorf("round %d, %s is %s: %w", i+1, site, f.name, err)
		}
		o.rounds[f.name] = append(o.rounds[f.name], r)
		fmt.Fprintf(out, "round %d: %s is %s: writes resume after %.1f s; %d of %d are lost, those of %.1f s; the stated bound is %.1f s\n",
			i+1, site, f.name, r.pause.Seconds(), r.lost, r.written, r.span.Seconds(), r.bound.Seconds())
	}
	return o, err
}

type result struct {
	pause, bound time.Duration
	loss
}

// round loses the writer, and ends when it is the other site's standby.
func (d *drill) round(ctx context.Context, f fault) (r result, err error) {
	lost, survivor := d.writer, 1-d.writer
	earlier, err := d.Failovers(ctx, survivor)
	if err != nil {
		return r, err
	}
	probes := d.Probe(ctx)
	defer probes.Stop()
	if _, err := d.apps.resume(ctx, time.Now()); err != nil {
		return r, err
	}
	var dark *twosites.Darkness
	if f.darkFirst {
		dark = d.Darken(survivor, d.Clusters[survivor].Members[0])
		if err := dark.Await(); err != nil {
			return r, err
		}
	}
	if err := d.operator.beforeFault(ctx, lost); err != nil {
		return r, err
	}
	watched, abort := context.WithCancel(ctx)
	defer abort()
	stopWatch := d.operator.watch(watched)
	defer func() {
		if err != nil {
			abort() // or the watch waits for a node that is still dark
		}
		err = errors.Join(err, stopWatch())
	}()
	// Leases are renewed every second, and the fault must meet every phase of that.
	if err := retry.Sleep(ctx, retry.Jitter(2*time.Second)); err != nil {
		return r, err
	}
	if err := d.operator.atLastMoment(ctx, lost); err != nil {
		return r, err
	}
	struck := time.Now()
	heal := f.strike(d.Sites, lost)
	leaseEnds := time.Now().Add(fenceTimeout)
	if err := d.operator.whileApart(ctx, lost, f.reachable); err != nil {
		return r, err
	}
	resumed, err := d.apps.resume(ctx, leaseEnds)
	r.pause = resumed.Sub(struck)
	if err != nil {
		return r, errors.Join(err, d.Run(ctx, survivor, nil, "site", "status"))
	}
	state, err := d.awaitFailover(ctx, survivor, len(earlier))
	if err != nil {
		return r, err
	}
	if err := errors.Join(d.reunite(ctx, dark, heal), twosites.SecondWriter(probes.Stop(), lost)); err != nil {
		return r, err
	}
	r.bound = state.MaxLoss
	r.loss, err = d.apps.check(ctx, &state)
	return r, err
}

// awaitFailover returns a site's latest automatic failover, once it has made more than the earlier ones.
func (d *drill) awaitFailover(ctx context.Context, site, earlier int) (state handover.SiteState, err error) {
	err = d.Await(ctx, func() error {
		all, err := d.Failovers(ctx, site)
		if err != nil || len(all) == earlier {
			return errors.Join(err, errors.New("no automatic failover has ended"))
		}
		state = all[0]
		return nil
	})
	return state, err
}

// reunite makes the lost writer the standby of the site that has taken over. dark, unless it is nil,
// has that site's first member.
func (d *drill) reunite(ctx context.Context, dark *twosites.Darkness, heal func() error) error {
	d.writer = 1 - d.writer
	failback := func() error { return d.Run(ctx, d.writer, nil, "site", "failback", "--yes") }
	return inTurn(
		func() error { return d.operator.afterFailover(ctx, d.writer) },
		func() error { return d.outlastDarkness(ctx, dark) },
		func() error { return d.operator.prepareRound(ctx, d.writer) },
		heal,
		func() error { return d.operator.afterReturn(ctx) },
		func() error { return d.Await(ctx, failback) },
		func() error { return d.operator.afterFailback(ctx, d.writer) },
	)
}

// inTurn stops at the first step that fails.
func inTurn(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
