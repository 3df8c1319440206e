package applier_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
)

var square = position.Shape{Sources: 4, Targets: 4}

// seeded is a rig whose target holds the position that the script begins at.
func seeded(t *testing.T, shape position.Shape, change func(*applier.Options)) *rig {
	r := newRig(t, shape, 1, change)
	r.table.seed(shape, r.script.of(), r.script.prev)
	return r
}

func TestRunning(t *testing.T) {
	r := seeded(t, position.Shape{Sources: 4, Targets: 8}, nil)
	r.want(applier.Starting)
	if r.Lanes() != 2 {
		t.Fatalf("%d lanes", r.Lanes())
	}
	for i := range 50 {
		r.script.next(r.script.put(r.script.key("k", i), "v"), r.script.del(r.script.key("k", i/2)))
	}
	r.script.close()
	r.publish()
	r.steps()
	s := r.want(applier.Running)
	if s.Position != r.script.prev || s.Records != 51 || s.Mutations != 100 || s.Conflicts != 0 || s.QueuedBytes != 0 || s.LastError != "" {
		t.Errorf("%+v", s)
	}
	if err := r.table.check(r.shape, r.script); err != nil {
		t.Error(err)
	}
	if r.table.calls > 4 {
		t.Errorf("%d calls for 50 small records", r.table.calls)
	}
}

// An idle source says so every second; one that has fallen silent makes the lag grow. What is queued counts as not applied.
func TestLag(t *testing.T) {
	r := seeded(t, square, nil)
	if r.Status().Lag != -1 {
		t.Error("a lag before anything is known")
	}
	lag := func(want time.Duration) {
		t.Helper()
		if got := r.Status().Lag; got < want-time.Millisecond || got > want+time.Millisecond {
			t.Errorf("lag %v, want %v", got, want)
		}
	}
	idle := func() {
		r.clock.advance(time.Second)
		r.script.clock += hlc.Timestamp(time.Second.Microseconds())
		r.script.close()
		r.publish()
	}
	for range 5 {
		idle()
		r.steps()
		lag(0)
	}
	r.clock.advance(7 * time.Second)
	r.steps()
	lag(7 * time.Second)
	r.script.clock += hlc.Timestamp((7 * time.Second).Microseconds())
	r.script.next(r.script.put(r.script.key("k", 0), "v"))
	r.publish()
	r.StepRead(t.Context())
	lag(7 * time.Second)
	r.steps()
	lag(0)
	r.script.clock += hlc.Timestamp((10 * time.Second).Microseconds()) // a source whose clock is ahead
	r.script.close()
	r.publish()
	r.steps()
	lag(0)

	// One that begins anew knows at once what had been closed.
	again := applier.New(r.opts)
	r.clock.advance(15 * time.Second)
	again.StepRead(t.Context())
	if got := again.Status().Lag; got < 4*time.Second || got > 6*time.Second {
		t.Errorf("lag %v after a restart, want about 5s", got)
	}
}

