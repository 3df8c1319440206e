package spark_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	restores "github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const (
	historyPartitions = 4
	historyEntries    = 600 // of each partition, a second apart
	// Each partition has the barrier of a cut so often, a second after the partition before it. Every other cut fails.
	historyCutEvery = 20
	historyCuts     = 20 // later there are none
	// In this second each partition takes a bulk load in. It has begun before the backup.
	historyLoad = 107
)

// historyLoadTag is the timetag of all rows of the load.
func historyLoadTag(since hlc.Timestamp) hlc.Timetag { return hlc.NewTimetag(since-5e6, 1, false) }

// touchedRow was deleted between the start of the load and the backup, and the load has it.
func touchedRow(n int) string { return string(keys.Encode(fmt.Appendf(nil, "touched%d", n), nil)) }

const touchedRows = 20

// makeHistory makes a backup, and an archive of what was written to its table afterwards. It returns the table at some moments, as a restore brings it
// back; that is held against what the writers know.
func makeHistory(t *testing.T, dir string, key *store.Key) (moments []backupOf) {
	t.Helper()
	plain, err := store.Create(t.Context(), open(t, "file://"+dir), backuptest.Owner)
	must(t, err)
	touched := table{}
	for n := range touchedRows {
		touched[touchedRow(n)] = mutation.Value{Timetag: hlc.NewTimetag(hlc.Of(time.Now()), 1, true)}
	}
	base := makeLayered(t, plain.WithKey(key), backuptest.Table{Name: "users", Partitions: historyPartitions, Rows: firstRows(), Touched: touched})
	since := hlc.Timestamp(base.CutMicros)
	seen := map[int]table{1: {}, historyEntries / 3: {}, historyEntries - 1: {}} // by the seconds since the backup
	const cut = 10
	const newestCut = historyCuts - 2             // that has not failed
	cuts := map[int]table{cut: {}, newestCut: {}} // by their numbers
	logs := make([][]stream.Record, historyPartitions)
	loaded := t.TempDir()
	for i := range logs {
		w := newWriter(int32(i))
		w.prepareLoad(t, loaded, since)
		logs[i] = w.history(since, seen, cuts)
	}
	archiveLogs(t, dir, loaded, key, logs)
	add := func(asked int, exact bool, of int, rows table) {
		now := keys.ExpiryNow(stamp(since, of).Time())
		maps.DeleteFunc(rows, func(_ string, v mutation.Value) bool { return !v.Live(now) })
		restored := restore(t, dir, plain.WithKey(key), key, stamp(since, asked), exact)
		if !maps.EqualFunc(restored, rows, func(a, b mutation.Value) bool {
			return a.ExpireTS == b.ExpireTS && a.Timetag == b.Timetag && string(a.Data) == string(b.Data)
		}) {
			t.Errorf("second %d: %d rows are restored, %d were there, or they differ", asked, len(restored), len(rows))
		}
		moments = append(moments, backupOf{
			Root: "file://" + dir, ID: stamp(since, asked).Time().Format(time.RFC3339Nano), Exact: exact, Rows: describe(restored, historyPartitions),
		})
	}
	for _, second := range slices.Sorted(maps.Keys(seen)) {
		add(second, true, second, seen[second])
	}
	last := cut*historyCutEvery + historyPartitions - 1
	add(last, false, last, cuts[cut])
	add(last+historyCutEvery+5, false, last, cuts[cut]) // the cut in between has failed
	newest := newestCut*historyCutEvery + historyPartitions - 1
	add(newest, false, newest, cuts[newestCut])
	return moments
}

// stamp is that of the entries that are written so many seconds after the backup.
func stamp(since hlc.Timestamp, second int) hlc.Timestamp {
	return since + hlc.Timestamp(second)*1e6 + 5
}

