package cli_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// An earlier backup keeps the log after one with --no-log, so the loss of that log is not accepted.
//
//suite:norace
func TestStatusShowsALossAfterABackupWithoutLog(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	segments := func() []string {
		found, _ := filepath.Glob(filepath.Join(a.dir, "*", "*", "*", "*.log"))
		return found
	}
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	a.ok("backup schedule set monthly --cluster --no-log --keep 12 --to "+a.url+never, "keeping no log")
	a.ok("backup create --tables t --no-log --wait --to "+a.url, "")
	a.write("k", "first")
	before := segments()
	a.write("k", "lost")
	lost := slices.DeleteFunc(segments(), func(name string) bool { return slices.Contains(before, name) })
	a.write("k", "last")
	a.backUp()
	for _, name := range lost {
		testenv.Must(t, os.Remove(name))
	}
	testenv.Eventually(t, "the status shows the loss", func(context.Context) error {
		if r := a.protection().Recoverable[0]; r.State != admin.RecoverableIncomplete {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}
