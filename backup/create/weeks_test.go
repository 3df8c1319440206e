//suite:norace
package create_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

var (
	firstSeed = flag.Uint64("weeks.seed", 1, "the first seed of TestWeeks")
	seeds     = flag.Uint64("weeks.seeds", 2, "how many seeds it runs")
)

const (
	day            = 24 * time.Hour
	stepsPerDay    = 3
	origin, copied = "s3://origin/east", "s3://mirror/east"
)

// TestWeeks checks that a time which was once restorable stays so until its window or lock ends. Each seed
// spans three simulated weeks of the real archive, retention, gc, mirror and check of keys. Its oracle does not
// use the retention rule.
func TestWeeks(t *testing.T) {
	testenv.Slow(t)
	checked, expired := 0, 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWeeks(t, seed)
				for step := range 21 * stepsPerDay {
					w.step(step)
				}
				checked, expired = checked+w.checked, expired+w.expired()
			})
		})
		if !ok {
			return
		}
	}
	if t.Logf("%d restores were planned, and %d times have expired", checked, expired); checked == 0 || expired == 0 {
		t.Error("the seeds did not put retention to the test")
	}
}

type simTable struct {
	id      int32
	index   uint64
	written hlc.Timestamp
}

func (t *simTable) name() string { return fmt.Sprintf("t%03d", t.id) }

// claim is a time that a folder has shown as restorable.
type claim struct {
	url   string
	table int32
	at    hlc.Timestamp
	until time.Time
}

type weeks struct {
	t       *testing.T
	rng     *rand.Rand
	buckets map[string]*bucket
	worker  *create.Worker
	// other shares the folder in some seeds, and keeps one backup.
	main, other create.Spec
	period      int // of main, in steps
	mirror      mirror.Spec

	tables   []*simTable
	lastID   int32
	keyFiles []string // newest first
	ring     *store.Key
	manual   []manifest.ID
	claims   []claim
	checked  int
	history  []string
}

func got[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newWeeks(t *testing.T, seed uint64) *weeks {
	time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)))
	w := &weeks{t: t, rng: rand.New(rand.NewPCG(seed, 1))}
	w.buckets = map[string]*bucket{origin: {files: map[string]*object{}}, copied: {files: map[string]*object{}}}
	w.main, w.period = w.promise(), []int{1, 3, 3, 9}[w.rng.IntN(4)]
	m := w.promise()
	w.mirror = mirror.Spec{From: origin, To: copied, KeepLast: m.KeepLast, KeepSeconds: m.KeepSeconds, Lock: m.Lock}
	if w.other = w.main; w.rng.IntN(2) == 0 {
		w.other = create.Spec{To: origin, Schedule: "other", KeepLast: 1}
	}
	w.worker = &create.Worker{
		Schedules: func() (_, _ []create.Spec) { return []create.Spec{w.main, w.other}, nil },
		Incarnations: func() (map[int32]archive.Incarnation, error) {
			known := map[int32]archive.Incarnation{}
			for _, table := range w.tables {
				known[table.id] = archive.Incarnation{}
			}
			return known, nil
		},
	}
	w.say("%+v every %d steps; mirror %+v", w.main.Promise(), w.period, m.Promise())
	got(store.Create(t.Context(), w.buckets[origin], backuptest.Owner))
	w.rotateKey()
	w.addTable(w.main)
	return w
}

func (w *weeks) promise() create.Spec {
	days := func() int64 { return int64(1+w.rng.IntN(8)) * int64(day.Seconds()) }
	spec := create.Spec{To: origin, All: true, Schedule: "main", KeepLast: w.rng.IntN(3)}
	if spec.KeepLast == 0 || w.rng.IntN(3) == 0 {
		spec.KeepSeconds = days()
	}
	if spec.KeepSeconds == 0 || w.rng.IntN(3) == 0 {
		spec.Lock = store.LockPeriod(days())
	}
	return spec
}

func (w *weeks) say(format string, args ...any) {
	w.history = append(w.history, time.Now().UTC().Format(time.DateTime)+" "+fmt.Sprintf(format, args...))
}

func (w *weeks) open(_ context.Context, url string) (blob.Store, error) { return w.buckets[url], nil }

func (w *weeks) folder(url string) *store.Store {
	return got(store.Open(w.t.Context(), w.buckets[url])).WithKey(w.ring)
}

func (w *weeks) step(n int) {
	time.Sleep(day / stepsPerDay)
	w.write()
	w.runMirror()
	w.noteClaims()
	w.operate()
	if w.other.Schedule != w.main.Schedule {
		w.backUp(w.other, w.tables)
	}
	if tables := w.tables; (n+1)%w.period == 0 && w.rng.IntN(8) > 0 {
		if len(tables) > 1 && w.rng.IntN(3) == 0 {
			tables = tables[1:] // the first has no leader
		}
		w.backUp(w.main, tables)
	}
	w.destroyUnusedKeys()
	w.check()
}