// archiveLogs has a sink write the logs of all partitions, as a node does that leads them. Another table
// has the first of those records too, so some of the log goes into shared files.
func archiveLogs(t *testing.T, dir, loaded string, key *store.Key, logs [][]stream.Record) {
	t.Helper()
	a := archive.New(archive.Options{
		Node: 1, Every: time.Hour, Key: key, MayShare: func() bool { return true },
		Open: func(context.Context, string) (blob.Store, error) { return local.Open(dir) },
		File: func(_ context.Context, _, _ int32, _ string, f stream.LoadedFile) (io.ReadCloser, error) {
			return os.Open(filepath.Join(loaded, f.XXH64))
		},
	})
	config, err := json.Marshal(archive.Config{To: dir, Owner: backuptest.Owner})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	defer func() { stop(); <-ended }()
	sinks := make([]stream.Sink, len(logs))
	for i, log := range logs {
		feed, err := a.Open(stream.Wanted{Config: config}, log[0].Source)
		must(t, err)
		sinks[i] = feed.Sink
	}
	other := logs[0][0]
	other.Table++
	feed, err := a.Open(stream.Wanted{Config: config}, other.Source)
	must(t, err)
	sinks = append(sinks, feed.Sink)
	const segments = 5
	for n := range segments {
		done := make(chan error, len(sinks))
		feed.Sink.Publish([]stream.Record{other}, func(err error) { done <- err })
		for i, log := range logs {
			// A new leader begins where the old one was confirmed: some records are there twice.
			from, to := max(0, n*len(log)/segments-10), (n+1)*len(log)/segments
			sinks[i].Publish(log[from:to], func(err error) { done <- err })
		}
		for _, sink := range sinks {
			sink.(stream.Flusher).Flush()
		}
		for range sinks {
			must(t, <-done)
		}
	}
	if shared, _ := filepath.Glob(filepath.Join(dir, "archive/shared/*/*.log")); len(shared) == 0 {
		t.Error("no file is shared")
	}
}

// writer writes to one partition, and knows what it holds.
type writer struct {
	random *rand.Rand
	source stream.Source
	names  []string // the keys that it writes
	rows   table
	// written are the timetags that a load has to be above: those of rows that are there, and of those that were deleted or had expired.
	written map[string]hlc.Timetag
	load    table // what the partition takes in
	files   []stream.LoadedFile
}

func newWriter(partition int32) *writer {
	w := &writer{
		random: rand.New(rand.NewPCG(7, uint64(partition))), rows: firstRows(),
		source: stream.Source{Cluster: 1, Table: 1, Partition: partition, Partitions: historyPartitions},
	}
	maps.DeleteFunc(w.rows, func(key string, _ mutation.Value) bool {
		return keys.PartitionOf(keys.RouteHash([]byte(key)), historyPartitions) != partition
	})
	w.names = slices.Sorted(maps.Keys(w.rows))
	w.written = map[string]hlc.Timetag{}
	return w
}

// prepareLoad makes the file that the partition takes in: of rows that are written to as well, of some that were deleted before the backup, and of new ones.
func (w *writer) prepareLoad(t *testing.T, dir string, since hlc.Timestamp) {
	w.load = table{}
	tag := historyLoadTag(since)
	add := func(key string) {
		if keys.PartitionOf(keys.RouteHash([]byte(key)), historyPartitions) == w.source.Partition {
			w.load[key] = mutation.Value{Timetag: tag, Data: []byte("loaded")}
		}
	}
	for i := 0; i < len(w.names); i += 3 {
		add(w.names[i])
	}
	for n := range touchedRows {
		add(touchedRow(n))
		w.written[touchedRow(n)] = tag + 1<<8
		add(string(keys.Encode(fmt.Appendf(nil, "loaded%d", n), nil)))
	}
	w.writeLoad(t, dir)
}

