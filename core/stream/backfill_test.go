package stream_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// fedPartition is a model of a partition with a change feed: a stream.RowLog. A row's value is the
// index of the entry that wrote it.
type fedPartition struct {
	term    uint64
	log     []stream.LogEntry
	rows    map[string]mutation.Mutation
	states  []map[string]mutation.Mutation // after each entry
	state   stream.State
	pending *stream.Progress
	// misplaced plants a fault: ranges claim a later index than the one that they were read at.
	misplaced uint64
}

func (f *fedPartition) Serving() (uint64, bool)                     { return f.term, true }
func (f *fedPartition) Streams() []stream.State                     { return []stream.State{f.state} }
func (f *fedPartition) CountAt(uint64) int32                        { return source.Partitions }
func (f *fedPartition) OnApplied(func())                            {}
func (f *fedPartition) GiveUpStream(string, uint32, uint64, string) {}

func (f *fedPartition) ConfirmStream(_ string, _ uint32, p stream.Progress) { f.pending = &p }

func (f *fedPartition) ConfirmFeed(term uint64, _ string, _ uint32, p stream.Progress) {
	if term == f.term {
		f.pending = &p
	}
}

func (f *fedPartition) FeedProgress(_ uint64, s stream.State) stream.Progress {
	if f.pending != nil {
		return *f.pending
	}
	return s.Progress
}

func (f *fedPartition) Entries(from uint64, _ int) ([]stream.LogEntry, error) {
	return f.log[from-1 : min(int(from)+2, len(f.log))], nil
}

func (f *fedPartition) Rows(b stream.Backfill, from []byte, _ int) (stream.Rows, error) {
	out := stream.Rows{Index: uint64(len(f.log)) + f.misplaced, HLC: hlc.Timestamp(len(f.log))}
	for _, key := range slices.Sorted(maps.Keys(f.rows)) {
		if key < string(from) {
			continue
		}
		if out.ReadBytes++; out.ReadBytes > 3 {
			out.Next = []byte(key)
			break
		}
		if m := f.rows[key]; b.Takes(m.Timetag, true) {
			out.Mutations = append(out.Mutations, m)
		}
	}
	return out, nil
}

// write changes a row in the entry that is appended next.
func (f *fedPartition) write(row int, op mutation.Op) mutation.Mutation {
	index := len(f.log) + 1
	m := mutation.Mutation{Op: op, Key: keys.Encode(fmt.Append(nil, row), nil), Timetag: hlc.NewTimetag(hlc.Timestamp(index), 1, false)}
	if delete(f.rows, string(m.Key)); op == mutation.OpPut {
		m.Value = fmt.Append(nil, index)
		f.rows[string(m.Key)] = m
	}
	return m
}

func (f *fedPartition) append(kind mutation.Kind, closes bool, muts ...mutation.Mutation) {
	var b mutation.Builder
	at, closed := hlc.Timestamp(len(f.log)+1), hlc.Timestamp(0)
	if b.Add(&mutation.Batch{TS: at, Mutations: muts}); closes {
		closed = at
	}
	f.log = append(f.log, stream.LogEntry{Index: uint64(at), Term: 1, Data: b.Seal(kind, 1, at, closed)})
	f.states = append(f.states, maps.Clone(f.rows))
}

func (f *fedPartition) tick() {
	if p := f.pending; p != nil {
		f.state.Progress, f.state.ChangeFeed, f.pending = *p, f.state.ChangeFeed.Advanced(p.Backfill), nil
	}
	f.append(mutation.KindData, true)
}

func (f *fedPartition) load(rnd *rand.Rand) {
	var m mutation.Mutation
	for range 5 {
		m = f.write(rnd.IntN(30), mutation.OpPut)
	}
	f.state.ChangeFeed = f.state.ChangeFeed.WithLoad(m.Timetag, f.state.Progress.Backfill)
	f.append(mutation.KindIngest, false)
}