func (w *weeks) operate() {
	ctx, i := w.t.Context(), w.rng.IntN(len(w.tables))
	first := []create.Spec{w.main, w.other}[w.rng.IntN(2)]
	switch w.rng.IntN(16) {
	case 0:
		w.addTable(first)
	case 1:
		if len(w.tables) > 1 {
			w.say("drop %s", w.tables[i].name())
			w.tables = slices.Delete(w.tables, i, i+1)
		}
	case 2, 3:
		w.say("gap in %s", w.tables[i].name())
		w.tables[i].index++
		if first.First = true; w.rng.IntN(2) == 0 {
			w.backUp(first, w.tables[i:i+1])
		}
	case 4:
		w.manual = append(w.manual, w.backUp(create.Spec{To: origin}, w.tables))
	case 5, 6:
		w.rotateKey()
	case 7, 8, 9:
		url := []string{origin, copied}[w.rng.IntN(2)]
		w.say("release the log of manual backups, and gc %s", url)
		s := w.folder(url)
		for _, id := range w.manual {
			testenv.Must(w.t, s.ReleaseLog(ctx, id))
		}
		if log, objects := got(archive.Retire(ctx, s, false)), got(s.Sweep(ctx, false)); log.Orphans > 0 || objects.Orphans > 0 {
			w.t.Fatalf("%s\nthere are orphans: %+v, %+v", strings.Join(w.history, "\n"), log, objects)
		}
	}
}

func (w *weeks) addTable(spec create.Spec) {
	w.lastID++
	w.tables, spec.First = append(w.tables, &simTable{id: w.lastID, index: 1}), true
	w.backUp(spec, w.tables[len(w.tables)-1:])
}

// write archives an entry of each table.
func (w *weeks) write() {
	ctx, stop := context.WithCancel(w.t.Context())
	a, done := archive.New(archive.Options{Open: w.open, Key: w.ring, Node: 1}), make(chan error)
	go func() { done <- a.Run(ctx) }()
	config := got(json.Marshal(archive.Config{To: origin, Owner: backuptest.Owner, Lock: w.main.Lock}))
	for _, t := range w.tables {
		t.index, t.written = t.index+1, hlc.Of(time.Now())
		var b mutation.Builder
		b.Add(&mutation.Batch{TS: t.written, Mutations: []mutation.Mutation{{
			Op: mutation.OpPut, Key: keys.Encode([]byte("k"), nil), Timetag: hlc.NewTimetag(t.written, 1, false),
		}}})
		r := stream.Record{Body: b.Seal(mutation.KindData, 1, t.written, 0), Header: stream.Header{
			Kind: stream.KindEntry, Last: true, Source: stream.Source{Cluster: 1, Table: t.id, Partitions: 1},
			Position: stream.Position{Generation: 1, Epoch: 1, Index: t.index}, Prev: stream.Position{Generation: 1, Epoch: 1, Index: t.index - 1},
		}}
		answer := make(chan error, 1)
		got(a.Open(stream.Wanted{Config: config}, r.Source)).Sink.Publish([]stream.Record{r}, func(err error) { answer <- err })
		testenv.Must(w.t, <-answer)
	}
	stop()
	<-done
}

// backUp stores a backup of some tables, and applies the retention.
func (w *weeks) backUp(spec create.Spec, tables []*simTable) manifest.ID {
	time.Sleep(time.Minute)
	ctx, s, now := w.t.Context(), w.folder(origin), time.Now()
	m := &manifest.Manifest{
		ID: manifest.NewID(now.UnixMicro()), Cluster: backuptest.Owner, CutMicros: now.UnixMicro(), CompletedUnixMs: now.UnixMilli(), Schedule: spec.Schedule,
	}
	if spec.First {
		m.Schedule += retention.ExtraSuffix
	}
	testenv.Must(w.t, s.Pin(ctx, "job", "a test"))
	writer, leftOut := got(s.Writer(ctx, "job")), map[string]string{}
	for _, t := range w.tables {
		if !slices.Contains(tables, t) {
			leftOut[t.name()] = "no leader"
			continue
		}
		rows := fmt.Append(nil, t.id, t.index/5) // so that backups share objects
		f, _, err := writer.Content(ctx, "000002.sst", fmt.Sprintf("%016x", xxhash.Sum64(rows)), int64(len(rows)), blob.Bytes(rows), nil)
		testenv.Must(w.t, err)
		m.Tables = append(m.Tables, manifest.Table{ID: t.id, Name: t.name(), PartitionCount: 1, ReplicaCount: 1, Partitions: []manifest.Partition{{
			Epoch: 1, RaftIndex: t.index, HLCMicros: uint64(now.UnixMicro()), Files: []manifest.File{f, {Name: "CURRENT"}, {Name: "MANIFEST-000001"}},
		}}})
	}
	m.Format = m.OldestFormat()
	testenv.Must(w.t, s.Commit(ctx, "job", m))
	testenv.Must(w.t, s.Unpin(ctx, "job"))
	w.say("backup by %q without %v%s", m.Schedule, leftOut, w.worker.Tidy(ctx, s, &spec, m.ID, leftOut))
	return m.ID
}

