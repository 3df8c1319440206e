package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

// fixture is a folder with a backup of a table, and its archive.
type fixture struct {
	t     testing.TB
	dir   string
	files blob.Store
	store *store.Store
	base  *manifest.Manifest
	cut   hlc.Timestamp
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, dir: t.TempDir()}
	var err error
	f.files, err = local.Open(f.dir)
	must(t, err)
	t.Cleanup(func() { _ = f.files.Close() })
	f.store, err = store.Create(t.Context(), f.files, backuptest.Owner)
	must(t, err)
	f.backup()
	return f
}

// backup makes one whose partitions stand at entry 7.
func (f *fixture) backup() {
	f.base = backuptest.Make(f.t, f.store, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 10, 10)})
	f.cut = hlc.Timestamp(f.base.CutMicros)
}

func users(m *manifest.Manifest) *manifest.Table { return m.Table("users") }

// record is that of one entry, which is stamped index seconds after the cut.
func (f *fixture) record(prev, index uint64) stream.Record {
	at := f.stamp(index)
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: at, Mutations: []mutation.Mutation{{
		Op: mutation.OpPut, Key: keys.Encode(fmt.Appendf(nil, "new%d", index), nil), Timetag: hlc.NewTimetag(at, 1, false), Value: []byte("v"),
	}}})
	return stream.Record{Header: stream.Header{
		Kind: stream.KindEntry, Last: true, Source: stream.Source{Cluster: 1, Table: 1, Partitions: 1},
		Position: stream.Position{Generation: 1, Epoch: 1, Index: index}, Prev: stream.Position{Generation: 1, Epoch: 1, Index: prev},
	}, Body: b.Seal(mutation.KindData, 1, at, 0)}
}

func (f *fixture) stamp(index uint64) hlc.Timestamp { return f.cut + hlc.Timestamp(index)*1e6 }

// segment stores one with these records, as a node does.
func (f *fixture) segment(records ...stream.Record) string {
	g := new(growing)
	for i := range records {
		if follows, err := g.add(&records[i]); err != nil || !follows {
			f.t.Fatal(follows, err)
		}
	}
	data, made, err := encode(f.store, 1, 1, []*growing{g}, true)
	must(f.t, err)
	_, err = f.files.Create(f.t.Context(), made.name, data.content())
	must(f.t, err)
	return made.name
}

// written stores a segment, and returns its file as well.
func (f *fixture) written(records ...stream.Record) (name, path string, content []byte) {
	name = f.segment(records...)
	path = filepath.Join(f.dir, filepath.FromSlash(name))
	content, err := os.ReadFile(path)
	must(f.t, err)
	return name, path, content
}

func (f *fixture) locate(at hlc.Timestamp) error {
	_, _, err := Locate(f.t.Context(), f.store, users, at, true)
	return err
}

// What can't be brought back is refused, with what is missing and what can.
func TestMomentsOutsideAreNamed(t *testing.T) {
	f := newFixture(t)
	f.segment(f.record(7, 8), f.record(8, 9))
	f.segment(f.record(8, 9), f.record(9, 11)) // sent twice
	f.segment(f.record(12, 13), f.record(13, 14))
	for _, index := range []uint64{8, 9, 10, 11} {
		must(t, f.locate(f.stamp(index)))
	}
	wants := func(at hlc.Timestamp, parts ...string) {
		t.Helper()
		err := f.locate(at)
		if !errors.Is(err, ErrOutside) {
			t.Fatalf("%s: %v", at, err)
		}
		for _, part := range parts {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %v\nwant %s", at, err, part)
			}
		}
	}
	wants(f.stamp(12), fmt.Sprintf("lacks the writes of partition 0 between %s and %s", f.stamp(11), f.stamp(13)), "up to "+f.stamp(11).String())
	wants(f.cut-1, "before the table's oldest backup", string(f.base.ID))
	must(t, os.RemoveAll(filepath.Join(f.dir, Folder)))
	wants(f.stamp(12), "has no log archive of the table", "--backup "+string(f.base.ID))
	f.segment(f.record(7, 8))
	wants(f.stamp(9), "ends at "+f.stamp(8).String(), "--at "+f.stamp(8).String(), "--exact "+f.stamp(8).String())
}

