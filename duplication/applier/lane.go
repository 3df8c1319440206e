package applier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// lane is what waits for one target partition. Applier.mu guards it.
type lane struct {
	target int32
	wake   chan struct{} // of capacity 1: there is something to send

	stored  stream.Position // what the target partition was seen to hold
	newest  stream.Position // of some rows, see stream.Stored
	items   []item          // what follows, in the order of the stream
	count   int32           // the source's partition count at stored
	retired bool            // a split was read after which the target partition gets no more rows
	window  int             // advances that are sent at a time: fewer while the target is busy
	paid    bool            // the budget was charged for what is sent next
	until   time.Time       // nothing is sent before
	backoff retry.Backoff
	trouble trouble
}

// item is what a target partition gets of one record.
type item struct {
	to        stream.Position
	batches   []mutation.Batch
	closed    hlc.Timestamp
	before    hlc.Timestamp // the source's clock in front of the record
	bytes     int           // of keys and values, and what the item itself takes
	rows      int
	split     int32            // see Advance.Split
	timelines stream.Timelines // of the source's log, at least up to the record
}

// itemBytes is about what an item takes beside its keys and values, and rowBytes a mutation of it.
const (
	itemBytes = 96
	rowBytes  = 72
)

func newItem(a *position.Advance, closed, before hlc.Timestamp) item {
	it := item{to: a.To, batches: a.Batches, closed: closed, before: before, bytes: itemBytes}
	for i := range a.Batches {
		for j := range a.Batches[i].Mutations {
			m := &a.Batches[i].Mutations[j]
			it.bytes += len(m.Key) + len(m.Value) + rowBytes
			it.rows++
		}
	}
	return it
}

// data is how many bytes of keys and values an item has.
func (it *item) data() int { return it.bytes - itemBytes - it.rows*rowBytes }

// parcel is an advance with what it is made of.
type parcel struct {
	Advance
	bytes, rows int // of keys and values
	size        int // with what it takes beside them
}

// parcels makes advances of what waits and may be sent: small records share one. All of them together hold no more than MaxBytes, or one record.
func (a *Applier) parcels(l *lane) []parcel {
	o := &a.opts
	var out []parcel
	from, bytes := l.stored, 0
	for i := range l.items {
		it := &l.items[i]
		if !a.mayGo(it.to) {
			break
		}
		bytes += it.bytes
		last := len(out) - 1
		if last < 0 || out[last].Split != 0 || out[last].rows > 0 && it.rows > 0 && out[last].size+it.bytes > o.AdvanceBytes {
			if len(out) == l.window || last >= 0 && bytes > o.MaxBytes {
				break
			}
			out = append(out, parcel{Advance: Advance{From: from}})
			last++
		}
		p := &out[last]
		p.To = it.to
		p.Closed = max(p.Closed, it.closed)
		p.Split = it.split
		p.Timelines = it.timelines.Between(p.From.Index, p.To.Index)
		p.Batches = append(p.Batches, it.batches...)
		p.bytes += it.data()
		p.rows += it.rows
		p.size += it.bytes
		from = it.to
	}
	return out
}

// StepSend sends what waits for a target partition, and takes in the answer. It returns after what pause it has something to do again: 0 = at
// once, Idle = when something is queued.
func (a *Applier) StepSend(ctx context.Context, lane int) time.Duration {
	l := a.lanes[lane]
	parcels, pause, round := a.next(l)
	if len(parcels) == 0 {
		return pause
	}
	advances := make([]Advance, len(parcels))
	for i := range parcels {
		advances[i] = parcels[i].Advance
	}
	results := a.opts.Target.Apply(ctx, a.opts.Source, l.target, advances)
	if ctx.Err() != nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if round == a.round {
		a.answered(l, parcels, results)
		a.refresh()
	}
	return 0
}

// next is what is to be sent now; nothing, and for how long not, otherwise.
func (a *Applier) next(l *lane) (parcels []parcel, pause time.Duration, round uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.opts.Clock()
	if len(l.items) == 0 {
		return nil, Idle, a.round
	}
	if now.Before(l.until) {
		return nil, l.until.Sub(now), a.round
	}
	if parcels = a.parcels(l); len(parcels) == 0 {
		return nil, Idle, a.round
	}
	if pause := l.pay(now, parcels, a.opts.Budget); pause > 0 {
		return nil, pause, a.round
	}
	return parcels, 0, a.round
}

