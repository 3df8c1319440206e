package archive

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// settingsOf returns those of a table's archive in a folder. They have no name if there is none.
func settingsOf(ctx context.Context, c app.Cluster, table, to string) (*admin.LinkStream, error) {
	all, err := app.Archives(ctx, c, table)
	for i := range all {
		if app.ArchiveFolder(&all[i]) == to {
			return &all[i].LinkStream, err
		}
	}
	return new(admin.LinkStream), err
}

// reportChanges prints how next differs from old, and warns where that protects less.
func reportChanges(a *app.App, old, next *admin.LinkStream) {
	report := func(flag string, was, will any, shrinks bool, how string) {
		a.ReportSetting(flag, was, will)
		if shrinks {
			a.WarnOfShrinking(fmt.Sprintf("with %s %v, %s", flag, will, how))
		}
	}
	less := func(x, y int64) bool { return cmp.Or(x, math.MaxInt64) < cmp.Or(y, math.MaxInt64) } // 0 = unbounded
	const gap = "a shorter outage of the folder leaves a gap in the log"
	report("--retain-bytes", units.Bytes(old.RetainBytes), units.Bytes(next.RetainBytes), less(int64(next.RetainBytes), int64(old.RetainBytes)), gap)
	report("--retain-time", time.Duration(old.RetainSeconds)*time.Second, time.Duration(next.RetainSeconds)*time.Second,
		less(next.RetainSeconds, old.RetainSeconds), gap)
	report("--cut-every", time.Duration(old.CutEveryMS)*time.Millisecond, time.Duration(next.CutEveryMS)*time.Millisecond,
		less(old.CutEveryMS, next.CutEveryMS), "restore --at has fewer points in time")
	report("--lock", lockOf(old).Duration(), lockOf(next).Duration(), lockOf(next) < lockOf(old), "new files can be deleted sooner")
}
