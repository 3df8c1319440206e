package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// onANode starts a cluster of one node. pegasus carries out a line there, which has to end with code and say want, and returns all that it has said.
func onANode(t *testing.T) (pegasus func(line string, code int, want string) string, look *admin.HTTP) {
	meta := oneNode(t).Listen.Meta
	pegasus = func(line string, code int, want string) string {
		t.Helper()
		args := []string{"--meta", meta, "--timeout", patience.String()}
		for arg := range strings.FieldsSeq(line) {
			args = append(args, strings.ReplaceAll(arg, "␣", " "))
		}
		var stdout, stderr bytes.Buffer
		got := newApp(strings.NewReader(""), &stdout, &stderr).run(t.Context(), args)
		said := stdout.String() + stderr.String()
		if got != code || !strings.Contains(said, want) {
			t.Fatalf("%s: code %d, want %d with %q\n%s", line, got, code, want, said)
		}
		return said
	}
	pegasus("cluster health --wait 2m", exitOK, "")
	return pegasus, &admin.HTTP{Members: []string{meta}, Timeout: patience}
}

func TestScheduleWithTwoFolders(t *testing.T) {
	near, far := filepath.Join(t.TempDir(), "near"), t.TempDir()
	pegasus, look := onANode(t)
	one := " --cron 0␣2␣1␣1␣* --cluster --keep 1 --to file://" + near
	both := one + " --to file://" + far
	listed := func(word string, want int) {
		t.Helper()
		if list := pegasus("backup schedule ls", exitOK, ""); strings.Count(list, word) != want {
			t.Fatalf("want %q %d times:\n%s", word, want, list)
		}
	}
	// due begins the jobs of all schedules at once, as the control plane does.
	due := func(round int) {
		t.Helper()
		all, err := look.Schedules(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range all {
			if _, err := look.CreateJob(t.Context(), fmt.Sprint(s.Name, "-r", round), s.Kind, s.Spec); err != nil {
				t.Fatal(err)
			}
		}
	}
	pegasus("table create users -p 2", exitOK, "")
	pegasus("backup schedule set yearly"+both, exitOK, "as yearly-2 to file://"+far)
	if err := os.WriteFile(near, nil, 0o644); err != nil { // it is no folder
		t.Fatal(err)
	}
	due(1)
	pegasus("job watch yearly-2-r1", exitOK, "")
	if err := os.Remove(near); err != nil {
		t.Fatal(err)
	}
	due(2)
	pegasus("job watch yearly-r2", exitOK, "")
	pegasus("job watch yearly-2-r2", exitOK, "")
	pegasus("backup verify file://"+near+" latest", exitOK, "")
	pegasus("backup verify file://"+far+" latest", exitOK, "")

	pegasus("backup schedule set yearly-2"+one, exitPrecondition, "second folder of schedule yearly")
	pegasus("backup schedule pause yearly", exitOK, "")
	listed("paused", 2)
	pegasus("backup schedule set yearly"+one, exitOK, "remove")
	listed("file://", 1)
	pegasus("backup schedule set yearly"+both, exitOK, "")
	listed("paused", 2)
	pegasus("backup schedule rm yearly", exitOK, "")
	listed("file://", 0)

	pegasus("backup schedule set yearly-2"+one, exitOK, "") // one that only has the name is left alone
	pegasus("backup schedule set yearly"+both, exitPrecondition, "another schedule")
	pegasus("backup schedule set yearly"+one, exitOK, "")
	pegasus("backup schedule rm yearly", exitOK, "")
	listed("file://", 1)

	pegasus("backup schedule set x"+one+" --to file://"+near, exitUsage, "twice")
	pegasus("backup schedule set x"+one+" --cron 0␣0␣31␣2␣* --dry-run", exitUsage, "never")
	pegasus("backup create --cluster --to file:///a --to file:///b", exitUsage, "2 times")
}