// pay charges the budget, and says how long to wait for it.
func (l *lane) pay(now time.Time, parcels []parcel, budget *rate.Limiter) time.Duration {
	if budget == nil || l.paid {
		l.paid = false
		return 0
	}
	bytes := 0
	for i := range parcels {
		bytes += parcels[i].bytes
	}
	pause := budget.ReserveN(now, min(bytes, budget.Burst())).DelayFrom(now)
	if pause > 0 {
		l.paid, l.until = true, now.Add(pause)
	}
	return max(pause, 0)
}

// answered takes in what became of what was sent; the caller holds mu.
func (a *Applier) answered(l *lane, parcels []parcel, results []Result) {
	for i := range results {
		r, p := &results[i], &parcels[i]
		if r.Err != nil {
			a.failed(l, r.Err)
			return
		}
		switch {
		case r.Stored.Ended(): // it has stored none of this; a failover's request may even arrive after its failback
			a.again()
			return
		case r.Stored.Compare(l.stored) < 0:
			a.rewind(l, r.Stored)
			return
		case r.Stored == l.stored && r.Stored.Compare(p.To) < 0:
			// It stands where it stood, and yet does not take what follows.
			a.failed(l, fmt.Errorf("partition %d is at %s and rejects records from %s to %s", l.target, r.Stored, p.From, p.To))
			return
		}
		a.count(l, p, r)
		a.settle(l, r.Stored)
		l.trouble = trouble{}
		l.backoff = retry.Backoff{}
		l.window = min(l.window+1, a.opts.Window)
	}
}

func (a *Applier) count(l *lane, p *parcel, r *Result) {
	if r.Outcome == stream.Refuse {
		a.status.Refused++
	}
	if r.Outcome != stream.Apply {
		return
	}
	a.status.Mutations += uint64(p.rows)
	a.status.Bytes += uint64(p.bytes)
	a.status.Conflicts += uint64(r.Lost)
	for _, c := range r.Samples {
		a.log.add(Conflict{At: a.opts.Clock(), Target: l.target, Conflict: c})
	}
}

// settle drops what the target partition has stored (A1).
func (a *Applier) settle(l *lane, stored stream.Position) {
	n := 0
	for n < len(l.items) && l.items[n].to.Compare(stored) <= 0 {
		a.bytes -= l.items[n].bytes
		l.count = max(l.count, l.items[n].split)
		n++
	}
	clear(l.items[:n])
	if l.items = l.items[n:]; len(l.items) == 0 {
		l.items = nil
	}
	l.stored, a.heard = stored, a.opts.Clock() // what is waited for here is no silence there
	wake.Signal(a.room)
}

// failed puts off what is to be sent again.
func (a *Applier) failed(l *lane, err error) {
	if errors.Is(err, ErrUnseeded) {
		a.noteError(err.Error())
		a.again() // the next look at what is stored says more
		return
	}
	pause := l.backoff.Next(a.opts.RetryMin, a.opts.RetryMax)
	t := trouble{TargetUnreachable, err.Error()}
	switch {
	case errors.Is(err, ErrBusy):
		t.state = TargetBusy
		l.window = max(1, l.window/2)
	case errors.Is(err, ErrClockSkew):
		t.state, pause = ClockSkew, a.opts.RetryMax
	case errors.Is(err, ErrSplitting):
		l.trouble, l.until = trouble{Splitting, err.Error()}, a.opts.Clock().Add(pause)
		return
	case errors.Is(err, ErrNotLinked):
		t.state, pause = NotLinked, a.opts.RetryMax
	}
	l.trouble, l.until = t, a.opts.Clock().Add(pause)
	a.status.Failed++
	a.noteError(t.why)
}

// rewind has the stream read anew from what is stored: a target partition holds less than it was seen to hold, so it was set back.
func (a *Applier) rewind(l *lane, stored stream.Position) {
	if stored == (stream.Position{}) {
		a.noteError(fmt.Sprintf("partition %d is being resynced", l.target))
	} else {
		a.noteError(fmt.Sprintf("partition %d went back from %s to %s: resuming from there", l.target, l.stored, stored))
		a.opts.Logger.Warn("a partition's stream position went back; reading again from there",
			"source", a.opts.Source.String(), "partition", l.target, "from", l.stored.String(), "to", stored.String())
	}
	a.again()
}

// again has the stream read anew from what is stored; the caller holds mu.
func (a *Applier) again() {
	a.round++
	a.placed, a.bytes = false, 0
	for _, l := range a.lanes {
		if len(l.items) > 0 {
			a.read.clock = min(a.read.clock, l.items[0].before)
		}
		l.items = nil
	}
	wake.Signal(a.room)
}
