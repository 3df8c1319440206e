package apache

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/sst"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

const (
	metaFamily = "pegasus_meta_cf"
	versionKey = "pegasus_data_version"
)

// tally is what was seen of a partition so far. The checkpoints of a conversion store it.
type tally struct {
	Rows     int64           `json:"rows"`              // that were accepted
	Foreign  map[int32]int64 `json:"foreign,omitempty"` // rows that were left out, by the partition that owns them
	Own      bool            `json:"own"`               // it has a row or a deletion of a key that it owns
	Newest   newest          `json:"newest"`
	Untagged bool            `json:"untagged"` // a value has no timetag
	Done     bool            `json:"done"`
}

// partition reads the rows of one partition in the order of their keys. It copies an SSTable to the
// scratch folder only while it reads that table.
type partition struct {
	table   *Table
	index   int32
	scratch string
	tally   *tally
	read    func(bytes int64)

	rows    *sst.Rows
	version int    // of the values
	deleted []byte // the first key that a bulk-load folder deletes
}

// open skips the rows up to the key after, unless that is nil. ctx also holds for next.
func (p *partition) open(ctx context.Context, after []byte) (err error) {
	if p.table.BulkLoad {
		var names []string
		for _, f := range p.table.parts[p.index].files {
			names = append(names, f.Name)
		}
		p.rows = new(sst.Rows)
		p.rows.Ingest(names)
		p.version = p.table.DataVersion
	} else if err := p.openCheckpoint(ctx); err != nil {
		return p.wrap(err)
	}
	p.rows.Open = func(name string) (*os.File, error) { return p.fetchTable(ctx, name) }
	p.rows.After = after
	p.rows.Deleted = p.noteDeletion
	return nil
}

func (p *partition) wrap(err error) error {
	return fmt.Errorf("%s: %w", p.table.where(uint64(p.index)), err)
}

func (t *Table) where(partition uint64) string {
	return fmt.Sprintf("partition %d of %s", partition, t.url())
}

// openCheckpoint reads the manifest and the data version.
func (p *partition) openCheckpoint(ctx context.Context) error {
	dir, err := os.MkdirTemp(p.scratch, "pegasus-import-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, f := range p.table.parts[p.index].files {
		if strings.HasSuffix(f.Name, ".sst") {
			continue
		}
		to, err := os.Create(filepath.Join(dir, f.Name))
		if err != nil {
			return err
		}
		if err := errors.Join(p.fetch(ctx, f, to), to.Close()); err != nil {
			return err
		}
	}
	db, err := sst.OpenDB(dir)
	if err != nil {
		return err
	}
	if p.version, err = p.dataVersion(ctx, db); err != nil {
		return err
	}
	p.rows, err = db.Rows("default")
	return err
}

// dataVersion reads how the values of a replica are laid out.
func (p *partition) dataVersion(ctx context.Context, db *sst.DB) (int, error) {
	rows, err := db.Rows(metaFamily)
	if err != nil {
		return 0, fmt.Errorf("%w: the backup seems to be from Apache Pegasus before 2.0: %w", sst.ErrUnsupported, err)
	}
	defer rows.Close()
	rows.Open = func(name string) (*os.File, error) { return p.fetchTable(ctx, name) }
	for {
		key, value, err := rows.Next()
		if err == io.EOF {
			return 0, p.table.incomplete("the column family %s has no key %s", metaFamily, versionKey)
		} else if err != nil {
			return 0, fmt.Errorf("read %s: %w", versionKey, err)
		}
		if string(key) != versionKey {
			continue
		}
		if v := string(value); v != "0" && v != "1" {
			return 0, fmt.Errorf("%w: values of version %.20q", sst.ErrUnsupported, v)
		}
		return int(value[0] - '0'), nil
	}
}

// fetchTable returns a copy of an SSTable. The copy has no name, so that its space is freed even if the process is killed.
func (p *partition) fetchTable(ctx context.Context, name string) (*os.File, error) {
	files := p.table.parts[p.index].files
	i := slices.IndexFunc(files, func(f file) bool { return f.Name == name })
	if i < 0 {
		return nil, p.table.incomplete("the MANIFEST needs this file, but backup_metadata does not list it")
	}
	to, err := os.CreateTemp(p.scratch, "pegasus-import-")
	if err != nil {
		return nil, err
	}
	if err = os.Remove(to.Name()); err == nil {
		err = p.fetch(ctx, files[i], to)
	}
	if err != nil {
		return nil, errors.Join(err, to.Close())
	}
	return to, nil
}