// runFeed publishes a random history through failures and leader changes, and checks what a consumer
// sees: each event is the row as of its timestamp, none arrives after a newer one or after its time
// was resolved unless it is a repeat, and the last resolved timestamp leaves the table's state.
// If published is not nil, the feed was resynced, and its topic has those of earlierKeys.
func runFeed(seed, misplaced uint64, published [][]byte) error {
	rnd := rand.New(rand.NewPCG(seed, 0))
	f := &fedPartition{term: 1, rows: map[string]mutation.Mutation{}, misplaced: misplaced}
	for row := range 25 {
		f.append(mutation.KindData, false, f.write(row, mutation.OpPut))
	}
	start := stream.Progress{Sent: stream.Position{Generation: 1, Epoch: 1, Index: 25}, Scanned: 25}
	f.state = stream.State{Name: "kafka/t", Generation: 1, Progress: start, ChangeFeed: stream.NewChangeFeed(true)}
	rows := map[string]mutation.Mutation{}
	if published != nil {
		f.state.ChangeFeed = stream.ResyncedChangeFeed()
		for _, key := range earlierKeys() {
			rows[string(key)] = mutation.Mutation{}
		}
	}
	sink, now, pages := &fakeSink{topic: &fakeTopic{}}, time.Unix(0, 0), pagesOf(published)
	restart := func() *stream.Publisher {
		return publisher(f, sink, func(o *stream.PublisherOptions) {
			o.Options, o.Feed = stream.Options{}, &stream.FeedOptions{AwaitParent: func() string { return "" }, PublishedKeys: pages}
		})
	}
	p := restart()
	for step := range 900 {
		n := rnd.IntN(100)
		if step >= 400 { // it only catches up
			n = []int{40, 70, 70, 30, 40}[step%5]
		}
		switch now = now.Add(time.Second); {
		case n < 25:
			f.append(mutation.KindData, false, f.write(rnd.IntN(30), []mutation.Op{mutation.OpPut, mutation.OpDelete}[n%2]))
		case n < 28:
			f.load(rnd)
		case n < 38:
			f.tick()
		case n < 65:
			p.Step(now)
			p.Wait() // for a page of keys
		case n < 95:
			sink.deliver(true, n < 90)
		case n < 96:
			sink.fail(errors.New("the broker is down"))
		case n < 98: // a setting has changed
			p = restart()
		default:
			f.term, f.pending = f.term+1, nil
		}
	}
	return checkFeed(f, rows, sink.topic.records)
}

// checkFeed applies records to the rows that a consumer has.
func checkFeed(f *fedPartition, rows map[string]mutation.Mutation, records []stream.Record) error {
	newest, seen := map[string]hlc.Timestamp{}, map[string]bool{}
	var resolved hlc.Timestamp
	for _, r := range records {
		var e mutation.Entry
		if err := mutation.Decode(r.Body, &e); err != nil {
			return err
		}
		for _, b := range e.Batches {
			for _, m := range b.Mutations {
				key, id := string(m.Key), fmt.Sprint(m.Key, m.Timetag)
				if string(f.states[e.HLC-1][key].Value) != string(m.Value) {
					return fmt.Errorf("row %q was not %q at %d", key, m.Value, e.HLC)
				}
				if !seen[id] && (e.HLC < newest[key] || e.HLC <= resolved) {
					return fmt.Errorf("row %q first arrives as of %d, after %d, and %d is resolved", key, e.HLC, newest[key], resolved)
				}
				seen[id], newest[key] = true, max(newest[key], e.HLC)
				if delete(rows, key); m.Op == mutation.OpPut {
					rows[key] = m
				}
			}
		}
		if e.Closed > resolved {
			resolved = e.Closed
			same := func(a, b mutation.Mutation) bool { return a.Timetag == b.Timetag }
			if slices.Max(append(slices.Collect(maps.Values(newest)), 0)) <= resolved && !maps.EqualFunc(rows, f.states[resolved-1], same) {
				return fmt.Errorf("the consumer lacks the state at the resolved timestamp %d", resolved)
			}
		}
	}
	if resolved == 0 || !reflect.DeepEqual(f.states[resolved-1], f.rows) {
		return fmt.Errorf("the feed ends at %d of %d", resolved, len(f.log))
	}
	return nil
}

