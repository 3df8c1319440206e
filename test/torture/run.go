package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Options of a run.
type Options struct {
	Seed     uint64
	Duration time.Duration // of the faults, at least
	// Least is what a run proves: the faults go on until it is reached, up to ten times Duration. So a slow machine proves as much as a
	// fast one.
	Least Least
	Dir   string // of everything: data, logs, binary, report
	// Bound is how soon every partition must take writes again after the last fault.
	Bound time.Duration
	// CalmEvery is how often faults stop in between, to see whether the cluster recovers and to begin with new keys; 0 = never.
	CalmEvery time.Duration
	// Race builds the server with the race detector.
	Race bool
	// From is the commit of a release that the nodes start with, "" for none; see upgrade.go.
	From string
	// Say is told what happens.
	Say func(format string, args ...any)
}

// Least is how much must have been done.
type Least struct {
	Operations, Hot int64 // completed, the latter on the hot rows
	Kills, AllDown  int
}

// missing says what has not been reached.
func (l Least) missing(operations, hot int64, kills, allDown int) (what []string) {
	for _, c := range []struct {
		name       string
		got, least int64
	}{
		{"operations", operations, l.Operations}, {"operations on the hot rows", hot, l.Hot},
		{"kills", int64(kills), int64(l.Kills)}, {"times when all nodes were down", int64(allDown), int64(l.AllDown)},
	} {
		if c.got < c.least {
			what = append(what, fmt.Sprintf("%d %s, want %d", c.got, c.name, c.least))
		}
	}
	return what
}

const (
	tortureNodes      = 4
	tortureReplicas   = 3
	tortureTable      = "torture"
	torturePartitions = 4 // before splits
	stopTime          = 30 * time.Second
)

// run is one run.
type run struct {
	opts    Options
	cluster *cluster
	upgrade *upgrade // nil without Options.From
	client  *client.Client
	load    *load
	hot     *hot
	probes  *probes
	tableID int32

	// calm is held for reading while a fault is under way.
	calm sync.RWMutex

	mu     sync.Mutex // guards what follows
	report *Report
	deaths []death
	undone time.Time // when the newest fault was undone
}

// torture runs a cluster under load and faults, and reports. The error says that it could not be run; what the cluster did wrong is in
// Report.Problems.
func torture(ctx context.Context, o Options) (_ *Report, err error) {
	// The smallest logs that there are: followers fall behind them, and get snapshots.
	const small = "raft: {retain_log_bytes: 1MiB}\nstorage: {memtable_bytes: 16MiB}\n"
	start := clusterOptions{dir: o.Dir, nodes: tortureNodes, proxied: true, points: o.From == "", race: o.Race, seed: o.Seed, extra: small}
	var upgrade *upgrade
	if o.From != "" {
		if upgrade, err = prepareUpgrade(ctx, o); err != nil {
			return nil, err
		}
		start.build = upgrade.old
	}
	c, err := startCluster(ctx, start)
	if err != nil {
		return nil, err
	}
	defer c.stop()
	r := &run{opts: o, cluster: c, upgrade: upgrade, report: &Report{
		Seed: o.Seed, Nodes: tortureNodes, Faults: map[string]int{}, Points: map[string]*PointTally{},
		Outages: map[string]Summary{}, Problems: []string{},
	}}
	table := (*client.Table)(nil)
	if r.client, table, err = c.openTable(ctx, tortureTable, torturePartitions); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.client.Close()) }()
	info, err := r.client.TableInfo(ctx, tortureTable)
	if err != nil {
		return nil, err
	}
	if r.hot, err = openHot(ctx, c.Metas(), tortureTable); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.hot.close()) }()
	r.load = newLoad(table)
	r.probes = newProbes(table, o.mostPartitions())
	r.tableID = info.ID
	r.report.Started = r.load.start
	r.suffer(ctx)
	return r.conclude(ctx)
}

// suffer puts load on the cluster and breaks things, until the time is over; then it mends everything.
func (r *run) suffer(ctx context.Context) {
	loading, stopLoad := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer stopLoad()
	work.Go(func() { r.load.run(loading, r.opts.Seed) })
	work.Go(func() { r.hot.run(loading) })
	work.Go(func() { r.probes.run(loading) })

	breaking, stop := context.WithTimeout(ctx, 10*r.opts.Duration)
	defer stop()
	var playing sync.WaitGroup
	playing.Go(func() {
		defer stop()
		for wait := r.opts.Duration; retry.Sleep(breaking, wait) == nil && !r.enough(); wait = time.Second {
		}
	})
	all := decks()
	if r.upgrade != nil {
		all = r.upgrade.decks(all)
	}
	for i, d := range all {
		playing.Go(func() { r.play(breaking, d, rand.New(rand.NewPCG(r.opts.Seed, 1<<32+uint64(i)))) })
	}
	if r.opts.CalmEvery > 0 {
		playing.Go(func() { r.calmDown(breaking) })
	}
	playing.Wait()
	r.report.Seconds = time.Since(r.report.Started).Seconds()
	if r.recover(ctx) && r.upgrade != nil {
		r.upgrade.finish(ctx, r)
	}
}

func (r *run) enough() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.opts.Least.missing(r.load.counts.read().Done, r.hot.counts.read().Done, r.report.Kills, r.report.AllDown)) == 0
}

// play takes one card after the other.
func (r *run) play(ctx context.Context, d deck, rng *rand.Rand) {
	for {
		rng.Shuffle(len(d.cards), func(i, j int) { d.cards[i], d.cards[j] = d.cards[j], d.cards[i] })
		for _, c := range d.cards {
			if retry.Sleep(ctx, d.pause+time.Duration(rng.Int64N(int64(d.vary)))) != nil {
				return
			}
			r.take(ctx, d, c, rng)
		}
	}
}

