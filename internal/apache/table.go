package apache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// ErrBackup: what the folder holds is not a whole backup, or bulk-load folder, of one table.
var ErrBackup = errors.New("cannot import from Apache Pegasus")

const (
	maxTextBytes  = 64 << 20 // of a file that describes others
	maxPartitions = 1 << 16
	parallelReads = 4
	backUpAgain   = "copy the whole backup, or take a new one while no split is running"
	writeAgain    = "copy the whole folder, or let the job that writes it finish"
)

// Table is a table of a backup, or a bulk-load folder.
type Table struct {
	Name       string
	Partitions int32
	Replicas   int32             // 0: not stated
	Envs       map[string]string // Apache Pegasus writes none, but a user may have added them to app_metadata
	Bytes      int64             // of all listed files
	BulkLoad   bool              // it is a bulk-load folder

	// DataVersion is the layout of the values in a bulk-load folder, which does not state it: 0 or 1.
	DataVersion int
	// OnMisplaced is the rule for rows in a partition that does not own them. With "keep" all are read,
	// with "skip" none. Otherwise the copies that a split left are skipped, and others are an error.
	OnMisplaced string

	initial int32 // partitions before the first split
	files   blob.Store
	folder  string
	parts   []part // by index
}

// part is a partition's checkpoint, or its SSTables to ingest.
type part struct {
	folder string // below the table's
	files  []file
}

// listing is backup_metadata or bulk_load_metadata.
type listing struct {
	Files      []file `json:"files"`
	TotalBytes int64  `json:"file_total_size"` // only in bulk_load_metadata
}

type file struct {
	Name string `json:"name,omitempty"`
	Size int64  `json:"size"`
	MD5  string `json:"md5"`
}

var tableFolder = regexp.MustCompile(`^(.+)_[0-9]+$`)

// Find finds a table in a folder that holds a backup or bulk-load folders, or in the table's own folder. name chooses among several
// tables, and may be any if there is one only.
func Find(ctx context.Context, files blob.Store, name string) (*Table, error) {
	found := map[string]string{} // folder: name
	highest := map[string]int{}  // folder: partition
	bulkLoad := map[string]bool{}
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		partition, mark := path.Split("/" + info.Name)
		if mark != "current_checkpoint" && mark != loadMetadataName || partition == "/" {
			continue
		}
		folder := strings.TrimPrefix(path.Dir(path.Clean(partition)), "/")
		table := path.Base(files.String() + "/" + folder)
		if mark == loadMetadataName {
			bulkLoad[folder] = true
		} else if m := tableFolder.FindStringSubmatch(table); m != nil {
			table = m[1]
		} else {
			continue
		}
		index, _ := strconv.Atoi(path.Base(partition)) // other folders are not read
		found[folder] = table
		highest[folder] = max(highest[folder], index)
	}
	if len(bulkLoad) < len(found) { // a folder with a backup means the backup
		maps.DeleteFunc(found, func(folder, _ string) bool { return bulkLoad[folder] })
	}
	folder, err := choose(found, name)
	if err != nil {
		return nil, fmt.Errorf("%w: %s %w", ErrBackup, files, err)
	}
	t := &Table{Name: found[folder], BulkLoad: bulkLoad[folder], files: files, folder: folder}
	if err = t.read(ctx); err == nil && highest[folder] >= len(t.parts) {
		err = t.incomplete("%s has partition %d, but its partition_count is %d", t.url(), highest[folder], t.Partitions)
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
	slices.Sort(all)
	slices.Sort(named)
	switch {
	case len(named) == 1:
		return named[0], nil
	case len(all) == 1:
		return all[0], nil
	case len(all) == 0:
		return "", errors.New("has no file TABLE_ID/PARTITION/current_checkpoint or TABLE/PARTITION/" + loadMetadataName +
			": name the folder of one backup, whose name is a number, or a bulk-load folder")
	case len(named) > 1:
		return "", fmt.Errorf("has several backups of %s, %s and %s among them: name the folder of one", name, named[0], named[1])
	}
	return "", fmt.Errorf("has %s and no %s: name the folder of one, such as %s", units.Plural(len(all), "table"), name, all[0])
}

// url is the address of the table's folder, or of a file below it.
func (t *Table) url(below ...string) string {
	return strings.TrimSuffix(t.files.String()+"/"+path.Join(t.folder, path.Join(below...)), "/")
}

