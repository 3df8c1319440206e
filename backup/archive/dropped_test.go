package archive

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// loneTable stores a backup and two segments of a cluster's only table. They end 20 and 40 seconds after the backup.
func (f *fixture) loneTable(id int32, at time.Time) (segments []string) {
	ctx, m := f.t.Context(), f.base.Clone()
	f.cut = hlc.Of(at)
	m.ID, m.CutMicros, m.Format, m.Schedule = manifest.NewID(int64(f.cut)), int64(f.cut), 4, "nightly"
	table := users(m)
	table.ID, table.Archived = id, true
	table.Partitions[0].HLCMicros, table.Partitions[0].Digest.AtSeconds = uint64(f.cut), keys.ExpiryNow(at)
	list, err := manifest.Encode(&manifest.TableList{
		Format: manifest.Format, Tables: []manifest.ListedTable{{ID: id, Name: "users", CreatedUnix: table.CreatedUnix, ReplicaCount: 1}},
	})
	must(f.t, errors.Join(err, f.store.Pin(ctx, "job", "a test"), f.store.Commit(ctx, "job", m), f.store.PutTableList(ctx, list, 0)))
	for _, span := range [][2]uint64{{7, 20}, {20, 40}} {
		g, end := new(growing), span[1]
		cut := fmt.Sprintf("%d%dl%s", id, end, store.TableListSum(list))
		for _, r := range []stream.Record{
			f.record(span[0], end-2), f.cutRecord(end-1, stream.Cut{ID: cut}), f.cutRecord(end, stream.Cut{ID: cut, Released: true, Counted: true}),
		} {
			r.Table = id
			_, err := g.add(&r)
			must(f.t, err)
		}
		data, made, err := encode(f.store, id, 1, []*growing{g}, true)
		must(f.t, err)
		_, err = f.files.Create(ctx, made.name, data.content())
		must(f.t, err)
		segments = append(segments, made.name)
	}
	return segments
}

func TestWindowsShowTheLostLogOfALoneDroppedTable(t *testing.T) {
	t.Parallel()
	began := time.Now().Add(-time.Hour)
	for lost, pick := range map[string][2]int{"nothing": {0, 0}, "head": {0, 1}, "tail": {1, 2}, "all": {0, 2}} {
		f := newFixture(t)
		segments := f.loneTable(1, began)
		f.loneTable(2, began.Add(10*time.Minute))
		must(t, f.store.Remove(t.Context(), f.base.ID))
		gap := func(start time.Duration, lives retention.Lives) *retention.Gap {
			p := Planner{Incremental: true}
			must(t, p.Refresh(t.Context(), f.store))
			windows, err := p.Windows(t.Context(), lives, func(b Backup) (Query, time.Time, bool) {
				return Query{Table: b.Table}, began.Add(start), b.Table == 2
			})
			must(t, err)
			return windows[2].Broken()
		}
		lives := retention.Lives{}
		if got := gap(-time.Hour, lives); got != nil {
			t.Fatalf("an intact folder has the gap %+v", got)
		}
		f.delete(segments[pick[0]:pick[1]]...)
		if lost == "all" && gap(-time.Hour, retention.Lives{}) == nil {
			t.Error("a first reading finds no gap without any log")
		}
		for _, start := range []time.Duration{-time.Hour, 10 * time.Second, 30 * time.Second, time.Minute} {
			if got := gap(start, lives); (got != nil) != (lost != "nothing" && start < time.Minute) {
				t.Errorf("with %s lost, a window from %s has the gap %+v", lost, start, got)
			}
		}
		if len(lives) > 0 {
			t.Errorf("the window has passed, but %v is remembered", lives)
		}
	}
}

// No later log shows that the log is lost. It may yet arrive, but it cannot be restored now.
func TestAWindowLeavesOutLogThatIsOverdue(t *testing.T) {
	t.Parallel()
	for ago, overdue := range map[time.Duration]bool{time.Hour: true, 3 * time.Second: false} {
		f, began := newFixture(t), time.Now().Add(-ago)
		f.delete(slices.Concat(f.loneTable(2, began), f.loneTable(2, began.Add(2*time.Second)))...)
		p := Planner{Incremental: true}
		must(t, p.Refresh(t.Context(), f.store))
		windows, err := p.Windows(t.Context(), retention.Lives{}, func(b Backup) (Query, time.Time, bool) {
			return Query{Table: b.Table}, began.Add(-time.Hour), b.Table == 2
		})
		if w := windows[2]; err != nil || len(w.Pending) != 1 || w.Since.After(began.Add(time.Second)) != overdue {
			t.Errorf("%s later: %+v, %v", ago, w, err)
		}
	}
}
