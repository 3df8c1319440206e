package damage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"
	"github.com/golang/snappy"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/cursor"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// tableCursor reads the wanted keys of a table block by block. It knows all holes up to its key.
type tableCursor struct {
	liveTable
	wanted salvage.Range
	file   vfs.File
	size   uint64
	sum    func([]byte) uint32
	// ofLog is set for the newer table format of the log store, in which the value of a set has a prefix byte.
	ofLog bool

	blocks    []blockRef // that are yet to be read
	entries   []blockEntry
	deletions []blockEntry // of ranges, up to their values
	holes     salvage.Ranges
	err       error // see outsideData
}

// blockRef is a block, and the keys whose newest version in the table it may have.
type blockRef struct {
	handle []byte
	keys   salvage.Range
	depth  int // of the index blocks from here to the rows
}

// blockEntry is a key and value. Outside the metaindex and the properties, the key ends with a trailer.
type blockEntry struct{ key, value []byte }

const trailerBytes = 8

func (e blockEntry) userKey() []byte { return e.key[:len(e.key)-trailerBytes] }
func (e blockEntry) trailer() uint64 {
	return binary.LittleEndian.Uint64(e.key[len(e.key)-trailerBytes:])
}

// successor returns the first key after one.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

var errMalformed = errors.New("malformed")

func openCursor(files vfs.FS, t liveTable, wanted salvage.Range) *tableCursor {
	c := &tableCursor{liveTable: t, wanted: wanted}
	if err := c.open(files); err != nil {
		c.skip(t.keys, err)
	}
	c.fill()
	return c
}

func (c *tableCursor) skip(r salvage.Range, cause error) {
	c.holes, c.err = append(c.holes, salvage.Ranges{r}.Within(c.keys)...), cmp.Or(c.err, outsideData(cause))
}

func (c *tableCursor) open(files vfs.FS) error {
	f, err := files.Open(c.path)
	if err != nil {
		return err
	}
	c.file = f
	info, err := f.Stat()
	if err != nil || info.Size() < newFooterBytes {
		return cmp.Or(err, errMalformed)
	}
	var footer [newFooterBytes]byte
	if n, err := f.ReadAt(footer[:], info.Size()-newFooterBytes); n < len(footer) {
		return err
	}
	c.size, c.sum = uint64(info.Size()), checksumOf(footer)
	if c.sum == nil {
		c.sum = maskedCRC32C // the damage may have spared the handles
	}
	handles := cursor.Cursor{Rest: footer[1:]}
	_, _ = handles.Uvarint(), handles.Uvarint() // that of the metaindex comes first
	twoLevels, err := c.readMetaindex(footer[1:])
	c.ofLog = binary.LittleEndian.Uint64(footer[newFooterBytes-8:]) == pebbleMagic
	if err != nil {
		deletable := c.keys
		if !c.ofLog { // an engine deletes only metadata keys by ranges
			deletable.From = keys.OwnPrefix
		}
		c.skip(deletable, err)
		twoLevels = c.indexesIndexes(handles.Rest)
	}
	c.blocks = []blockRef{{handles.Rest, c.keys, 1}}
	if twoLevels {
		c.blocks[0].depth++
	}
	return nil
}

// readMetaindex reads the range deletions, and reports whether the index has two levels.
func (c *tableCursor) readMetaindex(handle []byte) (twoLevels bool, _ error) {
	named, err := c.readBlock(handle, 0)
	for i := 0; err == nil && i < len(named); i++ {
		switch string(named[i].key) {
		case "rocksdb.range_del", "rocksdb.range_del2":
			c.deletions, err = c.readBlock(named[i].value, trailerBytes)
		case "rocksdb.properties":
			var properties []blockEntry
			properties, err = c.readBlock(named[i].value, 0)
			twoLevels = slices.ContainsFunc(properties, func(p blockEntry) bool { return string(p.key) == "rocksdb.index.partitions" })
		}
	}
	return twoLevels, err
}

// indexesIndexes tells an index of two levels without the properties: only rows begin at offset 0.
func (c *tableCursor) indexesIndexes(handle []byte) bool {
	index, _ := c.readBlock(handle, trailerBytes)
	return len(index) > 0 && (&cursor.Cursor{Rest: index[0].value}).Uvarint() != 0
}

func (c *tableCursor) valid() bool { return len(c.entries) > 0 }
func (c *tableCursor) key() []byte { return c.entries[0].userKey() }

// sequence orders the versions of a key. An ingested table has its number only in the manifest.
func (c *tableCursor) sequence() uint64 { return max(c.entries[0].trailer()>>8, c.firstSequence) }