// Where the newest backup before a moment is damaged, an older one leads there with more of the log.
func TestLocateBehindADamagedBackup(t *testing.T) {
	f := newFixture(t)
	f.segment(f.record(7, 8), f.record(8, 3600))
	at, good := f.stamp(3600), f.base.ID
	f.backup()
	damaged := f.base.ID
	must(t, os.WriteFile(filepath.Join(f.dir, "backups", string(damaged)+".json"), []byte("{}"), 0o644))
	m, _, err := Locate(t.Context(), f.store, users, at, true)
	if err != nil || m.ID != good {
		t.Errorf("%+v, %v, want backup %s", m, err, good)
	}
	must(t, f.store.Remove(t.Context(), good))
	if _, _, err := Locate(t.Context(), f.store, users, at, true); !errors.Is(err, manifest.ErrInvalid) || !strings.Contains(err.Error(), string(damaged)) {
		t.Errorf("with no other backup: %v", err)
	}
}

// opened counts how often each file is read.
type opened struct {
	blob.Store
	mu    sync.Mutex // guards times
	times map[string]int
}

func (o *opened) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	o.mu.Lock()
	o.times[name]++
	o.mu.Unlock()
	return o.Store.Open(ctx, name, offset, bytes)
}

// Several partitions that are looked for side by side read each index once.
func TestIndexesAreReadOnce(t *testing.T) {
	f := newFixture(t)
	first, second := f.segment(f.record(7, 8)), f.segment(f.record(8, 9))
	files := &opened{Store: f.files, times: map[string]int{}}
	s, err := store.Open(t.Context(), files)
	must(t, err)
	var shared Indexes
	g, ctx := errgroup.WithContext(t.Context())
	for range 4 {
		g.Go(func() error {
			h, err := shared.Find(ctx, s, users(f.base).ID, users(f.base).Sources(0, 1), Moment{At: f.stamp(9)})
			if err == nil && len(h.parts[0]) != 2 {
				err = fmt.Errorf("%d pieces lead to the moment, want 2", len(h.parts[0]))
			}
			return err
		})
	}
	must(t, g.Wait())
	if files.times[first] != 1 || files.times[second] != 1 {
		t.Errorf("the segments were read %v times", files.times)
	}
}

