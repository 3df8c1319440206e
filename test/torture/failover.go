package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// The failover that is measured.
const (
	failoverNodes      = 3
	failoverTable      = "failover"
	failoverPartitions = 16
	failoverProbe      = 5 * time.Millisecond
	failoverTime       = 20 * time.Second // by then every partition must take writes again
	failoverCalm       = time.Second      // of full health before the next kill
)

// failover is one kill of a leader's process.
type failover struct {
	killed  time.Time
	victim  *node
	control bool // it led the control plane as well
	led     []int
	served  []time.Time // by partition of led: the first write that was acknowledged
}

// gone is for how long the slowest partition took no writes.
func (f *failover) gone() time.Duration {
	return slices.MaxFunc(f.served, time.Time.Compare).Sub(f.killed)
}

// measureFailover kills the node that leads most partitions, tries times under load, and prints for how long they took no writes.
func measureFailover(ctx context.Context, dir string, tries int, out io.Writer) (err error) {
	c, err := startCluster(ctx, clusterOptions{dir: dir, nodes: failoverNodes})
	if err != nil {
		return err
	}
	defer c.stop()
	cl, table, err := c.openTable(ctx, failoverTable, failoverPartitions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	p := newProbes(table, table.Partitions())
	p.pause = failoverProbe
	loading, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	work.Go(func() { newLoad(table).run(loading, 1) })
	work.Go(func() { p.run(loading) })
	var all []*failover
	for n := range tries {
		f, err := c.failOver(ctx, cl, p)
		if err != nil {
			return fmt.Errorf("try %d: %w", n+1, err)
		}
		all = append(all, f)
		fmt.Fprintf(out, "%3d: node %d, leader of %d partitions: %4d ms\n", n+1, f.victim.id, len(f.led), f.gone().Milliseconds())
	}
	leads, _, err := readLogs(c.nodes)
	if err != nil {
		return err
	}
	printFailovers(out, all, leads)
	return nil
}

// failOver kills the node that leads most partitions, waits until they take writes again, and makes the cluster whole.
func (c *cluster) failOver(ctx context.Context, cl *client.Client, p *probes) (*failover, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := c.whole(ctx); err != nil {
		return nil, err
	}
	f, err := c.leader(ctx, cl)
	if err != nil {
		return nil, err
	}
	f.killed = time.Now()
	f.victim.Kill()
	for done := false; !done; {
		f.served, done = p.since(f.killed, f.led)
		if time.Since(f.killed) > failoverTime {
			return nil, fmt.Errorf("some of the partitions %v took no write for %s", f.led, failoverTime)
		}
		if retry.Sleep(ctx, time.Millisecond) != nil {
			return nil, ctx.Err()
		}
	}
	return f, f.victim.Start()
}

// whole waits until nothing is wrong with the cluster for a while.
func (c *cluster) whole(ctx context.Context) error {
	for since := time.Now(); time.Since(since) < failoverCalm; {
		parts, err := c.admin.Partitions(ctx, failoverTable)
		bad := err != nil || len(parts) < failoverPartitions
		for _, p := range parts {
			bad = bad || !p.Serving || len(p.Replicas) < failoverNodes
			for _, r := range p.Replicas {
				bad = bad || !r.Alive || r.Behind
			}
		}
		if bad {
			since = time.Now()
		}
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return errors.Join(errors.New("the cluster does not become whole"), err)
		}
	}
	return nil
}

// leader finds the node that leads most partitions.
func (c *cluster) leader(ctx context.Context, cl *client.Client) (*failover, error) {
	parts, err := cl.TablePartitions(ctx, failoverTable)
	if err != nil {
		return nil, err
	}
	f := &failover{}
	for _, n := range c.nodes {
		var led []int
		for _, p := range parts {
			if p.Leader == n.Data {
				led = append(led, p.Index)
			}
		}
		if len(led) > len(f.led) {
			f.victim, f.led = n, led
		}
	}
	if f.victim == nil {
		return nil, errors.New("nobody leads a partition")
	}
	info, err := c.admin.Info(ctx)
	f.control = f.victim.Meta == info.Leader
	return f, err
}

// printFailovers prints the times, and what they consist of.
func printFailovers(out io.Writer, all []*failover, leads []lead) {
	var gone, control, plain, single, elected, rest []float64
	for _, f := range all {
		seconds := f.gone().Seconds()
		gone = append(gone, seconds)
		if f.control {
			control = append(control, seconds)
		} else {
			plain = append(plain, seconds)
		}
		for i, partition := range f.led {
			single = append(single, f.served[i].Sub(f.killed).Seconds())
			if at, ok := electedAt(leads, f.killed, partition); ok {
				elected = append(elected, at.Sub(f.killed).Seconds())
				rest = append(rest, f.served[i].Sub(at).Seconds())
			}
		}
	}
	fmt.Fprintf(out, "leader killed: until the last of its partitions took a write: %s\n", summarize(gone))
	fmt.Fprintf(out, "  where it led the control plane too:                         %s\n", summarize(control))
	fmt.Fprintf(out, "  where it did not:                                           %s\n", summarize(plain))
	fmt.Fprintf(out, "each partition: from the kill to a write:                     %s\n", summarize(single))
	fmt.Fprintf(out, "  from the kill to the new leader's election:                 %s\n", summarize(elected))
	fmt.Fprintf(out, "  from there to a write:                                      %s\n", summarize(rest))
}

// electedAt finds the first leader of a partition after a kill.
func electedAt(leads []lead, killed time.Time, partition int) (time.Time, bool) {
	suffix := fmt.Sprintf(".%d", partition)
	for _, l := range leads {
		if l.at.After(killed) && l.partition[:1] != "0" && l.partition[max(0, len(l.partition)-len(suffix)):] == suffix {
			return l.at, true
		}
	}
	return time.Time{}, false
}