func (r *run) take(ctx context.Context, d deck, c card, rng *rand.Rand) {
	r.calm.RLock()
	defer r.calm.RUnlock()
	if ctx.Err() != nil {
		return
	}
	began := time.Now()
	detail := c.do(ctx, r, rng)
	e := Event{At: began.Sub(r.report.Started).Seconds(), Seconds: time.Since(began).Seconds(), Deck: d.name, Fault: c.name, Detail: detail}
	r.opts.Say("%6.1f s  %-8s %s: %s", e.At, e.Deck, e.Fault, e.Detail)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Faults[d.name+": "+c.name]++
	r.report.Events = append(r.report.Events, e)
}

// calmDown stops the faults now and then.
func (r *run) calmDown(ctx context.Context) {
	for retry.Sleep(ctx, r.opts.CalmEvery) == nil {
		r.calm.Lock()
		if r.recover(context.WithoutCancel(ctx)) {
			r.load.rotate(context.WithoutCancel(ctx))
		}
		r.calm.Unlock()
	}
}

// recover mends everything and waits until every partition takes writes. No fault is under way meanwhile. It returns false when it did
// not come to that.
func (r *run) recover(ctx context.Context) bool {
	if err := r.cluster.mend(ctx); err != nil {
		r.complain(err.Error())
	}
	// It is worth to know how long it takes when it takes too long.
	ctx, cancel := context.WithTimeout(ctx, 3*r.opts.Bound+time.Minute)
	defer cancel()
	err := r.probes.await(ctx)
	r.mu.Lock()
	undone := r.undone
	r.mu.Unlock()
	took := r.probes.after(undone)
	if err != nil {
		took = time.Since(undone)
	}
	r.opts.Say("everything is mended: every partition took a write after %.2f s", took.Seconds())
	r.mu.Lock()
	r.report.Recoveries = append(r.report.Recoveries, took.Seconds())
	r.mu.Unlock()
	if err != nil || took > r.opts.Bound {
		r.complain(fmt.Sprintf("after the last fault it took %s until every partition took writes, want %s (%v)", took.Round(time.Millisecond), r.opts.Bound, err))
	}
	return err == nil
}

// conclude looks at what is left when nobody writes any more.
func (r *run) conclude(ctx context.Context) (*Report, error) {
	r.complain(r.load.finish(ctx)...)
	r.complain(r.hot.finish(ctx)...)
	if err := testenv.Retry(ctx, splitTime, func(ctx context.Context) (err error) {
		r.report.Partitions, err = r.cluster.splitsEnded(ctx, tortureTable)
		return err
	}); err != nil {
		r.complain(err.Error())
	}
	compared, problems, err := r.cluster.compareReplicas(ctx, r.tableID, tortureReplicas)
	if err != nil {
		problems = append(problems, fmt.Sprintf("the replicas could not be compared: %v", err))
	}
	r.report.Replicas = compared
	r.complain(problems...)
	if err := testenv.Retry(ctx, time.Minute, r.healthy); err != nil {
		r.complain(err.Error())
	}
	r.complain(r.cluster.stopAll(stopTime)...)
	for _, n := range r.cluster.nodes {
		r.complain(n.Surprises()...)
	}
	leads, problems, err := readLogs(r.cluster.nodes)
	if err != nil {
		return nil, err
	}
	r.complain(problems...)
	r.report.Leaders = len(leads)
	r.report.Elections = summarize(elections(leads, r.deaths))
	r.report.Operations = r.load.counts.read()
	r.report.Network = r.cluster.network.counts()
	r.report.Checked = r.load.checked
	r.report.Hot = r.hot.counts.read()
	r.report.Worst = r.probes.worst(20)
	var seconds []float64
	for _, o := range r.probes.outages {
		seconds = append(seconds, o.Seconds)
	}
	r.report.Outages[tortureTable] = summarize(seconds)
	return r.report, r.report.write(r.opts.Dir)
}

// healthy says what is wrong with the cluster in its own words.
func (r *run) healthy(ctx context.Context) error {
	parts, err := r.cluster.admin.Partitions(ctx, tortureTable)
	if err != nil {
		return err
	}
	for _, p := range parts {
		for _, x := range p.Replicas {
			if x.Broken != "" || !x.Alive || x.Behind {
				return fmt.Errorf("at the end a replica of partition %d is not well: %+v", p.Index, x)
			}
		}
		if !p.Serving || len(p.Replicas) < tortureReplicas {
			return fmt.Errorf("at the end partition %d does not serve, or has not enough replicas: %+v", p.Index, p)
		}
	}
	return nil
}

func (r *run) complain(problems ...string) {
	for _, p := range problems {
		r.opts.Say("PROBLEM: %s", p)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Problems = append(r.report.Problems, problems...)
}

// What faults count.

func (r *run) killed(node uint32, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Kills++
	r.deaths = append(r.deaths, death{node, at})
}

// mended notes that a fault was undone.
func (r *run) mended() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.undone = time.Now()
}

func (r *run) paused() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Pauses++
}

func (r *run) allDown() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.AllDown++
}

func (r *run) aimed(point string, armed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.report.Points[point] == nil {
		r.report.Points[point] = &PointTally{}
	}
	if armed {
		r.report.Points[point].Armed++
	}
}

func (r *run) reached(point string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Points[point].Reached++
}
