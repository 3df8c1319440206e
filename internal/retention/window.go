package retention

import "time"

// Window is what a folder can restore of the times that a promise covers.
type Window struct {
	First string    // the backup that it starts with
	Since time.Time // there is no gap from here to the newest backup
	Gaps  []Gap     // oldest first, and then those of the whole cluster
}

// TableLists stands for a table's id where the lists of a cluster's tables are lost.
const TableLists int32 = -1

// Gap is a time that cannot be restored.
type Gap struct {
	From, To time.Time
	Backup   string // that ends it; "" if only restores of the whole cluster fail
	Table    int32  // without a Backup: the dropped table whose data is lost, or TableLists
	Why      error
	Accepted bool
}

// Broken returns the first gap that is not accepted, joined with those that adjoin it, or nil.
func (w Window) Broken() (first *Gap) {
	for _, gap := range w.Gaps {
		if first == nil && !gap.Accepted {
			first = &gap
		} else if first != nil && gap.From.Equal(first.To) && gap.Table == first.Table {
			first.To, first.Backup = gap.To, gap.Backup
		}
	}
	return first
}
