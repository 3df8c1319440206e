package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// warnOfOtherWriter adds a warning to the plan of a restore if another cluster may have been the table's writer at the
// requested time. The log archive of a cluster that was down has no gap, but lacks what its successor accepted meanwhile.
func warnOfOtherWriter(ctx context.Context, c app.Cluster, spec *restore.Spec, o *restore.Outline) {
	if o.Refusal != "" || spec.AtMicros == 0 {
		return
	}
	links, _ := c.Links(ctx) // the warning is advice, and must not prevent a restore
	if other := otherWriter(links, o.Source, time.UnixMicro(int64(spec.AtMicros))); other != "" {
		o.Warnings = append(o.Warnings, fmt.Sprintf("cluster %s may have been the writer of table %s at that time. A backup folder has only "+
			"the rows that its own cluster had then, so check that this is the folder of the cluster that was the writer", other, o.Source))
	}
}

// otherWriter returns the remote cluster of a link by which a table receives rows, unless this cluster has been the
// table's writer ever since a time. It is "" if there is no such link.
func otherWriter(links []admin.Link, table string, since time.Time) string {
	i := slices.IndexFunc(links, func(k admin.Link) bool {
		writesMoved := !k.TurnedAt.Before(since.Truncate(time.Second)) // TurnedAt has whole seconds
		return k.Table == table && k.Inbound != nil && (k.SiteRole() != admin.RoleWriter || writesMoved)
	})
	if i < 0 {
		return ""
	}
	return links[i].Remote
}
