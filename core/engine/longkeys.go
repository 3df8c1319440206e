package engine

import (
	"encoding/json"
	"math/bits"
	"strconv"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
)

const (
	defaultBlockBytes = 4 << 10
	maxBlockBytes     = 8 << 20
	// longKeyBytes is the longest index key for which the default block size is always enough.
	longKeyBytes = 256
	// Every read of a table needs its top-level index, and the block cache keeps no block that is
	// larger than one of its shards. Blocks grow once that index would exceed oversizedIndexBytes,
	// and then until it has wantedIndexBytes.
	oversizedIndexBytes = 4 << 20
	wantedIndexBytes    = 1 << 20
	// restartInterval is Pebble's default: every so many rows of a block have their whole key.
	restartInterval = 16
)

// longKeys sums up the rows whose index keys would be long, by the bit length of that length. It
// chooses a table's block size; see DESIGN.md. nil has no such rows.
type longKeys map[int]rowSums

type rowSums struct {
	Rows    int64 `json:"rows"`
	Longest int64 `json:"longest"` // of their index keys
	Bytes   int64 `json:"bytes"`   // in data blocks, without the prefixes that they share with the rows before them
}

// add counts a row whose index key, if the row ends a block, has keyBytes.
func (l *longKeys) add(keyBytes, rowBytes int) {
	if keyBytes > longKeyBytes {
		l.addSums(rowSums{Rows: 1, Longest: int64(keyBytes), Bytes: int64(rowBytes)})
	}
}

func (l *longKeys) addSums(more rowSums) {
	if *l == nil {
		*l = longKeys{}
	}
	class := bits.Len64(uint64(more.Longest))
	s := (*l)[class]
	(*l)[class] = rowSums{Rows: s.Rows + more.Rows, Longest: max(s.Longest, more.Longest), Bytes: s.Bytes + more.Bytes}
}

func (l *longKeys) merge(other longKeys) {
	for _, sums := range other {
		l.addSums(sums)
	}
}

// topIndexBytes predicts what these rows add to a top-level index, given the size of data and index blocks.
func (l longKeys) topIndexBytes(blockBytes int) (sum int64) {
	size := float64(blockBytes)
	for _, s := range l {
		key, blocks := float64(s.Longest), float64(s.Rows)
		if size > key { // a block begins with a whole key
			blocks = min(blocks, float64(s.Bytes+s.Rows*s.Longest/restartInterval)/(size-key))
		}
		sum += int64(blocks * min(1, key/size) * key)
	}
	return sum
}

// blockBytes is the size of data and index blocks for a table of these rows. More rows never lower it.
func (l longKeys) blockBytes() int {
	size := defaultBlockBytes
	if l.topIndexBytes(size) > oversizedIndexBytes {
		for size < maxBlockBytes && l.topIndexBytes(size) > wantedIndexBytes {
			size *= 2
		}
	}
	return size
}

// A table has these properties only if it has long keys, or larger blocks than the default.
const (
	longKeysProperty   = "pegasus.long.keys"
	blockBytesProperty = "pegasus.block.bytes"
)

// layout is what a table's properties say about its blocks.
type layout struct {
	longKeys
	writtenBlockBytes int
	topLevelBytes     uint64
}

func layoutOf(p *sstable.Properties) layout {
	l := layout{writtenBlockBytes: defaultBlockBytes, topLevelBytes: p.TopLevelIndexSize}
	if size, err := strconv.Atoi(p.UserProperties[blockBytesProperty]); err == nil {
		l.writtenBlockBytes = size
	}
	if sums, ok := p.UserProperties[longKeysProperty]; ok && json.Unmarshal([]byte(sums), &l.longKeys) == nil {
		return l
	}
	// A table of release 0.3.0 has no such property. An entry of its index is a little more than a key.
	if key := p.TopLevelIndexSize / max(p.IndexPartitions, 1); p.TopLevelIndexSize > wantedIndexBytes && key > 2*longKeyBytes {
		rows := min(p.NumEntries, p.RawKeySize/key)
		l.addSums(rowSums{Rows: int64(rows), Longest: int64(key), Bytes: int64(p.RawKeySize + p.RawValueSize)})
	}
	return l
}

// tooSmall reports whether the table's index is slow to read, and would not be with larger blocks.
func (l layout) tooSmall() bool {
	return l.topLevelBytes > oversizedIndexBytes && l.blockBytes() > l.writtenBlockBytes
}

// layoutCollector is the pebble.TablePropertyCollector of a table's layout.
type layoutCollector struct {
	longKeys
	enlargedTo int // the table's block size; defaultBlockBytes or less is not recorded

	last      []byte // the previous key, if it is long
	lastBytes int    // of its row, see rowSums.Bytes
	separator []byte
}

func (c *layoutCollector) Add(key pebble.InternalKey, value []byte) error {
	c.separator = c.separator[:0]
	if len(c.last) > 0 {
		c.separator = wholeKeys.Separator(c.separator, c.last, key.UserKey)
		c.add(len(c.separator), c.lastBytes)
		c.last = c.last[:0]
	}
	if len(key.UserKey) > longKeyBytes {
		c.last, c.lastBytes = append(c.last, key.UserKey...), max(key.Size()-len(c.separator), 0)+len(value)
	}
	return nil
}

func (c *layoutCollector) Finish(properties map[string]string) error {
	if c.enlargedTo > defaultBlockBytes {
		properties[blockBytesProperty] = strconv.Itoa(c.enlargedTo)
	}
	if c.longKeys == nil {
		return nil
	}
	sums, err := json.Marshal(c.longKeys)
	properties[longKeysProperty] = string(sums)
	return err
}

// Name is empty, so that the collector changes no byte of a table without long keys.
func (*layoutCollector) Name() string { return "" }
