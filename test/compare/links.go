package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
)

var linkGroup = &group{Title: "Linked clusters", About: `Two clusters of three nodes, with 16 partitions each, are linked through one Kafka broker on one
machine and disk. The source and the load generator have half of the processors, and the target and
Kafka the other half.

Peak is the rate at which single writes from 512 closed-loop clients reach the target: the rows written,
divided by the time until the last one has arrived. It alternates with the same load on an unlinked
table of the same source. Lag is measured at a fixed write rate with probe rows in each partition, from
the source's acknowledgement until a read at the target finds them. In the other scenarios, load arrives at a fixed
rate, latency counts from when an operation was due, and "peak" is that of the row's own commit.`}

// linkRows are about two linked clusters. The first one finds the peak that the others are parts of.
var linkRows = []row{
	{name: "link-peak", what: "linked clusters", special: onPair("one-way", measureLinkPeak), group: linkGroup},
	{name: "link-backlog", what: "catch-up after an outage", special: onPair("one-way", measureLinkBacklog), group: linkGroup},
	{name: "link-cost", what: "cost to the source", special: onPair("one-way", measureLinkCost), group: linkGroup},
	{name: "link-multiput", what: "multi_put of 100 keys into a linked table", special: onPair("one-way", measureLinkMultiPut), group: linkGroup},
	{name: "link-switch", what: "switchover and failover", special: onPair("standby", measureLinkSwitch), group: linkGroup},
}

func (o *linkOptions) register(flags *flag.FlagSet) {
	flags.DurationVar(&o.hold, "link-hold", time.Minute, "how long the row link-peak writes to each table, in all; link-multiput does five times as long")
	flags.DurationVar(&o.backlog, "link-backlog", 10*time.Minute, "how long the row link-backlog keeps the target away")
	flags.StringVar(&o.profiles, "link-profiles", "", "folder for CPU profiles of the first node of each linked cluster; none without it")
}

func (o *linkOptions) validate() error {
	if o.hold < 10*time.Second || o.backlog < 10*time.Second {
		return fmt.Errorf("%w: --link-hold and --link-backlog must be 10s or more", errUsage)
	}
	if o.profiles == "" {
		return nil
	}
	return os.MkdirAll(o.profiles, 0o755)
}

const (
	linkClients = 512 // enough that one is free when an operation is due
	linkWarmUp  = 1500 * time.Millisecond
	// watchEvery is how often a row is sent to each partition to see whether the target keeps up, and timeEvery to see how long it takes: each is
	// asked for until it is there, which costs the target, so there are fewer of them.
	watchEvery = 250 * time.Millisecond
	timeEvery  = time.Second
	peakFigure = "peak"
)

func atRate(rate float64, d time.Duration) bench.Options {
	o := writes(linkClients, valueBytes)
	o.Rate = rate
	o.Duration = d
	o.WarmUp = linkWarmUp
	o.Seed = 1
	return o
}

// turnLength is how long a table is written to before the other one has its turn.
func (p *pair) turnLength() time.Duration { return p.links.hold / time.Duration(p.pairs) }

// peak is what closed-loop writes achieved, summed over the rounds.
type peak struct {
	rows, seconds float64
	drain         time.Duration // the longest wait for the target after the last write
}

func (k *peak) perSecond() float64 { return quotient(k.rows, k.seconds) }

// flatOut writes to a table as fast as the source accepts it. For the linked table, the time until
// the target has every row counts too, so a growing backlog does not raise the rate.
func (p *pair) flatOut(table string, d time.Duration, into *peak) error {
	o := writes(linkClients, valueBytes)
	o.Duration, o.Seed = d, uint64(p.sent.Load())
	m, err := p.load(table, o)
	if err != nil {
		return err
	}
	var drain time.Duration
	if table == linkedTable {
		began := time.Now()
		if err := p.arriveAll(); err != nil {
			return err
		}
		drain = time.Since(began)
	}
	into.rows += float64(m.Ops)
	into.seconds = into.seconds + m.Seconds + drain.Seconds()
	into.drain = max(into.drain, drain)
	return nil
}

// peaks returns the peak of the linked table and of an unlinked one.
func (p *pair) peaks() (linked, other *peak, err error) {
	tables, peaks := []string{otherTable, linkedTable}, map[string]*peak{otherTable: {}, linkedTable: {}}
	for _, table := range tables {
		if err := p.flatOut(table, linkWarmUp, &peak{}); err != nil {
			return nil, nil, err
		}
	}
	for range p.pairs {
		for _, table := range tables {
			if err := p.flatOut(table, p.turnLength(), peaks[table]); err != nil {
				return nil, nil, err
			}
		}
		slices.Reverse(tables)
	}
	return peaks[linkedTable], peaks[otherTable], nil
}

