package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const (
	leaseLength = 5 * time.Second
	// maxDrift bounds each site's clock error, so that neither refuses the other's timestamps.
	maxDrift = 900 * time.Millisecond
)

// witnessed is a pair of sites of its own, with a witness.
type witnessed struct {
	*world
	sites  *twosites.Sites
	clocks [2]clock
	// meanwhile, if set, runs under each fault of the network.
	meanwhile func()
}

// witness takes two sites and a witness through faults, cures them, and then holds pegasus site status
// to its word: the loss of any one of the three does not end the writes.
func (w *world) witness() {
	w.withWitness(twosites.Options{}, func(x *witnessed) {
		x.probing(0, func(*twosites.Probes) { x.upset() })
		writer := x.cure()
		x.probing(writer, func(p *twosites.Probes) { x.loseOne(p, writer) })
	})
}

// withWitness runs fn on sites of its own. Of kind, only ToThird and Paired count.
func (w *world) withWitness(kind twosites.Options, fn func(*witnessed)) {
	x := &witnessed{world: w}
	name := w.unique("witnessed")
	opts := twosites.Options{
		Binary: w.east.Binary, Dir: w.path(name), Broker: w.kafka.Addresses[0], Nodes: 1, Tables: 1, Topics: name + ".",
		ToThird: kind.ToThird, Paired: kind.Paired,
		LinkKeys: "fence_timeout: " + leaseLength.String() + ", max_loss: 10m", Settings: "storage: {memory_bytes: 256MiB}",
	}
	must(os.Mkdir(opts.Dir, 0o700))
	for i := range x.clocks {
		x.clocks[i].file = filepath.Join(opts.Dir, fmt.Sprint("clock", i))
		must(x.clocks[i].set(0))
		opts.Env[i] = []string{"PROMISES_CLOCK=" + x.clocks[i].file}
	}
	defer x.drift()()
	var err error
	x.sites, err = twosites.Start(w.ctx, opts)
	defer func() { must(x.sites.Close()) }()
	must(err)
	fn(x)
}

// drift lets each clock run up to 4 % fast or slow, until the returned function is called.
func (x *witnessed) drift() (stop func()) {
	const every = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(x.ctx)
	var running sync.WaitGroup
	for i := range x.clocks {
		c, by := &x.clocks[i], time.Duration((2*x.rng.Float64()-1)*0.04*float64(every))
		running.Go(func() {
			for retry.Sleep(ctx, every) == nil {
				if (c.shift + by).Abs() > maxDrift {
					by = -by
				}
				_ = c.set(c.shift + by) // it was written before
			}
		})
	}
	return func() { cancel(); running.Wait() }
}

// probing runs fn while clients write at both sites, which must never both accept that.
func (x *witnessed) probing(writer int, fn func(*twosites.Probes)) {
	p := x.sites.Probe(x.ctx)
	defer p.Stop()
	fn(p)
	if err := twosites.SecondWriter(p.Stop(), writer); err != nil {
		fail(promiseWitness, "%v", err)
	}
}

func (x *witnessed) node(site int) *harness.Node { return x.sites.Clusters[site].Nodes[0] }

// upset changes what passes in each direction a few times, beside one other fault each time.
func (x *witnessed) upset() {
	s := x.sites
	for range 3 {
		for site, name := range twosites.Names {
			peer, witness := tcpproxy.Passing(x.rng.IntN(3)), tcpproxy.Passing(x.rng.IntN(3))
			x.say("%s reaches its peer with %s, and the witness with %s", name, peer, witness)
			s.Connect(site, peer, witness)
		}
		if x.meanwhile != nil {
			x.meanwhile()
		}
		site, length := x.rng.IntN(2), time.Duration(x.rng.Int64N(int64(2*leaseLength)))
		switch kind := x.rng.IntN(4); kind {
		case 0, 1:
			empty := kind == 1 && !s.Paired // its key would be gone too
			x.say("the witness restarts; empty: %t", empty)
			s.Witness.Kill()
			if empty {
				must(os.RemoveAll(s.WitnessDir()))
			}
			must(s.StartWitness(x.ctx))
		case 2:
			x.say("%s is paused", twosites.Names[site])
			x.node(site).Pause()
		}
		x.pause(length)
		x.node(site).Resume()
	}
	for site := range twosites.Names {
		s.Connect(site, tcpproxy.PassAll, tcpproxy.PassAll)
	}
	x.pause(leaseLength) // a failover that has begun ends while the probes run
}

