package damage

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
)

// errMisplaced: blocks that are right each by itself do not belong together, or not into this table.
var errMisplaced = errors.New("blocks are inconsistent")

// placed reads all rows of a table whose blocks are right each by itself, and looks for one that came to the wrong place, or is an older one
// that was never overwritten: rows out of order, rows beyond the bounds of keys and sequence numbers that the owner knows, another number of
// rows or bytes than the table says. What it cannot see is a block that has the same number of rows, as long together, between the same
// neighbours, with sequence numbers of the table.
func placed(r *sstable.Reader, known *pebble.SSTableInfo) (err error) {
	it, err := r.NewIter(nil, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	seen := contents{known: known}
	for key, value := it.First(); key != nil; key, value = it.Next() {
		if err := seen.add(key, value.Len()); err != nil {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return err
	}
	return seen.compare(&r.Properties)
}

// contents is what was seen of a table.
type contents struct {
	known                      *pebble.SSTableInfo
	rows, keyBytes, valueBytes uint64
	last                       sstable.InternalKey // its user key is a copy
}

func (c *contents) add(key *sstable.InternalKey, valueBytes int) error {
	if c.rows > 0 {
		if order := bytes.Compare(c.last.UserKey, key.UserKey); order > 0 || order == 0 && c.last.Trailer <= key.Trailer {
			return fmt.Errorf("%w: row %d is not after the previous row", errMisplaced, c.rows)
		}
	} else if first := c.known.Smallest.UserKey; bytes.Compare(key.UserKey, first) < 0 {
		return fmt.Errorf("%w: the first row is before the first one that was written", errMisplaced)
	}
	// A table that was ingested has one number for all its rows, which is not in the table: 0 is.
	if n := key.SeqNum(); n != 0 && (n < c.known.SmallestSeqNum || n > c.known.LargestSeqNum) {
		return fmt.Errorf("%w: row %d has sequence number %d, want %d to %d", errMisplaced, c.rows, n, c.known.SmallestSeqNum, c.known.LargestSeqNum)
	}
	c.rows++
	c.keyBytes += uint64(key.Size())
	c.valueBytes += uint64(valueBytes)
	c.last.UserKey, c.last.Trailer = append(c.last.UserKey[:0], key.UserKey...), key.Trailer
	return nil
}

func (c *contents) compare(p *sstable.Properties) error {
	if c.rows > 0 && bytes.Compare(c.last.UserKey, c.known.Largest.UserKey) > 0 {
		return fmt.Errorf("%w: the last row is after the last one that was written", errMisplaced)
	}
	if want := p.NumEntries - p.NumRangeDeletions; c.rows != want {
		return fmt.Errorf("%w: %d rows, want %d", errMisplaced, c.rows, want)
	}
	if p.NumRangeDeletions == 0 && (c.keyBytes != p.RawKeySize || c.valueBytes != p.RawValueSize) { // else those of deleted ranges are in there
		return fmt.Errorf("%w: rows of %d and %d bytes, want %d and %d", errMisplaced, c.keyBytes, c.valueBytes, p.RawKeySize, p.RawValueSize)
	}
	return nil
}
