// Package splitjob is the job of a partition split. It runs on the control plane's leader.
//
// The control plane carries out each doubling by itself once it has begun. The job checks the
// table, has the topics of its links grown, begins as many doublings as were asked for, and shows
// their progress. It can be cancelled until the last one begins, and then ends after the current one.
package splitjob

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Control is the control plane; see meta.Service.
type Control interface {
	CheckSplit(ctx context.Context, job string, spec admin.SplitSpec) (table int32, err error)
	BeginSplit(table int32, split metaapi.TableSplit, done func(error))
	SplitProgress(table int32) (meta.SplitProgress, error)
}

// Worker implements job.Worker.
type Worker struct {
	Control func() Control
	// GrowTopics gives the topics that a table publishes to at least count partitions.
	GrowTopics func(ctx context.Context, table metaapi.Table, count int32) error
}

const (
	checkWithin = 10 * time.Minute
	// topicsWithin leaves time to find the person who may alter a topic.
	topicsWithin = 7 * 24 * time.Hour
	// beginWithin is how long a doubling may be refused before the job fails. It covers the repair
	// of a large node, and the compactions that return the space of the doubling before.
	beginWithin = 24 * time.Hour
	// phaseWithin is renewed when it passes: a decided job has no deadline.
	phaseWithin = time.Hour
	// A phase is polled at a tenth of its age, within these bounds.
	lookSoonest, lookLatest = 100 * time.Millisecond, 2 * time.Second
	// maxScanRefusal catches a wrong unit.
	maxScanRefusal = 7 * 24 * time.Hour
)

// saved is the job's durable data.
type saved struct {
	Table int32 `json:"table"`
	From  int32 `json:"from"`
}

func parseSpec(raw json.RawMessage) (spec admin.SplitSpec, err error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	switch err := d.Decode(&spec); {
	case err != nil:
		return spec, fmt.Errorf("read the split's spec: %w", err)
	case spec.Table == "" || spec.Partitions < 1 || spec.Partitions > math.MaxInt32:
		return spec, errors.New("the split's spec needs a table, and the number of partitions after the split")
	case spec.ScanRefusalSeconds == nil:
		spec.ScanRefusalSeconds = new(int64(admin.DefaultScanRefusalSeconds))
	case *spec.ScanRefusalSeconds < 0 || *spec.ScanRefusalSeconds > int64(maxScanRefusal.Seconds()):
		return spec, fmt.Errorf("scan refusal of %d seconds: want 0 to %.0f", *spec.ScanRefusalSeconds, maxScanRefusal.Seconds())
	}
	return spec, nil
}

// Check implements job.Worker.
func (w *Worker) Check(raw json.RawMessage) error {
	_, err := parseSpec(raw)
	return err
}

// Undo implements job.Worker. Only topics may have grown, and spare topic partitions do no harm.
func (w *Worker) Undo(context.Context, *job.Handle) error { return nil }

// Run implements job.Worker.
func (w *Worker) Run(ctx context.Context, h *job.Handle) error {
	spec, err := parseSpec(h.Spec())
	if err != nil {
		return err
	}
	var s saved
	if data := h.Data(); len(data) > 0 {
		err = json.Unmarshal(data, &s)
	} else {
		s, err = w.prepare(ctx, h, spec)
	}
	if err != nil {
		return err
	}
	return w.follow(ctx, h, spec, s)
}

// prepare does what can be cancelled, and then decides the job.
func (w *Worker) prepare(ctx context.Context, h *job.Handle, spec admin.SplitSpec) (s saved, err error) {
	if err := h.Enter(ctx, "checking", checkWithin, "checking the table, its nodes and its links", nil); err != nil {
		return s, err
	}
	if s.Table, err = w.Control().CheckSplit(ctx, h.ID(), spec); err != nil {
		return s, err
	}
	if err := h.Enter(ctx, "growing topics", topicsWithin, "adding partitions to the table's Kafka topics", nil); err != nil {
		return s, err
	}
	for {
		now, err := w.Control().SplitProgress(s.Table)
		if err != nil {
			return s, err
		}
		s.From = now.Table.PartitionCount
		err = w.GrowTopics(ctx, now.Table, int32(spec.Partitions))
		h.Retrying(err)
		if err == nil {
			h.Stoppable(true)
			return s, h.Decide(ctx, string(metaapi.SplitPreparing), phaseWithin, "creating the new partitions", s)
		}
		if err := retry.Sleep(ctx, lookLatest); err != nil {
			return s, err
		}
	}
}

