package ancestor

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

// ownership notes whose keys a partition holds.
type ownership struct {
	own       bool // it has a row or a deletion of a key that it owns
	foreign   bool // it has a row that another partition owns
	elsewhere bool // another partition has a row that it owns
}

// LeftOut returns how many rows were skipped so far, because another partition owns their keys.
func (r *Rows) LeftOut() int64 { return r.leftOut }

// accept reports whether to import a row. A split copies all rows of a partition to its child. Each
// keeps the other's rows until they are compacted, but only the owner sees later writes and deletes.
func (r *Rows) accept(row build.Row) (bool, error) {
	t, in := r.table, int32(row.Origin)
	owner := keys.PartitionOf(keys.Hash(keys.RouteKey(row.HashKey, row.SortKey)), t.Partitions)
	if owner == in || t.OnMisplaced == "keep" {
		r.seen[in].own = true
		return true, nil
	}
	if owner%t.initial != in%t.initial && t.OnMisplaced != "skip" {
		return false, fmt.Errorf("%w: row %.64q %.64q belongs in partition %d: %s",
			misplacedError{}, row.HashKey, row.SortKey, owner, misplacedRemedy)
	}
	r.seen[in].foreign, r.seen[owner].elsewhere = true, true
	r.leftOut++
	return false, nil
}

// noteDeletion is told of the deleted keys of the partition that is being read.
func (r *Rows) noteDeletion(key []byte) {
	if in := r.next - 1; int(keys.PartitionOf(keys.RouteHash(key), r.table.Partitions)) == in {
		r.seen[in].own = true
	}
}

// checkNumbering runs after the last row. A partition that still has copies from a split has not been
// fully compacted since, so it also has its own keys of that time, as rows or as deletions.
func (r *Rows) checkNumbering() error {
	for i, p := range r.seen {
		if p.foreign && p.elsewhere && !p.own && r.table.OnMisplaced != "skip" {
			return fmt.Errorf("%s: %w: it has only rows of other partitions, and they have its rows: %s",
				r.Where(uint64(i)), misplacedError{}, misplacedRemedy)
		}
	}
	return nil
}
