package admin

import (
	"cmp"
	"fmt"
	"time"
)

// OtherWriter is a cluster that is the writer of a table, or that may have been. It limits what a backup folder
// restores: a folder has only the rows that its own cluster had at each time. The log archive of a cluster that was
// down has no gap, and yet lacks what its successor acknowledged meanwhile.
type OtherWriter struct {
	Cluster string `json:"cluster"`
	// When this cluster last became the writer. It is absent while this cluster is not the writer. Earlier handovers
	// are not stored, so either cluster may have been the writer before.
	Until time.Time `json:"until,omitzero"`
}

// OtherWriterOf returns nil if a table receives no rows, or if this cluster has been its writer ever since a time.
func OtherWriterOf(links []Link, table string, since time.Time) (other *OtherWriter) {
	since = since.Truncate(time.Second) // as TurnedAt is
	for _, k := range links {
		switch {
		case k.Table != table || k.Inbound == nil:
		case k.SiteRole() != RoleWriter:
			return &OtherWriter{Cluster: cmp.Or(k.Roles().Writer, k.Remote)}
		case !k.TurnedAt.IsZero() && !k.TurnedAt.Before(since):
			other, since = &OtherWriter{Cluster: k.Remote, Until: k.TurnedAt}, k.TurnedAt
		}
	}
	return other
}

// Caveat says for which times this cluster's backups may lack acknowledged writes.
func (o *OtherWriter) Caveat(stamp func(time.Time) string) string {
	if o.Until.IsZero() {
		return fmt.Sprintf("cluster %s is the writer, and these backups have only the writes that had arrived from it", o.Cluster)
	}
	return fmt.Sprintf("until %s, cluster %s may have been the writer, and these backups have only the writes that had arrived from it",
		stamp(o.Until), o.Cluster)
}
