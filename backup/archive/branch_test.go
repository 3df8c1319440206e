package archive

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var forkSeeds = flag.Int("fork.seeds", 8, "how many random forked logs are restored")

// disk is the log of the fixture's partition on one disk, after the backup.
type disk struct {
	f         *fixture
	timelines stream.Timelines
	index     uint64
	term      uint64
	records   []stream.Record
	keys      []string // that each record writes
	archived  int      // records
}

// newDisk starts in the timeline of the backup, 0 for a cluster without timelines.
func (f *fixture) newDisk(timeline stream.TimelineID) *disk {
	d := &disk{f: f, index: 7, term: 1}
	if timeline != 0 {
		d.timelines = stream.NewTimelines(stream.Timeline{ID: timeline, From: 1})
		must(f.t, f.store.Remove(f.t.Context(), f.base.ID))
		f.base = d.backUp(f.cut)
	}
	return d
}

// backUp stores the fixture's backup again, as if it were of the disk's position.
func (d *disk) backUp(at hlc.Timestamp) *manifest.Manifest {
	m := d.f.base.Clone()
	m.ID, m.CutMicros = manifest.NewID(int64(at)), int64(at)
	p := &m.Tables[0].Partitions[0]
	p.RaftIndex, p.HLCMicros = d.index, uint64(at)
	if id := d.timelines.At(d.index).ID; id != 0 {
		p.Timeline = id.String()
	}
	m.Format = m.OldestFormat()
	data, err := manifest.Encode(m)
	must(d.f.t, err)
	_, err = d.f.files.Create(d.f.t.Context(), "backups/"+string(m.ID)+".json", blob.Bytes(data))
	must(d.f.t, err)
	return m
}

func (d *disk) snapshot() *disk {
	c := *d
	c.records, c.keys = slices.Clone(d.records), slices.Clone(d.keys)
	return &c
}

// elect begins a term with an entry that yields no record.
func (d *disk) elect(timeline stream.TimelineID) *disk {
	if d.index, d.term = d.index+1, d.term+1; timeline != 0 {
		d.timelines = d.timelines.Add(stream.Timeline{ID: timeline, From: d.index})
	}
	return d
}

// write logs one put for each of some seconds after the backup.
func (d *disk) write(prefix string, seconds ...uint64) *disk {
	for _, second := range seconds {
		prev, at, key := uint64(7), d.f.stamp(second), fmt.Sprint(prefix, second)
		if n := len(d.records); n > 0 {
			prev = d.records[n-1].Index
		}
		d.index++
		var b mutation.Builder
		b.Add(&mutation.Batch{TS: at, Mutations: []mutation.Mutation{{
			Op: mutation.OpPut, Key: keys.Encode([]byte(key), nil), Timetag: hlc.NewTimetag(at, 1, false), Value: []byte("v"),
		}}})
		r := d.f.record(prev, d.index)
		r.Body, r.Timelines = b.Seal(mutation.KindData, d.term, at, 0), d.timelines.Between(prev, d.index)
		d.records, d.keys = append(d.records, r), append(d.keys, key)
	}
	return d
}

// archive stores the new records in one segment, after some that it has stored before.
func (d *disk) archive(again int) *disk {
	if from := max(0, d.archived-again); from < len(d.records) {
		d.f.segment(d.records[from:]...)
	}
	d.archived = len(d.records)
	return d
}

func (d *disk) live() Live { return Live{0: d.timelines} }

func (f *fixture) plan(q Query) *Plan {
	f.t.Helper()
	q.Table, q.Exact = 1, true
	p, err := NewPlanner(f.t.Context(), f.store)
	must(f.t, err)
	plan, err := p.Plan(f.t.Context(), q)
	must(f.t, err)
	return plan
}

