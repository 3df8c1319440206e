package restore_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestStatusShowsALossEarlyInTheWindow(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	await := func(state string) (r admin.Recoverable) {
		t.Helper()
		testenv.Eventually(t, state, func(context.Context) error {
			if r = a.protection().Recoverable[0]; r.State != state || r.Since.IsZero() {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
		return r
	}
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	whole := await(admin.RecoverableOK)
	a.write("k", "early")
	segments, _ := filepath.Glob(filepath.Join(a.dir, "archive/1/*/*.log"))
	a.write("k", "late")
	a.backUp()

	base := filepath.Join(a.dir, "backups", whole.Base+".json")
	testenv.Must(t, os.Rename(base, a.dir+"/.away"))
	await(admin.RecoverableIncomplete)
	testenv.Must(t, os.Rename(a.dir+"/.away", base))
	await(admin.RecoverableOK)

	spare := filepath.Join(a.dir, "manifest-copies", whole.Base+".json")
	testenv.Must(t, os.Remove(spare))
	testenv.Must(t, os.Rename(base, a.dir+"/.away"))
	await(admin.RecoverableIncomplete)
	testenv.Must(t, os.Rename(a.dir+"/.away", base))
	await(admin.RecoverableOK)

	for _, name := range segments {
		testenv.Must(t, os.Remove(name))
	}
	fix := await(admin.RecoverableIncomplete).Fix
	a.pegasus("archive status", app.ExitUnhealthy, "running, incomplete")
	a.ok(strings.TrimPrefix(fix, "pegasus "), "")
	if r := await(admin.RecoverableOK); !r.Since.After(whole.Since) || len(r.Warnings) != 1 {
		t.Errorf("before: %+v\nafter: %+v", whole, r)
	}
}