// What cannot be taken stops the applier under a name, with everything before it applied and nothing after it. It goes on once the partition
// was seeded.
func TestStops(t *testing.T) {
	type stop struct {
		state applier.State
		why   string
		plant func(r *rig)
	}
	next := func(p stream.Position) stream.Position {
		p.Index++
		return p
	}
	changed := func(change func(*stream.Record)) func(*rig) {
		return func(r *rig) { change(r.script.next(r.script.put(r.script.key("bad", 0), "v"))) }
	}
	row := func(change func(*mutation.Mutation)) func(*rig) {
		return func(r *rig) {
			m := r.script.put(r.script.key("bad", 0), "v")
			change(&m)
			r.script.next(m)
		}
	}
	for name, c := range map[string]stop{
		"a record is missing": {applier.Gap, "records are missing", func(r *rig) {
			r.script.prev = next(r.script.prev)
			r.script.next()
		}},
		"the log was broken off": {applier.Gap, "discontinuity", func(r *rig) {
			r.script.prev = stream.Position{Generation: 1, Epoch: 2, Index: 50}
			r.script.next()
		}},
		"the stream was recreated": {applier.Recreated, "recreated", func(r *rig) {
			r.script.prev = stream.Position{Generation: 2, Epoch: 1, Index: 50}
			r.script.next()
		}},
		"the table was made anew": {applier.Recreated, "table 8, want 7", changed(func(r *stream.Record) { r.Table = 8 })},
		"another shape":           {applier.WrongShape, "partition count is 8, but the link says 4", changed(func(r *stream.Record) { r.Partitions = 8 })},
		"another cluster":         {applier.Unreadable, "names the right topic", changed(func(r *stream.Record) { r.Cluster = 3 })},
		"a damaged body":          {applier.Unreadable, "checksum", changed(func(r *stream.Record) { r.Body[40] ^= 1 })},
		"a row of elsewhere": {applier.WrongShape, "row of partition", row(func(m *mutation.Mutation) {
			for i := 0; keys.PartitionOf(keys.RouteHash(m.Key), 4) == 1; i++ {
				m.Key = keys.Encode(fmt.Append(nil, i), nil)
			}
		})},
		"an own record":    {applier.Unreadable, "metadata key", row(func(m *mutation.Mutation) { m.Key = keys.Own("from/1.1.1") })},
		"an own operation": {applier.Unreadable, "operation 3", row(func(m *mutation.Mutation) { m.Op = mutation.OpOwnPut })},
		"no origin":        {applier.Unreadable, "no cluster", row(func(m *mutation.Mutation) { m.Timetag = 1 << 8 })},
		"half a delete":    {applier.Unreadable, "disagree", row(func(m *mutation.Mutation) { m.Timetag |= 1 })},
		"no key":           {applier.Unreadable, "key", row(func(m *mutation.Mutation) { m.Key = []byte{9} })},
		"lost entries of the source": {applier.Regression, "in the same epoch", func(r *rig) {
			p := r.script.prev
			r.script.record(stream.Position{Generation: 1, Epoch: 1, Index: p.Index - 1}, true, 0, r.script.put(r.script.key("bad", 0), "v"))
			r.script.records[len(r.script.records)-1].Prev = at(p.Index - 2)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := seeded(t, square, nil)
			r.script.next(r.script.put(r.script.key("good", 0), "v"))
			end := r.script.next(r.script.put(r.script.key("good", 1), "v")).Position
			good := len(r.script.records)
			c.plant(r)
			bad := r.script.records[len(r.script.records)-1].Position
			for i := range 3 {
				r.script.next(r.script.put(r.script.key("after", i), "v"))
			}
			r.publish()
			r.steps()
			for range 3 { // also when it looks again
				s := r.want(c.state)
				if !strings.Contains(s.Why, c.why) || s.Since != epoch {
					t.Errorf("since %v: %s", s.Since, s.Why)
				}
				if s.Position != end || !r.table.at(square, r.script.of(), end) || len(r.table.parts[1].rows) != 2 {
					t.Fatalf("stands at %s with %d rows, want %s", s.Position, len(r.table.parts[1].rows), end)
				}
				r.clock.advance(time.Minute)
				r.steps()
			}
			// A seed brings what is in front of the rest.
			r.topic.set(func(t *topic) { t.records = t.records[good+1:] })
			if c.state == applier.Regression { // its record has an old position
				bad = r.script.records[len(r.script.records)-1].Position
			}
			r.table.seed(square, r.script.of(), bad)
			r.clock.advance(time.Minute)
			r.steps()
			r.want(applier.Running)
		})
	}
}

// What the topic itself says.
func TestSourceErrors(t *testing.T) {
	for err, state := range map[error]applier.State{
		errGone: applier.NoTopic, errFirst: applier.Gap, errors.New("connection refused"): applier.SourceUnreachable,
		fmt.Errorf("offset 5: %w", stream.ErrCorrupt): applier.Unreadable,
	} {
		r := seeded(t, square, nil)
		r.script.close()
		r.publish()
		r.steps()
		r.topic.fail = err
		r.steps()
		if s := r.want(state); s.Why != err.Error() || s.LastError != err.Error() {
			t.Errorf("%v: %+v", err, s)
		}
		if r.StepRead(t.Context()) <= 0 {
			t.Errorf("%v: no pause", err)
		}
		r.topic.fail = nil
		r.script.next(r.script.put(r.script.key("k", 0), "v"))
		r.script.close()
		r.publish()
		r.clock.advance(time.Minute)
		r.steps()
		if s := r.want(applier.Running); s.Position != r.script.prev || s.LastError != err.Error() {
			t.Errorf("%v: %+v", err, s)
		}
	}
}

// A link begins before the source has made the topic.
func TestBeginsBeforeItsTopic(t *testing.T) {
	r := seeded(t, square, nil)
	r.topic.fail = errGone
	r.steps()
	r.want(applier.NoTopic)
	r.topic.fail = nil
	r.script.close()
	r.publish()
	r.clock.advance(100 * time.Millisecond) // it has only just begun to wait
	r.steps()
	if s := r.want(applier.Running); s.LastError != "" {
		t.Errorf("that is called an error: %s", s.LastError)
	}
}

