package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/exported"
)

// rocksDBMark is a file that every RocksDB directory has.
const rocksDBMark = "CURRENT"

// rocksDBRows is a build.Source of the live rows in the directories of `backup export --as rocksdb`.
// It copies one directory at a time to the scratch folder, since the input may be remote.
type rocksDBRows struct {
	ctx     context.Context // of Next
	files   *inputFiles
	read    func(bytes int64)
	now     uint32
	folders []string            // with their final slash
	names   map[string][]string // of the files in each folder
	next    int                 // index of the next folder
	exports exported.Tally

	copied    string // "" between folders
	partition *rows.Partition
	cursor    *rows.Cursor
}

func (f *inputFiles) hasRocksDB() bool {
	return slices.ContainsFunc(f.names, func(name string) bool { return path.Base(name) == rocksDBMark })
}

// openRocksDB fails unless every file is in a RocksDB directory. read is told of the copied bytes.
func (f *inputFiles) openRocksDB(ctx context.Context, now time.Time, read func(bytes int64)) (*rocksDBRows, error) {
	r := &rocksDBRows{ctx: ctx, files: f, read: read, now: keys.ExpiryNow(now), names: map[string][]string{}}
	for _, name := range f.names {
		folder, base := path.Split(name)
		if r.names[folder] == nil {
			r.folders = append(r.folders, folder)
		}
		r.names[folder] = append(r.names[folder], base)
	}
	for _, folder := range r.folders {
		if names := r.names[folder]; !slices.Contains(names, rocksDBMark) {
			return nil, app.Preconditionf("the input has RocksDB directories, but the folder of %s has no file %s: "+
				"export it again, or if it holds other files, build them separately", folder+names[0], rocksDBMark)
		}
	}
	return r, nil
}

// Where implements build.Source.
func (r *rocksDBRows) Where(origin uint64) string { return r.folders[origin] + rocksDBMark }

// Next implements build.Source.
func (r *rocksDBRows) Next() (row build.Row, err error) {
	for r.cursor == nil || !r.cursor.Next() {
		if r.cursor != nil && r.cursor.Err() != nil {
			return row, r.inFolder(r.cursor.Err())
		}
		if err := r.Close(); err != nil {
			return row, err
		}
		if r.next == len(r.folders) {
			r.exports.Warn(r.files.warn)
			return row, io.EOF
		}
		r.next++
		if err := r.open(r.folders[r.next-1]); err != nil {
			return row, r.inFolder(err)
		}
	}
	stored := r.cursor.Row()
	row = build.Row{Value: stored.Value.Data, ExpireTS: stored.Value.ExpireTS, Origin: uint64(r.next - 1)}
	if row.HashKey, row.SortKey, err = keys.Split(stored.Key); err != nil {
		return row, r.inFolder(err)
	}
	return row, nil
}

func (r *rocksDBRows) inFolder(err error) error {
	return fmt.Errorf("read the RocksDB directory %s: %w (want a whole one from backup export; "+
		"a backup of Apache Pegasus needs --from-pegasus)", r.folders[r.next-1], err)
}

func (r *rocksDBRows) open(folder string) (err error) {
	if r.copied, err = os.MkdirTemp(r.files.scratch, "pegasus-rocksdb-"); err != nil {
		return err
	}
	for _, name := range r.names[folder] {
		if err := r.copy(folder+name, filepath.Join(r.copied, name)); err != nil {
			return err
		}
	}
	if r.partition, err = rows.Open(r.copied); err != nil {
		return err
	}
	if r.partition.Applied().Index == 0 { // another program's keys and values could pass for ours
		return errors.New("it was not written by Pegasus")
	}
	r.exports.Add(folder, int(r.partition.TablePartitions()))
	r.cursor = rows.Merge(r.ctx, []*rows.Partition{r.partition}, rows.Range{AtSeconds: r.now})
	return nil
}

func (r *rocksDBRows) copy(name, target string) error {
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	from, err := r.files.openFile(r.ctx, name)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(target)
	if err != nil {
		return err
	}
	n, err := io.Copy(to, from)
	r.read(n)
	return errors.Join(err, to.Close())
}

// Close removes the copy of the directory that is being read.
func (r *rocksDBRows) Close() (err error) {
	if r.cursor != nil {
		err = r.cursor.Close()
	}
	if r.partition != nil {
		err = errors.Join(err, r.partition.Close())
	}
	if r.copied != "" {
		err = errors.Join(err, os.RemoveAll(r.copied))
	}
	r.copied = ""
	r.partition = nil
	r.cursor = nil
	return err
}
