package putback

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/core/client/lock"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

type fixture struct {
	*testing.T
	table *client.Table
}

func newFixture(t *testing.T) fixture {
	cluster, err := clienttest.Start(clienttest.Options{Nodes: 1})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	testenv.Must(t, cluster.CreateTable("t", 2))
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas(), Timeout: testenv.Patience})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	table, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	return fixture{t, table}
}

func (f fixture) rows(key []byte) (rows []client.Row) {
	for row, err := range f.table.Scan(f.Context(), key, client.SortKeyRange{}, client.ScanOptions{WithTTL: true}) {
		testenv.Must(f, err)
		rows = append(rows, row)
	}
	return rows
}

// remove deletes and returns the rows of a hash key.
func (f fixture) remove(key []byte) []client.Row {
	rows := f.rows(key)
	for _, row := range rows {
		testenv.Must(f, f.table.Delete(f.Context(), key, row.SortKey))
	}
	return rows
}

func (f fixture) putBack(w *Writer, rows ...client.Row) (written int64) {
	w.Table = f.table
	defer w.Close()
	for _, row := range rows {
		did, err := w.Put(f.Context(), row, 0)
		if testenv.Must(f, err); did {
			written++
		}
	}
	more, err := w.Finish(f.Context())
	testenv.Must(f, err)
	return written + more
}

// play adds numbers to a counter, resets it at each "reset", and returns its value.
func (f fixture) play(c counter.Counter, steps string) int64 {
	for step := range strings.FieldsSeq(steps) {
		if n, err := strconv.ParseInt(step, 10, 64); err == nil {
			testenv.Must(f, c.Add(f.Context(), n))
		} else {
			testenv.Must(f, c.Reset(f.Context()))
		}
	}
	n, err := c.Value(f.Context())
	testenv.Must(f, err)
	return n
}

func TestValueOfARestoredCounter(t *testing.T) {
	f := newFixture(t)
	for name, c := range map[string]struct {
		saved, current string
		want           int64
	}{
		"removed":                         {"100 -7 reset 5 -2", "", 3},
		"only the reset was rolled back":  {"100 reset", "100", 0},
		"the share was rolled back too":   {"150 reset", "100", 100},
		"the share has passed the reset":  {"150 reset", "100 70", 170},
		"reset again without a decrement": {"-9 reset -1", "4 reset 2", 1},
	} {
		key := []byte(name)
		views := counter.New(f.table, key)
		f.play(views, c.saved)
		saved := f.remove(key)
		before := f.play(views, c.current)
		planned := f.putBack(&Writer{DryRun: true}, saved...)
		if f.play(views, "") != before || f.putBack(&Writer{}, saved...) != planned || f.putBack(&Writer{}, saved...) != 0 {
			t.Errorf("%s: the dry run wrote or miscounted, or a repeat wrote", name)
		}
		if got := f.play(views, ""); got != c.want {
			t.Errorf("%s: the counter is %d, want %d", name, got, c.want)
		}
	}
}

// Any subset of a counter's rows is written over any other state (B1).
func TestEveryLaterIncrementCounts(t *testing.T) {
	f := newFixture(t)
	histories := []string{"", "100 -10", "150 -20 reset", "50 reset 70 -5", "300 -90 reset 1"}
	for i := range len(histories) * len(histories) * 8 * 2 {
		old, current, subset, overwrite := histories[i/16/len(histories)], histories[i/16%len(histories)], i/2%8, i%2 == 1
		key := fmt.Append(nil, i)
		views := counter.New(f.table, key)
		was := f.play(views, old)
		var saved []client.Row
		for j, row := range f.remove(key) {
			if subset>>j&1 == 1 {
				saved = append(saved, row)
			}
		}
		f.play(views, current)
		whole := subset == 7 && old != ""
		f.putBack(&Writer{Overwrite: overwrite, Whole: whole}, saved...)
		restored := f.play(views, "")
		if after := f.play(views, "3 -1"); after != restored+2 || whole && overwrite && restored != was {
			t.Errorf("rows %03b of %q over %q, overwrite %t: restored %d, and %d after adding 2", subset, old, current, overwrite, restored, after)
		}
	}
}