// follow begins one doubling after the other, until the table has its count and no foreign rows.
func (w *Worker) follow(ctx context.Context, h *job.Handle, spec admin.SplitSpec, s saved) error {
	var phase metaapi.SplitPhase
	entered, progressed := time.Now(), time.Now()
	for {
		now, err := w.Control().SplitProgress(s.Table)
		t := &now.Table
		reaches := t.PartitionCount // once the doubling in progress has ended
		if t.Split != nil {
			reaches = 2 * t.Split.From
		}
		cancelled := h.Stoppable(int(reaches) < spec.Partitions)
		switch {
		case errors.Is(err, meta.ErrNoTable):
			return fmt.Errorf("%w: table %s was dropped", job.ErrHopeless, spec.Table)
		case err != nil:
			return err
		case t.Split != nil:
			if phase != t.Split.Phase {
				phase, entered = t.Split.Phase, time.Now()
				if err := h.Enter(ctx, string(phase), phaseWithin, describe(&now), nil); err != nil {
					return err
				}
			}
			progressed = time.Now()
			h.Progress(steps(s.From, t.Split.From)+phaseSteps(&now), steps(s.From, int32(spec.Partitions)), "steps", describe(&now))
		case int(t.PartitionCount) >= spec.Partitions:
			total := steps(s.From, t.PartitionCount)
			why := fmt.Sprintf("table %s has %d partitions", t.Name, t.PartitionCount)
			h.Progress(total, total, "steps", why)
			return h.Enter(ctx, "done", phaseWithin, why, nil)
		case cancelled:
			return fmt.Errorf("table %s stays at %s: %w", t.Name, units.Plural(t.PartitionCount, "partition"), job.ErrStopped)
		case t.Status == metaapi.TableDropped:
			return fmt.Errorf("%w: table %s was dropped with %s", job.ErrHopeless, spec.Table, units.Plural(t.PartitionCount, "partition"))
		default:
			err := w.begin(ctx, h.ID(), spec, t)
			if err != nil && time.Since(progressed) > beginWithin {
				return fmt.Errorf("%w: table %s stays at %s: %w", job.ErrHopeless, t.Name, units.Plural(t.PartitionCount, "partition"), err)
			}
			h.Retrying(err)
		}
		if err := retry.Sleep(ctx, min(max(time.Since(entered)/10, lookSoonest), lookLatest)); err != nil {
			return err
		}
	}
}

func (w *Worker) begin(ctx context.Context, id string, spec admin.SplitSpec, t *metaapi.Table) error {
	answer := make(chan error, 1)
	split := metaapi.TableSplit{From: t.PartitionCount, Job: id, ScanRefusalSeconds: *spec.ScanRefusalSeconds}
	w.Control().BeginSplit(t.ID, split, func(err error) { answer <- err })
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// steps counts the work between two partition counts: each parent is prepared and divided, and both
// halves are purged.
func steps(from, to int32) int64 { return 4 * int64(to-from) }

// phaseSteps is how many steps of the running doubling are done.
func phaseSteps(p *meta.SplitProgress) int64 {
	before := map[metaapi.SplitPhase]int32{metaapi.SplitDividing: 1, metaapi.SplitPurging: 2}[p.Table.Split.Phase]
	return int64(before*p.Table.Split.From) + int64(p.Total-len(p.Pending))
}

func describe(p *meta.SplitProgress) string {
	what := map[metaapi.SplitPhase]string{
		metaapi.SplitPreparing: "%d of %d new partitions are created",
		metaapi.SplitDividing:  "%d of %d partitions have split",
		metaapi.SplitPurging:   "all partitions serve; %d of %d have deleted the rows that moved to their children",
	}[p.Table.Split.Phase]
	text := fmt.Sprintf(what, p.Total-len(p.Pending), p.Total)
	if p.Blocked != "" {
		text += "; " + p.Blocked
	}
	return text
}
