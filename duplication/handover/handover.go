package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
)

// Side is the table of the link at one of its two clusters.
type Side interface {
	// Now is whose turn it is as the control plane has it.
	Now(ctx context.Context) (metaapi.Turn, error)
	// Turn has the control plane store whose turn it is, if what it has is one of from. To repeat it does no harm. It fails where another run has had the
	// cluster leaving since this one had.
	Turn(ctx context.Context, turn metaapi.Turn, from ...metaapi.Turn) error
	// Heads says where each partition stands, by its number. refresh has the nodes ask the control plane at once what is new.
	Heads(ctx context.Context, refresh bool) ([]export.Header, error)
}

// Options of a handover. Zero values take the default named behind the field; what has none is required.
type Options struct {
	Source, Target Side
	// Within is how long clients' writes may be refused before the source takes them again: 10 s.
	Within time.Duration
	// MostBehind is how far the target may be behind when it begins: 5 s.
	MostBehind time.Duration
	// Tell hears of each step. None.
	Tell func(string)

	// cutEvery is the interval of the cuts of a link with mode: consistent, else 0.
	cutEvery time.Duration
	clock    Clock
	pacer    func() *pacer                        // that of a single link
	lap      func(ctx context.Context, point int) // see Job.lap
	// checked is called before the source stops accepting writes. An error keeps it open.
	checked func(context.Context) error
	// stopped is called once the source's last writes are known. An error undoes the switchover.
	stopped func(context.Context) error
	// drained is called before the source is marked as drained. An error undoes the switchover.
	drained func(context.Context) error
	// blocked reports whether another link keeps the target read-only.
	blocked func(context.Context) bool
}

// headsPoll is the pause between two looks at the partitions while clients wait.
const headsPoll = 5 * time.Millisecond

// pointPoll replaces it while a consistent target waits for a cut, which takes several heartbeats.
const pointPoll = 25 * time.Millisecond

func (o *Options) setDefaults() {
	if o.clock = orReal(o.clock); o.pacer == nil {
		o.pacer = func() *pacer { return &pacer{clock: o.clock} }
	}
	if o.lap == nil {
		o.lap = func(context.Context, int) {}
	}
	o.Within = cmp.Or(o.Within, 10*time.Second)
	o.MostBehind = cmp.Or(o.MostBehind, 5*time.Second)
	if o.Tell == nil {
		o.Tell = func(string) {}
	}
}

// Report is what a handover came to.
type Report struct {
	// Gap is how long no cluster took writes: at most, since partitions stop one after the other. 0 = another run had begun it.
	Gap time.Duration `json:"write_gap_ns"`
	// Drained is the part of it that the target needed to have everything.
	Drained time.Duration `json:"drained_ns"`
	// Partitions of the source, with where each ended.
	Partitions []End `json:"partitions"`
}

// End is where a partition of the source took its last write.
type End struct {
	Partition int32         `json:"partition"`
	Index     uint64        `json:"index"` // of the log
	Closed    hlc.Timestamp `json:"closed"`
}

// ErrBehind: the target does not have what it would need soon enough. Nothing was done, or it was undone.
var ErrBehind = errors.New("the target is behind")

// Check says how far each side is behind the other, without changing anything. An error wraps ErrBehind if a handover would not begin.
func Check(ctx context.Context, opts Options) (there, back time.Duration, err error) {
	opts.setDefaults()
	source, err := opts.Source.Heads(ctx, false)
	if err == nil {
		err = loading(source)
	}
	if err != nil {
		return 0, 0, err
	}
	target, err := opts.Target.Heads(ctx, false)
	if err != nil {
		return 0, 0, err
	}
	if i := slices.IndexFunc(target, func(h export.Header) bool { return h.DiskFull }); i >= 0 {
		return 0, 0, fmt.Errorf("%w: the leader of partition %d at %s has a full disk: free space there", ErrBehind, i, target[i].ClusterName)
	}
	if there, err = behind(source, target); err != nil {
		return 0, 0, err
	}
	if back, err = behind(target, source); err != nil {
		return 0, 0, fmt.Errorf("the reverse direction: %w", err)
	}
	most, mostBack := opts.MostBehind, opts.MostBehind
	if !slices.ContainsFunc(target, func(h export.Header) bool { return h.ReadOnly == "" }) {
		mostBack += closing.StandbyEvery
	}
	if opts.cutEvery > 0 { // the reverse direction has no rows to apply
		most, mostBack = most+pointSettled+min(opts.cutEvery, opts.Within), most+pointSettled+opts.cutEvery
	}
	if there > most || back > mostBack {
		err = fmt.Errorf("%w by %s, and the reverse direction by %s; a switchover needs at most %s to keep the write pause short: see pegasus link status",
			ErrBehind, there.Round(time.Millisecond), back.Round(time.Millisecond), most)
	}
	return there, back, err
}

