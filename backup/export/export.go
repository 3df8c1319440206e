// Package export writes the tables of a backup as RocksDB directories or Parquet files.
//
// This package is not meant for applications, which use package core/client.
package export

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Options may be left zero.
type Options struct {
	// AtOnce is how many files are written at a time. Default 4.
	AtOnce int
	// Work is where partitions are fetched to, "" for the system's temporary folder.
	Work string
	// Progress is told of the bytes of the backup that were written. It is called by several goroutines.
	Progress func(bytes int64)
}

func (o Options) group(ctx context.Context) (*errgroup.Group, context.Context) {
	g, ctx := errgroup.WithContext(ctx)
	if o.AtOnce <= 0 {
		o.AtOnce = 4
	}
	g.SetLimit(o.AtOnce)
	return g, ctx
}

func (o Options) progress(bytes int64) {
	if o.Progress != nil {
		o.Progress(bytes)
	}
}

// Folder is where a table is put: its name, with what a file name cannot have as %XX.
func Folder(table string) string {
	name := strings.ReplaceAll(table, ":", "%3A")
	if strings.HasPrefix(name, ".") {
		name = "%2E" + name[1:]
	}
	return name
}

// RocksDB writes TABLE/PARTITION/..., each a directory that RocksDB's tools open. They would show
// foreign rows, so a table with those is refused.
func RocksDB(ctx context.Context, s *store.Store, t *manifest.Table, to blob.Store, opts Options) error {
	if t.HasForeignRows() {
		return fmt.Errorf("table %s was backed up during a split, so its files hold rows of other partitions: "+
			"export it as Parquet, or use a backup made after the split", t.Name)
	}
	g, ctx := opts.group(ctx)
	for _, p := range t.Partitions {
		for _, f := range p.Files {
			g.Go(func() error {
				name := path.Join(Folder(t.Name), fmt.Sprint(p.Index), f.Name)
				_, err := to.Create(ctx, name, func() (io.ReadCloser, error) { return s.Object(ctx, &f) })
				opts.progress(f.Bytes)
				return taken(err)
			})
		}
	}
	return g.Wait()
}

func taken(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: export to an empty folder", err)
	}
	return err
}

// Parquet writes TABLE/part-00000.parquet and so on, a file per partition, with the rows that are live at the backup's time.
func Parquet(ctx context.Context, s *store.Store, t *manifest.Table, to blob.Store, opts Options) error {
	g, ctx := opts.group(ctx)
	for i := range t.Partitions {
		g.Go(func() error {
			p := &t.Partitions[i]
			if err := parquetFile(ctx, s, p, len(t.Partitions), to, path.Join(Folder(t.Name), fmt.Sprintf("part-%05d.parquet", p.Index)), opts.Work); err != nil {
				return err
			}
			for _, f := range p.Files {
				opts.progress(f.Bytes)
			}
			return nil
		})
	}
	return g.Wait()
}

func parquetFile(ctx context.Context, s *store.Store, p *manifest.Partition, partitions int, to blob.Store, name, work string) (err error) {
	open, err := rows.Fetch(ctx, s, p, work)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, open.Close()) }()
	dir, err := os.MkdirTemp(work, "pegasus-export-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	file := filepath.Join(dir, "rows.parquet")
	if err := writeParquet(ctx, open, p.Digest.AtSeconds, partitions, file); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	_, err = to.Create(ctx, name, blob.File(file))
	return taken(err)
}
