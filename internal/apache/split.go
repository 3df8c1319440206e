package apache

import (
	"cmp"
	"fmt"
	"slices"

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

const misplacedRemedy = "give the partition folders their original numbers, and repeat the command. If they have those already, choose " +
	"--on-misplaced keep to import such rows, or --on-misplaced skip to leave them out; with wrong numbers, either imports wrong rows"

// initialCount returns the number of partitions before the first split, or else the smallest that it
// can have been. recorded is init_partition_count: 0 if absent, and -1 in an old table that was never split.
func initialCount(count, recorded int32) int32 {
	for recorded >= 0 && count > recorded && count%2 == 0 {
		count /= 2
	}
	return count
}

// newestWrites is how many writes show that a folder is another partition's. Before a split, a write is as likely
// to be for one half as for the other, so a run of that length has a chance of 1 in 16 million.
const newestWrites = 24

// newest has the sequence numbers of a partition's newest writes. After its last split, it gets only keys that it owns.
type newest struct {
	Own     uint64         `json:"own"`
	Foreign []foreignWrite `json:"foreign,omitempty"` // of different hash keys, the newest first
}

type foreignWrite struct {
	Sequence uint64 `json:"sequence"`
	Hash     uint64 `json:"hash"`
}

// noteWrite is told of the current row or deletion, and returns the partition that owns it.
func (p *partition) noteWrite(hash uint64) int32 {
	owner := keys.PartitionOf(hash, p.table.Partitions)
	n, sequence := &p.tally.Newest, p.rows.Sequence()
	if owner == p.index {
		p.tally.Own = true
		n.Own = max(n.Own, sequence)
	} else if len(n.Foreign) < newestWrites || sequence > n.Foreign[newestWrites-1].Sequence {
		if i := slices.IndexFunc(n.Foreign, func(w foreignWrite) bool { return w.Hash == hash }); i >= 0 {
			n.Foreign[i].Sequence = max(n.Foreign[i].Sequence, sequence)
		} else {
			n.Foreign = append(n.Foreign, foreignWrite{sequence, hash})
		}
		slices.SortFunc(n.Foreign, func(a, b foreignWrite) int { return cmp.Compare(b.Sequence, a.Sequence) })
		n.Foreign = n.Foreign[:min(len(n.Foreign), newestWrites)]
	}
	return owner
}

// writer returns the other partition that owns all the newest writes, if there is one.
func (n newest) writer(partitions int32) (owner int32, found bool) {
	if len(n.Foreign) < newestWrites {
		return 0, false
	}
	owner = keys.PartitionOf(n.Foreign[0].Hash, partitions)
	return owner, !slices.ContainsFunc(n.Foreign, func(w foreignWrite) bool {
		return w.Sequence <= n.Own || keys.PartitionOf(w.Hash, partitions) != owner
	})
}

// accept reports whether to import a row. A split copies all rows of a partition to its child. Each
// keeps the other's rows until they are compacted, but only the owner sees later writes and deletes.
func (p *partition) accept(row build.Row) (bool, error) {
	t := p.table
	owner := p.noteWrite(keys.Hash(keys.RouteKey(row.HashKey, row.SortKey)))
	if owner == p.index || t.OnMisplaced == "keep" {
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
	if t.OnMisplaced == "skip" || t.OnMisplaced == "keep" {
		return nil
	}
	elsewhere := map[int32]bool{} // another partition has a row that this one owns
	for _, seen := range tallies {
		for owner := range seen.Foreign {
			elsewhere[owner] = true
		}
	}
	for i, seen := range tallies {
		if owner, found := seen.Newest.writer(t.Partitions); found {
			return fmt.Errorf("%s: %w: its newest writes all belong in partition %d: %s", t.where(uint64(i)), misplacedError{}, owner, misplacedRemedy)
		}
		if len(seen.Foreign) > 0 && elsewhere[int32(i)] && !seen.Own {
			return fmt.Errorf("%s: %w: it has only rows of other partitions, and they have its rows: %s",
				t.where(uint64(i)), misplacedError{}, misplacedRemedy)
		}
	}
	return nil
}