// An index that anybody may have written is refused, and takes no process down.
func TestHostileIndex(t *testing.T) {
	f := newFixture(t)
	name, path, good := f.written(f.record(7, 8), f.record(8, 9))
	end := len(good) - trailerBytes
	begin := end - int(binary.BigEndian.Uint32(good[end:]))
	for old, bad := range map[string]string{
		`"bytes":`:      `"bytes":9223372036854775807,"was":`,
		`"offset":`:     `"offset":9223372036854775807,"was":`,
		`"partition":`:  `"partition":-1,"was":`,
		`"partitions":`: `"partitions":2147483647,"was":`,
	} {
		raw := bytes.Replace(good[begin:end], []byte(old), []byte(bad), 1)
		segment := append(bytes.Clone(good[:begin]), raw...)
		segment = append(segment, trailer(raw)...)
		must(t, os.WriteFile(path, segment, 0o644))
		if _, err := readIndex(t.Context(), f.store, name, int64(len(segment))); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// Every change of a byte of a segment is found.
func TestDamageIsFound(t *testing.T) {
	f := newFixture(t)
	name, path, good := f.written(f.record(7, 8), f.record(8, 9))
	read := func() error {
		ix, err := readIndex(t.Context(), f.store, name, int64(len(good)))
		if err != nil {
			return err
		}
		_, err = readRun(t.Context(), f.store, name, ix.KeyID, &ix.Runs[0])
		return err
	}
	must(t, read())
	for i := headerBytes; i < len(good); i++ {
		bad := append([]byte(nil), good...)
		bad[i] ^= 4
		must(t, os.WriteFile(path, bad, 0o644))
		if err := read(); !errors.Is(err, ErrDamaged) {
			t.Fatalf("byte %d of %d: %v", i, len(good), err)
		}
	}
}

// Publishers that can't go on do not wait for a segment to fill, and what was not written is given back at the end.
func TestSinkAnswers(t *testing.T) {
	f := newFixture(t)
	a := New(Options{Every: time.Hour, Open: func(context.Context, string) (blob.Store, error) { return local.Open(f.dir) }})
	feed, err := a.Open(stream.Wanted{Config: []byte(`{"owner":{"uuid":"` + backuptest.Owner.UUID + `","id":1,"name":"east"}}`)}, f.record(7, 8).Source)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	answers := make(chan error, 3)
	answer := func(err error) { answers <- err }
	feed.Sink.Publish([]stream.Record{f.record(7, 8)}, answer)
	feed.Sink.(stream.Flusher).Flush()
	must(t, <-answers)
	must(t, f.locate(f.stamp(8)))
	feed.Sink.Publish([]stream.Record{f.record(8, 9)}, answer)
	feed.Sink.Reset()
	if err := <-answers; err == nil {
		t.Error("what was reset is confirmed")
	}
	stop()
	<-ended
	if err := f.locate(f.stamp(9)); !errors.Is(err, ErrOutside) {
		t.Errorf("what was reset is there: %v", err)
	}
}

// A load whose files are gone holds up its table only until its stream begins anew: then nobody asks for it any more.
func TestLostLoadIsLeftOut(t *testing.T) {
	f := newFixture(t)
	a := New(Options{
		Every: time.Hour, Open: func(context.Context, string) (blob.Store, error) { return local.Open(f.dir) },
		File: func(context.Context, int32, int32, string, stream.LoadedFile) (io.ReadCloser, error) {
			return nil, errors.New("no other member has it")
		},
	})
	wanted := stream.Wanted{Config: []byte(`{"owner":{"uuid":"` + backuptest.Owner.UUID + `","id":1,"name":"east"}}`)}
	load := f.record(7, 8)
	load.Kind, load.Source.Partition = stream.KindLoad, 1
	var err error
	load.Body, err = json.Marshal(stream.Load{ID: "l", Timetag: 1, At: f.stamp(8), Files: []stream.LoadedFile{{XXH64: "0123456789abcdef", Bytes: 1}}})
	must(t, err)
	lost, err := a.Open(wanted, load.Source)
	must(t, err)
	other, err := a.Open(wanted, f.record(7, 8).Source)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	defer func() { stop(); <-ended }()
	answers, others := make(chan error, 1), make(chan error, 1)
	lost.Sink.Publish([]stream.Record{load}, func(err error) { answers <- err })
	other.Sink.Publish([]stream.Record{f.record(7, 8)}, func(err error) { others <- err })
	other.Sink.(stream.Flusher).Flush()
	for err = nil; err == nil; _, err = lost.Sink.Err() {
		time.Sleep(time.Millisecond)
	}
	lost.Sink.Reset()
	if err := <-answers; err == nil {
		t.Error("what was lost is confirmed")
	}
	must(t, <-others)
	must(t, f.locate(f.stamp(8)))
	if pins, err := f.store.Pins(t.Context()); err != nil || len(pins) > 0 {
		t.Errorf("pins are left: %v %v", pins, err)
	}
}

// The folder of another cluster is not written to.
func TestForeignFolder(t *testing.T) {
	f := newFixture(t)
	a := New(Options{Every: time.Millisecond, Open: func(context.Context, string) (blob.Store, error) { return local.Open(f.dir) }})
	feed, err := a.Open(stream.Wanted{Config: []byte(`{"owner":{"uuid":"00000000-0000-4000-8000-000000000002","id":2,"name":"west"}}`)}, f.record(7, 8).Source)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	answers := make(chan error, 1)
	feed.Sink.Publish([]stream.Record{f.record(7, 8)}, func(err error) { answers <- err })
	for {
		if _, err := feed.Sink.Err(); errors.Is(err, store.ErrForeign) {
			break
		}
		time.Sleep(time.Millisecond)
	}
	stop()
	<-ended
	if err := <-answers; err == nil {
		t.Error("it was confirmed")
	}
}

// Runs are encrypted with the key of backups, and can't be read without it.
func TestEncryptedSegments(t *testing.T) {
	f := newFixture(t)
	path := testenv.TempFile(t, "key", store.NewKeyText())
	key, err := store.ReadKey(path)
	must(t, err)
	open := f.store
	f.store = open.WithKey(key)
	name := f.segment(f.record(7, 8))
	data, err := os.ReadFile(filepath.Join(f.dir, filepath.FromSlash(name)))
	must(t, err)
	if strings.Contains(string(data), "new8") {
		t.Error("a row stands there in the clear")
	}
	ix, err := readIndex(t.Context(), f.store, name, int64(len(data)))
	must(t, err)
	if records, err := readRun(t.Context(), f.store, name, ix.KeyID, &ix.Runs[0]); err != nil || len(records) != 1 {
		t.Errorf("%d records: %v", len(records), err)
	}
	if _, err := readRun(t.Context(), open, name, ix.KeyID, &ix.Runs[0]); !errors.Is(err, store.ErrNoKey) {
		t.Errorf("without the key: %v", err)
	}
}

// What is older than the oldest backup of its table goes, and what any kept moment needs stays.
func TestRetire(t *testing.T) {
	f := newFixture(t)
	const hours = 3600
	f.cut -= 10 * hours * 1e6
	old, young := f.segment(f.record(7, 8)), f.segment(f.record(8, 10*hours+1))
	there := func(name string) bool {
		_, err := f.files.Stat(t.Context(), name)
		return err == nil
	}
	must(t, f.store.Pin(t.Context(), "p", "a test"))
	for i, index := range []uint64{8, 10*hours + 1} {
		l := &loadedAt{Load: stream.Load{At: f.stamp(index)}, place: place{Epoch: 1, Index: index}}
		must(t, f.store.Keep(t.Context(), "p", l.kept(1), &manifest.Kept{}))
		defer func() {
			if _, err := f.store.Kept(t.Context(), l.kept(1)); (err == nil) != (i == 1) {
				t.Errorf("the files of load %d are kept: %v", i, err)
			}
		}()
	}
	must(t, f.store.Unpin(t.Context(), "p"))
	if r, err := Retire(t.Context(), f.store, false); err != nil || r.Segments+r.Loads != 0 || r.Orphans != 1 {
		t.Errorf("without a record: %+v, %v", r, err)
	}
	f.put(fmt.Sprintf("removed/log-%d-%d", f.cut, f.stamp(2*hours)), "")
	for _, dryRun := range []bool{true, false} {
		r, err := Retire(t.Context(), f.store, dryRun)
		if err != nil || r.Segments != 1 || r.Loads != 1 || there(old) != dryRun || !there(young) {
			t.Errorf("dry run %v: %+v, %v; the old one is there: %v, the young one: %v", dryRun, r, err, there(old), there(young))
		}
	}
	if spans, err := f.store.RemovedLog(t.Context()); err != nil || len(spans) > 0 {
		t.Errorf("the record is still there: %v, %v", spans, err)
	}
	// Without a backup what one needs stays that is being made.
	must(t, f.store.Remove(t.Context(), f.base.ID))
	if r, err := Retire(t.Context(), f.store, false); err != nil || r.Segments != 0 {
		t.Errorf("%+v, %v", r, err)
	}
}

// A backup whose manifest cannot be read may be the oldest of any table.
func TestRetireBehindADamagedManifest(t *testing.T) {
	f := newFixture(t)
	const hours = 3600
	f.cut -= 10 * hours * 1e6
	f.segment(f.record(7, 8))
	needed := f.segment(f.record(8, 6*hours))
	id := manifest.NewID(f.stamp(5 * hours).Time().UnixMicro())
	_, err := f.files.Create(t.Context(), "backups/"+string(id)+".json", blob.Bytes([]byte("{}")))
	must(t, err)
	if r, err := Retire(t.Context(), f.store.WithOrphans(), false); err != nil || r.Segments != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	_, err = f.files.Stat(t.Context(), needed)
	must(t, err)
}

// cutRecord is that of a barrier, or of a release.
func (f *fixture) cutRecord(index uint64, c stream.Cut) stream.Record {
	raw, err := json.Marshal(c)
	must(f.t, err)
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: f.stamp(index), Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Key: keys.Own(stream.CutRecord), Value: raw}}})
	r := f.record(index-1, index)
	r.Kind, r.Body = stream.KindCut, b.Seal(mutation.KindData, 1, f.stamp(index), 0)
	return r
}

