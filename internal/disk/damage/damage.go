// Package damage detects corrupt files of a Pebble instance.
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
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/diskread"
)

// ErrChecksum is wrapped by the error that Watch reports for a corrupt block. Its other errors are
// I/O errors.
var ErrChecksum = errors.New("checksum does not match")

// TableSuffix is the file name suffix of SSTables.
const TableSuffix = ".sst"

// IsTable reports whether name is that of an SSTable.
func IsTable(name string) bool { return strings.HasSuffix(name, TableSuffix) }

// table wraps an SSTable that Pebble reads.
type table struct {
	vfs.File
	blocks io.ReaderAt
	name   string
	report func(error)
	size   int64
	sum    func(block []byte) uint32 // nil for an unknown checksum type, which Pebble itself rejects
}

// Watch wraps f so that report is called, on the reading goroutine, for each block that cannot be
// read or verified. The result of the read is unchanged. Watch takes ownership of f; if it cannot
// read the footer, it closes f and returns the error. opts are those with which f was opened.
func Watch(f vfs.File, name string, report func(error), opts ...vfs.OpenOption) (vfs.File, error) {
	t := &table{File: f, blocks: diskread.Of(f), name: name, report: report}
	if err := t.readFooter(); err != nil {
		return nil, errors.Join(fmt.Errorf("read footer of %s: %w", name, err), f.Close())
	}
	if slices.Contains(opts, vfs.SequentialReadsOption) {
		t.blocks = diskread.Ahead(t.blocks, t.size)
	}
	return t, nil
}

// Table footers. The old format implies CRC32C; the new one begins with the checksum type.
const (
	oldFooterBytes = 48
	newFooterBytes = 53
	newMagic       = 0x88e241b785f4cff7
	oldMagic       = 0xdb4775248b80fb57
	pebbleMagic    = 0xb3aa9ff0b3aa9ff0 // Pebble's own formats, which use the new footer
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
	if n, err := t.blocks.ReadAt(footer[:], t.size-newFooterBytes); n < len(footer) {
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

// maskedCRC32C is RocksDB's checksum. The mask keeps it strong over data that contains checksums.
func maskedCRC32C(block []byte) uint32 {
	c := crc32.Checksum(block, castagnoli)
	return (c>>15 | c<<17) + 0xa282ead8
}

// ReadAt relies on Pebble reading only the footer or one whole block: contents, compression type (1
// byte) and checksum (4 bytes).
func (t *table) ReadAt(p []byte, off int64) (int, error) {
	n, err := t.blocks.ReadAt(p, off)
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
