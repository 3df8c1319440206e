package cli_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// expectOutput runs a command on a fake cluster. It must exit with code and print all of want.
func expectOutput(t *testing.T, f *clitest.Fake, line string, code int, want ...string) {
	t.Helper()
	got := clitest.Run(t, f, "", line)
	for _, part := range want {
		if text := got.Stdout + got.Stderr; got.Code != code || !strings.Contains(text, part) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", line, got.Code, code, part, text)
		}
	}
}

// archivedFake has an archive of table users that has just begun at the given time.
func archivedFake(url string, table int32, began time.Time) *clitest.Fake {
	f := clitest.NewFake()
	f.StreamList = []admin.Stream{{
		Table: "users", TableID: table, LinkStream: admin.LinkStream{Name: archive.StreamPrefix + url},
		Out: admin.LinkSide{State: admin.LinkRunning, Generation: uint32(began.Unix()), Reached: began},
	}}
	return f
}

func TestArchiveStopKeepsUnarchivedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, dropped := range []bool{false, true} {
			f := archivedFake("file://"+t.TempDir(), 2, time.Now().Add(-time.Minute))
			f.StreamList[0].Dropped, f.StreamList[0].Out.Worst = dropped, &admin.LinkReport{Why: "HDFS is in safe mode"}
			expectOutput(t, f, "archive stop users", app.ExitPrecondition, "safe mode", "--force")
			expectOutput(t, f, "archive stop users --dry-run", app.ExitPrecondition, "--force")
			expectOutput(t, f, "archive stop users --dry-run --force", app.ExitOK, "discard its unarchived log")
			if len(f.Calls) != 0 {
				t.Fatalf("the archive was changed: %q", f.Calls)
			}
			expectOutput(t, f, "archive stop users --force", app.ExitOK, "discard its unarchived log")
			if len(f.Calls) != 1 {
				t.Fatalf("calls with --force: %q", f.Calls)
			}
		}
	})
}

func TestArchiveNeedsABase(t *testing.T) {
	dir, first, _ := clitest.NewBackups(t)
	url, before, after := "file://"+dir, first.ID.Time(), time.Now().Add(time.Minute)
	command := "pegasus backup create --tables users --to " + url
	expectOutput(t, clitest.NewFake(), "archive start users --to "+url, app.ExitOK, command)
	expectOutput(t, archivedFake(url, 1, before), "archive status -o json", app.ExitOK, `"base_backup": "present"`)
	expectOutput(t, archivedFake(url+"x", 1, before), "archive status", app.ExitOK, "cannot check", command)
	expectOutput(t, clitest.NewFake(), "archive status -o json", app.ExitOK, "[]")

	restarted, inherited, broken := archivedFake(url, 1, after), archivedFake(url, 9, before), archivedFake(url, 1, before.Add(-time.Hour))
	broken.StreamList[0].Out.Reached = after
	broken.StreamList[0].Out.LastError = &admin.LinkReport{LastError: "a gap", LastErrorUnixMS: after.UnixMilli()}
	for _, f := range []*clitest.Fake{restarted, inherited, broken} {
		expectOutput(t, f, "archive status", app.ExitUnhealthy, "running, needs backup", command)
		expectOutput(t, f, "archive status -o json", app.ExitUnhealthy, `"base_backup": "missing"`, `"state": "running"`)
	}
}

func TestArchiveStatusNamesDamage(t *testing.T) {
	dir, first, _ := clitest.NewBackups(t)
	at := time.Now().UTC().Add(time.Second)
	stamp, day := at.Format("20060102T150405.000000Z"), filepath.Join(dir, "archive", "1", at.Format("20060102"))
	testenv.Must(t, os.MkdirAll(day, 0o700))
	testenv.Must(t, os.WriteFile(filepath.Join(day, stamp+"_"+stamp+"-n1-0123456789abcdef.log"), nil, 0o600))
	f := archivedFake("file://"+dir, 1, first.ID.Time())
	f.StreamList[0].Out.Reached = at
	expectOutput(t, f, "archive status", app.ExitUnhealthy, "running, damaged", "it has 0 bytes", "backup create")
	expectOutput(t, f, "archive status -o json", app.ExitUnhealthy, `"base_backup": "missing"`, "is damaged")
}

