package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	factor = 10 // times the load that is carried
	// queueBound is what p99 may be in any case: a machine that is busy with other things stands still for a second now and then.
	queueBound = 2 * time.Second
	// recoveryTimeout is within which all must be as before.
	recoveryTimeout = 2 * time.Minute
	// memoryBoundMiB is a node's storage.memory_bytes, which its resident memory must not exceed.
	memoryBoundMiB = 2048
	bystanders     = 16
	wideRows       = 64       // of the row that deaf clients read
	wideBytes      = 16 << 10 // each
	tooLargeBytes  = 16 << 20
)

// report is what came of it.
type report struct {
	Parts     []part `json:"parts"`
	MemoryMiB int    `json:"memory_mib"` // the most that a node has held
}

type part struct {
	Name      string           `json:"name"`
	PerSecond float64          `json:"per_second"`
	P99Millis float64          `json:"p99_ms"`        // of what was let in, as clients saw it
	Served    float64          `json:"served_p99_ms"` // the same in the nodes, from arrival to answer
	Refused   map[string]int64 `json:"refused,omitempty"`
	MemoryMiB int              `json:"memory_mib"`                 // the most that a node has held until then
	Bystander float64          `json:"bystander_p99_ms,omitempty"` // of a few clients that have nothing to do with it
}

type scenario struct {
	options
	cluster cluster
	table   *table
	calm    *table // connections of their own, for those who are not part of it
	stderr  io.Writer
	report  *report
	bound   time.Duration // of p99 under overload
}

