package spark_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The table is backed up just after a split to 4 partitions. Each then logs an entry a second.
// Partition p splits in second 10+p, and again in second 30+p. The seconds in between have cuts.
const (
	splitSeconds = 80
	splitLoad    = 60 // all 16 partitions ingest a bulk load
)

var splitCuts = []int{5, 25, 50, 70}

// splitting makes the logs of that table, and remembers its rows at some seconds.
type splitting struct {
	t      *testing.T
	since  hlc.Timestamp
	loaded string // the folder with the files of the load
	seen   map[int]table
	logs   [][]stream.Record
}

// log writes that of a partition from a second on, and those of its children.
func (s *splitting) log(w *writer, last stream.Position, from int) {
	var records []stream.Record
	add := func(kind stream.Kind, body []byte) {
		at := stream.Position{Generation: 1, Epoch: 1, Index: last.Index + 1}
		header := stream.Header{Version: stream.Version, Kind: kind, Last: true, Source: w.source, Position: at, Prev: last}
		records, last = append(records, stream.Record{Header: header, Body: body}), at
	}
	for second := from; second < splitSeconds; second++ {
		at, p, count := stamp(s.since, second), int(w.source.Partition), w.source.Partitions
		switch {
		case count == 4 && second == 10+p, count == 8 && second == 30+p:
			body, _ := json.Marshal(stream.Split{Partitions: 2 * count, At: at}) // of numbers
			add(stream.KindSplit, body)
			child := w.split()
			maps.Copy(s.rowsAt(second), child.rows)
			s.log(child, stream.ChildStart(1), second+1)
		case slices.Contains(splitCuts, second):
			add(stream.KindCut, cutEntry(at, stream.Cut{ID: fmt.Sprint("cut", second), Time: at}))
		case slices.Contains(splitCuts, second-1):
			add(stream.KindCut, cutEntry(at, stream.Cut{ID: fmt.Sprint("cut", second-1), Released: true, Counted: true}))
		case second == splitLoad:
			add(stream.KindLoad, s.load(w, at))
		default:
			add(stream.KindEntry, w.entry(at))
		}
		maps.Copy(s.rowsAt(second), w.rows)
	}
	s.logs = append(s.logs, records)
}

func (s *splitting) rowsAt(second int) table {
	if s.seen[second] == nil {
		return table{}
	}
	return s.seen[second]
}

// load overwrites some rows of a partition.
func (s *splitting) load(w *writer, at hlc.Timestamp) []byte {
	tag := hlc.NewTimetag(at, 1, false)
	w.load = table{}
	for _, key := range w.names[:5] {
		w.load[key] = mutation.Value{Timetag: tag, Data: []byte("loaded")}
	}
	w.writeLoad(s.t, s.loaded)
	maps.Copy(w.rows, w.load)
	body, _ := json.Marshal(stream.Load{ID: "l", Timetag: tag, At: at, Files: w.files}) // of texts and numbers
	return body
}

// split gives half of the writer's keys to a child.
func (w *writer) split() *writer {
	source := w.source.Child()
	child := &writer{random: rand.New(rand.NewPCG(8, uint64(source.Partition))), source: source, rows: table{}, written: map[string]hlc.Timetag{}}
	w.source.Partitions = source.Partitions
	w.names = slices.DeleteFunc(w.names, func(key string) bool {
		if keys.PartitionOf(keys.RouteHash([]byte(key)), source.Partitions) != source.Partition {
			return false
		}
		child.names = append(child.names, key)
		if v, ok := w.rows[key]; ok {
			child.rows[key] = v
		}
		delete(w.rows, key)
		return true
	})
	return child
}

func newSplitting(t *testing.T, dir string) (*splitting, *store.Store, *manifest.Manifest) {
	s, err := store.Create(t.Context(), open(t, "file://"+dir), backuptest.Owner)
	must(t, err)
	base := makeLayered(t, s, backuptest.Table{Name: "users", Partitions: historyPartitions, Rows: firstRows(), JustSplit: true})
	x := &splitting{t: t, since: hlc.Timestamp(base.CutMicros), loaded: t.TempDir(), seen: map[int]table{}}
	for _, second := range append([]int{11, 34, 75}, splitCuts...) {
		x.seen[second] = table{}
	}
	for p := range int32(historyPartitions) {
		x.log(newWriter(p), stream.Position{Generation: 1, Epoch: 1, Index: 7}, 0)
	}
	return x, s, base
}

// makeSplits returns the backup, then the table at some moments, each checked against a restore.
func makeSplits(t *testing.T, dir string) []backupOf {
	t.Helper()
	x, s, base := newSplitting(t, dir)
	archiveLogs(t, dir, x.loaded, nil, x.logs)
	full, content := base.Tables[0].Digest()
	all := []backupOf{{
		Root: "file://" + dir, ID: string(base.ID), Full: full.String(), Content: content.String(), Rows: describe(firstRows(), historyPartitions),
	}}
	for _, m := range []struct {
		asked, of  int
		partitions int32
	}{{11, 11, 8}, {34, 34, 16}, {75, 75, 16}, {12, 5, 4}, {34, 25, 8}, {55, 50, 16}, {75, 70, 16}} {
		at, exact, want := stamp(x.since, m.asked), m.asked == m.of, x.seen[m.of]
		maps.DeleteFunc(want, func(_ string, v mutation.Value) bool { return !v.Live(keys.ExpiryNow(stamp(x.since, m.of).Time())) })
		got := restore(t, dir, s, nil, at, exact)
		if !maps.EqualFunc(got, want, func(a, b mutation.Value) bool { return a.Timetag == b.Timetag && string(a.Data) == string(b.Data) }) {
			t.Errorf("%+v: %d rows are restored, %d were there, or they differ", m, len(got), len(want))
		}
		_, moment, err := archive.Locate(t.Context(), s, usersOf, at, exact)
		if got := moment.PartitionsOf(&base.Tables[0]); err != nil || got != m.partitions {
			t.Errorf("%+v: %d partitions: %v", m, got, err)
		}
		all = append(all, backupOf{Root: "file://" + dir, ID: at.Time().Format(time.RFC3339Nano), Exact: exact, Rows: describe(want, historyPartitions)})
	}
	return all
}

func usersOf(m *manifest.Manifest) *manifest.Table { return m.Table("users") }

func TestRestoreAcrossSplits(t *testing.T) {
	testenv.Slow(t)
	makeSplits(t, t.TempDir())
}

func TestAChildWithoutALogIsAGap(t *testing.T) {
	dir := t.TempDir()
	x, s, _ := newSplitting(t, dir)
	archiveLogs(t, dir, x.loaded, nil, slices.DeleteFunc(x.logs, func(log []stream.Record) bool { return log[0].Partition == 13 }))
	born := stamp(x.since, 35)
	_, _, err := archive.Locate(t.Context(), s, usersOf, born, true)
	must(t, err)
	_, _, err = archive.Locate(t.Context(), s, usersOf, born+1, true)
	if !errors.Is(err, archive.ErrOutside) || !strings.Contains(err.Error(), "in partition 13") {
		t.Errorf("got %v", err)
	}
}
