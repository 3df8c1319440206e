package stream_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// fakePartition is a partition's log, of which a part is committed. Its members see what they have applied of it.
type fakePartition struct {
	log       []logEntry
	committed uint64
	term      uint64
	states    []fakeState // the stream's state, by the index at which it was applied
}

type fakeState struct {
	index uint64
	state stream.State
}

func newPartition(log []logEntry) *fakePartition {
	return &fakePartition{log: log, term: 1, states: []fakeState{{0, stream.State{Name: "kafka/t", Generation: 1, Progress: begin}}}}
}

// fakeMember is a replica of it: a stream.Log.
type fakeMember struct {
	mu        sync.Mutex
	part      *fakePartition
	applied   uint64
	term      uint64 // in which it believes to lead, 0 = it does not
	pending   *stream.Progress
	truncated uint64 // entries up to here are gone
	asked     int    // calls of Entries
	failure   error
	listener  func()
	others    []stream.State
	givenUp   string
}

func (m *fakeMember) Serving() (uint64, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.term, m.term != 0
}

func (m *fakeMember) Streams() []stream.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := slices.IndexFunc(m.part.states, func(s fakeState) bool { return s.index > m.applied })
	if at < 0 {
		at = len(m.part.states)
	}
	return append([]stream.State{m.part.states[at-1].state}, m.others...)
}

func (m *fakeMember) Entries(from uint64, maxBytes int) (out []stream.LogEntry, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked++
	if m.failure != nil {
		return nil, m.failure
	}
	if from <= m.truncated {
		return nil, stream.ErrTruncated
	}
	for i := from; i <= m.applied && maxBytes > 0; i++ {
		e := m.part.log[i-1]
		maxBytes -= len(e.data)
		out = append(out, stream.LogEntry{Index: i, Term: e.term, Data: e.data})
	}
	return out, nil
}

func (m *fakeMember) ConfirmStream(name string, generation uint32, p stream.Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = &p
}

func (m *fakeMember) GiveUpStream(_ string, _ uint32, index uint64, reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.givenUp = fmt.Sprint(index, " ", reason)
}

func (m *fakeMember) OnApplied(fn func()) { m.listener = fn }

// tick is what the real leader does once a second: what was confirmed becomes the state of the stream.
func (m *fakeMember) tick() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == m.part.term && m.pending != nil {
		next := m.part.states[len(m.part.states)-1].state
		next.Progress = *m.pending
		m.part.states = append(m.part.states, fakeState{m.part.committed, next})
		m.pending = nil
	}
}

// fakeTopic is where sinks deliver. What a sink has given up may land late: it is then in the order of K1 of a sink that has one request
// under way.
type fakeTopic struct {
	mu      sync.Mutex
	records []stream.Record
	late    [][]stream.Record
}

func (t *fakeTopic) land(records []stream.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records = append(t.records, records...)
}

// fakeSink is a sink whose answers are the test's.
type fakeSink struct {
	mu     sync.Mutex
	topic  *fakeTopic
	queue  []fakeJob
	broken error
	health error
	resets int
}

type fakeJob struct {
	records []stream.Record
	landed  bool
	done    func(error)
}

func (s *fakeSink) Publish(records []stream.Record, done func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		done(s.broken)
		return
	}
	s.queue = append(s.queue, fakeJob{records: records, done: done})
}

func (s *fakeSink) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resets++
	s.broken = nil
	s.drop(errors.New("reset"))
}

func (s *fakeSink) drop(err error) {
	for i, j := range s.queue {
		if i == 0 {
			s.topic.mu.Lock()
			s.topic.late = append(s.topic.late, j.records)
			s.topic.mu.Unlock()
		}
		j.done(err)
	}
	s.queue = nil
}

func (s *fakeSink) Err() (time.Time, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Time{}, s.health
}

// deliver answers the first job.
func (s *fakeSink) deliver(landed, acked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		return
	}
	if landed || acked && !s.queue[0].landed {
		s.topic.land(s.queue[0].records)
		s.queue[0].landed = true
	}
	if acked {
		done := s.queue[0].done
		s.queue = s.queue[1:]
		done(nil)
	}
}

// fail fails the first job, and with it all the others.
func (s *fakeSink) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) > 0 {
		s.broken = err
		s.drop(err)
	}
}

func publisher(m stream.Log, s stream.Sink, change func(*stream.PublisherOptions)) *stream.Publisher {
	o := stream.PublisherOptions{Source: source, Name: "kafka/t", Generation: 1, Options: options, Log: m, Sink: s}
	if change != nil {
		change(&o)
	}
	return stream.NewPublisher(o)
}

