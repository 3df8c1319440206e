package engine

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		// Pebble does not end the writer of the log file when a later step of its Open fails.
		goleak.IgnoreAnyFunction("github.com/cockroachdb/pebble/record.(*LogWriter).flushLoop"))
}

// nosync are the options of every write.
var nosync = pebble.NoSync

const testDir = "data/engine"

// mustOpen opens an engine that is closed at the end of the test.
func mustOpen(t testing.TB, dir string, opts Options) *Engine {
	t.Helper()
	if opts.FS == nil {
		opts.FS = vfs.NewMem()
	}
	e, err := Open(dir, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

var must = testenv.Must

func row(hashKey, sortKey string) []byte { return keys.Encode([]byte(hashKey), []byte(sortKey)) }

func value(ts hlc.Timestamp, data string) mutation.Value {
	return mutation.Value{Timetag: hlc.NewTimetag(ts, 1, false), Data: []byte(data)}
}

// at is the position of a state after index batches.
func at(index uint64) Applied {
	return Applied{Index: index, Term: 1 + index/10, HLC: hlc.Timestamp(index), MaxTimetag: hlc.NewTimetag(hlc.Timestamp(index), 1, false)}
}

// put commits one row as the batch at index.
func put(t testing.TB, e *Engine, index uint64, key []byte, v mutation.Value) {
	t.Helper()
	b := e.NewBatch()
	defer b.Close()
	b.Put(key, v)
	b.SetApplied(at(index))
	must(t, e.Commit(b))
}

// model is what an engine should hold.
type model struct {
	rows    map[string]mutation.Value
	own     map[string]string
	applied Applied
}

func newModel() *model {
	return &model{rows: map[string]mutation.Value{}, own: map[string]string{}}
}

func (m *model) clone() *model {
	return &model{rows: maps.Clone(m.rows), own: maps.Clone(m.own), applied: m.applied}
}

// mutate makes one random batch, the same in model and batch.
func (m *model) mutate(rnd *rand.Rand, b *Batch) {
	for range 1 + rnd.IntN(6) {
		key := randomKey(rnd)
		name := fmt.Sprintf("own-%d", rnd.IntN(5))
		switch rnd.IntN(10) {
		case 0:
			b.Delete(key)
			delete(m.rows, string(key))
		case 1:
			b.PutOwn(name, key)
			m.own[name] = string(key)
		case 2:
			b.DeleteOwn(name)
			delete(m.own, name)
		default:
			v := randomValue(rnd)
			b.Put(key, v)
			m.rows[string(key)] = v
		}
	}
	m.applied = at(m.applied.Index + 1)
	b.SetApplied(m.applied)
}

func randomKey(rnd *rand.Rand) []byte {
	return row(fmt.Sprintf("h%d", rnd.IntN(8)), fmt.Sprintf("s%d", rnd.IntN(8)))
}

func randomValue(rnd *rand.Rand) mutation.Value {
	size := rnd.IntN(100)
	if rnd.IntN(20) == 0 {
		size = rnd.IntN(40 << 10) // beyond half of a small memtable
	}
	return mutation.Value{
		ExpireTS: uint32(rnd.IntN(3)) * uint32(rnd.IntN(100)),
		Timetag:  hlc.NewTimetag(hlc.Timestamp(rnd.IntN(1000)), uint8(1+rnd.IntN(3)), rnd.IntN(4) == 0),
		Data:     bytes.Repeat([]byte{byte(rnd.IntN(256))}, size),
	}
}

// commit applies one random batch to both.
func (m *model) commit(t testing.TB, rnd *rand.Rand, e *Engine) {
	t.Helper()
	b := e.NewBatch()
	defer b.Close()
	m.mutate(rnd, b)
	must(t, e.Commit(b))
}

// check compares everything that the engine shows with the model.
func (m *model) check(t testing.TB, e *Engine) {
	t.Helper()
	if e.Applied() != m.applied {
		t.Fatalf("applied %+v, want %+v", e.Applied(), m.applied)
	}
	it, err := e.NewIter(IterOptions{})
	must(t, err)
	defer it.Close()
	m.checkRows(t, it)
	m.checkOwn(t, e)
	for key, want := range m.rows {
		got, found, err := e.Get([]byte(key))
		if err != nil || !found || !equal(got, want) {
			t.Fatalf("Get(%q) = %+v %v %v, want %+v", key, got, found, err, want)
		}
	}
}

// checkRows walks forwards and backwards.
func (m *model) checkRows(t testing.TB, it *Iter) {
	t.Helper()
	want := slices.Sorted(maps.Keys(m.rows))
	var got []string
	for it.First(); it.Valid(); it.Next() {
		v, err := it.Value()
		if err != nil || !equal(v, m.rows[string(it.Key())]) {
			t.Fatalf("row %q is %+v %v, want %+v", it.Key(), v, err, m.rows[string(it.Key())])
		}
		got = append(got, string(it.Key()))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("rows %q, want %q", got, want)
	}
	for it.Last(); it.Valid(); it.Prev() {
		if string(it.Key()) != want[len(want)-1] {
			t.Fatalf("backwards: %q, want %q", it.Key(), want[len(want)-1])
		}
		want = want[:len(want)-1]
	}
	if len(want) != 0 || it.Error() != nil {
		t.Fatalf("backwards: missed %q, error %v", want, it.Error())
	}
}

func (m *model) checkOwn(t testing.TB, e *Engine) {
	t.Helper()
	got := map[string]string{}
	must(t, e.OwnRange("own-", func(name string, val []byte) error {
		got[name] = string(val)
		return nil
	}))
	if !maps.Equal(got, m.own) {
		t.Fatalf("own records %q, want %q", got, m.own)
	}
	for name, want := range m.own {
		val, found, err := e.Own(name)
		if err != nil || !found || string(val) != want {
			t.Fatalf("Own(%q) = %q %v %v, want %q", name, val, found, err, want)
		}
	}
}

func equal(a, b mutation.Value) bool {
	return a.ExpireTS == b.ExpireTS && a.Timetag == b.Timetag && bytes.Equal(a.Data, b.Data)
}

// random is data that does not compress.
func random(bytes int) string {
	rnd := rand.NewChaCha8([32]byte{1})
	data := make([]byte, bytes)
	_, _ = rnd.Read(data)
	return string(data)
}

// stillWaiting fails the test if a result is there already. It takes real time: Pebble keeps channels in pools, which bubbles of fake
// time must not share.
func stillWaiting(t *testing.T, result <-chan error) {
	t.Helper()
	select {
	case err := <-result:
		t.Fatalf("did not wait, result %v", err)
	case <-time.After(20 * time.Millisecond):
	}
}

// async runs fn and hands over its result.
func async(fn func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- fn() }()
	return result
}
