package engine

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"math"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/objstorage"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// TableWriter writes an SSTable for Ingest, in the format of RocksDB's SstFileWriter. It is not
// safe for concurrent use.
type TableWriter struct {
	w       *sstable.Writer // nil until the block size is chosen
	to      objstorage.Writable
	options sstable.WriterOptions
	first   []rawRow // the rows that wait for that
	rows    layoutCollector
	file    *tableFile // nil for StreamTable
	path    string
	last    []byte
	buf     []byte
}

type rawRow struct{ key, value []byte }

// NewTableWriter creates or replaces the file. A nil fs means the operating system's. Every byte of
// the file is also written to hashes.
func NewTableWriter(fs FS, path string, hashes ...hash.Hash) (*TableWriter, error) {
	if fs == nil {
		fs = vfs.Default
	}
	f, err := CreateSmooth(fs, path)
	if err != nil {
		return nil, fmt.Errorf("create table: %w", err)
	}
	return newTableWriter(f, path, tableOptions(), hashes), nil
}

// scratchBlockBytes is the block size of scratch tables. Snappy gives up on incompressible data only
// after a while in each block, so large blocks are much cheaper to write, and to scan.
const scratchBlockBytes = 32 << 10

// NewScratchTable is NewTableWriter for a temporary table that is mostly scanned. Without smooth, the
// kernel decides when to write the file, so one that is soon removed never reaches the disk.
func NewScratchTable(fs FS, path string, smooth bool) (*TableWriter, error) {
	f, err := createFile(fs, path, smooth)
	if err != nil {
		return nil, fmt.Errorf("create table: %w", err)
	}
	options := tableOptions()
	options.BlockSize = scratchBlockBytes
	return newTableWriter(f, path, options, nil), nil
}

func createFile(fs FS, path string, smooth bool) (vfs.File, error) {
	if smooth {
		return CreateSmooth(fs, path)
	}
	return fs.Create(path)
}

func newTableWriter(f vfs.File, path string, options sstable.WriterOptions, hashes []hash.Hash) *TableWriter {
	options.FilterPolicy, options.FilterType = bloomFilter, sstable.TableFilter
	file := &tableFile{file: f, buf: bufio.NewWriterSize(f, tableBufferBytes), hashes: hashes}
	return &TableWriter{to: file, options: options, file: file, path: path}
}

// tableBufferBytes is the size of a TableWriter's write buffer.
const tableBufferBytes = 128 << 10

// tableFile adapts a file to objstorage.Writable.
type tableFile struct {
	file   vfs.File
	buf    *bufio.Writer
	hashes []hash.Hash
	bytes  int64
}

func (t *tableFile) Write(p []byte) error {
	for _, h := range t.hashes {
		_, _ = h.Write(p) // cannot fail; hash first, because a file's Write may modify p
	}
	t.bytes += int64(len(p))
	_, err := t.buf.Write(p)
	return err
}

func (t *tableFile) Finish() error {
	err := t.buf.Flush()
	if err == nil {
		err = t.file.Sync()
	}
	return errors.Join(err, t.file.Close())
}

func (t *tableFile) Abort() { _ = t.file.Close() }

func tableOptions() sstable.WriterOptions {
	return sstable.WriterOptions{
		BlockSize:   defaultBlockBytes,
		Compression: sstable.SnappyCompression,
		MergerName:  refuseMerge.Name,
		TableFormat: sstable.TableFormatRocksDBv2,
	}
}

// StreamTable writes a table for sequential reading, without a bloom filter. The table is complete
// once Close returns nil. The caller flushes, syncs and closes to. name appears in errors.
func StreamTable(to io.Writer, name string) *TableWriter {
	return &TableWriter{to: stream{to}, options: tableOptions(), path: name}
}

// stream adapts an io.Writer to objstorage.Writable.
type stream struct{ to io.Writer }

func (s stream) Write(p []byte) error {
	_, err := s.to.Write(p)
	return err
}
func (stream) Finish() error { return nil }
func (stream) Abort()        {}

// WriteFile creates or replaces a file with the contents of from. It does not sync the file.
func WriteFile(fs FS, path string, from io.Reader) error { return copyToFile(fs, path, from, false) }

