package set

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
)

const (
	// headerBytes and partitionBytes bound what the manifest needs beside the entries of its files.
	headerBytes    = 8 << 10
	partitionBytes = 64
	// doublings is how often the size of tables doubles while the manifest fills.
	doublings = 8
)

// budget keeps the manifest within its limit while a set is written. The size of the set is not known
// in advance, so tables get larger as the manifest fills. It is safe for concurrent use.
type budget struct {
	limit int64 // for the entries of files
	used  atomic.Int64
}

func newBudget(manifestBytes int64, partitions int32) *budget {
	return &budget{limit: manifestBytes - headerBytes - int64(partitions)*partitionBytes}
}

// tableBytes returns the size at which a table is closed now, given the size that was configured.
func (b *budget) tableBytes(configured uint64) uint64 {
	return max(configured, min(configured<<(doublings*b.used.Load()/b.limit), MaxFileBytes/2))
}

// charge accounts for the entry of a file, and fails as soon as the manifest cannot hold it.
func (b *budget) charge(f File) error {
	const indent = "    " // of a file within the manifest
	entry, err := json.MarshalIndent(f, indent, " ")
	if err != nil {
		return err
	}
	if b.used.Add(int64(len(indent)+len(entry)+len(",\n"))) > b.limit {
		return fmt.Errorf("%s is full at file %s, whose first and last key have %d bytes: "+
			"split the input into several datasets, or build for fewer partitions",
			ManifestName, f.Name, len(f.FirstKey)+len(f.LastKey))
	}
	return nil
}
