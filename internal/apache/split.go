package apache

import (
	"fmt"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/core/keys"
)

// misplacedError reports rows in a partition that does not own them, where no split can have left them.
// They may be live, or outdated copies. It is a kind of ErrBackup.
type misplacedError struct{}

func (misplacedError) Error() string {
	return "rows are in the wrong partition, and no split of the table explains it"
}

func (misplacedError) Unwrap() error { return ErrBackup }

const misplacedRemedy = "check that the partition folders have their original numbers; then choose " +
	"--on-misplaced keep to import such rows, or --on-misplaced skip to leave them out"

// initialCount returns the number of partitions before the first split, or else the smallest that it
// can have been. recorded is init_partition_count: 0 if absent, and -1 in an old table that was never split.
func initialCount(count, recorded int32) int32 {
	for recorded >= 0 && count > recorded && count%2 == 0 {
		count /= 2
	}
	return count
}

// accept reports whether to import a row. A split copies all rows of a partition to its child. Each
// keeps the other's rows until they are compacted, but only the owner sees later writes and deletes.
func (p *partition) accept(row build.Row) (bool, error) {
	t := p.table
	owner := keys.PartitionOf(keys.Hash(keys.RouteKey(row.HashKey, row.SortKey)), t.Partitions)
	if owner == p.index || t.OnMisplaced == "keep" {
		p.tally.Own = true
		return true, nil
	}
	if owner%t.initial != p.index%t.initial && t.OnMisplaced != "skip" {
		return false, fmt.Errorf("%w: row %.64q %.64q belongs in partition %d: %s",
			misplacedError{}, row.HashKey, row.SortKey, owner, misplacedRemedy)
	}
	if p.tally.Foreign == nil {
		p.tally.Foreign = map[int32]int64{}
	}
	p.tally.Foreign[owner]++
	return false, nil
}

// checkNumbering runs after the last row. A partition that still has copies from a split has not been
// fully compacted since, so it also has its own keys of that time, as rows or as deletions.
func (t *Table) checkNumbering(tallies []tally) error {
	elsewhere := map[int32]bool{} // another partition has a row that this one owns
	for _, seen := range tallies {
		for owner := range seen.Foreign {
			elsewhere[owner] = true
		}
	}
	for i, seen := range tallies {
		if len(seen.Foreign) > 0 && elsewhere[int32(i)] && !seen.Own && t.OnMisplaced != "skip" {
			return fmt.Errorf("%s: %w: it has only rows of other partitions, and they have its rows: %s",
				t.where(uint64(i)), misplacedError{}, misplacedRemedy)
		}
	}
	return nil
}