// Run hands the table over. After an error the source takes writes again, unless the error says otherwise.
func Run(ctx context.Context, opts Options) (Report, error) {
	opts.setDefaults()
	there, err := opts.Target.Now(ctx) // first, so that the source's state is not older than the target's epoch
	if err != nil {
		return Report{}, err
	}
	before, err := opts.Source.Now(ctx)
	if err != nil {
		return Report{}, err
	}
	if there.Leaves() {
		return Report{}, errLeaves
	}
	var r Report
	var began time.Time
	if before != metaapi.TurnLeft { // else another run has come so far (handover.T2)
		_, _, err := Check(ctx, opts)
		if err == nil && opts.checked != nil {
			err = opts.checked(ctx)
		}
		if err != nil {
			if before == metaapi.TurnLeaving { // clients wait for a run that was interrupted
				err = errors.Join(err, takeOver(ctx, &opts, before), reopen(ctx, &opts, before))
			}
			return Report{}, err
		}
		began = opts.clock.Now()
		opts.Tell("the source has stopped accepting writes")
		if r, err = drain(ctx, &opts, before); err != nil {
			return Report{}, errors.Join(err, reopen(ctx, &opts, before))
		}
		r.Drained = opts.clock.Now().Sub(began)
	}
	opts.Tell("the target has caught up and is opening for writes")
	if err := open(ctx, &opts); err != nil { // (handover.T2)
		return Report{}, fmt.Errorf("the target has caught up but does not accept writes yet, and the source accepts none: %w", err)
	}
	if !before.Leaves() {
		r.Gap = opts.clock.Now().Sub(began)
	}
	opts.Tell("redirecting the source's clients to the target")
	err = opts.Source.Turn(ctx, metaapi.TurnGone, metaapi.TurnLeft)
	if opts.lap(ctx, lapGone); err == nil {
		_, err = opts.Source.Heads(ctx, true)
	}
	if err != nil {
		return r, fmt.Errorf("the target accepts writes, but the source does not redirect its clients yet: %w", err)
	}
	return r, nil
}

// errLeaves: somebody hands over in the opposite direction.
var errLeaves = errors.New("a switchover in the opposite direction is unfinished: finish that first")

// takeOver has the source leaving for this run, if it is still as it was before.
func takeOver(ctx context.Context, opts *Options, before metaapi.Turn) error {
	return opts.Source.Turn(ctx, metaapi.TurnLeaving, before)
}

// drain closes the source, waits until the target has everything (handover.T1), and has the source left then (handover.T2).
func drain(ctx context.Context, opts *Options, before metaapi.Turn) (r Report, err error) {
	ctx, cancel := opts.clock.WithTimeout(ctx, opts.Within, fmt.Errorf("%w: it did not catch up within %s", ErrBehind, opts.Within))
	defer cancel()
	if err := takeOver(ctx, opts, before); err != nil {
		return r, err
	}
	if there, err := opts.Target.Now(ctx); err != nil || there.Leaves() { // of two opposite runs one sees the other here
		return r, cmp.Or(err, errLeaves)
	}
	opts.lap(ctx, lapLeaving)
	source, err := await(ctx, opts, opts.Source, func(h *export.Header) error {
		if h.ReadOnly == "" || h.Closed == 0 {
			return fmt.Errorf("source partition %d still accepts writes", h.Partition)
		}
		return nil
	})
	if err == nil {
		err = loading(source)
	}
	if err == nil && opts.stopped != nil {
		err = opts.stopped(ctx)
	}
	if err != nil {
		return r, err
	}
	for i := range source {
		r.Partitions = append(r.Partitions, End{source[i].Partition, source[i].Applied, source[i].Closed})
	}
	opts.Tell("waiting for the target to catch up")
	pace, poll := opts.pacer(), headsPoll
	defer pace.done()
	if opts.cutEvery > 0 { // a look by every link now would be in vain, and slow the cut down
		poll = pointPoll
		if err := pace.pause(ctx, poll); err != nil {
			return r, err
		}
	}
	for {
		target, err := opts.Target.Heads(ctx, opts.cutEvery > 0) // cuts and points travel in heartbeats
		if err == nil {
			err = missing(source, target)
		}
		if err == nil && opts.drained != nil {
			pace.done()
			if err := opts.drained(ctx); err != nil {
				return r, err
			}
		}
		if err == nil {
			return r, opts.Source.Turn(ctx, metaapi.TurnLeft, metaapi.TurnLeaving)
		}
		if serr := pace.pause(ctx, poll); serr != nil {
			return r, timedOut(serr, err)
		}
	}
}