// WriteFileSmooth is WriteFile with the incremental writeback of CreateSmooth.
func WriteFileSmooth(fs FS, path string, from io.Reader) error {
	return copyToFile(fs, path, from, true)
}

func copyToFile(fs FS, path string, from io.Reader, smooth bool) error {
	out, err := createFile(fs, path, smooth)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{out}, struct{ io.Reader }{from}, make([]byte, 256<<10))
	return errors.Join(err, out.Close())
}

// smoothBytes is how much of a large file is written between two writebacks.
const smoothBytes = 512 << 10

// CreateSmooth creates or replaces a large file, which is written back to disk incrementally. A
// single sync at the end would delay the syncs of the raft log on the same disk.
func CreateSmooth(fs FS, path string) (vfs.File, error) {
	f, err := fs.Create(path)
	if err != nil {
		return nil, err
	}
	return vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: smoothBytes}), nil
}

// Add appends a row. Keys must strictly increase. Neither key nor v.Data is kept.
func (t *TableWriter) Add(key []byte, v mutation.Value) error {
	if _, _, err := keys.Split(key); err != nil {
		return fmt.Errorf("add row to %s: %w", t.path, err)
	}
	if t.last != nil && bytes.Compare(key, t.last) <= 0 {
		return fmt.Errorf("add row to %s: key %x is not above %x", t.path, key, t.last)
	}
	t.last = append(t.last[:0], key...)
	t.buf = mutation.AppendValue(t.buf[:0], v)
	if err := t.set(key, t.buf); err != nil {
		return fmt.Errorf("add row to %s: %w", t.path, err)
	}
	return nil
}

// The first rows of a table choose its block size if their keys are long. These limit their number.
const (
	firstRows     = 16
	firstRowBytes = 16 << 20
)

func (t *TableWriter) set(key, value []byte) error {
	if t.w != nil {
		return t.w.Set(key, value)
	}
	t.first = append(t.first, rawRow{bytes.Clone(key), bytes.Clone(value)})
	if len(key) > longKeyBytes && len(t.first) < firstRows && t.EstimatedBytes() < firstRowBytes {
		return nil
	}
	return t.begin()
}

// fullTableBytes is what the blocks of a typical table hold before compression.
const fullTableBytes = 2 * bottomTableBytes

// begin chooses blocks that suit a full table of rows like the first ones, and writes those.
func (t *TableWriter) begin() error {
	var longest int64
	for i := 1; i < len(t.first); i++ {
		longest = max(longest, int64(len(wholeKeys.Separator(nil, t.first[i-1].key, t.first[i].key))))
	}
	if longest > longKeyBytes {
		var expected longKeys
		expected.addSums(rowSums{Rows: fullTableBytes / longest, Longest: longest, Bytes: fullTableBytes})
		t.rows.enlargedTo = expected.blockBytes()
		t.options.BlockSize = max(t.options.BlockSize, t.rows.enlargedTo)
	}
	t.options.TablePropertyCollectors = []func() sstable.TablePropertyCollector{
		func() sstable.TablePropertyCollector { return &t.rows },
	}
	t.w = sstable.NewWriter(t.to, t.options)
	for _, r := range t.first {
		if err := t.w.Set(r.key, r.value); err != nil {
			return err
		}
	}
	t.first = nil
	return nil
}

// EstimatedBytes estimates the size of the file if it were closed now. It is math.MaxInt64 once the
// keys share prefixes that are too long for the file's blocks. The caller should then begin another
// file, because the index is kept in memory, and grows by a key with each row.
func (t *TableWriter) EstimatedBytes() (n uint64) {
	if t.w == nil {
		for _, r := range t.first {
			n += uint64(len(r.key) + len(r.value))
		}
		return n
	}
	if t.options.BlockSize < maxBlockBytes && t.rows.topIndexBytes(t.options.BlockSize) > oversizedIndexBytes {
		return math.MaxInt64
	}
	return t.w.EstimatedSize()
}

// Bytes returns the size of the file once Close has returned nil. It is not for StreamTable.
func (t *TableWriter) Bytes() int64 { return t.file.bytes }

// Close completes and syncs the file; the caller syncs its directory. The file is a valid table
// only after Close succeeds.
func (t *TableWriter) Close() error {
	var err error
	if t.w == nil {
		err = t.begin()
	}
	if err := errors.Join(err, t.w.Close()); err != nil {
		return fmt.Errorf("complete table %s: %w", t.path, err)
	}
	return nil
}

