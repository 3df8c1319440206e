package create

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var must = testenv.Must

//suite:norace
func TestRetireKeepsWhatRestoresStartFrom(t *testing.T) {
	testenv.Slow(t)
	const live, lost stream.TimelineID = 1, 2
	for _, c := range []struct {
		name      string
		spec      Spec
		damaged   int // a backup whose objects are gone, 0 for none
		abandoned int // a backup that a disk rollback has left outside the live history
		later     time.Duration
		silent    []int32
		lostVisit bool // the dropped table's last backup is abandoned
		leftOut   map[string]string
		want      []int
	}{
		{name: "the base from before the window", spec: Spec{KeepSeconds: 60}, want: []int{2, 3, 4}},
		{name: "an older one if that is damaged", spec: Spec{KeepSeconds: 60}, damaged: 2, want: []int{1, 2, 3, 4}},
		{name: "an older one if that is abandoned", spec: Spec{KeepSeconds: 60}, abandoned: 2, want: []int{1, 2, 3, 4}},
		{name: "all while the history is unknown", spec: Spec{KeepSeconds: 60}, silent: []int32{0}, want: []int{0, 1, 2, 3, 4}},
		{name: "also without a window", spec: Spec{KeepLast: 1}, silent: []int32{0}, want: []int{0, 1, 2, 3, 4}},
		{name: "a backup with lost writes, and the next", spec: Spec{KeepLast: 1}, abandoned: 2, want: []int{2, 3, 4}},
		{name: "even if it is damaged", spec: Spec{KeepLast: 1}, abandoned: 2, damaged: 2, want: []int{2, 3, 4}},
		{name: "for a time from the next on", spec: Spec{KeepLast: 1}, abandoned: 2, later: retention.KeepLost - time.Minute, want: []int{2, 3, 4}},
		{name: "but not for ever", spec: Spec{KeepLast: 1}, abandoned: 2, later: retention.KeepLost, want: []int{4}},
		{name: "lost writes of a dropped table, and the next", spec: Spec{KeepLast: 1}, lostVisit: true, want: []int{1, 2, 4}},
		{name: "the last intact backup", spec: Spec{KeepLast: 1}, damaged: 4, want: []int{3, 4}},
		{name: "no backup for a dropped table", spec: Spec{KeepLast: 1}, want: []int{4}},
		{
			name: "the last backup of a table that is left out", spec: Spec{KeepLast: 1},
			leftOut: map[string]string{"visits": "no leader"}, want: []int{1, 4},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			files, err := local.Open(dir)
			must(t, err)
			s, err := store.Create(t.Context(), files, backuptest.Owner)
			must(t, err)
			var made []manifest.ID
			for i := range 5 {
				tables := []backuptest.Table{{Name: "users", Partitions: 1, Rows: backuptest.Rows(uint64(i), 200, 400)}}
				if tables[0].Timeline = live.String(); i == c.abandoned && i > 0 {
					tables[0].Timeline = lost.String()
				}
				if i < 2 {
					tables = append(tables, backuptest.Table{Name: "visits", Partitions: 1})
				}
				if i == 1 && c.lostVisit {
					tables[1].Timeline = lost.String()
				}
				m := backuptest.Make(t, s, tables...)
				for object := range m.Objects {
					if i == c.damaged && i > 0 {
						must(t, os.Remove(filepath.Join(dir, "objects", object)))
					}
				}
				made = append(made, m.ID)
			}
			c.spec.Schedule = "nightly"
			w := &Worker{Live: func(int32) (archive.Live, []int32) {
				return archive.Live{0: stream.NewTimelines(stream.Timeline{ID: live, From: 1})}, c.silent
			}}
			_, err = w.retire(t.Context(), s, &c.spec, c.leftOut, made[3].Time().Add(time.Minute+c.later))
			must(t, err)
			left, err := s.Backups(t.Context())
			must(t, err)
			var got []int
			for _, id := range left {
				got = append(got, slices.Index(made, id))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("left are %v, want %v", got, c.want)
			}
		})
	}
}

func TestRetireSparesATableWhoseCreationWasUndone(t *testing.T) {
	type known = map[int32]archive.Incarnation
	for name, c := range map[string]struct {
		tables [][]int32 // of each backup
		known  known
		later  time.Duration
		spared []int
	}{
		"a swap is undone":     {tables: [][]int32{{1}, {2}, {2}, {1}, {1}}, known: known{1: {}}, spared: []int{1, 2, 3}},
		"a creation is undone": {tables: [][]int32{{1, 2}, {1}, {1}}, known: known{1: {}}, spared: []int{0, 1}},
		"its id is used again": {tables: [][]int32{{2}, {3}, {3}}, known: known{2: {Created: 9}, 3: {}}, spared: []int{0, 1}},
		"its time is over":     {tables: [][]int32{{2}, {1}}, known: known{1: {}}, later: time.Second},
		"it was dropped":       {tables: [][]int32{{1}, {2}}, known: known{1: {Created: 1}, 2: {}}},
	} {
		var tables []archive.Backup
		var ids []manifest.ID
		completed := time.Unix(0, 0).Add(24 * time.Hour) // a long upload
		for i, list := range c.tables {
			ids = append(ids, manifest.NewID(int64(i+1)))
			for _, table := range list {
				tables = append(tables, archive.Backup{ID: ids[i], Schedule: nightly, Table: table, Incarnation: archive.Incarnation{Created: 1}, Completed: completed})
			}
		}
		w := &Worker{Incarnations: func() (known, error) { return c.known, nil }}
		v := archive.SurveyOf(tables)
		must(t, w.describeTables(v))
		promises, _ := w.promises(&Spec{Schedule: nightly, KeepLast: 1}, "")
		plan, err := v.Decide(t.Context(), promises, completed.Add(retention.KeepLost+c.later))
		must(t, err)
		for i, id := range ids[:len(ids)-1] {
			if spared := !slices.Contains(plan.Remove, string(id)); spared != slices.Contains(c.spared, i) {
				t.Errorf("%s: backup %d is spared: %t", name, i, spared)
			}
		}
	}
}
