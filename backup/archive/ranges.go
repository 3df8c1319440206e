package archive

import (
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// Range is a stretch of time, and whether a table can be restored to the times in it.
type Range struct {
	From, To hlc.Timestamp // To is Newest for a gap that no backup has ended yet
	// Why is nil if they can be restored. Otherwise it is a *GapError, or says why a backup is unusable.
	Why error
}

// Ranges returns, oldest first, what the log of a table can and cannot restore from some of its
// backups, which must be in order. Times before an archive starts and after it stops are left out.
// Only the Table, Live and HasKey of the query count.
func (p *Planner) Ranges(ctx context.Context, q Query, backups []Backup) ([]Range, error) {
	if len(backups) == 0 {
		return nil, nil
	}
	log := p.logOf(q.Table)
	if err := log.load(ctx, p.store, span{since: backups[0].At() - slackBefore, until: Newest}); err != nil {
		return nil, err
	}
	var r ranges
	var reach hlc.Timestamp
	var stop error // why the log leads no further
	for i, b := range backups {
		next := Newest
		if i+1 < len(backups) {
			next = backups[i+1].At()
		}
		// A backup within an unbroken log adds nothing, so its manifest is not read.
		if reach >= next {
			r.cover(b.At(), next)
			continue
		}
		until, why, err := p.reachOf(ctx, &q, b, next, &log.Coverage)
		if err != nil {
			return nil, err
		}
		if until >= reach || reach <= b.At() { // else an older backup leads further
			reach, stop = max(until, b.At()), why
		}
		r.cover(b.At(), min(reach, next))
		gap, _ := errors.AsType[*GapError](stop)
		r.miss(reach, next, stop, gap != nil && (gap.Cause != nil || next == Newest && gap.Next != 0))
	}
	return r.all, nil
}

// reachOf returns how far the log leads from a backup, if there is any before next, and why no further.
func (p *Planner) reachOf(ctx context.Context, q *Query, b Backup, next hlc.Timestamp, log *Coverage) (until hlc.Timestamp, why, err error) {
	if d := log.DamageAfter(b.ID.Time()); !log.Overlaps(b.ID.Time(), next.Time()) && (d == nil || hlc.Of(d.From) >= next) {
		return 0, &GapError{Last: b.At()}, nil
	}
	base, why, err := p.usable(ctx, b, q)
	if base != nil && base.abandoned(q.Live) {
		why = errAbandoned
	}
	if why != nil {
		return 0, Skipped{b, why}.err(), nil
	} else if err != nil {
		return 0, nil, err
	}
	k, err := (&linker{log: log, base: base.partitions, want: preference{live: q.Live}, hasKey: q.HasKey}).link(&Moment{At: Newest})
	if err != nil {
		return 0, &GapError{Last: b.At(), Next: next, Cause: err}, nil
	}
	if loads, err := p.checkLoads(ctx, &Query{Table: q.Table, At: Newest, HasKey: q.HasKey}, k); err != nil {
		return 0, nil, err
	} else if loads != nil {
		k.miss(loads)
	}
	return k.end.Last, k.gap(), nil
}

// ranges collects a Range list in the order of time.
type ranges struct {
	all []Range
	// pending are times without log since the last restorable ones. They are gaps only if more log
	// follows: otherwise the archive was merely stopped.
	pending []Range
}

func (r *ranges) cover(from, to hlc.Timestamp) {
	if to > from {
		r.pending = append(r.pending, Range{From: from, To: to})
		r.confirm()
	}
}

// miss notes a time that cannot be restored. certain says that it is a gap whatever surrounds it.
func (r *ranges) miss(from, to hlc.Timestamp, why error, certain bool) {
	if to > from && (certain || len(r.all) > 0) {
		r.pending = append(r.pending, Range{from, to, why})
		if certain {
			r.confirm()
		}
	}
}

// confirm accepts the pending ranges. Adjacent ones of a kind become one, with the first specific cause.
func (r *ranges) confirm() {
	for _, next := range r.pending {
		n := len(r.all)
		if n == 0 || r.all[n-1].To != next.From || (r.all[n-1].Why == nil) != (next.Why == nil) {
			r.all = append(r.all, next)
			continue
		}
		last := &r.all[n-1]
		last.To = next.To
		if last.Unexplained() {
			last.Why = next.Why
		}
	}
	r.pending = nil
}

// Unexplained reports whether a range is a gap of which only the absence of log is known.
func (r Range) Unexplained() bool {
	gap, is := errors.AsType[*GapError](r.Why)
	return is && gap.Cause == nil
}
