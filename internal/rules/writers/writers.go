// Package writers decides whether a cluster's backups may lack writes that another cluster has acknowledged.
//
// A backup folder has only the rows that its own cluster had at each time. The log archive of a cluster that was down has
// no gap, and yet lacks what its successor acknowledged meanwhile. A table's descriptor therefore records the last other
// writer. That record outlives the table's links, and each of its states is copied to the table's backup folders.
package writers

import (
	"cmp"
	"fmt"
	"time"
)

// Other is the last other cluster that may have accepted a table's writes. It is empty if there was none. Its times are
// whole seconds by the clock of the cluster that has recorded it, and only one of them is set.
type Other struct {
	Cluster string `json:"cluster"`
	// When this cluster learned that it is not the only writer. The other one may have begun earlier.
	Since time.Time `json:"since,omitzero"`
	// When this cluster became the only writer again.
	Until time.Time `json:"until,omitzero"`
}

// Continues reports whether the other cluster may still accept writes.
func (o Other) Continues() bool { return !o.Since.IsZero() }

// Changed returns the time that is set.
func (o Other) Changed() time.Time { return cmp.Or(o.Since, o.Until) }

// Next returns the record for a table whose other writer is now a cluster, or "" for none. Each change has a later time
// than the one before, even if the clock has gone back, so that Later can order them.
func (o Other) Next(cluster string, now time.Time) Other {
	at := time.Unix(max(now.Unix(), o.Changed().Unix()+1), 0).UTC()
	switch {
	case cluster == "" && o.Continues():
		return Other{Cluster: o.Cluster, Until: at}
	case cluster == "", o.Continues() && o.Cluster == cluster:
		return o
	}
	return Other{Cluster: cluster, Since: at}
}

// Later returns the more recent of two records of one table.
func Later(a, b Other) Other {
	if order := a.Changed().Compare(b.Changed()); order < 0 || order == 0 && b.Continues() {
		return b
	}
	return a
}

// Wider returns the one of two records that affects the later times.
func Wider(a, b Other) Other {
	if !a.Continues() && (b.Continues() || b.Until.After(a.Until)) {
		return b
	}
	return a
}

// Affects reports whether the table's state at a time may lack acknowledged writes. All earlier times are then affected
// too: a cluster cannot know when another one took over, and only the last handover is recorded.
func (o Other) Affects(at time.Time) bool {
	return o.Continues() || !o.Until.IsZero() && at.Unix() <= o.Until.Unix()
}

// Caveat says for which times the backups may lack acknowledged writes.
func (o Other) Caveat(stamp func(time.Time) string) string {
	const lacking = ", and these backups have only the writes that had arrived from it"
	if o.Continues() {
		return fmt.Sprintf("the writes may go to cluster %s%s", o.Cluster, lacking)
	}
	return fmt.Sprintf("until %s, cluster %s may have been the writer%s", stamp(o.Until), o.Cluster, lacking)
}

// Restore is what is known about the writers of a table that is restored.
type Restore struct {
	At    time.Time // the state that is restored
	Owner string    // the cluster whose folder is read
	Noted Other     // in the folder
	Local Other     // in the restoring cluster, for its own table
	IsOwn bool      // the restoring cluster is the Owner
}

// Warning says why the folder may lack writes that were acknowledged up to r.At, or returns "".
func (r Restore) Warning() string {
	const advice = ". A backup folder has only the writes that had reached its own cluster, so restore from the folder of the cluster " +
		"that was the writer. pegasus job ls at each cluster lists the switchovers and failovers"
	owners := r.Noted
	if r.IsOwn { // the folder may have been unavailable since the last change
		owners = Later(owners, r.Local)
	}
	switch {
	case owners.Affects(r.At):
		return fmt.Sprintf("this is the folder of cluster %s, and cluster %s may have been the writer at that time%s", r.Owner, owners.Cluster, advice)
	case r.IsOwn, r.Local == Other{}, r.Local.Cluster == r.Owner && r.Local.Affects(r.At):
		return ""
	}
	// An owner that is cut off does not learn of a failover, and so notes nothing.
	return fmt.Sprintf("this is the folder of cluster %s, which may not have been the writer at that time%s", r.Owner, advice)
}