// writeLoad writes the rows of the load to a file that is named by its hash.
func (w *writer) writeLoad(t *testing.T, dir string) {
	path := filepath.Join(dir, fmt.Sprint("new", w.source.Partition))
	out, err := engine.NewTableWriter(nil, path)
	must(t, err)
	for _, key := range slices.Sorted(maps.Keys(w.load)) {
		must(t, out.Add([]byte(key), w.load[key]))
	}
	must(t, out.Close())
	data, err := os.ReadFile(path)
	must(t, err)
	sum := fmt.Sprintf("%016x", xxhash.Sum64(data))
	must(t, os.Rename(path, filepath.Join(dir, sum)))
	w.files = []stream.LoadedFile{{XXH64: sum, Bytes: int64(len(data))}}
}

// take is the ingest of the load: of each row the later one stays.
func (w *writer) take(since, at hlc.Timestamp) []byte {
	tag := historyLoadTag(since)
	for key, v := range w.load {
		if w.written[key] < tag {
			w.rows[key] = v
		}
	}
	body, _ := json.Marshal(stream.Load{ID: "l", Timetag: tag, At: at, Files: w.files}) // of texts and numbers
	return body
}

// restore brings the table back as a restore does, into another number of partitions.
func restore(t *testing.T, dir string, s *store.Store, key *store.Key, at hlc.Timestamp, exact bool) table {
	t.Helper()
	m, moment, err := archive.Locate(t.Context(), s, func(m *manifest.Manifest) *manifest.Table { return m.Table("users") }, at, exact)
	must(t, err)
	spec, err := json.Marshal(struct {
		From   string      `json:"from"`
		Backup manifest.ID `json:"backup"`
		Source string      `json:"source"`
		archive.Moment
	}{dir, m.ID, "users", *moment})
	must(t, err)
	maker := restores.Make(func(_ context.Context, url string) (blob.Store, error) { return local.Open(url) }, key, slog.New(slog.DiscardHandler))
	found := table{}
	const partitions = 3
	for i := range int32(partitions) {
		made := &stage{dir: t.TempDir()}
		order := load.Order{Load: "l", Partition: keys.PartitionID{Table: 1, Index: i}, Partitions: partitions, Spec: spec}
		_, err := maker(t.Context(), made, order, func(int64, int64) {})
		must(t, err)
		for n := range made.files {
			must(t, engine.ReadTable(nil, made.path(n), func(key []byte, v mutation.Value) error {
				v.Data = slices.Clone(v.Data)
				found[string(key)] = v
				return nil
			}))
		}
	}
	return found
}

// stage keeps the files of a restore, as a replica does.
type stage struct {
	load.Stage // for the rest, which a restore does not ask for
	dir        string
	files      int
}

func (s *stage) path(n int) string { return filepath.Join(s.dir, fmt.Sprint("made", n)) }

func (s *stage) MakeFile(_ string, write func(w *engine.TableWriter) error) (load.File, error) {
	s.files++
	w, err := engine.NewTableWriter(nil, s.path(s.files-1))
	if err != nil {
		return load.File{}, err
	}
	return load.File{XXH64: fmt.Sprint(s.files), Bytes: 1}, errors.Join(write(w), w.Close())
}
func (s *stage) Scratch(string) (engine.FS, string, error) {
	return engine.OSFS, filepath.Join(s.dir, "scratch"), nil
}
func (s *stage) SaveNotes(string, []byte) error                   { return nil }
func (s *stage) Notes(string) ([]byte, error)                     { return nil, nil }
func (s *stage) Missing(string, []load.File) ([]load.File, error) { return nil, nil }