// Under any mixture of lost answers, failures, late landings, pauses, and leaders that overlap, a reader takes every row once, in order.
func TestPublishersLoseNothing(t *testing.T) {
	for seed := range testenv.Soak[uint64](50, 500) {
		rng := rand.New(rand.NewPCG(seed, 7))
		log, want := randomLog(rng, 1+rng.IntN(80))
		part, topic := newPartition(log), &fakeTopic{}
		now := start.Time()
		type member struct {
			*fakeMember
			*stream.Publisher
			sink *fakeSink
		}
		var members []member
		for range 2 {
			m, s := &fakeMember{part: part}, &fakeSink{topic: topic}
			p := publisher(m, s, func(o *stream.PublisherOptions) { o.ChunkBytes, o.InFlightBytes = 1+rng.IntN(3000), 1+rng.IntN(9000) })
			members = append(members, member{m, p, s})
		}
		leader := 0
		elect := func(i int) {
			part.term++
			leader = i
			members[i].term, members[i].applied, members[i].pending = part.term, part.committed, nil
		}
		elect(0)
		step := func(m *member) {
			now = now.Add(time.Duration(rng.IntN(300)) * time.Millisecond)
			m.Step(now)
			if limit := 9000 + 3000 + 2*stream.PartBytes*3; m.Status().InFlightBytes > limit {
				t.Fatalf("seed %d: %d bytes in flight", seed, m.Status().InFlightBytes)
			}
		}
		for range 400 {
			m := &members[rng.IntN(2)]
			switch rng.IntN(12) {
			case 0:
				part.committed = min(part.committed+uint64(rng.IntN(10)), uint64(len(log)))
				members[leader].applied = part.committed
			case 1:
				m.sink.deliver(true, rng.IntN(2) == 0) // an answer is lost, perhaps
			case 2, 3, 4:
				m.sink.deliver(false, true)
			case 5:
				m.sink.fail(errors.New("no"))
			case 6:
				m.tick()
			case 7:
				if rng.IntN(5) == 0 {
					elect(rng.IntN(2)) // the other one goes on for a while
				}
			case 8:
				if m != &members[leader] {
					m.term = 0
				}
			case 9:
				if n := len(topic.late); n > 0 {
					topic.land(topic.late[rng.IntN(n)])
				}
			case 10:
				m.Pause([]string{"", "why"}[rng.IntN(4)/3])
			}
			step(m)
		}
		// All is well in the end.
		part.committed = uint64(len(log))
		m := &members[leader]
		m.applied = part.committed
		m.Pause("")
		members[1-leader].term = 0
		for n := 0; m.Status().Confirmed.Scanned < part.committed; n++ {
			if n > 2000 {
				t.Fatalf("seed %d: at %+v after %d steps, of %d entries", seed, m.Status(), n, part.committed)
			}
			m.sink.deliver(false, true)
			step(m)
		}
		reader := stream.NewReader(begin.Sent)
		got, err := read(t, &reader, topic.records)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: %d rows arrived, want %d", seed, len(got), len(want))
		}
		if s := m.Status(); s.State != stream.StateRunning || s.Lag != 0 && len(log) > 0 {
			m.Step(now)
			if s = m.Status(); s.State != stream.StateRunning || s.Lag != 0 {
				t.Fatalf("seed %d: in the end %+v", seed, s)
			}
		}
	}
}

// The test above sees what it should: a sink that goes on after a failure, instead of waiting for Reset, makes a gap.
type carelessSink struct{ *fakeSink }

func (s carelessSink) Publish(records []stream.Record, done func(error)) {
	s.mu.Lock()
	s.broken = nil
	s.mu.Unlock()
	s.fakeSink.Publish(records, done)
}

func TestSinkThatGoesOnAfterAFailure(t *testing.T) {
	part, topic := newPartition(writes(10, 100)), &fakeTopic{}
	part.committed = 10
	m := &fakeMember{part: part, applied: 5, term: 1}
	s := carelessSink{&fakeSink{topic: topic}}
	p := publisher(m, s, func(o *stream.PublisherOptions) { o.ChunkBytes = 1 })
	now := start.Time()
	for range 7 {
		p.Step(now)
	}
	s.fail(errors.New("no"))
	topic.late = nil
	m.applied = 10
	// The publisher has not looked at the answer, and something is published that follows what failed.
	s.Publish(cut(t, part.log, begin)[5:6], func(error) {})
	s.deliver(false, true)
	reader := stream.NewReader(begin.Sent)
	if _, err := read(t, &reader, topic.records); err == nil {
		t.Fatal("the gap is not seen")
	}
}

