// Package ancestor reads cold backups of Apache Pegasus 2.x, so that their rows can be bulk loaded.
//
// This package is not meant for applications, which use package core/client.
//
//	.../TABLE_ID/meta/app_metadata                           partition count
//	.../TABLE_ID/PARTITION/current_checkpoint                name of the valid checkpoint folder
//	.../TABLE_ID/PARTITION/chkpt_HOST_PORT/                  a RocksDB directory
//	.../TABLE_ID/PARTITION/chkpt_HOST_PORT/backup_metadata   its files, with sizes and MD5
//
// Each partition of such a backup is from a different point in time. Timetags are discarded,
// because a bulk load assigns its own. A row is taken only from the partition that owns its key.
package ancestor

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/sst"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// ErrBackup: what the folder holds is not a whole backup of one table.
var ErrBackup = errors.New("not a complete backup of Apache Pegasus")

const (
	maxTextBytes   = 64 << 20 // of a file that describes others
	maxPartitions  = 1 << 16
	parallelCopies = 4
	metaFamily     = "pegasus_meta_cf"
	versionKey     = "pegasus_data_version"
	backUpAgain    = "copy the whole backup, or take a new one while no split is running"
)

// Table is a table of a backup.
type Table struct {
	Name       string
	Partitions int32
	Replicas   int32             // 0: the backup does not say
	Envs       map[string]string // as far as the backup has them
	Bytes      int64             // of all files of its valid checkpoints

	// OnMisplaced is the rule for rows in a partition that does not own them. With "keep" all are read,
	// with "skip" none. Otherwise the copies that a split left are skipped, and others are an error.
	OnMisplaced string

	initial int32 // partitions before the first split
	files   blob.Store
	folder  string
	parts   []part // by index
}

// part is a partition's checkpoint.
type part struct {
	folder string
	files  []file
}

type file struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	MD5  string `json:"md5"`
}

var tableFolder = regexp.MustCompile(`^(.+)_[0-9]+$`)

// Find finds a table in a folder that holds a backup, or the table's part of one. name chooses among several, and may be any if there is
// one only.
func Find(ctx context.Context, files blob.Store, name string) (*Table, error) {
	found := map[string]string{} // folder: name
	highest := map[string]int{}  // folder: partition
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		partition, isMark := strings.CutSuffix("/"+info.Name, "/current_checkpoint")
		if !isMark || partition == "" {
			continue
		}
		folder := strings.TrimPrefix(path.Dir(partition), "/")
		base := folder
		if base == "" {
			base = files.String()
		}
		if m := tableFolder.FindStringSubmatch(path.Base(base)); m != nil {
			index, _ := strconv.Atoi(path.Base(partition)) // other folders are not read
			found[folder], highest[folder] = m[1], max(highest[folder], index)
		}
	}
	folder, err := choose(found, name)
	if err != nil {
		return nil, fmt.Errorf("%w: %s %w", ErrBackup, files, err)
	}
	t := &Table{Name: found[folder], files: files, folder: folder}
	if err = t.read(ctx); err == nil && highest[folder] >= len(t.parts) {
		err = fmt.Errorf("%w: %s/%s has partition %d, but its partition_count is %d: %s",
			ErrBackup, files, folder, highest[folder], t.Partitions, backUpAgain)
	}
	return t, err
}

// choose finds the folder of the table that is meant.
func choose(found map[string]string, name string) (string, error) {
	var all, named []string
	for folder, table := range found {
		all = append(all, folder)
		if table == name {
			named = append(named, folder)
		}
	}
	switch {
	case len(named) == 1:
		return named[0], nil
	case len(all) == 1:
		return all[0], nil
	case len(all) == 0:
		return "", errors.New("has no file TABLE_ID/PARTITION/current_checkpoint: name the folder of one backup, whose name is a number")
	case len(named) > 1:
		return "", fmt.Errorf("has several backups of %s, %s and %s among them: name the folder of one", name, named[0], named[1])
	}
	return "", fmt.Errorf("has %s and no %s: name the folder of one, such as %s", units.Plural(len(all), "table"), name, all[0])
}