func TestCounterComesBackWithItsRowsAndExpiry(t *testing.T) {
	f, key := newFixture(t), []byte("views")
	f.play(counter.New(f.table, key).Until(time.Now().Add(time.Hour)), "5 -1 reset 2")
	f.play(counter.New(f.table, key), "reset 8")
	saved := f.remove(key)
	if n := f.putBack(&Writer{}, saved...); n != 5 || fmt.Sprint(f.rows(key)) != fmt.Sprint(saved) {
		t.Errorf("wrote %d rows: %v, want %v", n, f.rows(key), saved)
	}
}

func TestHeldLockStaysHeld(t *testing.T) {
	f, name, opts := newFixture(t), []byte("report"), lock.Options{TTL: time.Hour}
	first, err := lock.Acquire(t.Context(), f.table, name, opts)
	testenv.Must(t, err)
	testenv.Must(t, first.Release(t.Context()))
	released := f.rows(name)
	testenv.Must(t, f.table.Set(t.Context(), name, released[0].SortKey, []byte("a bad write")))
	f.putBack(&Writer{Overwrite: true}, released...)
	second, err := lock.TryAcquire(t.Context(), f.table, name, opts)
	testenv.Must(t, err)
	defer second.Release(t.Context())

	w := &Writer{Overwrite: true}
	f.putBack(w, released...)
	if _, err := lock.TryAcquire(t.Context(), f.table, name, opts); !errors.Is(err, lock.ErrHeld) || len(w.Notes()) != 1 {
		t.Errorf("B2: %v, with the notes %q", err, w.Notes())
	}
}

func TestOtherRowsAreOrdinary(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		sortKey, value string
		notes          int
	}{{"lock", `{"token":1}`, 0}, {"counter/0/+visits", "3", 0}, {"csv", "a|b|c|d|200|1", 0}, {"sights", "||||2.3461|48.8462", 1}} {
		w, row := &Writer{Overwrite: true}, client.Row{HashKey: []byte("k"), SortKey: []byte(c.sortKey), Value: []byte(c.value)}
		if n := f.putBack(w, row, row); n != 2 || len(w.Notes()) != c.notes {
			t.Errorf("%s: wrote %d rows, with the notes %q", c.sortKey, n, w.Notes())
		}
	}
}

// The condition repeats the sort key, which takes the request past the limit of 1 MiB.
func TestRowWithoutRoomForTheCondition(t *testing.T) {
	f, row := newFixture(t), client.Row{HashKey: []byte("alice"), SortKey: make([]byte, 700<<10), Value: []byte("v")}
	if got := []int64{f.putBack(&Writer{}, row), f.putBack(&Writer{}, row)}; !slices.Equal(got, []int64{1, 0}) {
		t.Errorf("two attempts wrote %d rows", got)
	}
}

// A failover has left "50 reset" in Kafka, and the failback has rolled the counter back to 100.
func TestReplayedResetSwallowsNoIncrements(t *testing.T) {
	f := newFixture(t)
	for since, want := range map[string]int64{"": 0, "10": 110, "70": 170} {
		key := []byte("views" + since)
		c, w := counter.New(f.table, key), &Writer{Table: f.table}
		f.play(c, "100 50 reset")
		unapplied := f.remove(key)
		f.play(c, "100 "+since)
		for _, row := range unapplied {
			_, err := w.Replay(t.Context(), row, time.Time{}, func([]byte) bool { return since == "" || IsReset(row.SortKey) })
			testenv.Must(t, err)
		}
		if got := f.play(c, "1"); got != want+1 {
			t.Errorf("with %q since: %d, want %d", since, got, want+1)
		}
	}
}
