// Package ancestor reads cold backups of Apache Pegasus 2.x, so that their rows can be bulk loaded.
//
// This package is not meant for applications, which use package core/client. It keeps released names
// working; internal/apache has the code.
package ancestor

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/apache"
)

// ErrBackup: what the folder holds is not a whole backup of one table.
var ErrBackup = apache.ErrBackup

// Table is a table of a backup.
type Table struct {
	Name       string
	Partitions int32
	Replicas   int32             // 0: the backup does not say
	Envs       map[string]string // as far as the backup has them
	Bytes      int64             // of all files of its valid checkpoints

	found *apache.Table
}

// Find finds a table in a folder that holds a backup, or the table's part of one. name chooses among several, and may be any if there is
// one only.
func Find(ctx context.Context, files blob.Store, name string) (*Table, error) {
	t, err := apache.Find(ctx, files, name)
	if err != nil {
		return nil, err
	}
	if t.BulkLoad {
		return nil, fmt.Errorf("%w: %s holds a bulk-load folder, and no backup", ErrBackup, files)
	}
	return &Table{Name: t.Name, Partitions: t.Partitions, Replicas: t.Replicas, Envs: t.Envs, Bytes: t.Bytes, found: t}, nil
}

// Rows is a build.Source of a table's rows, partition by partition.
type Rows struct{ rows *apache.Rows }

// Rows begins to read. Files are copied to the folder scratch ("" is the system's for temporary files). read is told of the
// bytes that were copied; it may be nil. The caller closes the rows.
func (t *Table) Rows(ctx context.Context, scratch string, read func(bytes int64)) *Rows {
	return &Rows{t.found.Rows(ctx, scratch, read)}
}

// Next implements build.Source.
func (r *Rows) Next() (build.Row, error) { return r.rows.Next() }

// Where implements build.Source.
func (r *Rows) Where(origin uint64) string { return r.rows.Where(origin) }

// Close releases the copies of the files that are being read.
func (r *Rows) Close() error { return r.rows.Close() }