func TestUnseeded(t *testing.T) {
	r := newRig(t, position.Shape{Sources: 2, Targets: 4}, 1, nil)
	r.script.next(r.script.put(r.script.key("k", 0), "v"))
	r.publish()
	r.steps()
	r.want(applier.Unseeded)
	r.table.set(func(t *table) { // half of a seed
		t.parts[1].stored[r.script.of()] = stream.Stored{Source: r.script.of(), Position: at(10)}
	})
	r.clock.advance(time.Minute)
	r.steps()
	if s := r.want(applier.Unseeded); !strings.Contains(s.Why, "partition 3") || r.topic.opened != 0 {
		t.Errorf("%s, opened %d times", s.Why, r.topic.opened)
	}
	r.table.seed(r.shape, r.script.of(), at(10))
	r.clock.advance(time.Minute)
	r.steps()
	if s := r.want(applier.Running); s.LastError != "" {
		t.Errorf("each link begins so, and it is called an error: %s", s.LastError)
	}
}

// A target that fails is tried again, with pauses that grow, and the state says what it waits for.
func TestTargetErrors(t *testing.T) {
	for err, state := range map[error]applier.State{
		applier.ErrBusy: applier.TargetBusy, fmt.Errorf("partition 1: %w", applier.ErrClockSkew): applier.ClockSkew,
		applier.ErrNotLinked: applier.NotLinked, errNobody: applier.TargetUnreachable,
	} {
		r := seeded(t, square, nil)
		r.script.next(r.script.put(r.script.key("k", 0), "v"))
		r.script.close()
		r.publish()
		r.StepRead(t.Context())
		r.StepRead(t.Context())
		r.table.set(func(t *table) { t.before = func(int32, int) (int, bool, error) { return 0, false, err } })
		last := time.Duration(0)
		for range 12 {
			r.StepSend(t.Context(), 0)
			r.want(state)
			pause := r.StepSend(t.Context(), 0)
			if pause < last || pause <= 0 || pause > r.opts.RetryMax+2*time.Second {
				t.Errorf("%v: pause %v after %v", err, pause, last)
			}
			last = pause
			r.clock.advance(pause)
		}
		if last < time.Second || r.Status().Failed != 12 {
			t.Errorf("%v: pause %v, %+v", err, last, r.Status())
		}
		r.table.set(func(t *table) { t.before = nil })
		r.steps()
		if s := r.want(applier.Running); s.Position != r.script.prev || s.Why != "" {
			t.Errorf("%v: %+v", err, s)
		}
	}
}

// A target that is busy gets less at a time, until it is not any more.
func TestBusySlowsDown(t *testing.T) {
	r := seeded(t, square, func(o *applier.Options) { o.AdvanceBytes, o.Window = 1, 8 })
	busy := true
	asked := 0
	r.table.before = func(_ int32, n int) (int, bool, error) {
		asked = n
		if busy {
			return 0, false, applier.ErrBusy
		}
		return -1, false, nil
	}
	for i := range 100 {
		r.script.next(r.script.put(r.script.key("k", i), "v"))
	}
	r.publish()
	busy = false
	r.StepRead(t.Context())
	busy = true
	r.StepRead(t.Context())
	for _, want := range []int{8, 4, 2, 1, 1} {
		if r.StepSend(t.Context(), 0); asked != want {
			t.Errorf("%d advances while busy, want %d", asked, want)
		}
		r.clock.advance(time.Minute)
	}
	busy = false
	for _, want := range []int{1, 2, 4, 8, 8} {
		if r.StepSend(t.Context(), 0); asked != want {
			t.Errorf("%d advances after it was busy, want %d", asked, want)
		}
	}
}

// What waits is bounded, and one answer of the source beyond.
func TestBounds(t *testing.T) {
	room := 20_000
	r := seeded(t, square, func(o *applier.Options) { o.MaxBytes, o.Room = 10_000, func() int { return room } })
	r.topic.chunk = func() int { return 3 }
	for i := range 200 {
		r.script.next(r.script.put(r.script.key("k", i), strings.Repeat("v", 1000)))
	}
	r.publish()
	for r.StepRead(t.Context()) == 0 {
	}
	if got := r.StepRead(t.Context()); got != applier.Idle {
		t.Errorf("read on: %v", got)
	}
	if s := r.Status(); s.QueuedBytes < 10_000 || s.QueuedBytes > 10_000+3*1300 {
		t.Errorf("%d bytes queued", s.QueuedBytes)
	}
	r.StepSend(t.Context(), 0)
	if r.StepRead(t.Context()) != 0 {
		t.Error("does not read on")
	}
	for r.StepRead(t.Context()) == 0 {
	}
	r.StepSend(t.Context(), 0)
	room = 1 // others need it
	r.StepRead(t.Context())
	if got := r.StepRead(t.Context()); got != applier.Idle {
		t.Errorf("takes more than its share: %v", got)
	}
}

