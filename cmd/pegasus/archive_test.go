package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// expectOutput runs a command on a fake cluster. It must exit with code and print all of want.
func expectOutput(t *testing.T, f *fake, line string, code int, want ...string) {
	t.Helper()
	got := runWith(t, f, "", line)
	for _, part := range want {
		if text := got.stdout + got.stderr; got.code != code || !strings.Contains(text, part) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", line, got.code, code, part, text)
		}
	}
}

// archivedFake has an archive of table users that has just begun at the given time.
func archivedFake(url string, table int32, began time.Time) *fake {
	f := newFake()
	f.streams = []admin.Stream{{
		Table: "users", TableID: table, LinkStream: admin.LinkStream{Name: archive.StreamPrefix + url},
		Out: admin.LinkSide{State: admin.LinkRunning, Generation: uint32(began.Unix()), Reached: began},
	}}
	return f
}

func TestArchiveStopKeepsUnarchivedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, dropped := range []bool{false, true} {
			f := archivedFake("file://"+t.TempDir(), 2, time.Now().Add(-time.Minute))
			f.streams[0].Dropped, f.streams[0].Out.Worst = dropped, &admin.LinkReport{Why: "HDFS is in safe mode"}
			expectOutput(t, f, "archive stop users", exitPrecondition, "safe mode", "--force")
			expectOutput(t, f, "archive stop users --dry-run", exitPrecondition, "--force")
			expectOutput(t, f, "archive stop users --dry-run --force", exitOK, "discard its unarchived log")
			if len(f.calls) != 0 {
				t.Fatalf("the archive was changed: %q", f.calls)
			}
			expectOutput(t, f, "archive stop users --force", exitOK, "discard its unarchived log")
			if len(f.calls) != 1 {
				t.Fatalf("calls with --force: %q", f.calls)
			}
		}
	})
}

func TestArchiveNeedsABase(t *testing.T) {
	dir, first, _ := newBackups(t)
	url, before, after := "file://"+dir, first.ID.Time(), time.Now().Add(time.Minute)
	command := "pegasus backup create --tables users --to " + url
	expectOutput(t, newFake(), "archive start users --to "+url, exitOK, command)
	expectOutput(t, archivedFake(url, 1, before), "archive status -o json", exitOK, `"base_backup": "present"`)
	expectOutput(t, archivedFake(url+"x", 1, before), "archive status", exitOK, "cannot check", command)
	expectOutput(t, newFake(), "archive status -o json", exitOK, "[]")

	restarted, inherited, broken := archivedFake(url, 1, after), archivedFake(url, 9, before), archivedFake(url, 1, before.Add(-time.Hour))
	broken.streams[0].Out.Reached = after
	broken.streams[0].Out.LastError = &admin.LinkReport{LastError: "a gap", LastErrorUnixMS: after.UnixMilli()}
	for _, f := range []*fake{restarted, inherited, broken} {
		expectOutput(t, f, "archive status", exitUnhealthy, "running, needs backup", command)
		expectOutput(t, f, "archive status -o json", exitUnhealthy, `"base_backup": "missing"`, `"state": "running"`)
	}
}

func TestGCRemovesTemporaries(t *testing.T) {
	dir, _, _ := newBackups(t)
	for name, age := range map[string]time.Duration{"OLD": 2 * time.Hour, "YOUNG": time.Minute} {
		file := filepath.Join(dir, ".tmp", name)
		succeed(t, os.WriteFile(file, nil, 0o600))
		succeed(t, os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
	}
	gc := "backup gc file://" + dir
	expectOutput(t, nil, gc+" --tmp-age -1s", exitUsage, "--tmp-age")
	expectOutput(t, nil, gc+" --tmp-age 0 --dry-run", exitOK, "; 2 temporary files")
	expectOutput(t, nil, gc, exitOK, "; 1 temporary files", ".tmp/YOUNG", "--tmp-age 0")
	expectOutput(t, nil, gc+" --tmp-age 0", exitOK, "; 1 temporary files")
	expectOutput(t, nil, "backup verify file://"+dir, exitOK, "good")
}

func TestRestoreSaysWhatItTakes(t *testing.T) {
	dir, _, _ := newBackups(t)
	f, from := archivedFake("file://"+dir, 1, time.Now()), " --from file://"+dir
	rows := "restore rows --source visits --into users" + from
	expectOutput(t, f, rows+" --prefix ∅ --overwrite --yes", exitUsage, "--all")
	expectOutput(t, f, rows+" --prefix ∅", exitOK, "deprecated", "from table visits")
	expectOutput(t, f, rows+" --all --dry-run -o json", exitOK, `"source": "visits"`)
	expectOutput(t, f, rows+" --all --overwrite", exitPrecondition, "table visits")
	expectOutput(t, f, "restore start --table back --source users --dry-run"+from, exitOK, "newest backup only")
}
