package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// warnOfOtherWriter adds a warning to the plan of a restore unless the folder is known to be that of the cluster that
// was the table's writer at the requested time. See admin.OtherWriter.
func warnOfOtherWriter(ctx context.Context, c app.Cluster, spec *restore.Spec, o *restore.Outline) {
	at := cmp.Or(spec.AtMicros, o.UntilMicros)
	if o.Refusal != "" || at == 0 {
		return
	}
	links, _ := c.Links(ctx) // the warning is advice, and must not prevent a restore
	if doubt := doubtAboutWriter(links, o.Source, o.Cluster, time.UnixMicro(int64(at))); doubt != "" {
		o.Warnings = append(o.Warnings, doubt+". A backup folder has only the writes that had reached its own cluster, so restore "+
			"from the folder of the cluster that was the writer. pegasus job ls at each cluster lists the switchovers and failovers")
	}
}

// doubtAboutWriter says why the cluster that has made a backup may not have been a table's writer at a time, or returns "".
func doubtAboutWriter(links []admin.Link, table, backupOf string, at time.Time) string {
	other := admin.OtherWriterOf(links, table, at)
	i := slices.IndexFunc(links, func(k admin.Link) bool { return k.Table == table && k.Remote == backupOf })
	switch {
	case i < 0 && other == nil:
		return ""
	case i < 0:
		doubt := fmt.Sprintf("cluster %s may have been the writer of table %s at that time", other.Cluster, table)
		if backupOf != "" { // release 0.4.0 does not say
			doubt += ", and this is the folder of cluster " + backupOf
		}
		return doubt
	case other == nil && links[i].Created.After(at):
		return ""
	case other == nil:
		return fmt.Sprintf("this cluster was the writer of table %s at that time, and this is the folder of cluster %s", table, backupOf)
	case isWriterSince(&links[i], at):
		return ""
	}
	return fmt.Sprintf("this is the folder of cluster %s, which is the right one only if %[1]s was the writer of table %s at that time", backupOf, table)
}

// isWriterSince reports whether the remote cluster of a link is known to have been the writer ever since a time.
func isWriterSince(k *admin.Link, at time.Time) bool {
	roles, at := k.Roles(), at.Truncate(time.Second)
	unchanged := k.Created.Before(at) && k.TurnedAt.Before(at) // a link has no record of the writers before it
	return unchanged && roles.Role != admin.RoleWriter && !roles.ThirdSite && !roles.PeerThirdSite
}
