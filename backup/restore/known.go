package restore

import (
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// Known is what a cluster adds to the contents of a folder. The zero value knows nothing.
type Known struct {
	// ClusterUUID says whose Tables and Live they are. They count only for that cluster's folders.
	ClusterUUID string
	Tables      map[string]int32 // the ids of the tables that exist, by name
	// Incarnations are those of the tables that exist, by id.
	Incarnations map[int32]archive.Incarnation
	// OtherWriters are those of the tables that exist, by name. They also count for the folders of other clusters.
	OtherWriters map[string]writers.Other
	// Live returns the history of a table, and its partitions that have not reported theirs.
	// It may be nil.
	Live func(table int32) (live archive.Live, silent []int32)
	// HasKey reports whether the nodes have a key. If it is nil, keys are not checked.
	HasKey func(id string) bool
	// KeysUnknown says why a node may lack a key in spite of HasKey, or is empty. KeysUnchecked is the
	// same for a reason that lasts, and so must not keep a status from being green.
	KeysUnknown, KeysUnchecked string
	// KeysDiffer names a node that lacks the key with which another encrypts, or is empty.
	KeysDiffer string
}

// freezeLive makes Live repeat its first answer for a table, so that several plans agree.
func (k *Known) freezeLive() {
	if k.Live == nil {
		return
	}
	ask := k.Live
	lives := map[int32]archive.Live{}
	silent := map[int32][]int32{}
	k.Live = func(table int32) (archive.Live, []int32) {
		if _, asked := lives[table]; !asked {
			lives[table], silent[table] = ask(table)
		}
		return lives[table], silent[table]
	}
}

// Doubt is what a cluster could not tell the planner.
type Doubt struct {
	silent []int32
	known  *Known
}

// Query adds the live history and the nodes' keys to a query.
func (k *Known) Query(q archive.Query) (archive.Query, Doubt) {
	d := Doubt{known: k}
	q.HasKey = k.HasKey
	if k.Live != nil && q.Incarnation.Is(k.Incarnations[q.Table]) {
		q.Live, d.silent = k.Live(q.Table)
	}
	if q.NoLog || len(q.Histories) > 0 { // the live history does not decide those
		d.silent = nil
	}
	return q, d
}

// About says why the plan for the query may not hold. The unknown things are reported within seconds
// once the nodes are up; the unchecked ones are not. Both are empty if the plan needs neither.
func (d Doubt) About(plan *archive.Plan) (unknown, unchecked []string) {
	if len(d.silent) > 0 {
		unknown = append(unknown, fmt.Sprintf("partition %d has not reported its history, so the folder may have "+
			"one that a disk rollback has abandoned", d.silent[0]))
	}
	aboutKeys := func(why string) []string {
		if why == "" || len(plan.Keys) == 0 {
			return nil
		}
		return []string{fmt.Sprintf("it is unknown whether all nodes have key %s: %s", strings.Join(plan.Keys, " and "), why)}
	}
	return append(unknown, aboutKeys(d.known.KeysUnknown)...), aboutKeys(d.known.KeysUnchecked)
}