// restored returns the keys that a plan adds to the backup.
func (f *fixture) restored(plan *Plan) []string {
	f.t.Helper()
	must(f.t, plan.Refusal)
	m, err := f.store.Manifest(f.t.Context(), plan.Base.ID)
	must(f.t, err)
	h, err := Find(f.t.Context(), f.store, 1, users(m).Sources(0, 1), *plan.Moment)
	must(f.t, err)
	return only(slices.Sorted(maps.Keys(f.replay(h))), func(key string) bool { return !strings.HasPrefix(key, "user") })
}

func (f *fixture) wantRows(what string, plan *Plan, want ...string) {
	f.t.Helper()
	if got := f.restored(plan); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		f.t.Errorf("%s: restored %v, want %v", what, got, want)
	}
}

func TestRestoreFollowsOneHistory(t *testing.T) {
	f := newFixture(t)
	old := f.newDisk(0xa).write("both", 1, 2)
	image := old.snapshot()
	old.write("undone", 3, 4).archive(0).write("undone", 5).archive(0)
	image.archived = 2

	if plan := f.plan(Query{At: Newest, Live: image.snapshot().elect(0xb).live()}); !errors.Is(plan.Refusal, ErrForked) {
		t.Errorf("before the live history is archived: %v", plan.Refusal)
	}
	if plan := f.plan(Query{At: f.stamp(5), Live: image.snapshot().elect(0xb).live()}); plan.Refusal != nil || !plan.Abandoned {
		t.Errorf("a time that only the abandoned history has: %+v", plan)
	}
	now := image.elect(0xb).write("kept", 100, 101, 102, 103, 104).archive(0)
	f.wantRows("latest", f.plan(Query{At: Newest, Live: now.live()}), now.keys...)
	f.wantRows("latest, without the cluster", f.plan(Query{At: Newest}), now.keys...)
	f.wantRows("the live history at a time of both", f.plan(Query{At: f.stamp(4), Live: now.live()}), "both1", "both2")

	asks, is := errors.AsType[*AmbiguousError](f.plan(Query{At: f.stamp(4)}).Refusal)
	if !is || len(asks.Histories) != 2 || asks.Histories[0].ID != 0xa || asks.Histories[1].ID != 0xb {
		t.Fatalf("a time of both, without the cluster: %v", asks)
	}
	f.wantRows("the abandoned one", f.plan(Query{At: Newest, Live: now.live(), Histories: []HistoryID{0xa}}), old.keys...)
	if plan := f.plan(Query{At: Newest, Histories: []HistoryID{0xc}}); !errors.Is(plan.Refusal, errNoHistory) {
		t.Errorf("an unknown history: %v", plan.Refusal)
	}
}

func TestBackupOfAnAbandonedHistoryIsPassedOver(t *testing.T) {
	f := newFixture(t)
	old := f.newDisk(0xa).write("both", 1).archive(0)
	image := old.snapshot()
	abandoned := old.write("undone", 2).archive(0).backUp(f.stamp(2))
	old.write("undone", 3).archive(0)
	now := image.elect(0xb).write("kept", 100, 101, 102).archive(0)
	for _, live := range []Live{now.live(), nil} {
		plan := f.plan(Query{At: Newest, Live: live})
		if f.wantRows("latest", plan, now.keys...); len(plan.Skipped) != 1 || plan.Skipped[0].ID != abandoned.ID {
			t.Errorf("skipped: %v", plan.Skipped)
		}
	}
	if _, asks := errors.AsType[*AmbiguousError](f.plan(Query{At: f.stamp(3)}).Refusal); !asks {
		t.Error("the newest backup decides between two histories")
	}
	if plan := f.plan(Query{At: Newest, NoLog: true, Live: now.live()}); plan.Base.ID != abandoned.ID || !plan.Abandoned {
		t.Errorf("the newest backup passes for the live history: %+v", plan)
	}
	p, err := NewPlanner(t.Context(), f.store)
	must(t, err)
	backups, _, err := p.Backups(t.Context())
	must(t, err)
	ranges, err := p.Ranges(t.Context(), Query{Table: 1, Live: now.live()}, backups)
	if want := []Range{{From: f.cut, To: f.stamp(102)}}; err != nil || !slices.Equal(ranges, want) {
		t.Errorf("the ranges are %v, %v", ranges, err)
	}
}