// Rows that are larger than what may wait go one by one: nodes take requests up to a bound.
func TestLargeRows(t *testing.T) {
	r := seeded(t, square, func(o *applier.Options) { o.MaxBytes, o.AdvanceBytes = 10_000, 1000 })
	r.topic.chunk = func() int { return 4 }
	r.table.before = func(_ int32, n int) (int, bool, error) {
		if n > 1 {
			t.Errorf("%d at a time", n)
		}
		return -1, false, nil
	}
	for i := range 4 {
		r.script.next(r.script.put(r.script.key("k", i), strings.Repeat("v", 8000)))
	}
	r.publish()
	r.steps()
	if s := r.want(applier.Running); s.Position != r.script.prev {
		t.Errorf("%+v", s)
	}
}

func TestBudget(t *testing.T) {
	r := seeded(t, square, func(o *applier.Options) {
		o.Budget, o.AdvanceBytes, o.Window = rate.NewLimiter(1000, 1000), 1, 1
	})
	for i := range 20 {
		r.script.next(r.script.put(r.script.key("k", i), strings.Repeat("v", 490)))
	}
	r.publish()
	r.steps()
	sent := r.Status().Bytes
	for range 8 {
		r.clock.advance(time.Second)
		r.steps()
		if more := r.Status().Bytes - sent; more < 900 || more > 1100 {
			t.Errorf("%d bytes in a second of 1000", more)
		}
		sent = r.Status().Bytes
	}
}

// Conflicts are counted, and a sample of the newest is kept.
func TestConflicts(t *testing.T) {
	r := seeded(t, square, nil)
	for i := range 500 {
		key := r.script.key("k", i%50)
		r.table.parts[1].rows[string(key)] = mutation.Mutation{Op: mutation.OpPut, Key: key, Timetag: hlc.NewTimetag(hlc.MaxTimestamp, 1, false)}
		r.script.next(r.script.put(key, "v"))
	}
	r.publish()
	r.steps()
	list := r.Conflicts()
	if s := r.want(applier.Running); s.Conflicts != 500 || len(list) != 64 {
		t.Fatalf("%d conflicts, %d kept", s.Conflicts, len(list))
	}
	for i, c := range list {
		if c.Target != 1 || c.Stored.Cluster() != 1 || c.Lost.Cluster() != sourceCluster || i > 0 && c.Lost <= list[i-1].Lost {
			t.Errorf("%+v", c)
		}
	}
}

// Offsets are committed once everything before them is stored, and not with every record.
func TestCommits(t *testing.T) {
	r := seeded(t, square, nil)
	r.table.before = func(_ int32, n int) (int, bool, error) {
		if n == 0 {
			return -1, false, nil
		}
		return 0, false, errNobody
	}
	r.script.next(r.script.put(r.script.key("k", 0), "v"))
	r.publish()
	r.steps()
	if len(r.topic.commits) != 0 {
		t.Errorf("committed %v before it is stored", r.topic.commits)
	}
	r.table.before = nil
	r.clock.advance(time.Second)
	r.steps()
	r.steps()
	if len(r.topic.commits) != 1 || r.topic.commits[0] != 1 {
		t.Errorf("committed %v", r.topic.commits)
	}
	for range 10 {
		r.script.next(r.script.put(r.script.key("k", 0), "v"))
		r.publish()
		r.clock.advance(time.Second)
		r.steps()
	}
	if n := len(r.topic.commits); n != 2 && n != 3 {
		t.Errorf("committed %v within 10 seconds", r.topic.commits)
	}
}

// A resync refuses a record, and ends at the same position, while the reader waits for the next one.
func TestRecordThatArrivesAfterARefusalSkipsNothing(t *testing.T) {
	r := seeded(t, position.Shape{Sources: 4, Targets: 4}, nil)
	r.steps()
	write := func(n int) {
		r.script.next(r.script.put(r.script.key("k", n), "v"))
		r.publish()
	}
	write(0)
	r.Applier.StepRead(t.Context())
	reached := r.Applier.Status().Reached
	r.topic.during = func() {
		r.table.before = func(int32, int) (int, bool, error) { return 0, false, applier.ErrUnseeded }
		r.Applier.StepSend(t.Context(), 0)
		r.table.before, r.topic.during = nil, nil
		write(1)
	}
	r.Applier.StepRead(t.Context())
	if s := r.Applier.Status(); s.Reached > reached {
		t.Errorf("it claims to have reached %s, after %s", s.Reached, reached)
	}
	r.Applier.StepSend(t.Context(), 0)
	r.steps()
	if err := r.table.check(r.shape, r.script); err != nil {
		t.Error(err)
	}
}

