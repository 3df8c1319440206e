package create

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
)

// made is a backup of some days ago.
type made struct {
	days     int
	schedule string
	tables   []int32
}

const nightly, first = "nightly", "nightly" + firstSuffix

func folderWith(t *testing.T, now time.Time, history []made) *store.Store {
	files, err := local.Open(t.TempDir())
	must(t, err)
	t.Cleanup(func() { _ = files.Close() })
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	must(t, err)
	all := backuptest.Make(t, s, backuptest.Table{Name: "a", Partitions: 1}, backuptest.Table{Name: "b", Partitions: 1})
	must(t, s.Remove(t.Context(), all.ID))
	must(t, s.Pin(t.Context(), "test", "a test"))
	for _, b := range history {
		m, at := all.Clone(), now.AddDate(0, 0, -b.days)
		m.ID, m.CutMicros, m.CompletedUnixMs, m.Schedule = manifest.NewID(at.UnixMicro()), at.UnixMicro(), at.UnixMilli(), b.schedule
		m.Tables = slices.DeleteFunc(m.Tables, func(t manifest.Table) bool { return !slices.Contains(b.tables, t.ID) })
		must(t, s.Commit(t.Context(), "test", m))
	}
	must(t, s.Unpin(t.Context(), "test"))
	return s
}

func daysOf(ids []manifest.ID, now time.Time) (days []int) {
	for _, id := range ids {
		days = append(days, int(now.Sub(id.Time())/(24*time.Hour)))
	}
	return days
}

func TestRetentionOfFirstBackupsAndMirrors(t *testing.T) {
	one, two, both := []int32{1}, []int32{2}, []int32{1, 2}
	const day = 24 * 60 * 60
	for name, c := range map[string]struct {
		history      []made
		keep         Spec
		live         []int32
		leftOut      string // why the second table is
		left, mirror []int  // by their days; mirror is nil if it is the same
	}{
		"first backups do not count": {
			history: []made{{4, nightly, one}, {3, nightly, one}, {2, first, two}, {1, first, two}},
			keep:    Spec{KeepLast: 2}, live: both, left: []int{4, 3, 2, 1},
		},
		"one goes with the backups around it": {
			history: []made{{4, nightly, one}, {3, first, two}, {2, nightly, both}, {1, nightly, both}},
			keep:    Spec{KeepLast: 2}, live: both, left: []int{2, 1},
		},
		"one is the base of a window": {
			history: []made{{5, nightly, one}, {4, nightly, one}, {3, first, two}, {1, nightly, both}},
			keep:    Spec{KeepSeconds: 2 * day}, live: both, left: []int{4, 3, 1},
		},
		"one starts a window": {
			history: []made{{2, first, one}, {1, nightly, one}},
			keep:    Spec{KeepSeconds: 30 * day}, live: one, left: []int{2, 1},
		},
		"one stays until the count is reached": {
			history: []made{{2, first, one}, {1, nightly, one}},
			keep:    Spec{KeepLast: 2}, live: one, left: []int{2, 1},
		},
		"one is the only backup of its table": {
			history: []made{{30, first, both}, {2, nightly, one}, {1, nightly, one}},
			keep:    Spec{KeepLast: 1}, live: both, leftOut: "no leader", left: []int{30, 1},
		},
		"one is of a table that has long been gone": {
			history: []made{{30, first, two}, {20, nightly, one}, {1, nightly, one}},
			keep:    Spec{KeepLast: 1}, live: one, left: []int{1},
		},
		"each schedule counts alone, and manual backups stay": {
			history: []made{{6, "", one}, {5, "weekly", one}, {4, "weekly", one}, {2, nightly, one}, {1, nightly, one}},
			keep:    Spec{KeepLast: 1}, live: one, left: []int{6, 5, 4, 1}, mirror: []int{6, 4, 1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			w := &Worker{Incarnations: func() (map[int32]archive.Incarnation, error) {
				live := map[int32]archive.Incarnation{}
				for _, id := range c.live {
					live[id] = archive.Incarnation{}
				}
				return live, nil
			}}
			want := func(what string, s *store.Store, days []int) {
				ids, err := s.Backups(t.Context())
				if got := daysOf(ids, now); err != nil || !slices.Equal(got, days) {
					t.Errorf("%s keeps %v, want %v: %v", what, got, days, err)
				}
			}
			s := folderWith(t, now, c.history)
			c.keep.Schedule = nightly
			_, err := w.retire(t.Context(), s, &c.keep, map[string]string{"b": c.leftOut}, now)
			must(t, err)
			want("the schedule", s, c.left)

			if s = folderWith(t, now, c.history); c.mirror == nil {
				c.mirror = c.left
			}
			p, err := archive.NewPlanner(t.Context(), s)
			must(t, err)
			r := Retention{Worker: w, KeepLast: c.keep.KeepLast, KeepSeconds: c.keep.KeepSeconds}
			must(t, r.Apply(t.Context(), s, p, now))
			want("a mirror", s, c.mirror)
		})
	}
}

func TestAScheduleRemovesNothingFromAMirror(t *testing.T) {
	s := folderWith(t, time.Now(), []made{{2, nightly, []int32{1}}, {1, nightly, []int32{1}}})
	ids, err := s.Backups(t.Context())
	must(t, err)
	for _, want := range []int{2, 1} {
		w := &Worker{IsMirror: func(string, string) bool { return want == 2 }}
		said := w.Tidy(t.Context(), s, &Spec{Schedule: nightly, KeepLast: 1}, ids[1], nil)
		if left, err := s.Backups(t.Context()); len(left) != want {
			t.Errorf("want %d: %v, %v%s", want, left, err, said)
		}
	}
}

func TestAMirrorFindsTheLogOfARemovedSchedule(t *testing.T) {
	now := time.Now().UTC()
	s := folderWith(t, now, []made{{3, "old", []int32{1}}, {1, nightly, []int32{1}}})
	end := now.AddDate(0, 0, -2).Format("20060102T150405.000000Z")
	_, err := s.Files().Create(t.Context(), "archive/1/"+end[:8]+"/"+end+"_"+end+"-n1-0123456789abcdef.log", blob.Bytes([]byte("log")))
	must(t, err)
	for name, want := range map[string]int64{"old": 0, nightly: 3} {
		r := Retention{Worker: &Worker{Schedules: func() (_, _ []Spec) { return []Spec{{Schedule: name}}, nil }}, KeepLast: 1}
		if err := r.Apply(t.Context(), s, new(archive.Planner), now); err != nil || r.Hold().OnlyBytes != want {
			t.Errorf("with schedule %s: %+v, %v", name, r.Hold(), err)
		}
	}
}

func TestPromisesUnderAnotherSpelling(t *testing.T) {
	w := &Worker{
		Remembered: func(url string) string { return map[string]string{"file:///link": "this", "file:///c": "other"}[url] },
		Schedules: func() (_, _ []Spec) {
			return []Spec{{Schedule: "used", To: "file:///link"}, {Schedule: "new", To: "file:///./b"}, {Schedule: "far", To: "file:///c"}}, nil
		},
	}
	if _, got := w.promises(&Spec{Schedule: nightly, To: "file:///b"}, "this"); len(got) != 2 || got[1].Schedule != "new" {
		t.Errorf("%+v", got)
	}
}