// The newest cut that has counted up to a time is taken, and never one of which only barriers are known.
func TestOnlyCutsThatCounted(t *testing.T) {
	f := newFixture(t)
	barrier := func(id string) stream.Cut { return stream.Cut{ID: id} }
	release := func(id string, counted bool) stream.Cut { return stream.Cut{ID: id, Released: true, Counted: counted} }
	f.segment(f.record(7, 8), f.cutRecord(9, barrier("good")), f.cutRecord(10, release("good", true)), f.record(10, 11))
	f.segment(f.cutRecord(12, barrier("failed")), f.cutRecord(13, release("failed", false)))
	f.segment(f.cutRecord(14, barrier("forgotten")), f.record(14, 15), f.cutRecord(16, barrier("late")))
	f.segment(f.cutRecord(17, release("late", true)), f.record(17, 18))
	f.segment(f.record(18, 90))
	for index, want := range map[uint64]string{8: "", 9: "good", 10: "good", 13: "good", 15: "good", 16: "late", 18: "late"} {
		_, m, err := Locate(t.Context(), f.store, users, f.stamp(index), false)
		must(t, err)
		got := ""
		if m != nil {
			got = m.Cut
		}
		if got != want {
			t.Errorf("second %d: cut %q, want %q", index, got, want)
		}
	}
	_, m, err := Locate(t.Context(), f.store, users, f.stamp(9), false)
	must(t, err)
	h, err := Find(t.Context(), f.store, 1, users(f.base).Sources(0, 1), *m)
	must(t, err)
	if rows := f.replay(h); rows["new8"] != 1 || rows["new11"] != 0 || len(rows) != 4+1 { // hash keys of the backup, and one
		t.Errorf("%v", rows)
	}
	if _, _, err := Locate(t.Context(), f.store, users, f.stamp(89), false); !errors.Is(err, ErrOutside) || !strings.Contains(err.Error(), "has no consistent cut of the table") {
		t.Errorf("a minute behind the last cut: %v", err)
	}
}

