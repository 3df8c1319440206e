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

// Side is the table of the link at one of its two clusters. Its switchover state is TurnServing (it has the write
// token), TurnLeaving (draining), TurnLeft (drained), TurnGone (redirecting), or "" (as the link was applied).
// Turn.Leaves is true while it is draining or drained.
type Side interface {
	// Now returns the link's switchover state.
	Now(ctx context.Context) (metaapi.Turn, error)
	// Turn changes the switchover state, if it is now one of from. It is idempotent, and fails if another run
	// has taken over this run's drain.
	Turn(ctx context.Context, turn metaapi.Turn, from ...metaapi.Turn) error
	// Heads returns the header of each partition, by index. With refresh, the nodes first fetch the table's descriptor.
	Heads(ctx context.Context, refresh bool) ([]export.Header, error)
}

// Options configures Check and Run. Source and Target are required, and the other fields have defaults.
type Options struct {
	Source, Target Side
	// Within is how long the source may refuse writes before the switchover is undone; 0 = 10 s.
	Within time.Duration
	// MostBehind is the target's largest lag at which a switchover begins; 0 = 5 s.
	MostBehind time.Duration
	// Tell, if set, gets a description of each step.
	Tell func(string)

	// cutEvery is the interval of the cuts of a link with mode: consistent, else 0.
	cutEvery  time.Duration
	clock     Clock
	pacer     func() *pacer                        // makes the pauses between polls; nil = as for a single link
	syncPoint func(ctx context.Context, point int) // waits briefly for the other links of the job
	// beforeDrain is called before the source stops accepting writes. An error keeps it open.
	beforeDrain func(context.Context) error
	// afterLastWrites is called once the source's last writes are known. An error undoes the switchover.
	afterLastWrites func(context.Context) error
	// beforeMarkDrained is called before the source is marked as drained. An error undoes the switchover.
	beforeMarkDrained func(context.Context) error
	// otherLinkBlocksTarget reports whether another link keeps the target read-only.
	otherLinkBlocksTarget func(context.Context) bool
}

// headsPoll is the pause between two reads of the partitions' headers while clients wait.
const headsPoll = 5 * time.Millisecond

// pointPoll replaces it while a consistent target waits for a cut, which takes several heartbeats.
const pointPoll = 25 * time.Millisecond

func (o *Options) setDefaults() {
	o.clock = orReal(o.clock)
	if o.pacer == nil {
		o.pacer = func() *pacer { return &pacer{clock: o.clock} }
	}
	if o.syncPoint == nil {
		o.syncPoint = func(context.Context, int) {}
	}
	o.Within = cmp.Or(o.Within, 10*time.Second)
	o.MostBehind = cmp.Or(o.MostBehind, 5*time.Second)
	if o.Tell == nil {
		o.Tell = func(string) {}
	}
}

// Report describes a finished switchover.
type Report struct {
	// Gap is an upper bound on the time in which no cluster accepted writes; 0 if another run had begun the switchover.
	Gap time.Duration `json:"write_gap_ns"`
	// Drained is the part of Gap in which the target caught up.
	Drained time.Duration `json:"drained_ns"`
	// Partitions has the last write of each partition of the source.
	Partitions []End `json:"partitions"`
}

// End is the log position of a source partition's last write.
type End struct {
	Partition int32         `json:"partition"`
	Index     uint64        `json:"index"` // of the log
	Closed    hlc.Timestamp `json:"closed"`
}

// ErrBehind is wrapped if the target lags too much for a switchover. Nothing was changed, or the change was undone.
var ErrBehind = errors.New("the target is behind")

