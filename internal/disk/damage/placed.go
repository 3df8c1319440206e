package damage

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"
)

// errMisplaced means that blocks with valid checksums do not fit each other or their table.
var errMisplaced = errors.New("blocks are inconsistent")

// placed reads all rows of a table whose checksums are valid, to detect misdirected and lost
// writes. It looks for rows out of order, rows outside the key and sequence number bounds in known,
// and row or byte counts that differ from the table's properties. It misses a wrong block with the
// same row count and total size, whose keys and sequence numbers also fit.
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

// contents summarizes the rows of a table read so far.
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
	// An ingested table stores 0 for every row; its real sequence number is kept outside the file.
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
	if p.NumRangeDeletions == 0 && (c.keyBytes != p.RawKeySize || c.valueBytes != p.RawValueSize) { // the sizes would include range deletions
		return fmt.Errorf("%w: rows of %d and %d bytes, want %d and %d", errMisplaced, c.keyBytes, c.valueBytes, p.RawKeySize, p.RawValueSize)
	}
	return nil
}
