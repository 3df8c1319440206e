package restore

import (
	"fmt"

	"github.com/pegasuskv/pegasus/backup/archive"
)

// Known is what a cluster adds to the contents of a folder. The zero value knows nothing.
type Known struct {
	// ClusterUUID says whose Tables and Live they are. They count only for that cluster's folders.
	ClusterUUID string
	Tables      map[string]int32 // the ids of the tables that exist, by name
	// Live returns the history of a table, and its archived partitions that have not reported theirs.
	// It may be nil.
	Live func(table int32) (live archive.Live, silent []int32)
	// HasKey reports whether the nodes have a key. If it is nil, keys are not checked.
	HasKey func(id string) bool
	// KeysUnknown says why a node may lack a key in spite of HasKey, or is empty.
	KeysUnknown string
}

// Doubt is what a cluster could not tell the planner.
type Doubt struct {
	silent []int32
	keys   string
}

// Query adds the live history and the nodes' keys to a query.
func (k *Known) Query(q archive.Query) (archive.Query, Doubt) {
	d := Doubt{keys: k.KeysUnknown}
	if q.HasKey = k.HasKey; k.Live != nil {
		q.Live, d.silent = k.Live(q.Table)
	}
	if q.NoLog || len(q.Histories) > 0 { // the live history does not decide those
		d.silent = nil
	}
	return q, d
}

// About says why the plan for the query may not hold. It is empty if the plan needs nothing unknown.
func (d Doubt) About(plan *archive.Plan) (reasons []string) {
	if len(d.silent) > 0 {
		reasons = append(reasons, fmt.Sprintf("partition %d has not reported its history, so the log may be of "+
			"one that a disk rollback has abandoned", d.silent[0]))
	}
	if d.keys != "" && len(plan.Keys) > 0 {
		reasons = append(reasons, fmt.Sprintf("a node may lack key %s: %s", plan.Keys[0], d.keys))
	}
	return reasons
}