// writes is a log of n puts of size bytes each.
func writes(n, size int) (log []logEntry) {
	for i := range n {
		ts := start + hlc.Timestamp(i*1_000_000)
		log = append(log, logEntry{1, entry(mutation.KindData, 1, 0, mutation.Batch{TS: ts, Mutations: []mutation.Mutation{put("a", 1, ts, make([]byte, size))}})})
	}
	return log
}

// settle steps until nothing more is to be done at once.
func settle(p *stream.Publisher, now time.Time) {
	for range 1000 {
		if p.Step(now) > 0 {
			return
		}
	}
}

func TestPublisherStates(t *testing.T) {
	part, topic := newPartition(writes(10, 100)), &fakeTopic{}
	part.committed = 10
	m, s := &fakeMember{part: part, applied: 10}, &fakeSink{topic: topic}
	p := publisher(m, s, nil)
	now := start.Time().Add(20 * time.Second)
	check := func(what, state, why string) {
		t.Helper()
		settle(p, now)
		if got := p.Status(); got.State != state || !strings.Contains(got.Why, why) {
			t.Errorf("%s: %s, %q", what, got.State, got.Why)
		}
	}
	check("a follower", stream.StateWaiting, "another replica leads")
	if m.asked > 0 {
		t.Error("a follower read its log")
	}
	m.term = 1
	states := part.states
	part.states = []fakeState{{0, stream.State{Name: "kafka/t", Generation: 2}}}
	check("another generation", stream.StateWaiting, "not started")
	part.states = states
	p.Pause("by anna: maintenance")
	check("paused", stream.StatePaused, "maintenance")
	p.Step(now)
	if got := p.Status(); m.asked != 1 || got.Read != 0 || got.Lag != 20*time.Second { // as after a restart
		t.Errorf("a paused publisher has read the log %d times, up to %d, and its lag is %v", m.asked, got.Read, got.Lag)
	}
	p.Pause("")
	check("running", stream.StateRunning, "")
	if got := p.Status(); got.Read != 10 || got.Confirmed.Scanned != 0 || got.Lag != 20*time.Second {
		t.Errorf("before the sink answers: read %d, confirmed %+v, lag %v", got.Read, got.Confirmed, got.Lag)
	}
	s.health = errors.New("no broker answers")
	check("a broker is away", stream.StateFailing, "no broker answers")
	s.health = nil
	s.deliver(false, true)
	check("confirmed", stream.StateRunning, "")
	if got := p.Status(); got.Confirmed != (stream.Progress{Sent: stream.Position{Generation: 1, Epoch: 1, Index: 10}, Scanned: 10}) || got.Lag != 0 || got.Records != 10 || got.InFlightBytes != 0 {
		t.Errorf("after the sink's answer: %+v", got)
	}
	if m.pending == nil || *m.pending != p.Status().Confirmed {
		t.Errorf("the log was told %v", m.pending)
	}
	// The log was given up in front of a sink that did not take it.
	part.log = append(part.log, writes(10, 100)...)
	part.committed, m.applied = 20, 20
	settle(p, now)
	gap := &stream.Gap{Reason: "10 GiB are kept", From: stream.Position{Generation: 1, Epoch: 1, Index: 10}, To: stream.Position{Generation: 1, Epoch: 1, Index: 18}}
	part.states = append(part.states, fakeState{18, stream.State{Name: "kafka/t", Generation: 1, Progress: stream.Progress{Sent: gap.To, Scanned: 18}, Gap: gap}})
	topic.late = nil
	check("gap", stream.StateGap, "readers need a resync")
	topic.late = nil
	for range 3 {
		s.deliver(false, true)
		settle(p, now)
	}
	if got := p.Status(); got.Confirmed.Scanned != 20 {
		t.Errorf("after the gap: %+v", got)
	}
	reader := stream.NewReader(begin.Sent)
	rows, err := read(t, &reader, topic.records)
	var seen *stream.GapError
	if !errors.As(err, &seen) || len(rows) != 10 || seen.Prev != gap.To {
		t.Errorf("a reader took %d rows, then %v", len(rows), err)
	}
	m.term = 0
	check("stepped down", stream.StateWaiting, "another replica leads")
}

