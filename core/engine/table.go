package engine

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/objstorage"
	"github.com/cockroachdb/pebble/sstable"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// TableWriter writes an SST file for Ingest, in the format that RocksDB's SstFileWriter has. It is not safe for concurrent use.
type TableWriter struct {
	w    *sstable.Writer
	file *tableFile // nil: it is a stream
	path string
	last []byte
	buf  []byte
}

// NewTableWriter creates the file, replacing one that is there. fs nil means the operating system's. All that the file gets is written to hashes, too.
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
	return &TableWriter{w: sstable.NewWriter(file, options), file: file, path: path}
}

// tableBufferBytes of a table are written at a time.
const tableBufferBytes = 128 << 10

// tableFile is a file as Pebble wants it.
type tableFile struct {
	file   vfs.File
	buf    *bufio.Writer
	hashes []hash.Hash
	bytes  int64
}

func (t *tableFile) Write(p []byte) error {
	for _, h := range t.hashes {
		_, _ = h.Write(p) // it can't fail, and comes first: a file may change what it is given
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
		Compression: sstable.SnappyCompression,
		MergerName:  refuseMerge.Name,
		TableFormat: sstable.TableFormatRocksDBv2,
	}
}

// StreamTable writes a table that is only ever read from end to end: it has no bloom filter. It is complete once Close returned nil;
// to is the caller's to flush, to sync and to close. name is for messages.
func StreamTable(to io.Writer, name string) *TableWriter {
	return &TableWriter{w: sstable.NewWriter(stream{to}, tableOptions()), path: name}
}

// stream is a writer as Pebble wants it.
type stream struct{ to io.Writer }

func (s stream) Write(p []byte) error {
	_, err := s.to.Write(p)
	return err
}
func (stream) Finish() error { return nil }
func (stream) Abort()        {}

// WriteFile creates a file with all that from yields, replacing one that is there. It does not sync it.
func WriteFile(fs FS, path string, from io.Reader) error { return copyToFile(fs, path, from, false) }

// WriteFileSmooth is WriteFile, and sends the file to the disk bit by bit, as CreateSmooth does.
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

// smoothBytes is how much of a large file is written at most before it is sent on its way to the disk.
const smoothBytes = 512 << 10

// CreateSmooth creates a file that will be large, replacing one that is there. What is written goes to the disk bit by bit: left to the sync at the
// end it would hold up those of the logs on the same disk.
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
	if err := t.w.Set(key, t.buf); err != nil {
		return fmt.Errorf("add row to %s: %w", t.path, err)
	}
	return nil
}

// EstimatedBytes is about how large the file would be if it were closed now.
func (t *TableWriter) EstimatedBytes() uint64 { return t.w.EstimatedSize() }

// Bytes is how large a file that NewTableWriter has created is, once Close returned nil.
func (t *TableWriter) Bytes() int64 { return t.file.bytes }

// Close completes the file and syncs it; its directory is the caller's to sync. An unclosed or failed file is not a table.
func (t *TableWriter) Close() error {
	if err := t.w.Close(); err != nil {
		return fmt.Errorf("complete table %s: %w", t.path, err)
	}
	return nil
}

// ReadTable calls fn for every row of an SST file, in order, until fn returns an error, which it returns. key and v are valid during
// the call only. Anything that is not a put of a row is ErrCorrupt, and so is a block that does not match its checksum.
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

// withTable opens a table for fn. Pebble's parsers panic on some bytes that nobody wrote in good faith (a footer whose varint overflows, in
// v1.1.5): that is ErrCorrupt too, wherever mine says that the panic can't be the caller's.
func withTable(fs vfs.FS, path string, fn func(*sstable.Reader) error, mine func() bool) (err error) {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	closing := f.Close // of what is open, in the end or after a panic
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
		return err // it has closed the file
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
		return nil, asCorrupt(err) // it has closed the file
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

// checkTable is what Ingest can afford to look at: the file is a table, it has no range deletions, and its largest key is that of a
// row, so that no own record of the replica can be overwritten. Every single row is for ReadTable to check, beforehand.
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

// asCorrupt makes Pebble's notion of corruption this package's.
func asCorrupt(err error) error {
	if isCorruption(err) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
