package applier_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Of the source in all tests here.
const (
	sourceCluster = 2
	sourceTable   = 7
)

var epoch = time.Unix(1_800_000_000, 0).UTC()

// clock stands still until it is moved.
type clock struct {
	mu  sync.Mutex // guards now
	now time.Time
}

func (c *clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *clock) advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

func at(index uint64) stream.Position { return stream.Position{Generation: 1, Epoch: 1, Index: index} }

// script makes the records of one source partition.
type script struct {
	source    stream.Source
	prev      stream.Position
	clock     hlc.Timestamp
	records   []stream.Record
	timelines stream.Timelines
}

func newScript(partition, partitions int32) *script {
	return &script{
		source: stream.Source{Cluster: sourceCluster, Table: sourceTable, Partition: partition, Partitions: partitions},
		prev:   at(10), clock: hlc.Of(epoch),
	}
}

func (s *script) of() stream.PartitionOf { return s.source.Of() }

// key is the n-th key of the source partition, of those that begin with a prefix.
func (s *script) key(prefix string, n int) []byte {
	for i := 0; ; i++ {
		key := keys.Encode(fmt.Appendf(nil, "%s%d", prefix, i), []byte("s"))
		if keys.PartitionOf(keys.RouteHash(key), s.source.Partitions) != s.source.Partition {
			continue
		}
		if n--; n < 0 {
			return key
		}
	}
}

func (s *script) put(key []byte, value string) mutation.Mutation {
	s.clock++
	return mutation.Mutation{Op: mutation.OpPut, Timetag: hlc.NewTimetag(s.clock, sourceCluster, false), Key: key, Value: []byte(value)}
}

func (s *script) del(key []byte) mutation.Mutation {
	s.clock++
	return mutation.Mutation{Op: mutation.OpDelete, Timetag: hlc.NewTimetag(s.clock, sourceCluster, true), Key: key}
}

// record appends a record at a position.
func (s *script) record(to stream.Position, last bool, closed hlc.Timestamp, muts ...mutation.Mutation) *stream.Record {
	s.clock++
	var b mutation.Builder
	for _, m := range muts {
		b.Add(&mutation.Batch{TS: m.Timetag.Timestamp(), Mutations: []mutation.Mutation{m}})
	}
	s.records = append(s.records, stream.Record{
		Header:    stream.Header{Version: stream.Version, Kind: stream.KindEntry, Last: last, Source: s.source, Position: to, Prev: s.prev},
		Body:      b.Seal(mutation.KindData, 1, s.clock, closed),
		Timelines: s.timelines.Between(s.prev.Index, to.Index),
	})
	s.prev = to
	return &s.records[len(s.records)-1]
}

// next is a record behind the last one.
func (s *script) next(muts ...mutation.Mutation) *stream.Record {
	p := s.prev
	return s.record(stream.Position{Generation: p.Generation, Epoch: p.Epoch, Index: p.Index + 1}, true, 0, muts...)
}

// close is a record that only brings a closed timestamp.
func (s *script) close() *stream.Record {
	p := s.prev
	return s.record(stream.Position{Generation: p.Generation, Epoch: p.Epoch, Index: p.Index + 1}, true, s.clock)
}

// topic is what a source reads: the records of a script, some of them more than once.
type topic struct {
	mu      sync.Mutex // guards what follows
	records []stream.Record
	fail    error // of Next
	begin   func(after stream.Position) int
	chunk   func() int
	during  func() // is called while Next waits
	opened  int
	commits []int64
}

func (t *topic) append(records ...stream.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records = append(t.records, records...)
}

func (t *topic) set(change func(*topic)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(t)
}

func (t *topic) open(after stream.Position) (applier.Source, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opened++
	s := &reading{topic: t}
	if t.begin != nil {
		s.at = t.begin(after)
	}
	return s, nil
}

type reading struct {
	topic *topic
	at    int
}

func (s *reading) Next(ctx context.Context) ([]stream.Record, error) {
	if s.topic.during != nil {
		s.topic.during()
	}
	s.topic.mu.Lock()
	defer s.topic.mu.Unlock()
	if s.topic.fail != nil {
		return nil, s.topic.fail
	}
	n := len(s.topic.records) - s.at
	if s.topic.chunk != nil {
		n = min(n, s.topic.chunk())
	}
	out := slices.Clone(s.topic.records[s.at : s.at+n])
	s.at += n
	return out, nil
}

