package set

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/seal"
)

const (
	dataFolder = "data"
	// uploading is how many tables wait in the scratch folder or are on their way, beside those that are being written.
	uploading = 4
	// removeTimeout bounds the removal of one file after a failed build.
	removeTimeout = time.Minute

	oneBuild = "another build uses the folder: run only one, and start it again"
)

// MaxRowBytes is the largest row, key and value: the most that a cluster can be configured to take in one write.
const MaxRowBytes = 8 << 20

// Options say what Write writes.
type Options struct {
	LoadID      string // "" is a random one
	CreatedBy   string // the program, for people
	ClusterUUID string // the only cluster that may load it, "" = any
	Table       Table
	Scratch     string            // folder for tables that are being written; "" is the system's for temporary files
	TableBytes  uint64            // a table is closed when it has grown to this, or more in a very large set; 0: 64 MiB
	Replace     bool              // remove the set, or the rest of one, that is there
	Uploaded    func(bytes int64) // told of each table that was uploaded, from several goroutines; may be nil
}

// Write makes a set of the rows that fill adds. The manifest comes last and only if fill returned nil; otherwise what was uploaded is
// removed again. fs.ErrExist if the folder holds a set, or the rest of one, and opts.Replace is false, or if there are other files
// where a set has its tables. It returns the manifest.
func Write(ctx context.Context, store blob.Store, opts Options, fill func(ctx context.Context, w *Writer) error) (*Manifest, error) {
	return write(ctx, store, opts, "", fill)
}

// write is Write. It can be resumed if input identifies the rows; see Resume.
func write(ctx context.Context, store blob.Store, opts Options, input string, fill func(context.Context, *Writer) error) (_ *Manifest, err error) {
	opts.LoadID = cmp.Or(opts.LoadID, newUUID())
	opts.TableBytes = cmp.Or(opts.TableBytes, 64<<20)
	if n := opts.Table.PartitionCount; n < 1 || n > MaxPartitions {
		return nil, fmt.Errorf("partition count %d: want 1 to %d", n, MaxPartitions)
	}
	if err := (&Manifest{LoadID: opts.LoadID, ClusterUUID: opts.ClusterUUID, Table: opts.Table}).checkNames(); err != nil {
		return nil, err
	}
	probe, err := scratchFile(opts.Scratch)
	if err != nil {
		return nil, err
	}
	_ = probe.Close() // nothing was written
	kept, err := makeRoom(ctx, store, opts.Replace, input)
	if err != nil {
		return nil, err
	}
	w := &Writer{store: store, opts: opts, input: input, scratch: opts.Scratch, saved: kept, uploaded: map[string]bool{}}
	w.partitions = make([]partition, opts.Table.PartitionCount)
	w.budget = newBudget(MaxManifestBytes, opts.Table.PartitionCount)
	defer func() {
		if err != nil {
			err = errors.Join(err, w.undo(context.WithoutCancel(ctx)))
		}
	}()
	if err := w.run(ctx, fill); err != nil {
		return nil, err
	}
	return w.commit(ctx)
}

// scratchFile creates a file without a name, so that its space is freed even if the process is killed.
func scratchFile(folder string) (*os.File, error) {
	f, err := os.CreateTemp(folder, "pegasus-set-")
	if err != nil {
		return nil, fmt.Errorf("write dataset: %w: choose another scratch directory (--scratch)", err)
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// newUUID is a random UUID, version 4.
func newUUID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// Writer takes the rows of a set. Its partitions may be written at the same time.
type Writer struct {
	store   blob.Store
	opts    Options
	input   string // identifies the rows of a build that can be resumed; else ""
	scratch string
	budget  *budget
	upload  func(f File, from *os.File) error // in the background; waits while too many are on their way

	mu         sync.Mutex // guards what follows
	partitions []partition
	uploaded   map[string]bool       // the tables to remove after a failure
	saved      map[int32]*checkpoint // the newest of each partition
}

type partition struct {
	files  []File
	digest digest.Digest
}

func (w *Writer) run(ctx context.Context, fill func(context.Context, *Writer) error) error {
	g, uploads := errgroup.WithContext(ctx)
	g.SetLimit(uploading)
	w.upload = func(f File, from *os.File) error {
		g.Go(func() error { return w.put(uploads, f, from) })
		return context.Cause(uploads)
	}
	err := fill(uploads, w)
	if failed := g.Wait(); failed != nil { // it has ended the context of fill
		return failed
	}
	return err
}

func (w *Writer) put(ctx context.Context, f File, from *os.File) error {
	defer from.Close()
	content := func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(from, 0, f.Bytes)), nil }
	if _, err := w.store.Create(ctx, f.Name, content); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: %s", err, oneBuild)
	} else if err != nil {
		return err
	}
	w.mu.Lock()
	w.uploaded[f.Name] = true
	w.mu.Unlock()
	if w.opts.Uploaded != nil {
		w.opts.Uploaded(f.Bytes)
	}
	return nil
}

// undo removes the tables that were uploaded and that no checkpoint lists.
func (w *Writer) undo(ctx context.Context) error {
	names := slices.Sorted(maps.Keys(w.uploaded))
	if w.input != "" {
		names = append(names, runningName)
	}
	for _, name := range names {
		ctx, cancel := context.WithTimeout(ctx, removeTimeout)
		err := w.store.Remove(ctx, name)
		cancel()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove what was written: %w", err)
		}
	}
	return nil
}

