package apache

import (
	"bufio"
	"context"
	"crypto/md5"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/sstable"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

const (
	loadInfoName     = "bulk_load_info"
	loadMetadataName = "bulk_load_metadata"
)

// Load is a bulk-load folder to write, with values of data version 1.
type Load struct {
	// Apache Pegasus refuses the folder unless TableID and Partitions are those of its table.
	TableID    int32  `json:"app_id"`
	Name       string `json:"app_name"`
	Partitions int32  `json:"partition_count"`

	To         blob.Store `json:"-"`
	Folder     string     `json:"-"` // in To
	Scratch    string     `json:"-"` // for the SSTables that are being written; "" is the system's folder for temporary files
	TableBytes uint64     `json:"-"` // an SSTable is closed at this size
}

// Commit makes the folder loadable. Every partition must be closed.
func (l *Load) Commit(ctx context.Context) error { return l.putJSON(ctx, loadInfoName, l) }

func (l *Load) putJSON(ctx context.Context, name string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	sum := md5.Sum(data)
	return l.put(ctx, name, file{Size: int64(len(data)), MD5: hex.EncodeToString(sum[:])}, blob.Bytes(data))
}

// put stores a file. In a local folder it adds .NAME.meta, which the local provider of Apache Pegasus reads.
func (l *Load) put(ctx context.Context, name string, f file, content blob.Content) error {
	name = path.Join(l.Folder, name)
	if _, err := l.To.Create(ctx, name, content); err != nil {
		return err
	}
	root, local := strings.CutPrefix(l.To.String(), "file://")
	if !local {
		return nil
	}
	data, err := json.Marshal(file{Size: f.Size, MD5: f.MD5})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, path.Dir(name), "."+path.Base(name)+".meta"), data, 0o644) // a store refuses such names
}

// LoadPartition takes the rows of one partition, in the order of their keys. It is for one goroutine.
type LoadPartition struct {
	load   *Load
	folder string
	listed listing
	out    *tableFile // nil between tables
	rows   *engine.TableWriter
}

// Partition begins a partition. Each must be begun once, and closed.
func (l *Load) Partition(index int32) *LoadPartition {
	return &LoadPartition{load: l, folder: strconv.Itoa(int(index))}
}

// Add appends a row, with a timetag of 0.
func (p *LoadPartition) Add(ctx context.Context, key []byte, expireTS uint32, data []byte) (err error) {
	if p.out == nil {
		if p.out, err = newTableFile(p.load.Scratch); err != nil {
			return err
		}
		p.rows = engine.StreamTable(p.out, p.out.file.Name())
	}
	if err := p.rows.Add(key, mutation.Value{ExpireTS: expireTS, Data: data}); err != nil {
		return err
	}
	if p.rows.EstimatedBytes() < p.load.TableBytes {
		return nil
	}
	return p.store(ctx, p.rows)
}

// Close stores the last table and the listing.
func (p *LoadPartition) Close(ctx context.Context) (err error) {
	if p.out != nil {
		err = p.store(ctx, p.rows)
	} else if len(p.listed.Files) == 0 {
		err = p.storePlaceholder(ctx)
	}
	if err != nil {
		return err
	}
	return p.load.putJSON(ctx, path.Join(p.folder, loadMetadataName), p.listed)
}

// Abandon releases the table that is being written, if there is one.
func (p *LoadPartition) Abandon() {
	if p.out != nil {
		_ = p.rows.Close() // the file is dropped
		p.out.remove()
	}
}

// storePlaceholder fills an empty partition, since Apache Pegasus refuses one without bytes. Its reads ignore the empty key.
func (p *LoadPartition) storePlaceholder(ctx context.Context) (err error) {
	if p.out, err = newTableFile(p.load.Scratch); err != nil {
		return err
	}
	w := sstable.NewWriter(writable{p.out}, sstable.WriterOptions{TableFormat: sstable.TableFormatRocksDBv2})
	_ = w.Set(nil, make([]byte, mutation.ValueHeaderBytes)) // Close returns the error too
	return p.store(ctx, w)
}

// store completes the table that w writes, and uploads it.
func (p *LoadPartition) store(ctx context.Context, w io.Closer) error {
	out := p.out
	p.out = nil
	defer out.remove()
	if err := errors.Join(w.Close(), out.buf.Flush()); err != nil {
		return err
	}
	f := file{Name: fmt.Sprintf("%d.sst", len(p.listed.Files)+1), Size: out.bytes, MD5: hex.EncodeToString(out.sum.Sum(nil))}
	p.listed.Files = append(p.listed.Files, f)
	p.listed.TotalBytes += f.Size
	return p.load.put(ctx, path.Join(p.folder, f.Name), f, blob.File(out.file.Name()))
}

// tableFile is a temporary file, with its size and MD5.
type tableFile struct {
	file  *os.File
	buf   *bufio.Writer
	sum   hash.Hash
	bytes int64
}

func newTableFile(scratch string) (*tableFile, error) {
	f, err := os.CreateTemp(scratch, "pegasus-export-")
	if err != nil {
		return nil, err
	}
	return &tableFile{file: f, buf: bufio.NewWriterSize(f, 64<<10), sum: md5.New()}, nil
}

func (t *tableFile) Write(p []byte) (int, error) {
	t.sum.Write(p)
	t.bytes += int64(len(p))
	return t.buf.Write(p)
}

func (t *tableFile) remove() {
	_ = t.file.Close()
	_ = os.Remove(t.file.Name())
}

// writable adapts an io.Writer to what Pebble writes to.
type writable struct{ to io.Writer }

func (w writable) Write(p []byte) error {
	_, err := w.to.Write(p)
	return err
}
func (writable) Finish() error { return nil }
func (writable) Abort()        {}