// read reads what describes the table.
func (t *Table) read(ctx context.Context) error {
	var app struct {
		Partitions int32             `json:"partition_count"`
		Initial    int32             `json:"init_partition_count"`
		Replicas   int32             `json:"max_replica_count"`
		Envs       map[string]string `json:"envs"`
	}
	if err := t.json(ctx, "meta/app_metadata", &app); err != nil {
		return err
	}
	if app.Partitions < 1 || app.Partitions > maxPartitions {
		return fmt.Errorf("%w: %s/%s/meta/app_metadata: partition_count is %d", ErrBackup, t.files, t.folder, app.Partitions)
	}
	t.Replicas, t.Envs, t.initial = app.Replicas, app.Envs, initialCount(app.Partitions, app.Initial)
	t.Partitions, t.parts = app.Partitions, make([]part, app.Partitions)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelCopies)
	for i := range t.parts {
		g.Go(func() error { return t.readPart(ctx, i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, p := range t.parts {
		for _, f := range p.files {
			t.Bytes += f.Size
		}
	}
	return nil
}

func (t *Table) readPart(ctx context.Context, index int) error {
	mark := strconv.Itoa(index) + "/current_checkpoint"
	text, err := t.text(ctx, mark)
	if err != nil {
		return err
	}
	folder := path.Join(strconv.Itoa(index), strings.TrimSpace(string(text)))
	if blob.CheckName(folder) != nil || path.Dir(folder) != strconv.Itoa(index) {
		return fmt.Errorf("%w: %s names %.80q, which is not a folder", ErrBackup, mark, text)
	}
	var listed struct {
		Files []file `json:"files"`
	}
	if err := t.json(ctx, folder+"/backup_metadata", &listed); err != nil {
		return err
	}
	for _, f := range listed.Files {
		if blob.CheckName(f.Name) != nil || strings.Contains(f.Name, "/") || f.Size < 0 {
			return fmt.Errorf("%w: %s/backup_metadata lists %.80q with %d bytes", ErrBackup, folder, f.Name, f.Size)
		}
	}
	t.parts[index] = part{folder, listed.Files}
	return nil
}

func (t *Table) text(ctx context.Context, name string) ([]byte, error) {
	data, err := blob.ReadAll(ctx, t.files, path.Join(t.folder, name), maxTextBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w: %s", ErrBackup, err, backUpAgain)
	}
	return data, err
}

func (t *Table) json(ctx context.Context, name string, to any) error {
	data, err := t.text(ctx, name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, to); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrBackup, path.Join(t.folder, name), err)
	}
	return nil
}

// Rows is a build.Source of a table's rows, partition by partition.
type Rows struct {
	ctx     context.Context // of the copying, which Next does
	table   *Table
	scratch string
	read    func(bytes int64)
	next    int // partition
	dir     string
	rows    *sst.Rows   // nil between partitions
	version int         // of the values
	seen    []ownership // by partition
	leftOut int64
}

var _ build.Source = (*Rows)(nil)

// Rows begins to read. One partition at a time is copied to the folder scratch ("" is the system's for temporary files). read is told of the
// bytes that were copied, from several goroutines; it may be nil. The caller closes the rows.
func (t *Table) Rows(ctx context.Context, scratch string, read func(bytes int64)) *Rows {
	if read == nil {
		read = func(int64) {}
	}
	return &Rows{ctx: ctx, table: t, scratch: scratch, read: read, seen: make([]ownership, len(t.parts))}
}

// Where implements build.Source.
func (r *Rows) Where(origin uint64) string {
	return fmt.Sprintf("partition %d of %s/%s", origin, r.table.files, r.table.folder)
}

// Close removes the copy of the partition that is being read.
func (r *Rows) Close() error {
	var err error
	if r.rows != nil {
		err = r.rows.Close()
	}
	if r.dir != "" {
		err = errors.Join(err, os.RemoveAll(r.dir))
	}
	r.rows, r.dir = nil, ""
	return err
}

// Next implements build.Source.
func (r *Rows) Next() (build.Row, error) {
	for {
		if r.rows == nil {
			if r.next == len(r.table.parts) {
				return build.Row{}, cmp.Or(r.checkNumbering(), io.EOF)
			}
			if err := r.open(r.table.parts[r.next]); err != nil {
				return build.Row{}, fmt.Errorf("%s: %w", r.Where(uint64(r.next)), err)
			}
			r.next++
		}
		key, value, err := r.rows.Next()
		if err == io.EOF {
			if err := r.Close(); err != nil {
				return build.Row{}, err
			}
			continue
		}
		var row build.Row
		if err == nil {
			if len(key) < 2 {
				continue // a replica's note that a mutation changed nothing
			}
			row, err = parse(key, value, r.version)
		}
		row.Origin = uint64(r.next - 1)
		accepted := false
		if err == nil {
			accepted, err = r.accept(row)
		}
		if err != nil {
			return build.Row{}, fmt.Errorf("%s: %w", r.Where(row.Origin), err)
		}
		if accepted {
			return row, nil
		}
	}
}

// parse takes a stored row apart. Version 0 of the values has no time tag.
func parse(key, value []byte, version int) (row build.Row, err error) {
	if row.HashKey, row.SortKey, err = keys.Split(key); err != nil {
		return row, err
	}
	header := 4 + 8*version
	if len(value) < header {
		return row, fmt.Errorf("%w: the value of key %x has %d bytes, less than its header", sst.ErrCorrupt, key[:min(len(key), 64)], len(value))
	}
	if version == 1 && hlc.Timetag(binary.BigEndian.Uint64(value[4:])).Deleted() {
		return row, fmt.Errorf("%w: key %x is marked as deleted", sst.ErrUnsupported, key[:min(len(key), 64)])
	}
	row.ExpireTS, row.Value = binary.BigEndian.Uint32(value), value[header:]
	return row, nil
}

func (r *Rows) open(p part) (err error) {
	if r.dir, err = os.MkdirTemp(r.scratch, "pegasus-import-"); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(r.ctx)
	g.SetLimit(parallelCopies)
	for _, f := range p.files {
		g.Go(func() error { return r.fetch(ctx, path.Join(r.table.folder, p.folder, f.Name), f) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	db, err := sst.OpenDB(r.dir)
	if err != nil {
		return err
	}
	if r.version, err = dataVersion(db); err != nil {
		return err
	}
	if r.rows, err = db.Rows("default"); err == nil {
		r.rows.Deleted = r.noteDeletion
	}
	return err
}

// fetch copies a file, and compares it with what the backup says of it.
func (r *Rows) fetch(ctx context.Context, name string, f file) error {
	from, err := r.table.files.Open(ctx, name, 0, -1)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(filepath.Join(r.dir, f.Name))
	if err != nil {
		return err
	}
	sum := md5.New()
	n, err := io.Copy(io.MultiWriter(to, sum), io.LimitReader(from, f.Size+1))
	if err = errors.Join(err, to.Close()); err != nil {
		return fmt.Errorf("copy %s: %w", name, err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); n != f.Size || f.MD5 != "" && !strings.EqualFold(got, f.MD5) {
		return fmt.Errorf("%w: %s has MD5 %s, but the backup lists %d bytes with %s: the file is truncated or changed", ErrBackup, name, got, f.Size, f.MD5)
	}
	r.read(n)
	return nil
}

// dataVersion reads how the values of a replica are laid out.
func dataVersion(db *sst.DB) (int, error) {
	rows, err := db.Rows(metaFamily)
	if err != nil {
		return 0, fmt.Errorf("%w: the backup seems to be from Apache Pegasus before 2.0: %w", sst.ErrUnsupported, err)
	}
	defer rows.Close()
	for {
		key, value, err := rows.Next()
		if err != nil {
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
