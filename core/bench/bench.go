package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Driver puts operations on a store. It is called by many goroutines at once.
type Driver interface {
	// Do carries op out and says how many rows were written or found; a read that found nothing is 0 rows and no error.
	Do(ctx context.Context, op *Op) (rows int, err error)
	// ErrorKind is the short name under which an error of Do is counted.
	ErrorKind(err error) string
}

// Distribution of the keys that operations draw.
type Distribution string

// The distributions.
const (
	Uniform Distribution = "uniform"
	Zipf    Distribution = "zipf" // exponent 1.1: a few keys take most of the load
)

// Options of a run. Zero fields take the defaults that WithDefaults documents.
type Options struct {
	// Workload is one of Workloads().
	Workload string `json:"workload"`
	// Clients send side by side, each its next operation when the last one was answered.
	Clients int `json:"clients"`
	// ValueBytes of each value.
	ValueBytes int `json:"value_bytes"`
	// KeySpace is the number of different hash keys.
	KeySpace     int64        `json:"key_space"`
	Distribution Distribution `json:"distribution"`
	// Rate is how many operations per second all clients begin together, at even distances; 0 = each client as soon as its last one was
	// answered. With a rate an operation's latency counts from when it was due (B4).
	Rate float64 `json:"rate,omitempty"`
	// Duration of the measurement, after WarmUp.
	Duration time.Duration `json:"duration_ns"`
	WarmUp   time.Duration `json:"warm_up_ns"`
	// ReadPercent of the workload "mixed", 0 to 100.
	ReadPercent int `json:"read_percent"`
	// KeysPerOp is the number of rows of one multi_put.
	KeysPerOp int `json:"keys_per_op"`
	// ScanRows is the number of rows that one scan asks for, and that a fill gives each hash key.
	ScanRows int `json:"scan_rows"`
	// Timeout of one operation.
	Timeout time.Duration `json:"timeout_ns"`
	// Seed of keys, kinds and values (B3).
	Seed uint64 `json:"seed"`
	// Progress, if set, is called on one goroutine, once per Interval while the measurement or a fill runs. It must not block.
	Progress func(Progress) `json:"-"`
	Interval time.Duration  `json:"-"`
}

// WithDefaults returns o with defaults in place of zero fields: workload write, 64 clients, values of 1,000 bytes, 100,000 keys drawn
// uniformly, 30 s, no warm-up, 10 keys per multi_put, 100 rows per scan, 10 s per operation, progress every second.
func (o Options) WithDefaults() Options {
	o.Workload = cmp.Or(o.Workload, string(Write))
	o.Clients = cmp.Or(o.Clients, 64)
	o.ValueBytes = cmp.Or(o.ValueBytes, 1000)
	o.KeySpace = cmp.Or(o.KeySpace, 100_000)
	o.Distribution = cmp.Or(o.Distribution, Uniform)
	o.Duration = cmp.Or(o.Duration, 30*time.Second)
	o.KeysPerOp = cmp.Or(o.KeysPerOp, 10)
	o.ScanRows = cmp.Or(o.ScanRows, 100)
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.Interval = cmp.Or(o.Interval, time.Second)
	return o
}

// Validate joins every complaint about o, each beginning with the JSON name of its field.
func (o Options) Validate() error {
	var errs []error
	complain := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	complain(!knownWorkload(o.Workload), "workload %q: want one of %s", o.Workload, strings.Join(Workloads(), ", "))
	complain(o.Clients < 1 || o.Clients > 100_000, "clients %d: want 1 to 100000", o.Clients)
	complain(o.ValueBytes < 1 || o.ValueBytes > 1<<20, "value_bytes %d: want 1 to 1048576", o.ValueBytes)
	complain(o.KeySpace < 1, "key_space %d: want at least 1", o.KeySpace)
	complain(o.Distribution != Uniform && o.Distribution != Zipf, "distribution %q: want uniform or zipf", o.Distribution)
	complain(o.Rate < 0 || math.IsNaN(o.Rate) || math.IsInf(o.Rate, 0), "rate %v: want 0 or more", o.Rate)
	complain(o.Duration <= 0, "duration %s: want more than 0", o.Duration)
	complain(o.WarmUp < 0, "warm_up %s: want 0 or more", o.WarmUp)
	complain(o.ReadPercent < 0 || o.ReadPercent > 100, "read_percent %d: want 0 to 100", o.ReadPercent)
	complain(o.KeysPerOp < 1 || o.KeysPerOp > 10_000, "keys_per_op %d: want 1 to 10000", o.KeysPerOp)
	complain(o.ScanRows < 1 || o.ScanRows > 100_000, "scan_rows %d: want 1 to 100000", o.ScanRows)
	complain(o.Timeout <= 0, "timeout %s: want more than 0", o.Timeout)
	complain(o.Interval <= 0, "interval %s: want more than 0", o.Interval)
	return errors.Join(errs...)
}

