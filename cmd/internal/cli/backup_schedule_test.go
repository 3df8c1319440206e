package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestScheduleWithTwoFolders(t *testing.T) {
	testenv.Slow(t)
	near, far := filepath.Join(t.TempDir(), "near"), t.TempDir()
	pegasus, look := clitest.OnANode(t)
	one := " --cron 0␣2␣1␣1␣* --cluster --keep 1 --to file://" + near
	both := one + " --to file://" + far
	listed := func(word string, want int) {
		t.Helper()
		if list := pegasus("backup schedule ls", app.ExitOK, ""); strings.Count(list, word) != want {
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
	pegasus("table create users -p 2", app.ExitOK, "")
	pegasus("backup schedule set yearly"+both, app.ExitOK, "as yearly-2 to file://"+far)
	if err := os.WriteFile(near, nil, 0o644); err != nil { // it is no folder
		t.Fatal(err)
	}
	due(1)
	pegasus("job watch yearly-2-r1", app.ExitOK, "")
	if err := os.Remove(near); err != nil {
		t.Fatal(err)
	}
	due(2)
	pegasus("job watch yearly-r2", app.ExitOK, "")
	pegasus("job watch yearly-2-r2", app.ExitOK, "")
	pegasus("backup verify file://"+near+" latest", app.ExitOK, "")
	pegasus("backup verify file://"+far+" latest", app.ExitOK, "")

	pegasus("backup schedule set yearly-2"+one, app.ExitPrecondition, "second folder of schedule yearly")
	pegasus("backup schedule pause yearly", app.ExitOK, "")
	listed("paused", 2)
	pegasus("backup schedule set yearly"+one, app.ExitOK, "remove")
	listed("file://", 1)
	pegasus("backup schedule set yearly"+both, app.ExitOK, "")
	listed("paused", 2)
	pegasus("backup schedule rm yearly", app.ExitOK, "")
	listed("file://", 0)

	pegasus("backup schedule set yearly-2"+one, app.ExitOK, "") // one that only has the name is left alone
	pegasus("backup schedule set yearly"+both, app.ExitPrecondition, "another schedule")
	pegasus("backup schedule set yearly"+one, app.ExitOK, "")
	pegasus("backup schedule rm yearly", app.ExitOK, "")
	listed("file://", 1)

	pegasus("backup schedule set x"+one+" --to file://"+near, app.ExitUsage, "twice")
	pegasus("backup schedule set x"+one+" --cron 0␣0␣31␣2␣* --dry-run", app.ExitUsage, "never")
	pegasus("backup create --cluster --to file:///a --to file:///b", app.ExitUsage, "2 times")
}

func TestManualBackupShowsItsLogUntilThatIsReleased(t *testing.T) {
	testenv.Slow(t)
	to := "file://" + t.TempDir()
	pegasus, _ := clitest.OnANode(t)
	set := "backup schedule set s --cron 0␣2␣1␣1␣* --cluster --to " + to
	pegasus("table create users -p 2", app.ExitOK, "")
	pegasus(set+" --archive --keep 3 --wait", app.ExitOK, "")
	pegasus(set+" --keep 2 --dry-run", app.ExitOK, "protection shrinks")
	pegasus(set, app.ExitOK, "--keep: 3 -> none")
	pegasus("backup create --cluster --wait --to "+to, app.ExitOK, "--log-only")
	pegasus("kv set users k s v", app.ExitOK, "")
	pegasus("backup schedule rm s", app.ExitOK, "")
	pegasus("archive stop --all --to "+to, app.ExitOK, "")
	pegasus("backup ls "+to, app.ExitOK, "never expires")
	pegasus("backup gc "+to, app.ExitOK, "never expires")
	pegasus("backup rm --log-only --yes "+to+" latest", app.ExitOK, "")
	pegasus("backup ls -o json "+to, app.ExitOK, "log_released")
}