func measureLinkPeak(p *pair) ([]Figure, error) {
	linked, other, err := p.peaks()
	if err != nil {
		return nil, err
	}
	peak := linked.perSecond()
	stop := p.watch(timeEvery)
	const seconds = 20 * time.Second
	began := time.Now()
	_, err = p.load(linkedTable, atRate(peak/2, seconds))
	end := time.Now()
	all, watchErr := stop()
	if err := errors.Join(err, watchErr); err != nil {
		return nil, err
	}
	var took []float64
	for _, a := range all {
		if a.sent.After(began.Add(linkWarmUp)) && a.sent.Before(end) {
			took = append(took, a.took.Seconds()*1000)
		}
	}
	return []Figure{
		{Key: peakFigure, What: "peak of the linked table", Value: peak, Unit: "writes/s"},
		{What: "peak of an unlinked table", Value: other.perSecond(), Unit: "writes/s"},
		{Key: "relative", What: "linked relative to unlinked", Value: quotient(peak, other.perSecond()), Unit: "x"},
		{What: fmt.Sprintf("lag after %s at peak", p.turnLength().Round(time.Second)), Value: linked.drain.Seconds() * 1000, Unit: "ms"},
		{Key: "lag50", What: "lag at 50 % of peak, p50", Value: quantile(took, 0.5), Unit: "ms"},
		{Key: "lag99", What: "the same, p99", Value: quantile(took, 0.99), Unit: "ms"},
	}, nil
}

// partOfPeak is a share of the peak that was found on this machine.
func (r *runner) partOfPeak(share float64) (float64, error) {
	here := describeMachine(r.options)
	for _, s := range r.figures.Specials {
		if s.Row != linkRowOfPeak || s.Machine.CPU != here.CPU || s.Machine.CPUs != here.CPUs {
			continue
		}
		if f := byKey(s.Figures, peakFigure); f.Value > 0 {
			return share * f.Value, nil
		}
	}
	return 0, fmt.Errorf("the peak of this machine is not known: measure the row %s first", linkRowOfPeak)
}

const linkRowOfPeak = "link-peak"

// measureLinkBacklog has the target not apply for a while, and looks how long it takes to come to where the source was when it goes on.
func measureLinkBacklog(p *pair) ([]Figure, error) {
	rate, err := p.partOfPeak(0.3)
	if err != nil {
		return nil, err
	}
	if _, err := p.target.verb(p.ctx, "link", "pause", linkedTable); err != nil {
		return nil, err
	}
	m, err := p.load(linkedTable, atRate(rate, p.links.backlog))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	var writing sync.WaitGroup
	writing.Go(func() {
		o := atRate(rate, arrivalTimeout)
		o.WarmUp = 0
		_, _ = runLoadProcess(ctx, p.order(linkedTable, o), io.Discard) // it is cut off once the target has caught up
	})
	took, err := p.catchUp()
	cancel()
	writing.Wait()
	if err != nil {
		return nil, err
	}
	written := (p.links.backlog + linkWarmUp).Seconds()
	return []Figure{
		{What: fmt.Sprintf("backlog written in %s at 30 %% of peak", p.links.backlog), Value: float64(m.Ops), Unit: "rows"},
		{What: "catch-up rate under load, relative to the write rate", Value: written / took.Seconds(), Unit: "x"},
	}, nil
}

// catchUp lets the target go on, and returns how long it took until it had everything that was written before.
func (p *pair) catchUp() (time.Duration, error) {
	began := time.Now()
	arrived := make(chan error, 1)
	go func() { arrived <- p.arriveAll() }()
	_, err := p.target.verb(p.ctx, "link", "resume", linkedTable)
	err = errors.Join(err, <-arrived)
	return time.Since(began), err
}

// arriveAll returns once the target has everything that was written before.
func (p *pair) arriveAll() error {
	_, err := timeAll(len(p.hashKeys), func(n int) error {
		_, err := p.arrive(p.ctx, n)
		return err
	})
	return err
}

const costSeconds = 6 * time.Second

// measureLinkCost puts the same load on a linked table and on another one of the same nodes, by turns; then again with Kafka dead.
func measureLinkCost(p *pair) ([]Figure, error) {
	rate, err := p.partOfPeak(0.3)
	if err != nil {
		return nil, err
	}
	cpu, slow, err := p.cost(rate)
	if err != nil {
		return nil, err
	}
	if err := p.kafka.Brokers[0].Kill(); err != nil {
		return nil, err
	}
	deadCPU, deadSlow, err := p.cost(rate)
	if err != nil {
		return nil, err
	}
	return []Figure{
		{What: fmt.Sprintf("CPU per write at 30 %% of peak, relative to no link, median of %d pairs", p.pairs), Value: cpu, Unit: "x"},
		{What: "write p99, relative to no link", Value: slow, Unit: "x"},
		{What: "CPU with Kafka down, relative to no link", Value: deadCPU, Unit: "x"},
		{What: "write p99 with Kafka down, relative to no link", Value: deadSlow, Unit: "x"},
	}, nil
}