// runMirror lets the mirror's job catch up.
func (w *weeks) runMirror() {
	b := jobtest.NewBoard(nil, jobtest.Workers{mirror.Kind: &mirror.Worker{
		OpenOrigin: w.open, Create: w.open, Reopen: w.open, Key: w.ring, Backups: w.worker, Logger: slog.New(slog.DiscardHandler),
		Self:   func() (manifest.Cluster, error) { return backuptest.Owner, nil },
		Writer: func(_, _, _ string) string { return "" },
		Stored: func(context.Context, string, string) error { return nil },
	}})
	defer b.Resign()
	b.Submit(w.t, "m", mirror.Kind, w.mirror)
	for range 8 {
		b.Step(time.Now())
		time.Sleep(time.Second)
	}
	if j := got(b.Get("m")); j.State != mirror.Running {
		w.t.Fatalf("%+v", j)
	}
}

func (w *weeks) rotateKey() {
	file := filepath.Join(w.t.TempDir(), "key")
	testenv.Must(w.t, os.WriteFile(file, []byte(store.NewKeyText()), 0o600))
	w.keyFiles = slices.Insert(w.keyFiles, 0, file)
	w.ring = got(store.ReadKeyRing(file, w.keyFiles[1:]...))
}

func (w *weeks) destroyUnusedKeys() {
	needed := map[string]bool{w.ring.ID(): true}
	for url := range w.buckets {
		for id := range got(got(archive.NewPlanner(w.t.Context(), w.folder(url))).Keys(w.t.Context())) {
			needed[id] = true
		}
	}
	w.keyFiles = slices.DeleteFunc(w.keyFiles, func(file string) bool { return !needed[got(store.ReadKey(file)).ID()] })
	w.ring = got(store.ReadKeyRing(w.keyFiles[0], w.keyFiles[1:]...))
}

// refusals returns a function that says why a restore would fail now.
func (w *weeks) refusals() func(claim) error {
	ctx, planners := w.t.Context(), map[string]*archive.Planner{}
	for url := range w.buckets {
		planners[url] = got(archive.NewPlanner(ctx, w.folder(url)))
	}
	hasKey := w.folder(origin).HasKey
	return func(c claim) error {
		return got(planners[c.url].Plan(ctx, archive.Query{Table: c.table, At: c.at, Exact: true, HasKey: hasKey})).Refusal
	}
}

func (w *weeks) noteClaims() {
	refusal := w.refusals()
	seconds := map[string]int64{origin: max(w.main.KeepSeconds, int64(w.main.Lock)), copied: max(w.mirror.KeepSeconds, int64(w.mirror.Lock))}
	for _, url := range []string{origin, copied} {
		for _, t := range w.tables {
			c := claim{url, t.id, t.written, t.written.Time().Add(time.Duration(seconds[url]) * time.Second)}
			if refusal(c) == nil {
				w.claims = append(w.claims, c)
			}
		}
	}
}

// check asks for each claim shortly before it ends, because nothing that was deleted comes back.
func (w *weeks) check() {
	refusal := w.refusals()
	for _, c := range w.claims {
		if left := time.Until(c.until); left >= 0 && left < day/2 {
			if w.checked++; refusal(c) != nil {
				w.t.Fatalf("%s\n%s promised table %d at %s until %s: %v", strings.Join(w.history, "\n"), c.url, c.table, c.at, c.until, refusal(c))
			}
		}
	}
	ids := got(w.folder(origin).Backups(w.t.Context()))
	if slices.ContainsFunc(w.manual, func(id manifest.ID) bool { return !slices.Contains(ids, id) }) {
		w.t.Fatalf("the manual backups %v are not all in %v", w.manual, ids)
	}
}

func (w *weeks) expired() int {
	refusal := w.refusals()
	return len(slices.DeleteFunc(w.claims, func(c claim) bool { return refusal(c) == nil }))
}