// Run puts the workload on d until the duration is over or ctx ends, whichever is first, and returns what was measured until then.
// Errors of operations are counted in the result; the error of Run is about the options alone.
func Run(ctx context.Context, d Driver, opts Options) (*Result, error) {
	opts = opts.WithDefaults()
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	values := makeValues(&opts)
	return run(ctx, d, &opts, func(client int) func() *Op {
		return newGenerator(&opts, client, values).next
	}), nil
}

// Fill writes every key of the key space once: what the workloads read and scan look for. It ends when all are written or ctx ends.
func Fill(ctx context.Context, d Driver, opts Options) (*Result, error) {
	opts = opts.WithDefaults()
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	values := makeValues(&opts)
	opts.WarmUp = 0
	opts.Duration = 0
	opts.Rate = 0
	var taken atomic.Int64
	return run(ctx, d, &opts, func(client int) func() *Op {
		f := newFiller(&opts, client, values)
		return func() *Op {
			key := taken.Add(1) - 1
			if key >= opts.KeySpace {
				return nil
			}
			return f.at(key)
		}
	}), nil
}

// run drives one source of operations per client; a source that returns nil has come to its end.
func run(ctx context.Context, d Driver, opts *Options, source func(client int) func() *Op) *Result {
	if opts.Duration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, opts.WarmUp+opts.Duration)
		defer cancel()
	}
	rec := newRecorder(opts.Clients)
	var clients errgroup.Group
	var stalled atomic.Int64
	for i := range opts.Clients {
		c := &looper{driver: d, timeout: opts.Timeout, next: source(i), shard: rec.shard(i), stalled: &stalled}
		if opts.Rate > 0 {
			c.every = time.Duration(float64(opts.Clients) / opts.Rate * float64(time.Second))
			c.due = rec.began.Add(c.every * time.Duration(i) / time.Duration(opts.Clients))
		}
		clients.Go(func() error { c.loop(ctx); return nil })
	}
	ended := make(chan struct{})
	var watcher errgroup.Group
	watcher.Go(func() error { rec.watch(ended, opts); return nil })
	_ = clients.Wait() // clients count their errors, they return none
	close(ended)
	_ = watcher.Wait()
	result := rec.result(opts)
	result.Stalled = stalled.Load()
	return result
}

// looper is one client: a closed loop, or one that begins an operation every so often.
type looper struct {
	driver  Driver
	timeout time.Duration
	next    func() *Op
	shard   *shard
	stalled *atomic.Int64
	every   time.Duration // 0 = as soon as the last one was answered
	due     time.Time     // of the next one
}

func (c *looper) loop(ctx context.Context) {
	for !over(ctx) {
		op := c.next()
		if op == nil {
			return
		}
		start := time.Now()
		if c.every > 0 {
			if !sleepUntil(ctx, c.due) {
				return
			}
			start = c.due
			c.due = c.due.Add(c.every)
		}
		c.one(ctx, op, start)
	}
}

// sleepUntil says whether ctx lasted until then.
func sleepUntil(ctx context.Context, then time.Time) bool {
	wait := time.Until(then)
	return wait <= 0 || sleepOrEnd(wait, ctx.Done())
}

// one carries an operation out. Its latency counts from start.
func (c *looper) one(ctx context.Context, op *Op, start time.Time) {
	opCtx, cancel := context.WithTimeout(ctx, c.timeout)
	rows, err := c.driver.Do(opCtx, op)
	took := time.Since(start)
	cancel()
	switch {
	case err == nil:
		c.shard.ok(op, rows, took)
	case !over(ctx):
		c.shard.failed(op.Kind, c.driver.ErrorKind(err))
	case took > stalledAfter: // else the end of the run has cut it off, which says nothing about the store
		c.stalled.Add(1)
	}
}

// stalledAfter is the wait from which an unfinished operation is reported.
const stalledAfter = time.Second

// over says whether the run has ended. Its deadline counts also before the timer behind ctx fires: a driver that looks at the deadline
// itself fails at once from then on, and that is no failure of the store.
func over(ctx context.Context) bool {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return true
	}
	return ctx.Err() != nil
}