// Check returns the lag of the target behind the source, and that of the reverse direction. It changes nothing. The
// error wraps ErrBehind if a switchover would not begin.
func Check(ctx context.Context, opts Options) (lag, reverseLag time.Duration, err error) {
	opts.setDefaults()
	source, err := opts.Source.Heads(ctx, false)
	if err == nil {
		err = checkNoBulkLoad(source)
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
	if lag, err = maxLag(source, target); err != nil {
		return 0, 0, err
	}
	if reverseLag, err = maxLag(target, source); err != nil {
		return 0, 0, fmt.Errorf("the reverse direction: %w", err)
	}
	allowedLag, allowedReverseLag := opts.MostBehind, opts.MostBehind
	if isStandby := !slices.ContainsFunc(target, func(h export.Header) bool { return h.ReadOnly == "" }); isStandby {
		allowedReverseLag += closing.StandbyEvery // a standby advances its closed timestamps only that often
	}
	// A consistent link also lags by the interval of its cuts, and by the time to choose a point. The write pause
	// bounds that allowance only in the forward direction, because the reverse one has no rows to apply.
	if opts.cutEvery > 0 {
		allowedLag, allowedReverseLag = allowedLag+pointSettled+min(opts.cutEvery, opts.Within), allowedLag+pointSettled+opts.cutEvery
	}
	if lag > allowedLag || reverseLag > allowedReverseLag {
		err = fmt.Errorf("%w by %s, and the reverse direction by %s; a switchover needs at most %s to keep the write pause short: see pegasus link status",
			ErrBehind, lag.Round(time.Millisecond), reverseLag.Round(time.Millisecond), allowedLag)
	}
	return lag, reverseLag, err
}

// Run carries out a switchover: it drains the source, opens the target, and redirects the source's clients. It also
// finishes one that an earlier run has begun. After an error the source accepts writes again, unless the error says
// otherwise.
func Run(ctx context.Context, opts Options) (Report, error) {
	opts.setDefaults()
	// The target refuses to open if it has given up the token since this read (linkrole.R1). The source is read
	// afterwards, so that its state is not older.
	targetState, err := opts.Target.Now(ctx)
	if err != nil {
		return Report{}, err
	}
	before, err := opts.Source.Now(ctx)
	if err != nil {
		return Report{}, err
	}
	if targetState.Leaves() {
		return Report{}, errOppositeSwitchover
	}
	var r Report
	var began time.Time
	if before != metaapi.TurnLeft { // otherwise an earlier run has drained the source (handover.T2)
		_, _, err := Check(ctx, opts)
		if err == nil && opts.beforeDrain != nil {
			err = opts.beforeDrain(ctx)
		}
		if err != nil {
			if before == metaapi.TurnLeaving {
				// An interrupted run has left the source refusing writes. Only the run that owns a
				// drain may undo it, so this run first takes the drain over.
				err = errors.Join(err, beginDrain(ctx, &opts, before), reopenSource(ctx, &opts, before))
			}
			return Report{}, err
		}
		began = opts.clock.Now()
		opts.Tell("the source has stopped accepting writes")
		if r, err = drainSource(ctx, &opts, before); err != nil {
			return Report{}, errors.Join(err, reopenSource(ctx, &opts, before))
		}
		r.Drained = opts.clock.Now().Sub(began)
	}
	opts.Tell("the target has caught up and is opening for writes")
	if err := openTarget(ctx, &opts); err != nil { // (handover.T2)
		return Report{}, fmt.Errorf("the target has caught up but does not accept writes yet, and the source accepts none: %w", err)
	}
	if !before.Leaves() { // otherwise an earlier run began the write pause, at an unknown time
		r.Gap = opts.clock.Now().Sub(began)
	}
	opts.Tell("redirecting the source's clients to the target")
	err = opts.Source.Turn(ctx, metaapi.TurnGone, metaapi.TurnLeft)
	opts.syncPoint(ctx, afterRedirect)
	if err == nil {
		_, err = opts.Source.Heads(ctx, true)
	}
	if err != nil {
		return r, fmt.Errorf("the target accepts writes, but the source does not redirect its clients yet: %w", err)
	}
	return r, nil
}

// errOppositeSwitchover refuses a switchover to a cluster that is itself draining.
var errOppositeSwitchover = errors.New("a switchover in the opposite direction is unfinished: finish that first")

// beginDrain makes the source refuse writes on behalf of this run, provided that its switchover state is still before.
func beginDrain(ctx context.Context, opts *Options, before metaapi.Turn) error {
	return opts.Source.Turn(ctx, metaapi.TurnLeaving, before)
}

// drainSource makes the source refuse writes, waits until the target has applied them all (handover.T1), and then marks
// the source as drained (handover.T2).
func drainSource(ctx context.Context, opts *Options, before metaapi.Turn) (r Report, err error) {
	ctx, cancel := opts.clock.WithTimeout(ctx, opts.Within, fmt.Errorf("%w: it did not catch up within %s", ErrBehind, opts.Within))
	defer cancel()
	if err := beginDrain(ctx, opts, before); err != nil {
		return r, err
	}
	if targetState, err := opts.Target.Now(ctx); err != nil || targetState.Leaves() { // of two opposite switchovers, at least one sees the other here
		return r, cmp.Or(err, errOppositeSwitchover)
	}
	opts.syncPoint(ctx, afterDrainBegins)
	source, err := awaitPartitions(ctx, opts, opts.Source, func(h *export.Header) error {
		if h.ReadOnly == "" || h.Closed == 0 { // only a read-only partition's closed timestamp covers its last write
			return fmt.Errorf("source partition %d still accepts writes", h.Partition)
		}
		return nil
	})
	if err == nil {
		err = checkNoBulkLoad(source)
	}
	if err == nil && opts.afterLastWrites != nil {
		err = opts.afterLastWrites(ctx)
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
	if opts.cutEvery > 0 { // the cut is not made yet, and polls by every link would delay it
		poll = pointPoll
		if err := pace.pause(ctx, poll); err != nil {
			return r, err
		}
	}
	for {
		target, err := opts.Target.Heads(ctx, opts.cutEvery > 0) // a refresh tells the nodes of a chosen point sooner
		if err == nil {
			err = checkCaughtUp(source, target)
		}
		if err == nil && opts.beforeMarkDrained != nil {
			pace.done() // lets another link poll while this one waits for it
			if err := opts.beforeMarkDrained(ctx); err != nil {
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

// awaitPartitions polls a side until ok returns nil for the header of every partition, and returns those headers.
func awaitPartitions(ctx context.Context, opts *Options, s Side, ok func(h *export.Header) error) ([]export.Header, error) {
	pace := opts.pacer()
	defer pace.done()
	// The refresh is repeated, because a node may have got a descriptor that was sent before the change.
	for refresh := true; ; refresh = !refresh {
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

// timedOut returns the reason why a wait has ended, followed by the last error of the wait, unless that error only
// repeats the reason.
func timedOut(reason, last error) error {
	if errors.Is(last, reason) {
		return reason
	}
	return fmt.Errorf("%w: %w", reason, last)
}

// cleanupTimeout bounds the steps that continue after the caller's context has ended.
const cleanupTimeout = 10 * time.Second

// reopenSource undoes drainSource: it returns the source to its switchover state before. If an interrupted run had
// already begun the drain, the earlier state is unknown, and the source gets the token.
func reopenSource(ctx context.Context, opts *Options, before metaapi.Turn) error {
	if before == metaapi.TurnLeaving {
		before = metaapi.TurnServing
	}
	ctx, cancel := opts.clock.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout, context.DeadlineExceeded)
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

// openTarget gives the target the token, and waits until its partitions accept writes. It continues after ctx has
// ended, because no cluster accepts writes until then.
func openTarget(ctx context.Context, opts *Options) error {
	ctx, cancel := opts.clock.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout, context.DeadlineExceeded)
	defer cancel()
	// The target takes the token, from any state but draining or drained.
	if err := opts.Target.Turn(ctx, metaapi.TurnServing, "", metaapi.TurnGone, metaapi.TurnServing); err != nil {
		return err
	}
	opts.syncPoint(ctx, afterPromotion)
	if opts.otherLinkBlocksTarget != nil && opts.otherLinkBlocksTarget(ctx) {
		return nil
	}
	_, err := awaitPartitions(ctx, opts, opts.Target, func(h *export.Header) error {
		if h.ReadOnly != "" {
			return fmt.Errorf("target partition %d does not accept writes yet", h.Partition)
		}
		return nil
	})
	return err
}

// eachPartitionPair calls fn for each partition of a publishing table, with each partition of the receiving table that
// can get its rows. applied is the publisher's closed timestamp that the receiver has applied, or 0 if there is none.
func eachPartitionPair(from, to []export.Header, fn func(publisher, receiver *export.Header, applied hlc.Timestamp) error) error {
	shape := position.Shape{Sources: int32(len(from)), Targets: int32(len(to))}
	for i := range from {
		publisher := &from[i]
		for _, q := range shape.Holders(publisher.Partition) {
			if err := fn(publisher, &to[q], to[q].ClosedOf(publisher)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNoBulkLoad refuses a source with a running bulk load, whose rows the closed timestamps do not cover
// (handover.T1).
func checkNoBulkLoad(source []export.Header) error {
	for i := range source {
		if source[i].Loading {
			return fmt.Errorf("%w: a bulk load into source partition %d is running: wait for it, or cancel it",
				ErrBehind, source[i].Partition)
		}
	}
	return nil
}

// checkCaughtUp returns an error that names a target partition which has not reached the closed timestamp of a source
// partition.
func checkCaughtUp(source, target []export.Header) error {
	return eachPartitionPair(source, target, func(publisher, receiver *export.Header, applied hlc.Timestamp) error {
		// applied is 0 if the target has nothing of that source partition.
		if applied == 0 || applied < publisher.Closed {
			return fmt.Errorf("target partition %d has not caught up with source partition %d", receiver.Partition, publisher.Partition)
		}
		return nil
	})
}

// maxLag returns the largest lag of any receiving partition behind a publishing one, by the publisher's clock.
func maxLag(from, to []export.Header) (most time.Duration, err error) {
	err = eachPartitionPair(from, to, func(publisher, receiver *export.Header, applied hlc.Timestamp) error {
		if applied == 0 {
			return fmt.Errorf("%w: partition %d of cluster %s has applied nothing of partition %d of cluster %s yet: the link must be two-way (direction: standby), and its initial sync complete",
				ErrBehind, receiver.Partition, receiver.ClusterName, publisher.Partition, publisher.ClusterName)
		}
		switch {
		case receiver.DiskFull: // its lag is ignored: a full disk must not prevent a switchover away from that cluster
		case publisher.DiskFull: // its closed timestamp stands still, while its clock (HLC) may advance
			most = max(most, publisher.Closed.Time().Sub(applied.Time()))
		default:
			most = max(most, publisher.HLC.Time().Sub(applied.Time()))
		}
		return nil
	})
	return most, err
}