// history is the log of the partition from entry 8 on. What the partition holds at the end of the seconds in seen, and at the barriers of cuts, is
// added there.
func (w *writer) history(since hlc.Timestamp, seen, cuts map[int]table) (records []stream.Record) {
	last := stream.Position{Generation: 1, Epoch: 1, Index: 7}
	add := func(kind stream.Kind, at stream.Position, complete bool, body []byte) {
		header := stream.Header{Version: stream.Version, Kind: kind, Last: complete, Source: w.source, Position: at, Prev: last}
		records, last = append(records, stream.Record{Header: header, Body: body}), at
	}
	for i := range historyEntries {
		at, cut := stamp(since, i), i/historyCutEvery
		next := stream.Position{Generation: 1, Epoch: last.Epoch, Index: last.Index + 1}
		phase := i % historyCutEvery
		switch {
		case i == historyEntries/2+historyCutEvery/2: // the partition was recovered
			next.Epoch++
			add(stream.KindHandOver, next, true, nil)
		case cut < historyCuts && phase == int(w.source.Partition):
			if all := cuts[cut]; all != nil {
				maps.Copy(all, w.rows)
			}
			add(stream.KindCut, next, true, cutEntry(at, stream.Cut{ID: fmt.Sprint("cut", cut), Time: at}))
		case cut < historyCuts && phase == historyPartitions:
			add(stream.KindCut, next, true, cutEntry(at, stream.Cut{ID: fmt.Sprint("cut", cut), Released: true, Counted: cut%2 == 0}))
		case i == historyLoad:
			add(stream.KindLoad, next, true, w.take(since, at))
		default:
			if w.random.IntN(10) == 0 { // a large entry comes in two parts
				add(stream.KindEntry, next, false, w.entry(at))
				next.Part++
			}
			add(stream.KindEntry, next, true, w.entry(at))
		}
		if all := seen[i]; all != nil {
			maps.Copy(all, w.rows)
		}
	}
	return records
}

func cutEntry(at hlc.Timestamp, c stream.Cut) []byte {
	raw, _ := json.Marshal(c) // of texts and numbers
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: at, Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Key: keys.Own(stream.CutRecord), Value: raw}}})
	return b.Seal(mutation.KindData, 1, at, 0)
}

// entry changes some rows: it writes and deletes them, or removes them because they have expired.
func (w *writer) entry(at hlc.Timestamp) []byte {
	kind, change := mutation.KindData, w.write
	if w.random.IntN(4) == 0 {
		kind, change = mutation.KindSweep, w.sweep
	}
	batch := mutation.Batch{TS: at}
	for _, n := range w.random.Perm(len(w.names))[:1+w.random.IntN(5)] {
		batch.Mutations = append(batch.Mutations, change(w.names[n], at))
	}
	var b mutation.Builder
	b.Add(&batch)
	return b.Seal(kind, 1, at, 0)
}

func (w *writer) write(key string, at hlc.Timestamp) mutation.Mutation {
	w.written[key] = hlc.NewTimetag(at, 1, false)
	if w.random.IntN(4) == 0 {
		delete(w.rows, key)
		return mutation.Mutation{Op: mutation.OpDelete, Key: []byte(key), Timetag: hlc.NewTimetag(at, 1, true)}
	}
	v := mutation.Value{Timetag: hlc.NewTimetag(at, 1, false), Data: fmt.Appendf(nil, "written at %d", at)}
	if w.random.IntN(4) == 0 { // some have expired at the later moments
		v.ExpireTS = keys.ExpiryNow(at.Time()) + uint32(w.random.IntN(historyEntries))
	}
	w.rows[key] = v
	return mutation.Mutation{Op: mutation.OpPut, Key: []byte(key), Timetag: v.Timetag, ExpireTS: v.ExpireTS, Value: v.Data}
}

// sweep names the row that is there, or one that was there before it was written again.
func (w *writer) sweep(key string, at hlc.Timestamp) mutation.Mutation {
	tag := w.rows[key].Timetag
	if w.random.IntN(2) == 0 {
		if old, there := w.rows[key]; there && old.Live(keys.ExpiryNow(at.Time())) { // then the load's row comes in its place
			delete(w.written, key)
		}
		delete(w.rows, key)
	} else {
		tag -= 1 << 8
	}
	return mutation.Mutation{Op: mutation.OpSweep, Key: []byte(key), Timetag: tag}
}

var must = testenv.Must