func TestGCRemovesTemporaries(t *testing.T) {
	dir, _, _ := clitest.NewBackups(t)
	for name, age := range map[string]time.Duration{"OLD": 2 * time.Hour, "YOUNG": time.Minute} {
		file := filepath.Join(dir, ".tmp", name)
		testenv.Must(t, os.WriteFile(file, nil, 0o600))
		testenv.Must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
	}
	gc := "backup gc file://" + dir
	expectOutput(t, nil, gc+" --tmp-age -1s", app.ExitUsage, "--tmp-age")
	expectOutput(t, nil, gc+" --tmp-age 0 --dry-run", app.ExitOK, "; 2 temporary files")
	expectOutput(t, nil, gc, app.ExitOK, "; 1 temporary file", ".tmp/YOUNG", "--tmp-age 0")
	expectOutput(t, nil, gc+" --tmp-age 0", app.ExitOK, "; 1 temporary file")
	expectOutput(t, nil, "backup verify file://"+dir, app.ExitOK, "good")
}

func TestRestoreSaysWhatItTakes(t *testing.T) {
	dir, _, _ := clitest.NewBackups(t)
	f, from := archivedFake("file://"+dir, 1, time.Now()), " --from file://"+dir
	rows := "restore rows --source visits --into users" + from
	expectOutput(t, f, rows+" --prefix ∅ --overwrite --yes", app.ExitUsage, "--all")
	expectOutput(t, f, rows+" --prefix ∅", app.ExitOK, "deprecated", "from table visits")
	expectOutput(t, f, rows+" --all --dry-run -o json", app.ExitOK, `"source": "visits"`)
	expectOutput(t, f, rows+" --all --overwrite", app.ExitPrecondition, "table visits")
	expectOutput(t, f, "restore start --table back --source users --dry-run"+from, app.ExitOK, "newest backup only")
}

// Only the control plane knows the nodes' keys and the live history.
func TestNoLocalPlanHidesAFailedControlPlane(t *testing.T) {
	dir, first, _ := clitest.NewBackups(t)
	f := archivedFake("file://"+dir, 1, first.ID.Time())
	dryRun := "restore start --dry-run --source users --table back --replicas 1 --from file://" + dir
	expectOutput(t, f, dryRun, app.ExitOK, "are not checked, because the control plane runs an earlier release")
	f.PlanErr = &admin.RefusedError{Status: http.StatusForbidden}
	expectOutput(t, f, dryRun, app.ExitOK, "are not checked, because you may not")

	f.PlanErr, f.TableList = errors.New("it broke down"), nil
	expectOutput(t, f, dryRun, app.ExitFailed, "it broke down")
	expectOutput(t, f, "restore cluster --dry-run --replicas 1 --from file://"+dir, app.ExitFailed, "it broke down")
	expectOutput(t, f, "archive status -o json", app.ExitUnhealthy, `"state": "unknown"`, "it broke down")
}

func TestRestoreIsNotRefusedForUnreportedDisks(t *testing.T) {
	dir, _, _ := clitest.NewBackups(t)
	f, dryRun := clitest.NewFake(), "restore start --dry-run --source users --table back --from file://"+dir
	for i := range f.NodeList {
		f.NodeList[i].FreeBytes = 0
	}
	expectOutput(t, f, dryRun, app.ExitPrecondition, "not have enough free disk space")
	f.NodeList[0].DiskBytes = 0
	expectOutput(t, f, dryRun, app.ExitOK, "unknown whether the restore fits")
}

func TestTrailingSlashStartsNoSecondArchive(t *testing.T) {
	url := "file://" + t.TempDir()
	expectOutput(t, archivedFake(url+"/", 1, time.Now()), "archive start users --dry-run --to "+url, app.ExitOK, url+"/")
}

func TestStartingAgainNamesWhatItResets(t *testing.T) {
	f, start := clitest.NewFake(), "archive start users --to file://"+t.TempDir()
	expectOutput(t, f, start+" --retain-time 72h --retain-bytes 50GiB", app.ExitOK, "")
	expectOutput(t, f, start, app.ExitOK, "72h0m0s -> 24h0m0s", "shrinks: with --retain-time", "shrinks: with --retain-bytes")
	if got := clitest.Run(t, f, "", start+" --retain-bytes 0 --cut-every 1s"); strings.Contains(got.Stderr, "shrinks") {
		t.Error(got.Stderr)
	}
}
