// Package writers decides whether a cluster's backups may lack writes that another cluster has acknowledged.
//
// A backup folder has only the rows that its own cluster had at each time. The log archive of a cluster that was down has
// no gap, and yet lacks what its successor acknowledged meanwhile. A table's descriptor therefore records the last other
// writer. That record outlives the table's links, and each of its states is copied to the table's backup folders.
//
// A cluster that is cut off does not learn of a failover. Its folders therefore also note a peer's silence, which only that
// peer's answer cancels. Rows enter a folder only after a later answer of each peer, or after such a note.
package writers

import (
	"cmp"
	"fmt"
	"time"
)

// Unnamed stands for a linked cluster when only a table's descriptor is at hand, which does not have the name.
const Unnamed = "unknown"

// Other is the last other cluster that may have accepted a table's writes. It is empty if there was none. Its times are
// whole seconds by the clock of the cluster that has recorded it, and only one of them is set.
type Other struct {
	Cluster string `json:"cluster"`
	// When this cluster learned that it is not the only writer. The other one may have begun earlier.
	Since time.Time `json:"since,omitzero"`
	// When this cluster became the only writer again.
	Until time.Time `json:"until,omitzero"`
	// The other cluster has not reported on the table since then, so it is unknown whether it has taken over.
	Silent bool `json:"silent,omitempty"`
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

// Who names the other cluster in a message.
func (o Other) Who() string {
	if o.Cluster == Unnamed {
		return "a linked cluster"
	}
	return "cluster " + o.Cluster
}

// describe says which cluster may have been the writer, and when.
func (o Other) describe(stamp func(time.Time) string) string {
	cluster := o.Who()
	switch {
	case o.Silent:
		return fmt.Sprintf("%s did not confirm its role at %s and may have taken over", cluster, stamp(o.Since))
	case o.Continues():
		return "the writes may go to " + cluster
	}
	return fmt.Sprintf("until %s, %s may have been the writer", stamp(o.Until), cluster)
}

// Caveat says for which times the backups may lack acknowledged writes.
func (o Other) Caveat(stamp func(time.Time) string) string {
	return o.describe(stamp) + ", and these backups have only the writes that had arrived from it"
}