// cure does what pegasus site status advises until that says yes, and returns the writer.
func (x *witnessed) cure() (writer int) {
	s := x.sites
	var r readiness.Report
	if err := s.Await(x.ctx, func() error {
		r = readiness.Report{}
		err := s.Run(x.ctx, 1, &r, "site", "status")
		switch advice := fmt.Sprint(r.Links); {
		case err == nil:
		case strings.Contains(advice, "pegasus link apply"):
			x.counts.Cures++
			err = errors.Join(err, s.Apply(x.ctx))
		case strings.Contains(advice, "pegasus site failback"):
			x.counts.Cures++
			err = errors.Join(err, s.Run(x.ctx, 1, nil, "site", "failback", "--yes"))
		}
		return err
	}); err != nil {
		fail(promiseCure, "pegasus site status stays red: %v", err)
	}
	return slices.Index(twosites.Names[:], r.Links[0].Writer)
}

// loseOne takes one of the three away for good, and returns the writer after that.
func (x *witnessed) loseOne(p *twosites.Probes, writer int) int {
	s := x.sites
	next := writer
	lost := "the witness"
	x.awaitWrite(p, writer, time.Now(), "nothing")
	earlier, err := s.Failovers(x.ctx, 1-writer)
	must(err)
	switch x.rng.IntN(4) {
	case 0:
		s.Witness.Kill()
	case 1:
		lost = "the standby"
		x.node(1 - writer).Kill()
	case 2:
		next, lost = 1-writer, "the writer"
		x.node(writer).Kill()
	default: // the others still reach it
		next, lost = 1-writer, "the writer's requests"
		s.Connect(writer, tcpproxy.PassNothing, tcpproxy.PassNothing)
	}
	x.say("%s is lost", lost)
	x.awaitWrite(p, next, time.Now().Add(leaseLength), lost)
	if next != writer {
		x.checkLoss(p, writer, len(earlier))
	}
	return next
}

func (x *witnessed) awaitWrite(p *twosites.Probes, site int, after time.Time, lost string) {
	if err := x.sites.Await(x.ctx, func() error {
		if !slices.ContainsFunc(p.Acks(twosites.Table(0)), func(a twosites.Ack) bool { return a.Site == site && a.Began.After(after) }) {
			return fmt.Errorf("%s accepts no writes", twosites.Name(site))
		}
		return nil
	}); err != nil {
		fail(promiseWitness, "pegasus site status has said yes, and %s is lost, but %v", lost, err)
	}
}

// checkLoss holds the newest automatic failover to its recovery point. The probes count in one row
// for each site.
func (x *witnessed) checkLoss(p *twosites.Probes, lost, earlier int) {
	var recovery time.Time
	must(x.sites.Await(x.ctx, func() error {
		all, err := x.sites.Failovers(x.ctx, 1-lost)
		if err != nil || len(all) == earlier {
			return errors.Join(err, errors.New("the failover's job has not ended"))
		}
		recovery = all[0].Links[twosites.Table(0)].Failover.Oldest
		return nil
	}))
	opts := x.sites.AsAdmin(1 - lost).SDK()
	opts.Timeout = patience
	c, err := client.Open(x.ctx, opts)
	must(err)
	defer c.Close()
	table, err := c.Table(x.ctx, twosites.Table(0))
	must(err)
	for _, a := range slices.Backward(p.Acks(twosites.Table(0))) {
		if a.Site == lost && a.Ended.Add(maxDrift).Before(recovery) {
			value, err := table.Get(x.ctx, []byte(twosites.ProbeKey), []byte(a.Share))
			if count, _ := strconv.ParseInt(string(value), 10, 64); count < a.Count {
				fail(promiseWitness, "the failover has stated that it has every write up to %s, but a count of %d is %q: %v", stamp(recovery), a.Count, value, err)
			}
			break
		}
	}
	x.counts.Failovers++
}