// all runs the parts in order.
func (s *scenario) all(ctx context.Context) error {
	carried, err := s.load(ctx, "the load that is carried", s.carried, anyKey)
	if err != nil {
		return err
	}
	s.bound = max(3*carried.served, queueBound)
	var errs []error
	for _, part := range []func(context.Context) error{s.tenTimes, s.hotKey, s.tooLarge, s.slowClients, s.afterwards} {
		errs = append(errs, part(ctx), s.cluster.alive(), s.checkMemory())
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}

// load puts writes on the table, and reports them.
func (s *scenario) load(ctx context.Context, name string, inFlight int, key func(*rand.Rand) []byte) (*outcome, error) {
	o, by := newOutcome(), newOutcome()
	before, err := s.cluster.durations(ctx)
	if err != nil {
		return o, err
	}
	within, cancel := context.WithTimeout(ctx, s.seconds)
	defer cancel()
	began := time.Now()
	var wg sync.WaitGroup
	wg.Go(func() { s.calm.writes(within, bystanders, coolKey, by) })
	answered, allAnswered := context.WithCancel(ctx)
	defer allAnswered()
	stopped := make(chan error, 1)
	go func() { stopped <- o.watch(answered, s.cluster.Dir) }()
	s.table.writes(within, inFlight, key, o)
	took := time.Since(began)
	wg.Wait()
	allAnswered()
	if err := <-stopped; err != nil {
		return o, err
	}
	after, err := s.cluster.durations(ctx)
	if err != nil {
		return o, err
	}
	o.served = after.p99Since(before, o.ok+by.ok)
	p := part{Name: name, PerSecond: float64(o.ok) / took.Seconds(), P99Millis: millis(o.p99()), Served: millis(o.served), Refused: o.refused, Bystander: millis(by.p99())}
	s.add(p)
	return o, errors.Join(onlyBusy(name, o), onlyBusy(name+", bystanders", by))
}

func (s *scenario) add(p part) {
	p.MemoryMiB, _ = s.cluster.memoryMiB() // checkMemory tells of errors
	s.report.Parts = append(s.report.Parts, p)
	fmt.Fprintf(s.stderr, "%s: %.0f/s, p99 %.1f ms, in the nodes %.1f ms, bystanders %.1f ms, memory %d MiB, refused %v\n", p.Name, p.PerSecond, p.P99Millis, p.Served, p.Bystander, p.MemoryMiB, p.Refused)
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// onlyBusy complains about every answer that an overloaded cluster must not give (O1), and about none at all.
func onlyBusy(name string, o *outcome) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var errs []error
	moved := o.refused[string(errMoved)] > 0
	if o.ok == 0 {
		errs = append(errs, fmt.Errorf("%s: nothing was let in", name))
	}
	for code, n := range o.refused {
		switch codeError(code) {
		case codeError(wire.ErrBusy), codeError(wire.ErrCapacityExceeded), errMoved:
			continue
		case codeError(wire.ErrTimeout):
			// On a machine where everything stands still for a while a leader may lose its place, too: who waited there is told so, others follow.
			if moved {
				continue
			}
		}
		errs = append(errs, fmt.Errorf("%s: %d times %s", name, n, code))
	}
	return errors.Join(errs...)
}

// fast complains when what was let in took too long (O2).
func (s *scenario) fast(name string, o *outcome) error {
	if bound := s.bound + o.stopped*5/4; o.served > bound { // nodes count in steps of a quarter
		return fmt.Errorf("%s: p99 of what was let in is %s in the nodes, want at most %s", name, o.served, bound)
	}
	return nil
}

func (s *scenario) tenTimes(ctx context.Context) error {
	const name = "ten times of it"
	o, err := s.load(ctx, name, factor*s.carried, anyKey)
	return errors.Join(err, s.fast(name, o))
}

func hotKey(*rand.Rand) []byte { return []byte("hot") }

// coolKey is never in the partition of the hot key.
func coolKey(rnd *rand.Rand) []byte {
	hot := keys.PartitionOf(keys.Hash(hotKey(nil)), partitions)
	for {
		key := fmt.Appendf(nil, "cool-%06d", rnd.IntN(manyKeys))
		if keys.PartitionOf(keys.Hash(key), partitions) != hot {
			return key
		}
	}
}

func (s *scenario) hotKey(ctx context.Context) error {
	const name = "all of them on one key"
	o, err := s.load(ctx, name, factor*s.carried, hotKey)
	return errors.Join(err, s.fast(name, o))
}

// tooLarge: a value beyond the limit is refused as such, and so is a read that wants everything kept within its limit.
func (s *scenario) tooLarge(ctx context.Context) error {
	o := newOutcome()
	err := s.table.insist(ctx, []byte("large"), []byte("s"), make([]byte, tooLargeBytes), o)
	s.add(part{Name: "a value of 16 MiB", Refused: o.refused})
	if !errors.Is(err, codeError(string(wire.ErrInvalidData))) {
		return fmt.Errorf("a value of 16 MiB: %v, want %s", err, wire.ErrInvalidData)
	}
	if err := s.table.insist(ctx, []byte("large"), []byte("s"), []byte("small"), o); err != nil {
		return fmt.Errorf("the connection after it: %w", err)
	}
	return nil
}

// slowClients ask for a MiB dozens of times each and read nothing.
func (s *scenario) slowClients(ctx context.Context) error {
	const name = "clients that do not read"
	wide := []byte("wide")
	if err := s.fillWide(ctx, wide); err != nil {
		return err
	}
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan error, s.slow)
	var wg sync.WaitGroup
	for range s.slow {
		wg.Go(func() {
			if err := s.table.deaf(within, wide); err != nil && within.Err() == nil {
				failed <- err
			}
		})
	}
	o, err := s.load(ctx, name, s.carried, coolKey)
	cancel()
	wg.Wait()
	close(failed)
	return errors.Join(err, s.fast(name, o), <-failed)
}

// fillWide writes the row that they read.
func (s *scenario) fillWide(ctx context.Context, hashKey []byte) error {
	for i := range wideRows {
		if err := s.table.insist(ctx, hashKey, fmt.Appendf(nil, "%03d", i), make([]byte, wideBytes), newOutcome()); err != nil {
			return fmt.Errorf("write the rows that slow clients read: %w", err)
		}
	}
	return nil
}

// afterwards all is soon as before (O4).
func (s *scenario) afterwards(ctx context.Context) error {
	const name = "afterwards, the load that is carried"
	deadline := time.Now().Add(recoveryTimeout)
	for {
		o, err := s.load(ctx, name, s.carried, anyKey)
		if err = errors.Join(err, s.fast(name, o)); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// checkMemory holds O3.
func (s *scenario) checkMemory() error {
	most, err := s.cluster.memoryMiB()
	if err != nil {
		return err
	}
	s.report.MemoryMiB = most
	if most > memoryBoundMiB {
		return fmt.Errorf("a node has held %d MiB, want at most %d", most, memoryBoundMiB)
	}
	return nil
}