// ReadTable calls fn for each row of an SSTable, in order. It stops at fn's first error and returns
// it. key and v are valid only during the call. A checksum mismatch, or an entry that is not a put
// of a row, is ErrCorrupt.
func ReadTable(fs FS, path string, fn func(key []byte, v mutation.Value) error) error {
	if fs == nil {
		fs = vfs.Default
	}
	inFn := false
	err := withTable(fs, path, func(r *sstable.Reader) error {
		return readRows(r, func(key []byte, v mutation.Value) error {
			inFn = true
			err := fn(key, v)
			inFn = false
			return err
		})
	}, func() bool { return !inFn })
	if err != nil {
		return fmt.Errorf("read table %s: %w", path, err)
	}
	return nil
}

// withTable opens a table for fn. Pebble's parsers panic on some malformed input (in v1.1.5, an
// overflowing varint in the footer). A panic becomes ErrCorrupt if mine reports that it did not
// come from the caller's code, and is rethrown otherwise.
func withTable(fs vfs.FS, path string, fn func(*sstable.Reader) error, mine func() bool) (err error) {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	closing := f.Close // closes whichever is open after an error or a panic
	defer func() {
		if p := recover(); p != nil {
			err = errors.Join(fmt.Errorf("%w: reading it fails with: %v", ErrCorrupt, p), closing())
			if !mine() {
				panic(p)
			}
		}
	}()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, closing())
	}
	r, err := openTable(readable)
	if err != nil {
		return err // openTable has closed the file
	}
	closing = r.Close
	return errors.Join(fn(r), r.Close())
}

func openTable(readable objstorage.Readable) (*sstable.Reader, error) {
	r, err := sstable.NewReader(readable, sstable.ReaderOptions{
		Comparer: pebble.DefaultComparer, MergerName: refuseMerge.Name,
		Filters: map[string]sstable.FilterPolicy{bloomFilter.Name(): bloomFilter},
	})
	if err != nil {
		return nil, asCorrupt(err) // NewReader has closed the file
	}
	return r, nil
}

func readRows(r *sstable.Reader, fn func(key []byte, v mutation.Value) error) error {
	it, err := r.NewIter(nil, nil)
	if err != nil {
		return asCorrupt(err)
	}
	defer it.Close()
	for key, lazy := it.First(); key != nil; key, lazy = it.Next() {
		if key.Kind() != pebble.InternalKeyKindSet || keys.IsOwn(key.UserKey) {
			return fmt.Errorf("%w: %s is not a put of a row", ErrCorrupt, key)
		}
		raw, _, err := lazy.Value(nil)
		if err != nil {
			return asCorrupt(err)
		}
		v, err := mutation.ParseValue(raw)
		if err != nil {
			return fmt.Errorf("%w: row %x: %w", ErrCorrupt, key.UserKey, err)
		}
		if err := fn(key.UserKey, v); err != nil {
			return err
		}
	}
	return asCorrupt(it.Error())
}

// checkTable makes the checks that are cheap enough for Ingest: the file is a table, has no
// deletions, and ends with a row key, so it cannot overwrite a metadata key. Callers check the
// individual rows beforehand, with ReadTable.
func checkTable(fs vfs.FS, path string) error {
	return withTable(fs, path, checkBounds, func() bool { return true })
}

func checkBounds(r *sstable.Reader) error {
	if n := r.Properties.NumRangeDeletions + r.Properties.NumRangeKeys() + r.Properties.NumDeletions; n > 0 {
		return fmt.Errorf("%w: %d deletions, want puts only", ErrCorrupt, n)
	}
	it, err := r.NewIter(nil, nil)
	if err != nil {
		return asCorrupt(err)
	}
	defer it.Close()
	if key, _ := it.Last(); key != nil && bytes.Compare(key.UserKey, keys.OwnPrefix) >= 0 {
		return fmt.Errorf("%w: largest key %x is not that of a row", ErrCorrupt, key.UserKey)
	}
	return asCorrupt(it.Error())
}

// asCorrupt wraps Pebble's corruption errors in ErrCorrupt.
func asCorrupt(err error) error {
	if isCorruption(err) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