// fetch copies a file, and compares it with its entry in the listing.
func (p *partition) fetch(ctx context.Context, f file, to io.Writer) error {
	t := p.table
	folder := t.parts[p.index].folder
	from, err := t.files.Open(ctx, path.Join(t.folder, folder, f.Name), 0, -1)
	if err != nil {
		return err
	}
	defer from.Close()
	sum := md5.New()
	n, err := io.CopyBuffer(io.MultiWriter(to, sum), io.LimitReader(from, f.Size+1), make([]byte, 256<<10))
	if err != nil {
		return fmt.Errorf("copy %s: %w", t.url(folder, f.Name), err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); n != f.Size || f.MD5 != "" && !strings.EqualFold(got, f.MD5) {
		return t.incomplete("%s is truncated or changed: it has MD5 %s, and is listed with %d bytes and %s", t.url(folder, f.Name), got, f.Size, f.MD5)
	}
	p.read(n)
	return nil
}

// next returns the next row to import and its encoded key, both valid until the next call. io.EOF after the last one.
func (p *partition) next() (build.Row, []byte, error) {
	for {
		key, value, err := p.rows.Next()
		if p.deleted != nil {
			err = fmt.Errorf("%w: a file deletes key %.64q, and a dataset holds only rows: delete such keys with a client", sst.ErrUnsupported, p.deleted)
		}
		if err == io.EOF {
			return build.Row{}, nil, err
		} else if err != nil {
			return build.Row{}, nil, p.wrap(err)
		}
		if len(key) < 2 {
			continue // a replica's note that a mutation changed nothing, or the placeholder of an empty partition
		}
		row, err := p.parse(key, value)
		accepted := false
		if err == nil {
			accepted, err = p.accept(row)
		}
		if err != nil {
			return build.Row{}, nil, p.wrap(err)
		}
		if accepted {
			p.tally.Rows++
			return row, key, nil
		}
	}
}

// noteDeletion is told of the deleted keys.
func (p *partition) noteDeletion(key []byte) {
	if p.table.BulkLoad && p.deleted == nil {
		p.deleted = slices.Clone(key)
	}
	if len(key) >= 2 {
		p.noteWrite(keys.RouteHash(key))
	}
}

// parse takes a stored row apart. Version 0 of the values has no timetag.
func (p *partition) parse(key, value []byte) (row build.Row, err error) {
	if row.HashKey, row.SortKey, err = keys.Split(key); err != nil {
		return row, err
	}
	if p.table.BulkLoad && !hasTimetag(value) {
		p.tally.Untagged = true
		if p.version == 1 {
			return row, fmt.Errorf("%w: the value of row %.64q %.64q has no timetag of a live row: if the folder has data version 0, "+
				"specify --data-version 0", ErrBackup, row.HashKey, row.SortKey)
		}
	}
	header := 4 + 8*p.version
	if len(value) < header {
		return row, fmt.Errorf("%w: the value of key %x has %d bytes, less than its header", sst.ErrCorrupt, key[:min(len(key), 64)], len(value))
	}
	if p.version == 1 && hlc.Timetag(binary.BigEndian.Uint64(value[4:])).Deleted() {
		return row, fmt.Errorf("%w: key %x is marked as deleted", sst.ErrUnsupported, key[:min(len(key), 64)])
	}
	row.ExpireTS = binary.BigEndian.Uint32(value)
	row.Value = value[header:]
	row.Origin = uint64(p.index)
	return row, nil
}

// hasTimetag reports whether a value can be one of data version 1: the expiry is followed by the timetag of a
// live row, with a time before the year 2112.
func hasTimetag(value []byte) bool {
	return len(value) >= 12 && value[4] < 0x10 && !hlc.Timetag(binary.BigEndian.Uint64(value[4:])).Deleted()
}