func (s *reading) Offset() int64 { return int64(s.at) }

func (s *reading) Commit(_ context.Context, offset int64) error {
	s.topic.mu.Lock()
	defer s.topic.mu.Unlock()
	s.topic.commits = append(s.topic.commits, offset)
	return nil
}

// part is a target partition: what a batch of its engine changes at once.
type part struct {
	stored  map[stream.PartitionOf]stream.Stored
	rows    map[string]mutation.Mutation
	effects map[string]int // how often each mutation was looked at, by key and timetag
}

// table is a Target in memory, with the real rule of positions and that of timetags.
type table struct {
	mu    sync.Mutex // guards what follows
	parts map[int32]*part
	judge func(stored, from, to stream.Position) stream.Outcome
	newer func(stored, in mutation.Mutation) bool
	// before says how a call is to fail: at which advance, and whether that one was carried out. Negative = not.
	before func(target int32, n int) (at int, done bool, err error)
	calls  int
	most   int // advances of one call
	closed func(target int32, at stream.Position, closed hlc.Timestamp)
	change chan struct{} // of capacity 1: something was applied
}

func newTable(targets int32) *table {
	t := &table{parts: map[int32]*part{}, judge: stream.Judge, change: make(chan struct{}, 1)}
	t.newer = func(stored, in mutation.Mutation) bool { return in.Timetag > stored.Timetag }
	for q := range targets {
		t.parts[q] = &part{stored: map[stream.PartitionOf]stream.Stored{}, rows: map[string]mutation.Mutation{}, effects: map[string]int{}}
	}
	return t
}

// seed gives every holder a position for a source partition.
func (t *table) seed(shape position.Shape, source stream.PartitionOf, p stream.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range shape.Holders(source.Partition) {
		t.parts[q].stored[source] = stream.Stored{Source: source, Position: p}
	}
}

func (t *table) set(change func(*table)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(t)
}

var errNobody = errors.New("nobody leads the partition")

func (t *table) Positions(_ context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := map[int32]stream.Stored{}
	for _, q := range targets {
		if t.before != nil {
			if _, _, err := t.before(q, 0); err != nil {
				return nil, err
			}
		}
		if s, ok := t.parts[q].stored[source]; ok {
			out[q] = s
		}
	}
	return out, nil
}

func (t *table) Apply(_ context.Context, source stream.PartitionOf, target int32, advances []applier.Advance) []applier.Result {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls++
	t.most = max(t.most, len(advances))
	failAt, carried, failure := -1, false, error(nil)
	if t.before != nil {
		failAt, carried, failure = t.before(target, len(advances))
	}
	results := make([]applier.Result, len(advances))
	for i := range advances {
		if failure != nil && i >= failAt {
			if i == failAt && carried {
				t.apply(source, target, &advances[i])
			}
			results[i].Err = failure
			continue
		}
		results[i] = t.apply(source, target, &advances[i])
	}
	select {
	case t.change <- struct{}{}:
	default:
	}
	return results
}

func (t *table) apply(source stream.PartitionOf, target int32, a *applier.Advance) (r applier.Result) {
	p := t.parts[target]
	stored := p.stored[source]
	r.Outcome, r.Stored = t.judge(stored.Position, a.From, a.To), stored.Position
	if r.Outcome != stream.Apply {
		return r
	}
	for _, b := range a.Batches {
		for _, m := range b.Mutations {
			m.Key, m.Value = slices.Clone(m.Key), slices.Clone(m.Value)
			p.effects[fmt.Sprintf("%x %v", m.Key, m.Timetag)]++
			if old, ok := p.rows[string(m.Key)]; ok && !t.newer(old, m) {
				r.Lost++
				r.Samples = append(r.Samples, stream.Conflict{Key: m.Key, Stored: old.Timetag, Lost: m.Timetag})
				continue
			}
			p.rows[string(m.Key)] = m
		}
	}
	r.Stored = a.To
	stored.Position, stored.Closed = a.To, max(stored.Closed, a.Closed)
	stored.Trail = stored.Trail.Extend(stream.Trail{Timelines: a.Timelines, Index: a.To.Index})
	stored.Trail.Timelines = stored.Trail.Timelines.Newest(32)
	p.stored[source] = stored
	if t.closed != nil && a.Closed != 0 {
		t.closed(target, a.To, a.Closed)
	}
	return r
}

