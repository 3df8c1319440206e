package create

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRetireKeepsWhatRestoresStartFrom(t *testing.T) {
	for _, c := range []struct {
		name    string
		spec    Spec
		damaged int // a backup whose objects are gone, 0 for none
		leftOut map[string]string
		want    []int
	}{
		{"the base from before the window", Spec{KeepSeconds: 60}, 0, nil, []int{2, 3, 4}},
		{"an older one if that is damaged", Spec{KeepSeconds: 60}, 2, nil, []int{1, 2, 3, 4}},
		{"the last intact backup", Spec{KeepLast: 1}, 4, nil, []int{3, 4}},
		{"no backup for a dropped table", Spec{KeepLast: 1}, 0, nil, []int{4}},
		{"the last backup of a table that is left out", Spec{KeepLast: 1}, 0, map[string]string{"visits": "no leader"}, []int{1, 4}},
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
				if i < 2 {
					tables = append(tables, backuptest.Table{Name: "visits", Partitions: 1})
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
			must(t, retire(t.Context(), s, &c.spec, c.leftOut, made[3].Time().Add(time.Minute)))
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
