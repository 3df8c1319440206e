package cli_test

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

// MakeSplits.java describes the backup: users has 20 old rows, 20 new ones, and 180 outdated copies.
func TestImportOfASplitTable(t *testing.T) {
	archive, err := zip.OpenReader("../../../internal/apache/testdata/splits.zip")
	if err != nil {
		t.Fatal(err)
	}
	backup, via := t.TempDir(), t.TempDir()
	if err := errors.Join(os.CopyFS(backup, archive), archive.Close()); err != nil {
		t.Fatal(err)
	}
	pegasus, _ := clitest.OnANode(t)
	from := " --from-pegasus file://" + backup + "/users_3 --partitions 2"
	restore := "restore start" + from + " --via file://" + via + " --wait --table "
	build := "bulkload build" + from + " --table built --replace --to file://" + via + "/built"

	pegasus(restore+"restored -o json", app.ExitOK, `"rows_left_out": 180`)
	pegasus(build, app.ExitOK, "Without default_ttl new rows never expire")
	pegasus(build+" -o json", app.ExitOK, `"rows_left_out": 180`)
	pegasus("table create built --partitions 2", app.ExitOK, "")
	pegasus("bulkload start file://"+via+"/built --table built --wait", app.ExitOK, "")
	for _, table := range []string{"restored", "built"} {
		rows := pegasus("kv scan "+table+" -o json", app.ExitOK, "")
		if strings.Count(rows, `"old"`) != 20 || strings.Count(rows, `"new"`) != 20 {
			t.Errorf("%s: want 20 old rows and 20 new ones, got\n%s", table, rows)
		}
	}

	neverSplit := `{"partition_count":12,"max_replica_count":1,"init_partition_count":12}`
	if err := os.WriteFile(filepath.Join(backup, "users_3/meta/app_metadata"), []byte(neverSplit), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{restore + "again", build} {
		pegasus(command, app.ExitPrecondition, "no split of the table explains it")
		pegasus(command+" --on-misplaced drop", app.ExitUsage, "want keep, skip, or fail")
		pegasus(command+" --on-misplaced keep", app.ExitFailed, "two rows have the same key")
		pegasus(command+" --on-misplaced skip", app.ExitOK, "180 (in a partition that does not own their key")
	}
}

// A file that is damaged in place is found only when its turn comes. The work until then is not repeated.
//
//suite:norace
func TestImportContinuesAfterARepair(t *testing.T) {
	rows := randomTable(1)
	folder, via := exportForApache(t, rows, 64), t.TempDir()
	last := filepath.Join(folder, "63", "1.sst")
	whole, err := os.ReadFile(last)
	if err = errors.Join(err, os.WriteFile(last, make([]byte, len(whole)), 0o644)); err != nil {
		t.Fatal(err)
	}
	pegasus, _ := clitest.OnANode(t)
	restore := "restore start --table t --from-pegasus file://" + folder + " --data-version 1 --via file://" + via + " --wait"
	said := pegasus(restore, app.ExitPrecondition, last+" is truncated or changed")
	pegasus("table describe t", app.ExitPrecondition, "")
	if err := os.WriteFile(last, whole, 0o644); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(said, "repeat the command to continue") {
		pegasus(restore, app.ExitOK, "rows from an earlier run")
	} else if runtime.GOMAXPROCS(0) < 32 { // with more, no partition need have ended
		t.Errorf("nothing was kept:\n%s", said)
	}
	if left := filesBelow(t, via); len(left) > 0 {
		t.Errorf("left in the staging folder: %v", left)
	}
}