func (w *Writer) commit(ctx context.Context) (*Manifest, error) {
	m := &Manifest{
		Format: Format, LoadID: w.opts.LoadID, CreatedUnixMS: time.Now().UnixMilli(), CreatedBy: w.opts.CreatedBy,
		ClusterUUID: w.opts.ClusterUUID, Table: w.opts.Table, Partitions: make([]Partition, len(w.partitions)),
	}
	var all digest.Digest
	for i, p := range w.partitions {
		all = all.Merge(p.digest)
		m.Partitions[i] = Partition{Index: int32(i), Files: append([]File{}, p.files...)}
	}
	m.Rows = all.Rows
	m.Bytes = all.Bytes
	m.ContentDigest = all.Sum.String()
	data, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, err
	}
	data = seal.Add(data)
	if len(data) > MaxManifestBytes {
		return nil, fmt.Errorf("the manifest would have %d bytes, more than %d: split the input into several datasets, or build for fewer partitions", len(data), MaxManifestBytes)
	}
	if err := m.check(); err != nil {
		return nil, err
	}
	_, err = w.store.Create(ctx, ManifestName, blob.Bytes(data))
	return m, err
}

// Partition begins a partition. Each is begun at most once, and closed; one that is never begun is empty.
func (w *Writer) Partition(index int32) *PartitionWriter {
	return &PartitionWriter{w: w, index: index, upload: w.upload, hasher: digest.NewHasher(digest.Options{Stored: true, Content: true})}
}

// PartitionWriter takes the rows of one partition. It is not safe for concurrent use.
type PartitionWriter struct {
	w      *Writer
	index  int32
	upload func(f File, from *os.File) error // of each complete table
	hasher *digest.Hasher
	last   []byte
	table  *table // nil between tables
	tables int
	before digest.Digest // of the rows that an earlier run has written
}

// table is one that is being written.
type table struct {
	rows  *engine.TableWriter
	file  *os.File
	buf   *bufio.Writer
	sum   hash.Hash
	info  File
	limit uint64 // bytes at which it is closed
}

// Write takes what Pebble has written.
func (t *table) Write(p []byte) (int, error) {
	t.sum.Write(p)
	t.info.Bytes += int64(len(p))
	return t.buf.Write(p)
}

// Add appends a row. Keys must strictly increase and belong to the partition. Nothing is kept of key and data.
func (p *PartitionWriter) Add(key []byte, expireTS uint32, data []byte) error {
	if err := (&Manifest{Table: p.w.opts.Table}).checkKey(p.index, key); err != nil {
		return err
	}
	if len(key)+len(data) > MaxRowBytes {
		return fmt.Errorf("row %x has %d bytes, more than %d", clip(key), len(key)+len(data), MaxRowBytes)
	}
	if p.last != nil && bytes.Compare(key, p.last) <= 0 {
		return fmt.Errorf("key %x is not above %x, the one before it", clip(key), clip(p.last))
	}
	if p.table == nil {
		if err := p.begin(key); err != nil {
			return err
		}
	}
	v := mutation.Value{ExpireTS: expireTS, Data: data}
	if err := p.table.rows.Add(key, v); err != nil {
		return err
	}
	if err := p.hasher.Add(key, v); err != nil {
		return err
	}
	p.table.info.Rows++
	p.last = append(p.last[:0], key...)
	if p.table.rows.EstimatedBytes() >= p.table.limit {
		return p.end()
	}
	return nil
}

func (p *PartitionWriter) begin(first []byte) error {
	p.tables++
	name := fmt.Sprintf("%s/%05d/%06d.sst", dataFolder, p.index, p.tables)
	f, err := scratchFile(p.w.scratch)
	if err != nil {
		return err
	}
	t := &table{file: f, buf: bufio.NewWriterSize(f, 256<<10), sum: sha256.New(), info: File{Name: name, FirstKey: bytes.Clone(first)}}
	t.rows = engine.StreamTable(t, name)
	t.limit = p.w.budget.tableBytes(p.w.opts.TableBytes)
	p.table = t
	return nil
}

// end completes the table and has it uploaded in the background. It waits while too many are.
func (p *PartitionWriter) end() error {
	t := p.table
	p.table = nil
	err := t.rows.Close()
	if err == nil {
		err = t.buf.Flush()
	}
	t.info.LastKey = bytes.Clone(p.last)
	t.info.SHA256 = hex.EncodeToString(t.sum.Sum(nil))
	if err == nil {
		err = p.w.budget.charge(t.info)
	}
	if err != nil {
		return errors.Join(err, t.file.Close())
	}
	p.w.mu.Lock()
	files := &p.w.partitions[p.index].files
	*files = append(*files, t.info)
	p.w.mu.Unlock()
	return p.upload(t.info, t.file)
}

// Close completes the partition. After an error of Add it only releases what the partition held.
func (p *PartitionWriter) Close() error {
	if p.table != nil {
		if err := p.end(); err != nil {
			return err
		}
	}
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.w.partitions[p.index].digest = p.before.Merge(p.hasher.Digest())
	return nil
}
