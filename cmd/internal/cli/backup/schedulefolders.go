package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// checkSecond asks about the second folder before the first is set.
func (b *backupFlags) checkSecond(ctx context.Context, c app.Cluster, old schedulePair, cron string) error {
	return app.Precheck(ctx, c, func(ctx context.Context) error { return old.setSecond(ctx, c, b, cron) })
}

// warnOfAbsent names the folders that the control plane has accepted without an answer from them.
func (b *backupFlags) warnOfAbsent(ctx context.Context, a *app.App, c app.Cluster) {
	p, _ := c.Protection(ctx) // only advice
	for _, d := range p.Folders {
		if slices.Contains(b.to, d.URL) && (d.State == admin.FolderUnreadable || d.State == admin.FolderReading) {
			a.Warn(fmt.Sprintf("it is unknown whether the schedule can use %s: %s; see pegasus cluster protection", d.URL, d.Error))
		}
	}
}