// A forced recovery archives the unflushed end of the log again, under a new epoch. The copies of
// barriers are behind the gap, and must not stand for the originals.
func TestCutsThatARecoveryArchivedAgain(t *testing.T) {
	f := newFixture(t)
	records := []stream.Record{
		f.record(7, 8), f.cutRecord(9, stream.Cut{ID: "twice"}),
		f.cutRecord(10, stream.Cut{ID: "twice", Released: true, Counted: true}), f.record(10, 11),
	}
	f.segment(records...)
	records = append(records, f.record(11, 20))
	for i := range records {
		records[i].Epoch, records[i].Prev.Epoch = 2, 2
	}
	f.segment(records[:2]...)
	f.segment(records[1:]...)
	for range 20 { // indexes are read in any order
		_, m, err := Locate(t.Context(), f.store, users, f.stamp(11), false)
		must(t, err)
		if m == nil || m.Cut != "twice" {
			t.Fatalf("moment %+v, want the cut", m)
		}
		_, err = Find(t.Context(), f.store, 1, users(f.base).Sources(0, 1), *m)
		must(t, err)
	}
	if err := f.locate(f.stamp(20)); err == nil || !strings.Contains(err.Error(), "after "+f.stamp(11).String()+", because it was recovered") {
		t.Errorf("behind the gap: %v", err)
	}
}

