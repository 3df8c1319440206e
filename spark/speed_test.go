package spark_test

import (
	"math"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/export"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// measureSpeed reports how fast the exporter and the connector get through one backup of so many rows.
func measureSpeed(t *testing.T, dir string, rows int) {
	s, err := store.Create(t.Context(), open(t, "file://"+dir+"/speed"), backuptest.Owner)
	must(t, err)
	m := backuptest.Make(t, s, backuptest.Table{Name: "events", Partitions: 1, Rows: backuptest.Rows(1, rows, 89)}) // and 11 of keys
	best := time.Duration(math.MaxInt64)
	for range 4 { // as SpeedTest.java has it
		to, before := open(t, "file://"+t.TempDir()), testenv.CPUTime()
		must(t, export.Parquet(t.Context(), s, m.Table("events"), to, export.Options{Work: dir}))
		best = min(best, testenv.CPUTime()-before)
	}
	t.Logf("report: the exporter: %.0f rows per second and core", float64(rows)/best.Seconds())
	runMaven(t, dir, "-Dgroups=speed", "-Djit=-XX:+TieredCompilation")
}