//suite:norace
func TestBackfillsKeepTheOrderOfEachKey(t *testing.T) {
	testenv.Slow(t)
	caught := 0
	for seed := range uint64(300) {
		if err := runFeed(seed, 0, nil); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if seed < 10 && runFeed(seed, 10, nil) != nil {
			caught++
		}
	}
	if caught == 0 {
		t.Error("ranges that are published too late go unnoticed")
	}
}

func TestLaterLoadsShareABackfill(t *testing.T) {
	f := stream.NewChangeFeed(true)
	for tag := range hlc.Timetag(3) {
		f = f.WithLoad((tag+1)<<8, stream.Cursor{})
	}
	if want := []stream.Backfill{{Snapshot: true}, {Number: 3, Loads: []hlc.Timetag{256, 512, 768}}}; !reflect.DeepEqual(f.Backfills, want) {
		t.Errorf("%+v, want %+v", f.Backfills, want)
	}
	for tag := range hlc.Timetag(100) {
		f = f.WithLoad((tag+4)<<8, stream.Cursor{})
	}
	if last := f.Backfills[1]; len(f.Backfills) != 2 || last.Loads != nil || !last.Takes(256, false) {
		t.Errorf("after very many loads: %+v", f.Backfills)
	}
}

func TestFeedPublishesNothingBeforeItsParentOrAfterAGap(t *testing.T) {
	f := &fedPartition{term: 1, rows: map[string]mutation.Mutation{}}
	f.append(mutation.KindData, false, f.write(0, mutation.OpPut))
	f.state = stream.State{Name: "kafka/t", Generation: 1, Progress: begin, ChangeFeed: stream.NewChangeFeed(false)}
	sink, waits := &fakeSink{topic: &fakeTopic{}}, "the parent"
	p := publisher(f, sink, func(o *stream.PublisherOptions) {
		o.Options, o.Feed = stream.Options{}, &stream.FeedOptions{AwaitParent: func() string { return waits }}
	})
	expect := func(state string, queued int, settled int32) {
		t.Helper()
		p.Step(time.Now())
		if s := p.Status(); s.State != state || len(sink.queue) != queued || s.Settled != settled {
			t.Fatalf("%+v with %d jobs, want %s with %d, settled at %d", s, len(sink.queue), state, queued, settled)
		}
	}
	expect(stream.StateWaiting, 0, 0)
	p.Pause("a test")
	expect(stream.StatePaused, 0, 0)
	p.Pause("")
	expect(stream.StateWaiting, 0, 0)
	waits = ""
	expect(stream.StateRunning, 1, 0)
	sink.deliver(true, true)
	expect(stream.StateRunning, 0, 0)
	f.tick()
	expect(stream.StateRunning, 1, source.Partitions)
	f.state.Gap = &stream.Gap{Reason: "a test"}
	f.append(mutation.KindData, false, f.write(1, mutation.OpPut))
	expect(stream.StateStopped, 0, 0)
}

func TestLagOfAFeedThatHasPublishedNothing(t *testing.T) {
	f := &fedPartition{term: 1, rows: map[string]mutation.Mutation{}}
	f.append(mutation.KindData, false, f.write(0, mutation.OpPut))
	f.state = stream.State{Name: "kafka/t", Generation: 1, Progress: begin, ChangeFeed: stream.NewChangeFeed(true)}
	f.state.Progress.Scanned = 1
	p := publisher(f, &fakeSink{}, func(o *stream.PublisherOptions) {
		o.Options, o.Feed = stream.Options{}, &stream.FeedOptions{AwaitParent: func() string { return "" }}
	})
	began := time.Unix(1_700_000_000, 0)
	p.Step(began)
	if p.Step(began.Add(time.Minute)); p.Status().Lag != time.Minute {
		t.Errorf("lag %s after a minute without an answer of the sink", p.Status().Lag)
	}
}