// await asks a side until ok has no complaint about any partition.
func await(ctx context.Context, opts *Options, s Side, ok func(h *export.Header) error) ([]export.Header, error) {
	pace := opts.pacer()
	defer pace.done()
	for refresh := true; ; refresh = !refresh { // an answer may have been on its way when the control plane was told
		heads, err := s.Heads(ctx, refresh)
		for i := range heads {
			err = cmp.Or(err, ok(&heads[i]))
		}
		if err == nil {
			return heads, nil
		}
		if serr := pace.pause(ctx, headsPoll); serr != nil {
			return nil, timedOut(serr, err)
		}
	}
}

// timedOut adds the last error of a wait to the reason why the wait ended, unless it only repeats it.
func timedOut(reason, last error) error {
	if errors.Is(last, reason) {
		return reason
	}
	return fmt.Errorf("%w: %w", reason, last)
}

// undoWithin bounds what is done after the caller has given up.
const undoWithin = 10 * time.Second

// reopen undoes what drain has done. A run that was interrupted has left the source closed: then it serves from now on.
func reopen(ctx context.Context, opts *Options, before metaapi.Turn) error {
	if before == metaapi.TurnLeaving {
		before = metaapi.TurnServing
	}
	ctx, cancel := opts.clock.WithTimeout(context.WithoutCancel(ctx), undoWithin, context.DeadlineExceeded)
	defer cancel()
	err := opts.Source.Turn(ctx, before, metaapi.TurnLeaving, before)
	if err == nil {
		_, err = opts.Source.Heads(ctx, true)
	}
	if err != nil {
		return fmt.Errorf("cannot reopen the source for writes (see pegasus link status): %w", err)
	}
	return nil
}

// open has the target take writes. It goes on when the caller gives up: nobody takes any until it is done.
func open(ctx context.Context, opts *Options) error {
	ctx, cancel := opts.clock.WithTimeout(context.WithoutCancel(ctx), undoWithin, context.DeadlineExceeded)
	defer cancel()
	if err := opts.Target.Turn(ctx, metaapi.TurnServing, "", metaapi.TurnGone, metaapi.TurnServing); err != nil {
		return err
	}
	if opts.lap(ctx, lapServing); opts.blocked != nil && opts.blocked(ctx) {
		return nil
	}
	_, err := await(ctx, opts, opts.Target, func(h *export.Header) error {
		if h.ReadOnly != "" {
			return fmt.Errorf("target partition %d does not accept writes yet", h.Partition)
		}
		return nil
	})
	return err
}

// pairs calls fn for each pair of a partition that publishes and one that its rows can go to, with the closed timestamp that the latter has of it: nil = nothing.
func pairs(from, to []export.Header, fn func(p, q *export.Header, in *export.Inbound) error) error {
	shape := position.Shape{Sources: int32(len(from)), Targets: int32(len(to))}
	for i := range from {
		p := &from[i]
		for _, q := range shape.Holders(p.Partition) {
			var in *export.Inbound
			if closed := to[q].ClosedOf(p); closed != 0 {
				in = &export.Inbound{Closed: closed}
			}
			if err := fn(p, &to[q], in); err != nil {
				return err
			}
		}
	}
	return nil
}

// loading names a partition of the source whose closed time does not cover all that its clients have written (handover.T1).
func loading(source []export.Header) error {
	for i := range source {
		if source[i].Loading {
			return fmt.Errorf("%w: a bulk load into source partition %d is running: wait for it, or cancel it",
				ErrBehind, source[i].Partition)
		}
	}
	return nil
}

// missing names a partition that does not have everything that a closed source has.
func missing(source, target []export.Header) error {
	return pairs(source, target, func(p, q *export.Header, in *export.Inbound) error {
		if in == nil || in.Closed < p.Closed {
			return fmt.Errorf("target partition %d has not caught up with source partition %d", q.Partition, p.Partition)
		}
		return nil
	})
}

// behind is the age of what is missing, by the clocks of the side that publishes.
func behind(from, to []export.Header) (most time.Duration, err error) {
	err = pairs(from, to, func(p, q *export.Header, in *export.Inbound) error {
		if in == nil || in.Closed == 0 {
			return fmt.Errorf("%w: partition %d of cluster %s has applied nothing of partition %d of cluster %s yet: the link must be two-way (direction: standby), and its initial sync complete",
				ErrBehind, q.Partition, q.ClusterName, p.Partition, p.ClusterName)
		}
		switch {
		case q.DiskFull: // it applies nothing until it has space, which must not keep the writes there
		case p.DiskFull: // its clock may have advanced without a write
			most = max(most, p.Closed.Time().Sub(in.Closed.Time()))
		default:
			most = max(most, p.HLC.Time().Sub(in.Closed.Time()))
		}
		return nil
	})
	return most, err
}
