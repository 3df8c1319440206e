package archive

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (f *fixture) open(context.Context, string) (blob.Store, error) { return local.Open(f.dir) }

// flip changes a byte in the first run of a segment, or changes it back.
func (f *fixture) flip(segment string) {
	path := filepath.Join(f.dir, segment)
	content, err := os.ReadFile(path)
	must(f.t, err)
	content[headerBytes+20] ^= 1
	must(f.t, os.WriteFile(path, content, 0o644))
}

func (f *fixture) verify() *LogCheck {
	f.t.Helper()
	p, err := NewPlanner(f.t.Context(), f.store)
	must(f.t, err)
	check, err := p.VerifyLog(f.t.Context(), Backup{ID: f.base.ID, Table: 1}, store.VerifyOptions{})
	must(f.t, err)
	return check
}

func TestVerifiedDamageRefusesPlansUntilItIsRepaired(t *testing.T) {
	f := newFixture(t)
	f.segment(f.record(7, 8))
	bad := f.segment(f.record(8, 9))
	f.segment(f.record(9, 10))
	f.flip(bad)
	must(t, f.plan(Query{At: Newest}).Refusal) // nothing has read it back
	if check := f.verify(); len(check.Damage) != 1 || check.Until != f.stamp(8) {
		t.Fatalf("%+v", check)
	}
	plan := f.plan(Query{At: Newest})
	if !errors.Is(plan.Refusal, ErrDamaged) || !strings.Contains(plan.Refusal.Error(), bad) || plan.Until != f.stamp(8) {
		t.Errorf("reaches %s: %v", plan.Until, plan.Refusal)
	}
	f.wantRows("before the damage", f.plan(Query{At: f.stamp(8)}), "new8")

	f.flip(bad)
	if check := f.verify(); len(check.Damage) != 0 || check.Until != f.stamp(10) {
		t.Fatalf("after the repair: %+v", check)
	}
	f.wantRows("after the repair", f.plan(Query{At: Newest}), "new8", "new9", "new10")
}

// Rot that keeps a file's size and time escapes an incremental planner, until another reader meets it.
func TestStatusLearnsWhatARestoreFinds(t *testing.T) {
	for _, part := range []string{"index", "manifest"} {
		f, status := newFixture(t), &Planner{Incremental: true}
		file := f.segment(f.record(7, 8))
		f.segment(f.record(8, 9))
		if part == "manifest" {
			file = "backups/" + string(f.base.ID) + ".json"
		}
		shown := func() error {
			must(t, status.Refresh(t.Context(), f.store))
			plan, err := status.Plan(t.Context(), Query{Table: 1, At: Newest, Exact: true})
			must(t, err)
			return plan.Refusal
		}
		must(t, shown())
		path := filepath.Join(f.dir, file)
		info, err := os.Stat(path)
		must(t, err)
		content, err := os.ReadFile(path)
		must(t, err)
		content[len(content)-30] ^= 1
		must(t, errors.Join(os.WriteFile(path, content, 0o644), os.Chtimes(path, info.ModTime(), info.ModTime())))
		must(t, shown())
		if f.plan(Query{At: Newest}).Refusal == nil || shown() == nil {
			t.Errorf("a damaged %s is not shown", part)
		}
	}
}

func TestRestoreNoticesARepair(t *testing.T) {
	f := newFixture(t)
	bad := f.segment(f.record(7, 8))
	f.flip(bad)
	f.verify()
	f.flip(bad)
	f.wantRows("without another verification", f.plan(Query{At: Newest}), "new8")
}

func TestReplayGoesAroundDamageToATwin(t *testing.T) {
	f := newFixture(t)
	merged := f.segment(f.record(7, 8), f.record(8, 9), f.record(9, 10))
	f.segment(f.record(7, 8), f.record(8, 9))
	small := f.segment(f.record(9, 10))
	f.flip(merged)
	f.wantRows("unrecorded damage", f.plan(Query{At: Newest}), "new8", "new9", "new10")
	if plan := f.plan(Query{At: Newest}); plan.Refusal != nil || slices.Contains(plan.Segments, merged) {
		t.Errorf("the next plan reads %v: %v", plan.Segments, plan.Refusal)
	}

	f.flip(small)
	h, err := Find(t.Context(), f.store, 1, users(f.base).Sources(0, 1), *f.plan(Query{At: Newest}).Moment)
	must(t, err)
	if err := f.tryReplay(h); !errors.Is(err, ErrDamaged) || !errors.Is(f.plan(Query{At: Newest}).Refusal, ErrDamaged) {
		t.Errorf("with both damaged: %v", err)
	}
}