func TestVerificationFindsAGapInTheHistoryThatTookOver(t *testing.T) {
	for _, lost := range []bool{false, true} {
		f := newFixture(t)
		old := f.newDisk(0xa).write("both", 1).archive(0)
		image := old.snapshot()
		newest := old.write("undone", 2).archive(0).backUp(f.stamp(2))
		now := image.elect(0xb).write("kept", 100).archive(0).write("kept", 101)
		if lost {
			now.archived = len(now.records)
		} else {
			now.archive(0)
		}
		now.write("kept", 102).archive(0)
		p, err := NewPlanner(t.Context(), f.store)
		must(t, err)
		check, err := p.VerifyLog(t.Context(), Backup{ID: newest.ID, Table: 1}, store.VerifyOptions{})
		if err != nil || check.Gap == nil || check.Abandoned == lost {
			t.Errorf("with a lost segment %t: %+v, %v", lost, check, err)
		}
	}
}

// A clone writes to the same folder as the cluster that it was made from.
func TestCloneIsNotFollowed(t *testing.T) {
	f := newFixture(t)
	own := f.newDisk(0xa).write("both", 1).archive(0)
	clone := own.snapshot().elect(0xb)
	for second := uint64(2); second < 8; second += 2 {
		own.write("own", second).archive(0)
		clone.write("clone", second+1).archive(0)
	}
	f.wantRows("own", f.plan(Query{At: Newest, Live: own.live()}), own.keys...)
	if _, asks := errors.AsType[*AmbiguousError](f.plan(Query{At: Newest}).Refusal); !asks {
		t.Error("one of two running histories is chosen silently")
	}
	if plan := f.plan(Query{At: f.stamp(7), Live: own.live()}); plan.Refusal == nil {
		t.Error("the clone stands in for log that is not archived yet")
	}
	own.backUp(f.stamp(6))
	own.write("own", 8).archive(0)
	clone.write("clone", 9).archive(0)
	f.wantRows("after another backup", f.plan(Query{At: Newest, Live: own.live()}), "own8")
}

func TestForkWithoutTimelinesIsDetected(t *testing.T) {
	t.Run("by the indexes", func(t *testing.T) {
		f := newFixture(t)
		old := f.newDisk(0).write("both", 1).archive(0)
		image := old.snapshot()
		old.write("undone", 2, 3, 4).archive(0)
		image.elect(0).write("kept", 100).archive(0).write("kept", 101, 102, 103).archive(0)
		if plan := f.plan(Query{At: Newest}); !errors.Is(plan.Refusal, ErrForked) {
			t.Errorf("latest: %v", plan.Refusal)
		}
		image.backUp(f.stamp(103))
		image.write("kept", 104).archive(0)
		f.wantRows("after a new backup", f.plan(Query{At: Newest}), "kept104")
	})
	t.Run("by the records", func(t *testing.T) {
		f := newFixture(t)
		old := f.newDisk(0).write("both", 1, 2)
		image := old.snapshot()
		old.write("undone", 3, 4).archive(0)
		image.archived = 2
		image.elect(0).write("kept", 100, 101, 102).archive(1)
		h, err := Find(t.Context(), f.store, 1, users(f.base).Sources(0, 1), *f.plan(Query{At: Newest}).Moment)
		must(t, err)
		if err := f.tryReplay(h); !errors.Is(err, ErrForked) {
			t.Errorf("the replay: %v", err)
		}
		if plan := f.plan(Query{At: Newest}); !errors.Is(plan.Refusal, ErrForked) {
			t.Errorf("the next plan: %v", plan.Refusal)
		}
	})
}