func (c *tableCursor) row() salvage.Row {
	const obsoleteBit = 64
	kind, value := sstable.InternalKeyKind(c.entries[0].trailer())&^obsoleteBit, c.entries[0].value
	if c.ofLog && kind == sstable.InternalKeyKindSet && len(value) > 0 {
		value = value[1:]
	}
	return salvage.Row{Key: c.key(), Value: value, Deleted: kind == sstable.InternalKeyKindDelete}
}

func (c *tableCursor) deletes(key []byte, sequence uint64) bool {
	return slices.ContainsFunc(c.deletions, func(d blockEntry) bool {
		return d.trailer()>>8 > sequence && c.keys.Contains(key) && salvage.Range{From: d.userKey(), To: d.value}.Contains(key)
	})
}

func (c *tableCursor) next() {
	c.entries = c.entries[1:]
	c.fill()
}

// fill reads blocks until one has a wanted key.
func (c *tableCursor) fill() {
	for !c.valid() && len(c.blocks) > 0 {
		b := c.blocks[0]
		c.blocks = c.blocks[1:]
		if len(salvage.Ranges{b.keys}.Within(c.wanted)) == 0 {
			continue
		}
		switch entries, err := c.readBlock(b.handle, trailerBytes); {
		case err != nil || b.depth == 0 && c.misplaced(b, entries):
			c.skip(b.keys, err)
		case b.depth == 0:
			c.entries = slices.DeleteFunc(entries, func(e blockEntry) bool { return !c.wanted.Contains(e.userKey()) })
		default:
			children, from := make([]blockRef, len(entries)), b.keys.From
			for i, e := range entries {
				children[i] = blockRef{e.value, salvage.Range{From: from, To: successor(e.userKey())}, b.depth - 1}
				from = children[i].keys.To
			}
			c.blocks = append(children, c.blocks...)
		}
	}
}

// misplaced reports whether a block with a valid checksum belongs elsewhere. Older versions of a key
// may continue the block before.
func (c *tableCursor) misplaced(b blockRef, entries []blockEntry) bool {
	return slices.ContainsFunc(entries, func(e blockEntry) bool {
		sequence := e.trailer() >> 8
		return !b.keys.Contains(e.userKey()) && !bytes.Equal(successor(e.userKey()), b.keys.From) ||
			sequence != 0 && (sequence < c.firstSequence || sequence > c.lastSequence)
	})
}

// The compression of a block; engine.E6 allows no other.
const uncompressed, snappyCompressed = 0, 1

// readBlock verifies and decodes a block whose keys have at least so many bytes.
func (c *tableCursor) readBlock(handle []byte, minKeyBytes int) ([]blockEntry, error) {
	h := cursor.Cursor{Rest: handle}
	offset, size := h.Uvarint(), h.Uvarint()
	if h.Err != nil || offset > c.size || size > c.size-offset {
		return nil, errMalformed
	}
	raw := make([]byte, size+1+checksumBytes)
	if n, err := c.file.ReadAt(raw, int64(offset)); n < len(raw) {
		return nil, cmp.Or(err, errMalformed)
	}
	if c.sum(raw[:size+1]) != binary.LittleEndian.Uint32(raw[size+1:]) {
		return nil, ErrChecksum
	}
	switch raw[size] {
	case uncompressed:
		return decodeBlock(raw[:size], minKeyBytes)
	case snappyCompressed:
		if block, err := snappy.Decode(nil, raw[:size]); err == nil {
			return decodeBlock(block, minKeyBytes)
		}
	}
	return nil, errMalformed
}

// decodeBlock reads entries whose keys share prefixes. The block ends with offsets of entries, and their count.
func decodeBlock(block []byte, minKeyBytes int) (entries []blockEntry, _ error) {
	if len(block) < 4 {
		return nil, errMalformed
	}
	end := len(block) - 4 - 4*int(binary.LittleEndian.Uint32(block[len(block)-4:]))
	if end < 0 {
		return nil, errMalformed
	}
	var key []byte
	for f := (cursor.Cursor{Rest: block[:end]}); len(f.Rest) > 0; {
		shared := f.Uvarint()
		unshared := f.Uvarint()
		valueBytes := f.Uvarint()
		suffix, value := f.Bytes(unshared), f.Bytes(valueBytes)
		if f.Err != nil || shared > uint64(len(key)) || int(shared)+len(suffix) < minKeyBytes {
			return nil, errMalformed
		}
		key = slices.Concat(key[:shared], suffix)
		entries = append(entries, blockEntry{key, value})
	}
	return entries, nil
}