func TestPlanGoesAroundADamagedBase(t *testing.T) {
	f := newFixture(t)
	older := f.base
	newer := backuptest.Make(t, f.store, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(2, 300, 400)})
	must(t, os.RemoveAll(filepath.Join(f.dir, "objects")))
	f.cut -= 8*1e6 - 1 // the log ends between the two backups
	f.segment(f.record(7, 8))
	if plan := f.plan(Query{At: Newest}); !errors.Is(plan.Refusal, store.ErrDamaged) {
		t.Errorf("an older state passes for the latest: %v", plan.Refusal)
	}
	f.segment(f.record(8, 3600))
	if plan := f.plan(Query{At: Newest}); plan.Refusal != nil || plan.Base.ID != older.ID || len(plan.Skipped) != 1 {
		t.Errorf("%+v", plan)
	}
	if plan := f.plan(Query{At: Newest, Backup: newer.ID}); !errors.Is(plan.Refusal, store.ErrDamaged) {
		t.Errorf("a base that was asked for is replaced: %+v", plan)
	}
}

// Right after a backup, a status shows its time as restorable while the log is still behind it.
func TestTimeOfABackupNeedsNoLog(t *testing.T) {
	f := newFixture(t)
	newer := backuptest.Make(t, f.store, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(2, 300, 400)})
	f.cut -= 8*1e6 - 1 // the log ends between the two backups
	f.segment(f.record(7, 8))
	at := hlc.Timestamp(newer.CutMicros)
	if plan := f.plan(Query{At: at, Exact: true}); plan.Refusal != nil || plan.Base.ID != newer.ID || plan.Moment != nil {
		t.Errorf("%+v", plan)
	}
}

func TestPlanNamesKeys(t *testing.T) {
	f := newFixture(t)
	path := testenv.TempFile(t, "key", store.NewKeyText())
	key, err := store.ReadKey(path)
	must(t, err)
	keyless := f.store
	f.segment(f.record(7, 8))
	f.store = f.store.WithKey(key)
	f.segment(f.record(8, 9))
	if plan := f.plan(Query{At: Newest, HasKey: f.store.HasKey}); plan.Refusal != nil || !slices.Equal(plan.Keys, []string{key.ID()}) {
		t.Errorf("with the key: %+v", plan)
	}
	plan := f.plan(Query{At: Newest, HasKey: keyless.HasKey})
	if !errors.Is(plan.Refusal, store.ErrNoKey) || !strings.Contains(plan.Refusal.Error(), key.ID()) || plan.Until != f.stamp(8) {
		t.Errorf("without it: %+v", plan)
	}
	p, err := NewPlanner(t.Context(), keyless)
	must(t, err)
	if keys, err := p.Keys(t.Context()); err != nil || len(keys) != 1 || hlc.Of(keys[key.ID()]) != f.stamp(9) {
		t.Errorf("the folder needs %v, %v", keys, err)
	}
}

func TestIncrementalPlansReadEachFileOnce(t *testing.T) {
	f := newFixture(t)
	files := &opened{Store: f.files, times: map[string]int{}}
	s, err := store.Open(t.Context(), files)
	must(t, err)
	p := &Planner{Incremental: true}
	for index := uint64(8); index < 20; index++ {
		f.segment(f.record(index-1, index))
		must(t, p.Refresh(t.Context(), s))
		plan, err := p.Plan(t.Context(), Query{Table: 1, At: Newest, Exact: true})
		if err != nil || plan.Refusal != nil || plan.Until != f.stamp(index) {
			t.Fatalf("%+v, %v", plan, err)
		}
	}
	for name, times := range files.times {
		if strings.HasPrefix(name, Folder) && times != 1 || times > 2 { // a manifest is read for the catalog and as a base
			t.Errorf("%s was read %d times", name, times)
		}
	}
}

