package engine

import (
	"fmt"
	"math"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
)

const (
	defaultBlockBytes = 4 << 10
	maxBlockBytes     = 8 << 20
	// longKeyBytes is the longest index key for which the default block size is always enough.
	longKeyBytes = 256
	// topIndexBytes is the intended limit of a table's top-level index. Every read of the table needs
	// that block, and the block cache keeps none that is larger than one of its shards.
	topIndexBytes = 1 << 20
	// oversizedIndexBytes is the size from which it is worth another file to stay nearer that limit.
	oversizedIndexBytes = 4 * topIndexBytes
	// keysPerBlock makes the top-level index a thousandth of the uncompressed table, whatever its rows.
	keysPerBlock = 32
)

// longKeys sums up the rows whose index keys would be long, to choose a table's block size; see
// DESIGN.md. The zero value has no such rows.
type longKeys struct {
	weight  float64 // the sum of index key length² × row length
	longest int
}

// add counts a row whose index key, if the row ends a block, has at most keyBytes.
func (l *longKeys) add(keyBytes, rowBytes int) {
	if keyBytes > longKeyBytes {
		l.merge(longKeys{weight: float64(keyBytes) * float64(keyBytes) * float64(rowBytes), longest: keyBytes})
	}
}

func (l *longKeys) merge(other longKeys) {
	l.weight, l.longest = l.weight+other.weight, max(l.longest, other.longest)
}

// blockBytes is the size of data and index blocks for a table of these rows. With blocks of size b,
// the top-level index has about weight / b² bytes.
func (l longKeys) blockBytes() int {
	return int(max(defaultBlockBytes, min(math.Sqrt(l.weight/topIndexBytes), float64(keysPerBlock*l.longest), maxBlockBytes)))
}

// outgrow reports whether blocks of the given size are much too small for these rows.
func (l longKeys) outgrow(blockBytes int) bool { return l.blockBytes() > 2*blockBytes }

// longKeysProperty stores the longKeys of a table, if it has any.
const (
	longKeysProperty = "pegasus.long.keys"
	longKeysFormat   = "%g %d"
)

// longKeysOf returns the longKeys of a table. For a table that has no such property, such as one of
// release 0.3.0, the entries of the top-level index give an estimate.
func longKeysOf(p *sstable.Properties) (l longKeys) {
	if _, err := fmt.Sscanf(p.UserProperties[longKeysProperty], longKeysFormat, &l.weight, &l.longest); err == nil {
		return l
	}
	l = longKeys{}
	if entry := p.TopLevelIndexSize / max(p.IndexPartitions, 1); entry > 2*longKeyBytes { // an entry is more than its key
		l.add(int(entry), int(p.RawKeySize+p.RawValueSize))
	}
	return l
}

// hasOversizedIndex reports whether a table is slow to read, and would not be with larger blocks.
func hasOversizedIndex(p *sstable.Properties) bool {
	if p.TopLevelIndexSize <= oversizedIndexBytes || p.IndexPartitions < 2 {
		return false
	}
	indexBlockBytes := (p.IndexSize - p.TopLevelIndexSize) / (p.IndexPartitions - 1) // the last may be nearly empty
	return longKeysOf(p).outgrow(int(indexBlockBytes))
}

// longKeysCollector is the pebble.TablePropertyCollector of longKeysProperty.
type longKeysCollector struct {
	longKeys
	last       []byte // the previous key, if it is long
	lastBytes  int    // of its row
	separator  []byte
	indexBytes int // of the long keys in an index of all rows
}

func (c *longKeysCollector) Add(key pebble.InternalKey, value []byte) error {
	if len(c.last) > 0 {
		c.separator = wholeKeys.Separator(c.separator[:0], c.last, key.UserKey)
		if c.add(len(c.separator), c.lastBytes); len(c.separator) > longKeyBytes {
			c.indexBytes += len(c.separator)
		}
		c.last = c.last[:0]
	}
	if len(key.UserKey) > longKeyBytes {
		c.last, c.lastBytes = append(c.last, key.UserKey...), len(key.UserKey)+len(value)
	}
	return nil
}

func (c *longKeysCollector) Finish(properties map[string]string) error {
	if c.longest > 0 {
		properties[longKeysProperty] = fmt.Sprintf(longKeysFormat, c.weight, c.longest)
	}
	return nil
}

// Name is empty, so that the collector changes no byte of a table without long keys.
func (*longKeysCollector) Name() string { return "" }
