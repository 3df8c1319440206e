package archive

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

var record = flag.Bool("record", false, "write the folders in testdata that do not exist yet")

// The folders in testdata/format4 have a manifest and segments of format 4. Their log forks after two
// writes. They stand for what users have stored: never record them again.
func TestGoldenFormat4(t *testing.T) {
	const golden = "testdata/format4"
	for _, name := range []string{"plain", "encrypted"} {
		t.Run(name, func(t *testing.T) {
			var ring, older *store.Key // the manifest and the log have the newer key, the objects the older
			if name == "encrypted" {
				var err error
				ring, err = store.ReadKeyRing(golden+"/newer.key", golden+"/older.key")
				must(t, err)
				older, err = store.ReadKey(golden + "/older.key")
				must(t, err)
			}
			dir := filepath.Join(golden, name)
			if _, err := os.Stat(dir); err != nil && *record {
				recordFormat4(t, dir, ring, older)
			}
			f := openCopy(t, dir, ring)

			if p := users(f.base).Partitions[0]; f.base.Format != 4 || p.Timeline != "000000000000000a" || p.KeyID != older.ID() {
				t.Errorf("format %d, timeline %q, key %q", f.base.Format, p.Timeline, p.KeyID)
			}
			holder, err := f.store.HolderOf(t.Context(), "users")
			if err != nil || holder.Table != 1 || holder.After != f.base.ID {
				t.Errorf("the name belongs to %+v: %v", holder, err)
			}
			latest := f.plan(Query{At: Newest, HasKey: f.store.HasKey})
			f.wantRows("latest", latest, "both1", "both2", "kept100", "kept101")
			if !latest.VerifiedUntil.Equal(f.stamp(2).Time()) || !slices.Equal(latest.Keys, slices.Sorted(slices.Values(ring.IDs()))) {
				t.Errorf("verified up to %s, with keys %v", latest.VerifiedUntil, latest.Keys)
			}
			if _, asks := errors.AsType[*AmbiguousError](f.plan(Query{At: f.stamp(4)}).Refusal); !asks {
				t.Error("a time of both histories is not ambiguous")
			}
			f.wantRows("abandoned", f.plan(Query{At: f.stamp(4), Histories: []HistoryID{0xa}}), "both1", "both2", "undone3", "undone4")
			if plan := f.plan(Query{At: f.stamp(5), Histories: []HistoryID{0xa}}); !errors.Is(plan.Refusal, ErrDamaged) {
				t.Errorf("a segment with recorded damage: %v", plan.Refusal)
			}
		})
	}
}

func recordFormat4(t *testing.T, to string, ring, older *store.Key) {
	f := &fixture{t: t, dir: t.TempDir()}
	var err error
	f.files, err = local.Open(f.dir)
	must(t, err)
	defer f.files.Close()
	s, err := store.Create(t.Context(), f.files, backuptest.Owner)
	must(t, err)
	f.store = s.WithKey(older)
	rows := 10
	if older != nil {
		rows = 170 // enough for an object
	}
	f.base = backuptest.Make(t, f.store, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, rows, 400)})
	must(t, f.store.Remove(t.Context(), f.base.ID))
	p := &users(f.base).Partitions[0]
	p.Timeline, p.KeyID, p.HLCMicros = stream.TimelineID(0xa).String(), older.ID(), uint64(f.base.CutMicros)
	f.store, f.cut = s.WithKey(ring), hlc.Timestamp(f.base.CutMicros)
	f.base.Format = f.base.OldestFormat()
	must(t, f.store.Pin(t.Context(), "golden", "a test"))
	must(t, errors.Join(f.store.Commit(t.Context(), "golden", f.base), f.store.Unpin(t.Context(), "golden")))

	old := &disk{f: f, index: 7, term: 1, timelines: stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1})}
	image := old.write("both", 1, 2).snapshot()
	image.archived = 2
	old.write("undone", 3, 4).archive(0).write("undone", 5)
	damaged := f.segment(old.records[4])
	f.flip(damaged)
	image.elect(0xb).write("kept", 100, 101).archive(0)
	must(t, errors.Join(
		f.store.NoteFinding(t.Context(), store.Finding{File: damaged, Part: "run-8"}, "its checksum is wrong"),
		f.store.NoteVerified(t.Context(), store.Verification{Backup: f.base.ID, Table: 1, Until: f.stamp(2).Time(), At: f.stamp(3).Time()}),
		f.store.NoteHolder(t.Context(), "users", 1),
		os.CopyFS(to, os.DirFS(f.dir)),
	))
}