// A target partition that was set back gets again what it has lost.
func TestTargetSetBack(t *testing.T) {
	r := seeded(t, position.Shape{Sources: 4, Targets: 8}, nil)
	for i := range 20 {
		r.script.next(r.script.put(r.script.key("k", i), "v"))
	}
	r.script.close()
	r.publish()
	r.steps()
	p := r.table.parts[1]
	p.stored[r.script.of()] = stream.Stored{Source: r.script.of(), Position: at(10)}
	clear(p.rows)
	clear(p.effects)
	r.script.next(r.script.put(r.script.key("k", 0), "w"), r.script.put(r.script.key("k", 1), "w"), r.script.put(r.script.key("k", 2), "w"))
	r.script.close()
	r.publish()
	r.steps()
	r.steps()
	r.want(applier.Running)
	if err := r.table.check(r.shape, r.script); err != nil {
		t.Error(err)
	}
}

// The partition drops every record then, and its position is after all of them.
func TestStreamThatALateRequestHasEnded(t *testing.T) {
	r := seeded(t, position.Shape{Sources: 4, Targets: 4}, nil)
	r.steps()
	r.table.parts[1].stored[r.script.of()] = stream.Stored{Source: r.script.of(), Position: at(10).End()}
	r.script.next(r.script.put(r.script.key("k", 0), "v"))
	r.script.close()
	r.publish()
	r.steps()
	r.steps()
	r.want(applier.Unseeded)
}

// Goroutines: everything arrives, and all have ended when Run returns.
func TestRun(t *testing.T) {
	shape := position.Shape{Sources: 4, Targets: 16}
	r := seeded(t, shape, func(o *applier.Options) { o.Clock, o.RetryMin = time.Now, time.Millisecond })
	failures := 0
	r.table.before = func(_ int32, n int) (int, bool, error) {
		if failures++; failures%7 == 0 {
			return n / 2, n%2 == 0, errNobody
		}
		return -1, false, nil
	}
	for i := range 2000 {
		r.script.next(r.script.put(r.script.key("k", i%100), fmt.Sprint(i)))
	}
	r.script.close()
	r.topic.chunk = func() int { return 50 }
	r.publish()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	for !r.table.at(shape, r.script.of(), r.script.prev) {
		<-r.table.change
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if err := r.table.check(shape, r.script); err != nil {
		t.Error(err)
	}
}

// A source that says nothing at all is away: an idle one speaks every second. Nothing is wrong here, and who looks on is told.
func TestSilent(t *testing.T) {
	r := seeded(t, square, nil)
	r.script.close()
	r.publish()
	r.steps()
	r.clock.advance(9 * time.Second)
	r.steps()
	r.want(applier.Running)
	r.clock.advance(2 * time.Second)
	r.steps()
	if s := r.want(applier.Silent); !strings.Contains(s.Why, "11s") {
		t.Error(s.Why)
	}
	r.script.close()
	r.publish()
	r.steps()
	r.want(applier.Running)
}

// After a failover each side waits for a seed, though it has a position, and so does a link that was added anew, or whose seed was cut short. It goes on at
// once when that is done.
func TestSeedAlthoughThereIsAPosition(t *testing.T) {
	r := newRig(t, square, 1, func(o *applier.Options) { o.Yield, o.Seed = 7, 3 })
	for _, c := range []struct {
		stored stream.Stored
		want   applier.State
	}{
		{stream.Stored{Position: r.script.prev.End(), Yield: 7, Seed: 3}, applier.Unseeded},
		{stream.Stored{Position: r.script.prev, Yield: 6, Seed: 3}, applier.Unseeded},
		{stream.Stored{Position: r.script.prev, Yield: 7, Seed: 2}, applier.Unseeded},
		{stream.Stored{Position: r.script.prev, Yield: 7, Seed: 3, Seeding: true}, applier.Unseeded},
		{stream.Stored{Position: r.script.prev, Yield: 7, Seed: 3}, applier.Running},
	} {
		c.stored.Source = r.script.of()
		r.table.set(func(t *table) {
			for i := range t.parts {
				t.parts[i].stored[r.script.of()] = c.stored
			}
		})
		r.Recheck()
		r.steps()
		r.want(c.want)
	}
}
