package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const (
	// switchGoal is how long a switchover may pause applications.
	switchGoal = 5 * time.Second
	// idleFor is how long the sites settle, and then how long their idle cost is measured.
	idleFor = 9 * time.Second
)

// scaleDrill measures a pair with many tables. Its first site writes at the start of each round.
type scaleDrill struct{ drill }

// runScale prints what the idle pair costs, and how long each failover and switchover pauses applications.
func runScale(ctx context.Context, opts twosites.Options, rounds int, out io.Writer) (err error) {
	d, began := &scaleDrill{drill{out: out}}, time.Now()
	d.Sites, err = twosites.Start(ctx, opts)
	defer func() { err = errors.Join(err, d.missed, d.Close()) }()
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d tables are created and protected after %.0f s\n", opts.Tables, time.Since(began).Seconds())
	if err := d.measureIdle(ctx); err != nil {
		return err
	}
	d.apps, err = startApplications(ctx, d.Sites)
	defer func() { err = errors.Join(err, d.apps.close()) }()
	for i := 0; i < rounds && err == nil; i++ {
		if err = d.switchOver(ctx); err == nil {
			err = d.failOver(ctx, i)
		}
	}
	return err
}

func (d *scaleDrill) measureIdle(ctx context.Context) error {
	var cpu, requests [2]float64
	for i := range cpu {
		err := retry.Sleep(ctx, idleFor)
		for site, proxy := range d.ToKafka {
			requests[i] += float64(proxy.RequestChunks())
			each(d.Sites, site, func(n *harness.Node) {
				used, failure := cpuSeconds(n.Pid())
				cpu[i], err = cpu[i]+used, errors.Join(err, failure)
			})
		}
		if err != nil {
			return err
		}
	}
	topics := 0
	partitions := 0
	lagMS := int64(0)
	for site := range d.Clusters {
		links, err := d.Control(site).Links(ctx)
		if err != nil {
			return err
		}
		for _, k := range links {
			topics++
			partitions += k.Out.Partitions
			lagMS = max(lagMS, k.In.LagMS)
		}
	}
	fmt.Fprintf(d.out, "idle: %d topics, %d partitions, %.0f Kafka requests/s; all nodes use %.2f cores; the lag is up to %.1f s\n", topics, partitions,
		(requests[1]-requests[0])/idleFor.Seconds(), (cpu[1]-cpu[0])/idleFor.Seconds(), float64(lagMS)/1000)
	return nil
}

// cpuSeconds returns the user and system time of a process.
func cpuSeconds(pid int) (float64, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(stat[strings.LastIndex(string(stat), ")")+1:]))
	user, userErr := strconv.Atoi(fields[11])
	system, systemErr := strconv.Atoi(fields[12])
	return float64(user+system) / 100, errors.Join(userErr, systemErr)
}

func (d *scaleDrill) switchOver(ctx context.Context) error {
	began, err := d.apps.resume(ctx, time.Now())
	if err != nil {
		return err
	}
	var stated struct {
		Gap time.Duration `json:"write_gap_ns"`
	}
	if err := d.Run(ctx, 1, &stated, "site", "switch", "--to", twosites.Names[1]); err != nil {
		return err
	}
	if _, err := d.apps.resume(ctx, time.Now()); err != nil {
		return err
	}
	waited := d.apps.longestWait(began) // misses the part of the pause before an application's next attempt
	d.judge(fmt.Sprintf("switchover, which states %.1f s, and keeps a write waiting for %.1f s: applications pause for", stated.Gap.Seconds(), waited.Seconds()),
		max(stated.Gap, waited), switchGoal)
	return d.AwaitReady(ctx, 0)
}

// longestWait returns the longest time since a moment from an application's attempt to write to its next success.
func (a *applications) longestWait(since time.Time) (longest time.Duration) {
	for _, w := range a.writers {
		w.mu.Lock()
		for i := 1; i < len(w.writes); i++ {
			if w.writes[i].ended.After(since) {
				longest = max(longest, w.writes[i].ended.Sub(w.writes[i-1].ended)-a.interval())
			}
		}
		w.mu.Unlock()
	}
	return longest
}

// failOver loses the second site, checks the rows, and makes it the standby again.
func (d *scaleDrill) failOver(ctx context.Context, round int) error {
	f, struck := faults[round%len(faults)], time.Now()
	heal := f.strike(d.Sites, 1)
	resumed, err := d.apps.resume(ctx, time.Now().Add(fenceTimeout))
	if err != nil {
		return errors.Join(err, d.Run(ctx, 0, nil, "site", "status"))
	}
	d.judge("automatic failover from a site that is "+f.name+": applications pause for", resumed.Sub(struck), goal)
	state, err := d.awaitFailover(ctx, 0, round)
	if err != nil {
		return err
	}
	healed := time.Now()
	failback := func() error { return d.Run(ctx, 0, nil, "site", "failback", "--yes") }
	if err := inTurn(heal, func() error { return d.Await(ctx, failback) }, func() error { return d.AwaitReady(ctx, 1) }); err != nil {
		return err
	}
	fmt.Fprintf(d.out, "failback: the site is a standby %.0f s after its return\n", time.Since(healed).Seconds())
	_, err = d.apps.check(ctx, &state)
	return err
}