// check compares a table with what a script's records come to, each taken once, and says what differs.
func (t *table) check(shape position.Shape, s *script) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	want, seen := map[string]mutation.Mutation{}, map[string]bool{}
	total := 0
	var e mutation.Entry
	for i := range s.records {
		r := &s.records[i]
		if r.Kind != stream.KindEntry {
			continue
		}
		if err := mutation.Decode(slices.Clone(r.Body), &e); err != nil {
			return err
		}
		for _, b := range e.Batches {
			for _, m := range b.Mutations {
				total++
				if old, ok := want[string(m.Key)]; !ok || m.Timetag > old.Timetag {
					want[string(m.Key)] = m
				}
				seen[fmt.Sprintf("%x %v", m.Key, m.Timetag)] = true
			}
		}
	}
	rows, effects := 0, 0
	for q, p := range t.parts {
		rows += len(p.rows)
		for key, m := range p.rows {
			w := want[key]
			if m.Op != w.Op || m.Timetag != w.Timetag || string(m.Value) != string(w.Value) || keys.PartitionOf(keys.RouteHash([]byte(key)), shape.Targets) != q {
				return fmt.Errorf("partition %d holds %x as %v %q, want %v %q", q, key, m.Timetag, m.Value, w.Timetag, w.Value)
			}
		}
		for what, n := range p.effects {
			effects += n
			if n != 1 || !seen[what] {
				return fmt.Errorf("partition %d: mutation %s was looked at %d times", q, what, n)
			}
		}
	}
	if rows != len(want) || effects != total {
		return fmt.Errorf("%d rows of %d mutations, want %d of %d", rows, effects, len(want), total)
	}
	return nil
}

// at says whether every holder stands at a position.
func (t *table) at(shape position.Shape, source stream.PartitionOf, p stream.Position) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range shape.Holders(source.Partition) {
		if t.parts[q].stored[source].Position != p {
			return false
		}
	}
	return true
}

// rig is an applier of one source partition over doubles.
type rig struct {
	*applier.Applier
	t      *testing.T
	clock  *clock
	script *script
	topic  *topic
	table  *table
	shape  position.Shape
	opts   applier.Options
}

var (
	errGone  = errors.New("no such topic")
	errFirst = errors.New("the topic begins later")
)

func newRig(t *testing.T, shape position.Shape, partition int32, change func(*applier.Options)) *rig {
	r := &rig{t: t, clock: &clock{now: epoch}, script: newScript(partition, shape.Sources), topic: &topic{}, table: newTable(shape.Targets), shape: shape}
	r.opts = applier.Options{
		Source: r.script.of(), Shape: shape, Open: r.topic.open, Target: r.table, Clock: r.clock.Now,
		StateOf: func(err error) applier.State {
			switch {
			case errors.Is(err, errGone):
				return applier.NoTopic
			case errors.Is(err, errFirst):
				return applier.Gap
			case errors.Is(err, stream.ErrCorrupt):
				return applier.Unreadable
			}
			return applier.SourceUnreachable
		},
	}
	if change != nil {
		change(&r.opts)
	}
	r.Applier = applier.New(r.opts)
	return r
}

// publish puts what the script has made since into the topic.
func (r *rig) publish() {
	r.topic.set(func(t *topic) { t.records = append(t.records, r.script.records[len(t.records):]...) })
}

// steps does everything that can be done without time passing.
func (r *rig) steps() {
	for range 3 {
		r.StepRead(r.t.Context())
		for i := range r.Lanes() {
			for r.StepSend(r.t.Context(), i) == 0 {
			}
		}
	}
}

func (r *rig) want(state applier.State) applier.Status {
	r.t.Helper()
	s := r.Status()
	if s.State != state || (s.Why == "") != (state == applier.Running || state == applier.Starting) {
		r.t.Errorf("state %s (%s), want %s", s.State, s.Why, state)
	}
	return s
}

func pick(rng *rand.Rand, n ...int32) int32 { return n[rng.IntN(len(n))] }