// A log that can't be read, or does not reach back, is tried again; an entry that can't be read stops the stream behind what comes before it.
func TestPublisherOfABrokenLog(t *testing.T) {
	part, topic := newPartition(writes(10, 100)), &fakeTopic{}
	part.log[6].data = slices.Clone(part.log[6].data)
	part.log[6].data[20] ^= 1
	part.committed = 10
	m, s := &fakeMember{part: part, applied: 10, term: 1, failure: errors.New("disk")}, &fakeSink{topic: topic}
	p := publisher(m, s, nil)
	now := start.Time()
	settle(p, now)
	if got := p.Status(); got.State != stream.StateFailing || got.Why != "disk" {
		t.Errorf("an error of the log: %+v", got)
	}
	settle(p, now)
	if m.asked != 1 {
		t.Errorf("asked %d times without a pause", m.asked)
	}
	m.failure, m.truncated = nil, 2
	now = now.Add(time.Minute)
	settle(p, now)
	if got := p.Status(); got.State != stream.StateFailing || !strings.Contains(got.Why, "gap") {
		t.Errorf("a log that does not reach back: %+v", got)
	}
	m.truncated = 0
	now = now.Add(time.Minute)
	settle(p, now)
	s.deliver(false, true)
	settle(p, now)
	if got := p.Status(); got.State != stream.StateFailing || !strings.Contains(got.Why, "entry 7") || got.Confirmed.Scanned != 6 {
		t.Errorf("an entry that can't be read: %+v", got)
	}
}

// B3: a sink that does not answer holds the publisher back, not the other way round.
func TestPublisherIsBounded(t *testing.T) {
	part := newPartition(writes(1000, 1000))
	part.committed = 1000
	m, s := &fakeMember{part: part, applied: 1000, term: 1}, &fakeSink{topic: &fakeTopic{}}
	p := publisher(m, s, func(o *stream.PublisherOptions) { o.InFlightBytes, o.ChunkBytes = 50_000, 10_000 })
	now := start.Time()
	settle(p, now)
	if got := p.Status().InFlightBytes; got < 50_000 || got > 62_000 {
		t.Errorf("%d bytes in flight", got)
	}
	asked := m.asked
	settle(p, now)
	if m.asked != asked {
		t.Error("the log is read while the sink holds as much as it may")
	}
	s.deliver(false, true)
	settle(p, now)
	if m.asked == asked {
		t.Error("it does not go on")
	}
	p.Limit(1000)
	asked = m.asked
	for p.Status().InFlightBytes > 12_000 {
		settle(p, now)
		s.deliver(false, true)
	}
	if m.asked != asked {
		t.Error("the log is read beyond the new limit")
	}
	p.Limit(20_000)
	settle(p, now)
	if got := p.Status().InFlightBytes; got < 20_000 || got > 32_000 {
		t.Errorf("%d bytes in flight", got)
	}
}

// The rate is that of bytes, over all publishers that share it.
func TestPublisherRate(t *testing.T) {
	limit := rate.NewLimiter(100_000, 100_000)
	var all []*stream.Publisher
	var sinks []*fakeSink
	for range 2 {
		part := newPartition(writes(1000, 1000))
		part.committed = 1000
		s := &fakeSink{topic: &fakeTopic{}}
		sinks = append(sinks, s)
		all = append(all, publisher(&fakeMember{part: part, applied: 1000, term: 1}, s, func(o *stream.PublisherOptions) { o.ChunkBytes, o.Limit = 10_000, limit }))
	}
	now := start.Time()
	for range 1000 { // 10 seconds
		for i, p := range all {
			settle(p, now)
			for range 5 {
				sinks[i].deliver(false, true)
			}
		}
		now = now.Add(10 * time.Millisecond)
	}
	bytes := all[0].Status().Bytes + all[1].Status().Bytes
	if bytes < 900_000 || bytes > 1_150_000 {
		t.Errorf("%d bytes in 10 seconds of 100,000 a second", bytes)
	}
}

// ackingSink confirms at once.
type ackingSink struct{ fakeSink }

func (s *ackingSink) Publish(records []stream.Record, done func(error)) {
	s.topic.land(records)
	done(nil)
}

