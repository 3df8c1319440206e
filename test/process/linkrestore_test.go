package process

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// A mistake at one of two clusters that are linked both ways has come to the other one. The table is restored to before it, takes its place, and is
// linked again: both sides hold the restored rows, and go on.
func TestRestoreOfALinkedTableWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8)
	a, b := sites[0], sites[1]
	pegasus := func(line string) {
		t.Helper()
		var out bytes.Buffer
		if code := run(t.Context(), append([]string{"--meta", strings.Join(a.metas, ",")}, strings.Fields(line)...), &out, &out); code != exitOK {
			t.Fatalf("%s: code %d\n%s", line, code, &out)
		}
	}
	file.add(linksfile.Link{Name: "both", Direction: "both"})
	a.set(0, 30, "good")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("both")
	b.runs("both")
	b.set(30, 50, "good")
	equal(t, 50, a, b)
	good, err := a.rows(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	folder := "file://" + filepath.Join(t.TempDir(), "backups")
	pegasus("backup create --tables users --wait --to " + folder)

	a.set(0, 10, "a mistake")
	a.delete(20, 40)
	a.set(50, 60, "a mistake")
	equal(t, 40, a, b)

	pegasus("restore start --table back --source users --wait --from " + folder)
	a.must("rm", "both", "--yes")
	b.must("rm", "both", "--yes")
	pegasus("table swap users back --yes")
	if code, out := a.link("apply", "-f", file.save(), "--all"); code != exitPrecondition || !strings.Contains(out, "on_existing: restored") {
		t.Fatalf("code %d, and nobody is asked which side is right: %s", code, out)
	}
	file.Links[0].Keys = "on_existing: restored"
	a.does("apply", "-f", file.save(), "--all")
	a.runs("both")
	b.runs("both")
	equal(t, 50, a, b)
	if rows, err := b.rows(t.Context()); err != nil || digest(rows) != digest(good) {
		t.Errorf("the other side does not hold what was restored: %v %v", rows, err)
	}
	a.set(60, 65, "since")
	b.set(65, 70, "since")
	equal(t, 60, a, b)
}