// incomplete returns an ErrBackup with its remedy.
func (t *Table) incomplete(format string, args ...any) error {
	remedy := backUpAgain
	if t.BulkLoad {
		remedy = writeAgain
	}
	return fmt.Errorf("%w: %w: %s", ErrBackup, fmt.Errorf(format, args...), remedy)
}

// read reads what describes the table.
func (t *Table) read(ctx context.Context) error {
	var app struct {
		Partitions int32             `json:"partition_count"`
		Initial    int32             `json:"init_partition_count"`
		Replicas   int32             `json:"max_replica_count"`
		Envs       map[string]string `json:"envs"`
	}
	name := "meta/app_metadata"
	if t.BulkLoad {
		name = loadInfoName
		app.Initial = -1 // no split has left copies in it
	}
	if err := t.json(ctx, name, &app); err != nil {
		return err
	}
	if app.Partitions < 1 || app.Partitions > maxPartitions {
		return t.incomplete("%s: partition_count is %d", t.url(name), app.Partitions)
	}
	t.Partitions = app.Partitions
	t.Replicas = app.Replicas
	t.Envs = app.Envs
	t.initial = initialCount(app.Partitions, app.Initial)
	t.parts = make([]part, app.Partitions)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i := range t.parts {
		g.Go(func() (err error) {
			t.parts[i], err = t.readPart(ctx, strconv.Itoa(i))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, p := range t.parts {
		t.Bytes += p.bytes()
	}
	return nil
}

func (p part) bytes() (n int64) {
	for _, f := range p.files {
		n += f.Size
	}
	return n
}

func (t *Table) readPart(ctx context.Context, index string) (part, error) {
	if t.BulkLoad {
		return t.readListing(ctx, index, loadMetadataName)
	}
	mark := index + "/current_checkpoint"
	text, err := t.text(ctx, mark)
	if err != nil {
		return part{}, err
	}
	folder := path.Join(index, strings.TrimSpace(string(text)))
	if blob.CheckName(folder) != nil || path.Dir(folder) != index {
		return part{}, t.incomplete("%s names %.80q, which is not a folder", t.url(mark), text)
	}
	return t.readListing(ctx, folder, "backup_metadata")
}

func (t *Table) readListing(ctx context.Context, folder, name string) (part, error) {
	var listed listing
	if err := t.json(ctx, folder+"/"+name, &listed); err != nil {
		return part{}, err
	}
	if listed.Files == nil {
		return part{}, t.incomplete("%s has no list of files", t.url(folder, name))
	}
	for _, f := range listed.Files {
		if blob.CheckName(f.Name) != nil || strings.Contains(f.Name, "/") || f.Size < 0 {
			return part{}, t.incomplete("%s lists %.80q with %d bytes", t.url(folder, name), f.Name, f.Size)
		}
	}
	p := part{folder, listed.Files}
	if t.BulkLoad && p.bytes() != listed.TotalBytes {
		return part{}, t.incomplete("%s has a file_total_size of %d, but lists %d bytes", t.url(folder, name), listed.TotalBytes, p.bytes())
	}
	return p, nil
}

// CheckFiles finds a missing or truncated file without reading any.
func (t *Table) CheckFiles(ctx context.Context) error {
	sizes := map[string]int64{}
	tables := map[string]string{} // one of each folder
	for info, err := range t.files.List(ctx, t.folder) {
		if err != nil {
			return err
		}
		sizes[info.Name] = info.Bytes
		if path.Ext(info.Name) == ".sst" {
			tables[path.Dir(info.Name)] = info.Name
		}
	}
	for _, p := range t.parts {
		if table := tables[path.Join(t.folder, p.folder)]; table != "" && len(p.files) == 0 {
			return t.incomplete("%s is in no list of files", t.url(p.folder, path.Base(table)))
		}
		for _, f := range p.files {
			size, found := sizes[path.Join(t.folder, p.folder, f.Name)]
			if !found {
				return t.incomplete("%s is missing", t.url(p.folder, f.Name))
			}
			if size != f.Size {
				return t.incomplete("%s is truncated or changed: it has %d bytes, and is listed with %d", t.url(p.folder, f.Name), size, f.Size)
			}
		}
	}
	return nil
}

func (t *Table) text(ctx context.Context, name string) ([]byte, error) {
	data, err := blob.ReadAll(ctx, t.files, path.Join(t.folder, name), maxTextBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, t.incomplete("%w", err)
	}
	return data, err
}

func (t *Table) json(ctx context.Context, name string, to any) error {
	data, err := t.text(ctx, name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, to); err != nil {
		return t.incomplete("%s: %w", t.url(name), err)
	}
	return nil
}