// What is written within the time of Gather goes as one, the first row after a silence at once.
func TestPublisherGathers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gather, rows = 25 * time.Millisecond, 250
		part := newPartition(writes(rows, 100))
		part.committed = rows
		m, s := &fakeMember{part: part, term: 1}, &countingSink{ackingSink: ackingSink{fakeSink{topic: &fakeTopic{}}}}
		p := publisher(m, s, func(o *stream.PublisherOptions) { o.Gather = gather })
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- p.Run(ctx) }()
		write := func() {
			m.mu.Lock()
			m.applied++
			m.mu.Unlock()
			p.Wake()
			synctest.Wait()
		}
		time.Sleep(100 * time.Millisecond)
		if write(); len(s.calls) != 1 {
			t.Fatalf("%d calls after the first row", len(s.calls))
		}
		for range rows - 1 { // a row each millisecond
			time.Sleep(time.Millisecond)
			write()
		}
		time.Sleep(gather)
		cancel()
		<-done
		if n := len(s.calls); n > 1+rows/25+1 || len(s.topic.records) != rows {
			t.Errorf("%d calls for %d of %d rows", n, len(s.topic.records), rows)
		}
		for i, at := range s.calls[1:] {
			if d := at.Sub(s.calls[i]); d < gather || d > gather+time.Millisecond {
				t.Errorf("call %d comes %s after the one before", i+1, d)
			}
		}
	})
}

// countingSink keeps when it was called.
type countingSink struct {
	ackingSink
	calls []time.Time
}

func (s *countingSink) Publish(records []stream.Record, done func(error)) {
	s.calls = append(s.calls, time.Now())
	s.ackingSink.Publish(records, done)
}

// A manager runs publishers for what is led and wanted, wakes them when something was applied, and ends them; all of them with Run.
func TestManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		part, topic := newPartition(writes(10, 100)), &fakeTopic{}
		part.committed = 10
		m := &fakeMember{part: part, applied: 5}
		var mu sync.Mutex
		wanted := []stream.Wanted{{Name: "kafka/t", Generation: 1, Config: []byte("c")}}
		set := func(w ...stream.Wanted) { mu.Lock(); wanted = w; mu.Unlock() }
		opened, ended := 0, 0
		manager := stream.NewManager(stream.ManagerOptions{
			Partitions: func() []stream.Partition { return []stream.Partition{{Source: source, Log: m}} },
			Wanted:     func(table int32) []stream.Wanted { mu.Lock(); defer mu.Unlock(); return wanted },
			Open: func(w stream.Wanted, s stream.Source) (stream.Feed, error) {
				if string(w.Config) == "bad" {
					return stream.Feed{}, errors.New("bad configuration")
				}
				opened++
				return stream.Feed{Sink: &ackingSink{fakeSink{topic: topic}}, Options: options, Run: func(ctx context.Context) error { <-ctx.Done(); ended++; return nil }}, nil
			},
			Log: slog.New(slog.DiscardHandler),
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- manager.Run(ctx) }()
		expect := func(what string, wait time.Duration, opens, ends int, state string) stream.Status {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			all := manager.Status()
			if opened != opens || ended != ends || state == "" && len(all) != 0 || state != "" && (len(all) != 1 || all[0].State != state) {
				t.Fatalf("%s: %d opened, %d ended, %+v", what, opened, ended, all)
			}
			if len(all) == 0 {
				return stream.Status{}
			}
			return all[0]
		}
		expect("a follower", time.Second, 0, 0, "")
		m.mu.Lock()
		m.term = 1
		m.mu.Unlock()
		if s := expect("a leader", time.Second, 1, 0, stream.StateRunning); s.Confirmed.Scanned != 5 {
			t.Errorf("confirmed %+v", s.Confirmed)
		}
		m.mu.Lock()
		m.applied = 10
		m.mu.Unlock()
		m.listener()
		if s := expect("woken", 10*time.Millisecond, 1, 0, stream.StateRunning); s.Confirmed.Scanned != 10 || s.Lag != 0 {
			t.Errorf("confirmed %+v, lag %v", s.Confirmed, s.Lag)
		}
		set(stream.Wanted{Name: "kafka/t", Generation: 1, Config: []byte("c"), Paused: "by anna"})
		expect("paused", time.Second, 1, 0, stream.StatePaused)
		set(stream.Wanted{Name: "kafka/t", Generation: 1, Config: []byte("d")})
		expect("other settings", time.Second, 2, 1, stream.StateRunning)
		set(stream.Wanted{Name: "kafka/t", Generation: 1, Config: []byte("bad")})
		if s := expect("bad settings", time.Second, 2, 2, stream.StateFailing); s.Why != "bad configuration" {
			t.Errorf("why: %q", s.Why)
		}
		set(stream.Wanted{Name: "kafka/t", Generation: 1, Config: []byte("c")})
		expect("good again", time.Second, 3, 2, stream.StateRunning)
		m.mu.Lock()
		m.term = 0
		m.mu.Unlock()
		expect("stepped down", time.Second, 3, 3, "")
		m.mu.Lock()
		m.term = 2
		m.mu.Unlock()
		expect("leads again", time.Second, 4, 3, stream.StateRunning)
		set()
		expect("not wanted", time.Second, 4, 4, "")
		set(stream.Wanted{Name: "kafka/t", Generation: 1})
		expect("wanted again", time.Second, 5, 4, stream.StateRunning)
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		expect("ended", 0, 5, 5, "")
		reader := stream.NewReader(begin.Sent)
		if rows, err := read(t, &reader, topic.records); err != nil || len(rows) != 10 {
			t.Errorf("%d rows, %v", len(rows), err)
		}
	})
}