func (f *fixture) tryReplay(h *History) error {
	base := f.t.TempDir()
	must(f.t, f.store.Fetch(f.t.Context(), users(f.base).Partitions[0].Files, base, store.FetchOptions{}))
	return h.Replay(f.t.Context(), engine.OSFS, base, f.t.TempDir(), 0, ReplayOptions{})
}

// Logs with elections, rollbacks and repeated records restore each of their histories, before and after
// a merge, and an incremental planner agrees.
//
//suite:norace
func TestRandomForks(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(*forkSeeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			f, rng := newFixture(t), rand.New(rand.NewPCG(seed, 1))
			d := f.newDisk(stream.TimelineID(seed % 2)) // even seeds begin before cluster version 3
			timeline, image := stream.TimelineID(1), d.snapshot()
			var ends []*disk
			for second := uint64(1); second < 60; second++ {
				switch timeline++; rng.IntN(12) {
				case 0:
					d.elect(timeline)
				case 1, 2:
					image = d.snapshot()
				case 3:
					if len(d.records) > len(image.records) {
						ends = append(ends, d.archive(0))
						d = image.snapshot().elect(timeline)
						d.archived = len(d.records)
						image = d.snapshot()
					}
				}
				if d.write("key", second); rng.IntN(3) > 0 {
					d.archive(rng.IntN(3))
				}
			}
			ends = append(ends, d.archive(0))
			status := &Planner{Incremental: true}
			for _, when := range []string{"as written", "merged"} {
				for _, end := range ends {
					q := Query{Table: 1, At: Newest, Exact: true, Live: end.live()}
					if end.timelines.IsZero() {
						q.Histories = []HistoryID{0}
					}
					plan := f.plan(q)
					f.wantRows(when, plan, end.keys...)
					must(t, status.Refresh(t.Context(), f.store))
					if shown, err := status.Plan(t.Context(), q); err != nil || shown.Refusal != nil || shown.Until != plan.Until {
						t.Errorf("%s: the status is %+v, %v; a restore reaches %s", when, shown, err, plan.Until)
					}
				}
				_, err := Merge(t.Context(), f.store, 1, time.Now().Add(3*time.Hour))
				must(t, err)
			}
		})
	}
}

func TestPastReadsTheLiveHistory(t *testing.T) {
	f := newFixture(t)
	old := f.newDisk(0xa).write("both", 1)
	now := old.snapshot()
	old.write("undone", 2, 3, 4, 5).archive(0)
	now.archived = 1
	now.elect(0xb).write("kept", 6, 7).archive(0)
	past := New(Options{Open: f.open}).Past("link", stream.Wanted{Config: []byte(`{}`)}, stream.Source{Table: 1, Partitions: 1})
	var got []stream.Record
	must(t, past.ReadHistory(t.Context(), now.timelines, stream.Position{Epoch: 1, Index: 7}, stream.Position{Epoch: 1, Index: now.index},
		f.stamp(1), func(records []stream.Record) error { got = append(got, records...); return nil }))
	if !slices.EqualFunc(got, now.records, func(a, b stream.Record) bool { return sameRecord(&a, &b) }) {
		t.Errorf("got %d records, want %d", len(got), len(now.records))
	}
}

// An old image runs for a while and is backed up. Then the real disk, whose log is longer, returns.
func TestBackupOfAShorterHistoryIsPassedOver(t *testing.T) {
	f := newFixture(t)
	disk := f.newDisk(0xa).write("both", 1).archive(0)
	image := disk.snapshot()
	disk.write("kept", 2, 3, 4, 5, 6, 7).archive(0)
	abandoned := image.elect(0xb).write("undone", 10).archive(0).backUp(f.stamp(10))
	image.write("undone", 11).archive(0)
	disk.elect(0xc).write("kept", 100, 101).archive(0)
	plan := f.plan(Query{At: Newest})
	if f.wantRows("latest", plan, disk.keys...); len(plan.Skipped) != 1 || plan.Skipped[0].ID != abandoned.ID {
		t.Errorf("skipped: %v", plan.Skipped)
	}
}
