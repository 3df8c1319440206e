package archive

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// mirrored is an origin whose log is three hours old, and its mirror.
type mirrored struct {
	origin, mirror *fixture
	disk           *disk
	follower       *Follower
}

func newMirrored(t *testing.T) *mirrored {
	m := &mirrored{origin: newFixture(t), mirror: &fixture{t: t, dir: t.TempDir()}}
	m.origin.cut = hlc.Of(time.Now().Add(-3 * time.Hour).Truncate(time.Hour))
	m.disk = m.origin.newDisk(0xa)
	var err error
	m.mirror.files, err = local.Open(m.mirror.dir)
	must(t, err)
	t.Cleanup(func() { _ = m.mirror.files.Close() })
	m.mirror.store, err = store.Create(t.Context(), m.mirror.files, backuptest.Owner)
	must(t, err)
	m.mirror.base, m.mirror.cut = m.origin.base, m.origin.cut
	must(t, m.pair().Backup(t.Context(), m.origin.base.ID, store.UploadOptions{}))
	m.restart()
	return m
}

func (m *mirrored) pair() *store.Mirror {
	return &store.Mirror{From: m.origin.store, To: m.mirror.store, Pin: "mirror-"}
}

func (m *mirrored) restart() { m.follower = NewFollower(*m.pair(), *m.pair()) }

// pass returns what the follower has left out.
func (m *mirrored) pass() error {
	ctx := m.origin.t.Context()
	h, err := MirrorHorizon(ctx, m.origin.store, m.mirror.store, nil)
	must(m.origin.t, err)
	must(m.origin.t, m.follower.Pass(ctx, h))
	m.follower.Wait()
	return m.follower.Err()
}

// write archives one row per segment, and returns the keys of all.
func (m *mirrored) write(segments int) []string {
	for range segments {
		m.disk.write("k", uint64(len(m.disk.keys)+1)).archive(0)
	}
	return m.disk.keys
}

func (m *mirrored) wantRows(what string, want []string) {
	m.origin.t.Helper()
	m.mirror.wantRows(what, m.mirror.plan(Query{At: Newest}), want...)
}

func (f *fixture) mergeAll() {
	if merged, err := Merge(f.t.Context(), f.store, 1, time.Now()); err != nil || merged.Into != 1 {
		f.t.Fatal(merged, err)
	}
}

func TestMirrorCopiesEachRecordOnce(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*mirrored)
		want int // segments in the mirror
	}{
		"the origin merges":                      {func(m *mirrored) { m.origin.mergeAll() }, fewSegments},
		"the mirror merges":                      {func(m *mirrored) { m.mirror.mergeAll() }, 1},
		"both merge":                             {func(m *mirrored) { m.origin.mergeAll(); m.mirror.mergeAll() }, 1},
		"the origin merges more than was copied": {func(m *mirrored) { m.write(1); m.origin.mergeAll() }, fewSegments + 1},
		"the origin loses its log":               {func(m *mirrored) { must(t, os.RemoveAll(filepath.Join(m.origin.dir, Folder))) }, fewSegments},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMirrored(t)
			m.write(fewSegments)
			must(t, m.pass())
			c.then(m)
			for range 2 {
				must(t, m.pass())
				if got := len(m.mirror.segmentFiles()); got != c.want {
					t.Errorf("the mirror has %d segments, want %d", got, c.want)
				}
				m.restart()
			}
			m.wantRows("afterwards", m.disk.keys)
		})
	}
}

func (f *fixture) spoil(segment int) {
	name, err := filepath.Rel(f.dir, f.segmentFiles()[segment])
	must(f.t, err)
	f.flip(name)
}

func TestDamageDoesNotReachAMirror(t *testing.T) {
	m := newMirrored(t)
	want := slices.Clone(m.write(2))
	must(t, m.pass())
	m.write(1)
	m.origin.spoil(2)
	m.origin.spoil(0)
	must(t, os.Truncate(m.origin.segmentFiles()[1], 20))
	m.follower.Recheck()
	if err := m.pass(); !errors.Is(err, ErrDamaged) {
		t.Errorf("the damage is not reported: %v", err)
	}
	m.wantRows("with a damaged origin", want)
}

func TestMirrorRecordsDamageAtItsOrigin(t *testing.T) {
	m := newMirrored(t)
	m.write(2)
	m.origin.spoil(0)
	if err := m.pass(); !errors.Is(err, ErrDamaged) {
		t.Errorf("the damage is not reported: %v", err)
	}
	if plan := m.origin.plan(Query{At: Newest, Exact: true}); plan.Refusal == nil {
		t.Errorf("the origin still offers the log up to %s", plan.Until)
	}
}

func TestReplacedSegmentDoesNotReachAMirror(t *testing.T) {
	m := newMirrored(t)
	before := m.disk.snapshot()
	want := slices.Clone(m.write(1))
	must(t, m.pass())
	original := m.origin.segmentFiles()[0]
	must(t, os.Remove(original))
	before.elect(0xb).write("forged", 1).archive(0)
	must(t, os.Rename(m.origin.segmentFiles()[0], original))
	m.restart()
	must(t, m.pass())
	m.wantRows("with a forged origin", want)
}

// A status reads the indexes incrementally, and prints the command that repeats the comparison.
func TestMirrorRepairsAnIndexThatAStatusFoundDamaged(t *testing.T) {
	m := newMirrored(t)
	want := m.write(2)
	must(t, m.pass())
	name := m.mirror.segmentFiles()[0]
	data, err := os.ReadFile(name)
	must(t, err)
	data[len(data)-30] ^= 1
	must(t, os.WriteFile(name, data, 0o644))
	status := &Planner{Incremental: true}
	must(t, status.Refresh(t.Context(), m.mirror.store))
	if plan, err := status.Plan(t.Context(), Query{Table: 1, At: Newest, Exact: true}); err != nil || plan.Refusal == nil {
		t.Fatalf("the status does not notice the damage: %v", err)
	}
	m.follower.Recheck()
	must(t, m.pass())
	m.wantRows("repaired", want)
}

func TestMirrorIsRepairedFromItsOrigin(t *testing.T) {
	m := newMirrored(t)
	want := m.write(3)
	must(t, m.pass())
	m.mirror.spoil(0)
	if len(m.mirror.verifyLog().Damage) != 1 {
		t.Fatal("the damage is not found")
	}
	must(t, errors.Join(os.Truncate(m.mirror.segmentFiles()[1], 20), os.Remove(m.mirror.segmentFiles()[2])))
	must(t, os.Truncate(filepath.Join(m.mirror.dir, store.ManifestFile(m.origin.base.ID)), 20))
	m.follower.Recheck()
	must(t, errors.Join(m.pass(), m.pair().Backup(t.Context(), m.origin.base.ID, store.UploadOptions{})))
	m.wantRows("repaired", want)
}