// cost is what writes to the linked table cost the source, in CPU seconds and p99, by what they cost to the other one.
func (p *pair) cost(rate float64) (cpu, slow float64, err error) {
	var cpus, slows []float64 // of each pair
	for n := range p.pairs {
		tables := []string{linkedTable, otherTable}
		if n%2 == 1 { // who comes first alternates
			slices.Reverse(tables)
		}
		runs := map[string]*Measure{}
		for _, table := range tables {
			if runs[table], err = p.load(table, atRate(rate, costSeconds)); err != nil {
				return 0, 0, err
			}
		}
		on, off := runs[linkedTable], runs[otherTable]
		cpus, slows = append(cpus, quotient(cpuPerMillion(on), cpuPerMillion(off))), append(slows, quotient(on.P99, off.P99))
	}
	return middle(cpus), middle(slows), nil
}

const (
	keysOfMultiPut = 100
	// multiPutRate is what is offered, in keys per second.
	multiPutRate = 33_000
)

func measureLinkMultiPut(p *pair) ([]Figure, error) {
	hold := 5 * p.links.hold // long enough for compactions to have their part
	stop := p.watch(watchEvery)
	began := time.Now()
	m, err := p.load(linkedTable, bench.Options{
		Workload: string(bench.MultiPut), Clients: linkClients, KeysPerOp: keysOfMultiPut, ValueBytes: valueBytes, KeySpace: 2_000,
		Rate: multiPutRate / keysOfMultiPut, Duration: hold, WarmUp: linkWarmUp, Seed: 1,
	})
	end := time.Now()
	all, watchErr := stop()
	if err := errors.Join(err, watchErr); err != nil {
		return nil, err
	}
	quarter := end.Sub(began) / 4
	first, last := lag(all, began, began.Add(quarter)), lag(all, end.Add(-quarter), end)
	// What arrived is what was written less what the target fell behind by.
	arrived := m.perSecond(true) * (1 - max(0, last-first).Seconds()/end.Sub(began).Seconds())
	return []Figure{
		{What: fmt.Sprintf("keys written and replicated, over %s", hold), Value: arrived, Unit: "keys/s"},
		{What: "lag in the first quarter of the run", Value: first.Seconds() * 1000, Unit: "ms"},
		{What: "lag in the last quarter", Value: last.Seconds() * 1000, Unit: "ms"},
	}, nil
}

const switches = 5

// measureLinkSwitch turns the table over and back under load, and at the end loses the cluster that serves.
func measureLinkSwitch(p *pair) ([]Figure, error) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	writers := writeSteadily(ctx, p.from, "steady", slices.Collect(slices.Chunk(p.hashKeys, 1)))
	var told, seen time.Duration // the longest
	for range switches {
		gap, silence, err := p.turn(writers)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(p.stderr, "  switch: no cluster takes writes for %.0f ms, the slowest client waits %.0f ms\n", gap.Seconds()*1000, silence.Seconds()*1000)
		told, seen = max(told, gap), max(seen, silence)
	}
	p.target.Kill() // it serves after an odd number of switches
	cancel()
	writers.running.Wait()
	writable, err := p.takeOver()
	if err != nil {
		return nil, err
	}
	return []Figure{
		{What: fmt.Sprintf("switchover under load: write pause, longest of %d", switches), Value: told.Seconds(), Unit: "s"},
		{What: "the same, at the slowest client", Value: seen.Seconds(), Unit: "s"},
		{What: "failover after kill -9 of the source: from the command to a write in every partition", Value: writable.Seconds(), Unit: "s"},
	}, nil
}

// turn has the other cluster serve. It returns how long none took writes, as the command says, and the longest time that a client waited.
func (p *pair) turn(w *steady) (gap, silence time.Duration, err error) {
	if err := w.restart(p.ctx); err != nil {
		return 0, 0, err
	}
	out, err := p.source.verb(p.ctx, "link", "switch", linkedTable, "-o", "json")
	if err != nil {
		return 0, 0, err
	}
	silence, err = w.longest(p.ctx)
	if err != nil {
		return 0, 0, err
	}
	var v struct {
		Gap time.Duration `json:"write_gap_ns"`
	}
	if err := json.Unmarshal(out, &v); err != nil {
		return 0, 0, fmt.Errorf("read what the switch printed: %w: %s", err, out)
	}
	return v.Gap, silence, nil
}

// takeOver has the source take writes in place of the target, which is lost. It returns how long that took, up to a write in each partition.
func (p *pair) takeOver() (time.Duration, error) {
	began := time.Now()
	if _, err := p.source.verb(p.ctx, "link", "failover", linkedTable, "--yes"); err != nil {
		return 0, err
	}
	c, err := client.Open(p.ctx, client.Options{Metas: p.source.endpoints, RepeatUnknown: true})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	t, err := c.Table(p.ctx, linkedTable)
	if err != nil {
		return 0, err
	}
	for _, key := range p.hashKeys {
		if err := t.Set(p.ctx, key, []byte("s"), key); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}