// replay returns the hash keys of what comes out.
func (f *fixture) replay(h *History) map[string]int {
	f.t.Helper()
	base, to := filepath.Join(f.t.TempDir(), "base"), filepath.Join(f.t.TempDir(), "to")
	must(f.t, f.store.Fetch(f.t.Context(), users(f.base).Partitions[0].Files, base, store.FetchOptions{}))
	must(f.t, h.Replay(f.t.Context(), engine.OSFS, base, to, 0, ReplayOptions{}))
	open, err := rows.Open(to)
	must(f.t, err)
	defer open.Close()
	found := map[string]int{}
	for row, err := range open.Rows(f.t.Context(), rows.Range{AtSeconds: keys.ExpiryNow(time.Now())}) {
		must(f.t, err)
		hashKey, _, err := keys.Split(row.Key)
		must(f.t, err)
		found[string(hashKey)]++
	}
	return found
}

// Many small segments become a large one, whatever was stored twice or is missing between them, and a restore that had begun before goes on.
func TestMerge(t *testing.T) {
	f := newFixture(t)
	const last = 60
	if end := f.cut.Time().Truncate(time.Hour).Add(time.Hour); end.Before(f.stamp(last + 1).Time()) { // few segments of another hour would stay
		f.cut = hlc.Of(end)
	}
	for i := uint64(8); i <= last; i++ {
		switch {
		case i == 30: // is not there
		case i%10 == 0:
			f.segment(f.record(i-1, i), f.record(i, i+1)) // the second one comes again
		case i%10 == 5:
			f.segment(f.cutRecord(i, stream.Cut{ID: fmt.Sprint("c", i)}))
		default:
			f.segment(f.record(i-1, i))
		}
	}
	find := func(index uint64) (*History, error) {
		return Find(t.Context(), f.store, 1, users(f.base).Sources(0, 1), Moment{At: f.stamp(index)})
	}
	before, err := find(29)
	must(t, err)
	_, gapBefore := find(40)
	want := f.replay(before)
	if done, err := Merge(t.Context(), f.store, 1, time.Now()); err != nil || done != (Merged{}) {
		t.Errorf("merged at once: %+v, %v", done, err)
	}
	later := time.Now().Add(3 * time.Hour)
	done, err := Merge(t.Context(), f.store, 1, later)
	must(t, err)
	segments := 0
	for _, err := range f.files.List(t.Context(), Folder) {
		must(t, err)
		segments++
	}
	if want := (Merged{Segments: last - 8, Into: 1}); done != want || segments != 1 {
		t.Errorf("%+v, and there are %d", done, segments)
	}
	if again, err := Merge(t.Context(), f.store, 1, later); err != nil || again != (Merged{}) {
		t.Errorf("merged again: %+v, %v", again, err)
	}
	after, err := find(29)
	must(t, err)
	if got := f.replay(after); !maps.Equal(got, want) || len(got) != 4+20 {
		t.Errorf("%d rows out of the merged segment, %d before", len(got), len(want))
	}
	if got := f.replay(before); !maps.Equal(got, want) {
		t.Errorf("%d rows by a restore that had looked before, %d before", len(got), len(want))
	}
	if _, gap := find(40); gap == nil || gap.Error() != gapBefore.Error() {
		t.Errorf("the gap was %v, and is %v", gapBefore, gap)
	}
}
