package health

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// listDisputed makes one problem of each table whose replicas differ without a majority.
func (h *report) listDisputed(partitions []admin.Partition) {
	for _, group := range groupBy(partitions, func(p admin.Partition) string {
		if p.Disputed {
			return "disputed"
		}
		return ""
	}) {
		table := group[0].Table
		h.degrade(codeReplicasDiffer, admin.TableSubject(table),
			fmt.Sprintf("the replicas of table %s have different rows, and no majority agrees (partition %s)", table, indexes(group)),
			"rewrite those rows or restore a backup, then run pegasus table verify "+table+"; see docs/guides/tables.md#compare-replicas")
	}
}

// warnOfOverdue makes one warning of all tables whose regular comparisons fail, wait or are too slow.
func (h *report) warnOfOverdue(partitions []admin.Partition) {
	tables := groupBy(partitions, func(p admin.Partition) string {
		if p.CompareOverdue && !p.Disputed {
			return "overdue"
		}
		return ""
	})
	if len(tables) > 0 {
		table := tables[0][0].Table
		h.warn(codeComparisonLate, "",
			fmt.Sprintf("the comparison of replicas is overdue in %s, such as %s (partition %s)", units.Plural(len(tables), "table"), table, indexes(tables[0])),
			"run pegasus table verify "+table+", which compares them or says why it cannot")
	}
}