// A sink that hangs, such as a folder of remote files, keeps no other stream from starting. The manager waits for it at its own end.
func TestManagerBesideASinkThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		part := newPartition(writes(10, 100))
		part.committed = 10
		m := &fakeMember{part: part, applied: 10, term: 1}
		var name atomic.Value
		name.Store("archive/t")
		hangs := make(chan struct{})
		manager := stream.NewManager(stream.ManagerOptions{
			Partitions: func() []stream.Partition {
				return []stream.Partition{{Source: source, Log: m}}
			},
			Wanted: func(int32) []stream.Wanted { return []stream.Wanted{{Name: name.Load().(string), Generation: 1}} },
			Open: func(stream.Wanted, stream.Source) (stream.Feed, error) {
				return stream.Feed{Sink: &ackingSink{fakeSink{topic: &fakeTopic{}}}, Options: options, Run: func(context.Context) error { <-hangs; return nil }}, nil
			},
			Log: slog.New(slog.DiscardHandler),
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- manager.Run(ctx) }()
		time.Sleep(time.Second)
		name.Store("kafka/t")
		time.Sleep(time.Second)
		if all := manager.Status(); len(all) != 1 || all[0].Name != "kafka/t" {
			t.Errorf("%+v", all)
		}
		cancel()
		synctest.Wait()
		if len(done) != 0 {
			t.Error("it has ended before its sinks")
		}
		close(hangs)
		<-done
	})
}

func TestStreamThatCannotBeOpenedHasALag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		part := newPartition(writes(10, 100))
		m := &fakeMember{part: part, applied: 10, term: 1}
		manager := stream.NewManager(stream.ManagerOptions{
			Partitions: func() []stream.Partition { return []stream.Partition{{Source: source, Log: m}} },
			Wanted:     func(int32) []stream.Wanted { return []stream.Wanted{{Name: "kafka/t", Generation: 1}} },
			Open:       func(stream.Wanted, stream.Source) (stream.Feed, error) { return stream.Feed{}, errors.New("no key") },
			Log:        slog.New(slog.DiscardHandler),
		})
		time.Sleep(time.Until(start.Time()))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = manager.Run(ctx) }()
		time.Sleep(time.Minute)
		synctest.Wait()
		if all := manager.Status(); len(all) != 1 || all[0].State != stream.StateFailing || all[0].Lag != time.Minute {
			t.Errorf("%+v", all)
		}
	})
}

// The sink still lacks what was discarded, so a gap must not make a paused stream look fresh.
func TestLagCountsTheDiscardedLog(t *testing.T) {
	for name, c := range map[string]struct {
		recorded  hlc.Timestamp
		restarted bool
	}{"below cluster version 3": {}, "after a restart": {start, true}} {
		part := newPartition(writes(10, 100))
		m := &fakeMember{part: part, applied: 10, term: 1}
		paused := func() *stream.Publisher {
			p := publisher(m, &fakeSink{}, nil)
			p.Pause("maintenance")
			return p
		}
		p, now := paused(), start.Time().Add(time.Hour)
		p.Step(now)
		for _, index := range []uint64{9, 10} {
			gap := &stream.Gap{Reason: "too old", To: stream.Position{Generation: 1, Epoch: 1, Index: index}, Since: c.recorded}
			part.states = append(part.states, fakeState{index, stream.State{Name: "kafka/t", Generation: 1, Progress: stream.Progress{Sent: gap.To, Scanned: index}, Gap: gap}})
			if c.restarted {
				p = paused()
			}
			p.Step(now)
			if got := p.Status(); !got.Discarded() || got.Lag != time.Hour {
				t.Errorf("%s, with the log discarded up to %d: %+v", name, index, got)
			}
		}
	}
}
