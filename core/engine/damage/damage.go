// Package damage detects corrupt SSTables.
//
// If a compaction in Pebble v1.1.5 cannot read or verify a table's first block, it skips the block
// and reports success, which loses its rows. Owners of a Pebble instance therefore read tables
// through Watch, which reports every failed read and checksum mismatch before Pebble sees the
// block.
package damage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/vfs"
)

// ErrChecksum is wrapped by what Watch reports of a block that was read, but is not what was written. Anything else is an error of the
// disk.
var ErrChecksum = errors.New("checksum does not match")

// TableSuffix is what the names of all tables end in.
const TableSuffix = ".sst"

// IsTable says whether a file is a table, by its name.
func IsTable(name string) bool { return strings.HasSuffix(name, TableSuffix) }

// table is a file that Pebble reads.
type table struct {
	vfs.File
	name   string
	report func(error)
	size   int64
	sum    func(block []byte) uint32 // nil if the checksum is not known: Pebble refuses such a table by itself
}

// Watch returns a table that calls report, on the goroutine that reads, for each block that cannot be read or verified; the read itself
// has its usual outcome. It takes over f. When the footer cannot be read, f is closed and that is the error.
func Watch(f vfs.File, name string, report func(error)) (vfs.File, error) {
	t := &table{File: f, name: name, report: report}
	if err := t.readFooter(); err != nil {
		return nil, errors.Join(fmt.Errorf("read footer of %s: %w", name, err), f.Close())
	}
	return t, nil
}

// The footer of a table: of the older kind, which implies CRC32C, or of the newer one, which begins with the kind of checksum.
const (
	oldFooterBytes = 48
	newFooterBytes = 53
	newMagic       = 0x88e241b785f4cff7
	oldMagic       = 0xdb4775248b80fb57
	pebbleMagic    = 0xb3aa9ff0b3aa9ff0 // of Pebble's own formats, which have the newer footer otherwise
	checksumCRC32C = 1
	checksumXXH64  = 3
)

func (t *table) readFooter() error {
	info, err := t.Stat()
	if err != nil {
		return err
	}
	t.size = info.Size()
	if t.size < newFooterBytes {
		return nil
	}
	var footer [newFooterBytes]byte
	if n, err := t.File.ReadAt(footer[:], t.size-newFooterBytes); n < len(footer) {
		return err
	}
	t.sum = checksumOf(footer)
	return nil
}

func checksumOf(footer [newFooterBytes]byte) func([]byte) uint32 {
	magic, kind := binary.LittleEndian.Uint64(footer[newFooterBytes-8:]), footer[0]
	newer := magic == newMagic || magic == pebbleMagic
	switch {
	case magic == oldMagic, newer && kind == checksumCRC32C:
		return maskedCRC32C
	case newer && kind == checksumXXH64:
		return func(block []byte) uint32 { return uint32(xxhash.Sum64(block)) }
	default:
		return nil
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maskedCRC32C is the checksum of RocksDB: rotated and shifted, so that a checksum over bytes with checksums in them is no weaker.
func maskedCRC32C(block []byte) uint32 {
	c := crc32.Checksum(block, castagnoli)
	return (c>>15 | c<<17) + 0xa282ead8
}

// ReadAt is only ever asked for the footer or for one whole block: content, kind of compression (1 byte), checksum (4 bytes).
func (t *table) ReadAt(p []byte, off int64) (int, error) {
	n, err := t.File.ReadAt(p, off)
	if err != nil && !(errors.Is(err, io.EOF) && n == len(p)) {
		t.report(fmt.Errorf("read %d bytes at %d of table %s: %w", len(p), off, t.name, err))
		return n, err
	}
	t.verify(p, off)
	return n, err
}

const checksumBytes = 4

func (t *table) verify(p []byte, off int64) {
	if t.sum == nil || len(p) <= checksumBytes || off+int64(len(p)) > t.size-oldFooterBytes {
		return
	}
	block, want := p[:len(p)-checksumBytes], binary.LittleEndian.Uint32(p[len(p)-checksumBytes:])
	if got := t.sum(block); got != want {
		t.report(fmt.Errorf("table %s, block of %d bytes at %d: %w: %08x, stored %08x", t.name, len(block), off, ErrChecksum, got, want))
	}
}