// Times before an archive starts and after it stops are no gaps.
func TestGapsLieBetweenRanges(t *testing.T) {
	var r ranges
	absent := new(GapError)
	r.miss(0, 1, absent, false)
	r.cover(1, 2)
	r.miss(2, 3, absent, false)
	r.miss(3, 4, ErrDamaged, false)
	r.cover(4, 5)
	r.miss(5, 6, absent, false)
	if want := []Range{{1, 2, nil}, {2, 4, ErrDamaged}, {4, 5, nil}}; !slices.Equal(r.all, want) {
		t.Errorf("got %+v", r.all)
	}
}

// An empty mount point and another folder are outages, for a running node and for one that starts.
func TestArchiveRecognisesItsFolder(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		f := newFixture(t)
		opts := Options{Every: time.Millisecond, Open: f.open}
		if restarted {
			opts.Identity = func(int32, string) string { return f.store.Identity() }
		}
		a := New(opts)
		feed, err := a.Open(stream.Wanted{Config: []byte(`{"owner":{"uuid":"` + backuptest.Owner.UUID + `","id":1,"name":"east"}}`)}, f.record(7, 8).Source)
		must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		ended, answers := make(chan error, 1), make(chan error, 1)
		go func() { ended <- a.Run(ctx) }()
		publish := func(r stream.Record) { feed.Sink.Publish([]stream.Record{r}, func(err error) { answers <- err }) }
		awaitTrouble := func(part string) {
			for _, err := feed.Sink.Err(); !errors.Is(err, store.ErrNotMounted) || !strings.Contains(err.Error(), part); _, err = feed.Sink.Err() {
				time.Sleep(time.Millisecond)
			}
		}
		if restarted {
			f.segment(f.record(7, 8))
		} else {
			publish(f.record(7, 8))
			must(t, <-answers)
		}

		share, hidden := filepath.Join(t.TempDir(), "share"), filepath.Join(t.TempDir(), "hidden")
		must(t, errors.Join(os.Rename(f.dir, share), os.Mkdir(f.dir, 0o755)))
		publish(f.record(8, 9))
		awaitTrouble("unmounted")
		_, err = store.Create(t.Context(), f.files, backuptest.Owner)
		must(t, err)
		awaitTrouble("identifies another folder")
		if _, err := os.Stat(filepath.Join(f.dir, Folder)); err == nil {
			t.Error("a segment went into the wrong folder")
		}
		must(t, os.Rename(f.dir, hidden))
		must(t, errors.Join(os.RemoveAll(f.dir), os.Rename(share, f.dir)))
		must(t, <-answers)
		f.wantRows("after the outage", f.plan(Query{At: Newest}), "new8", "new9")
		stop()
		<-ended
	}
}

// Earlier releases recorded no identity. Their archives know the folder by their own segments.
func TestOlderArchiveNeedsItsSegments(t *testing.T) {
	f, recorded := newFixture(t), UsedFolder
	a := New(Options{Open: f.open, Identity: func(int32, string) string { return recorded }})
	users := &table{id: 1, config: Config{Owner: backuptest.Owner}}
	open := func() error {
		s, err := a.openFolder(t.Context(), users)
		if err != nil {
			return err
		}
		return s.Files().Close()
	}
	if err := open(); !errors.Is(err, store.ErrNotMounted) {
		t.Errorf("a folder without segments: %v", err)
	}
	f.segment(f.record(7, 8))
	share := filepath.Join(t.TempDir(), "share")
	must(t, errors.Join(os.Rename(f.dir, share), os.Mkdir(f.dir, 0o755)))
	if err := open(); !errors.Is(err, store.ErrNotMounted) {
		t.Errorf("an empty mount point: %v", err)
	}
	must(t, errors.Join(os.Remove(f.dir), os.Rename(share, f.dir), open()))

	must(t, os.RemoveAll(f.dir))
	recorded = AnyFolder + "1"
	must(t, errors.Join(os.Mkdir(f.dir, 0o755), open()))
}
