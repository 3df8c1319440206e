// Package toapache writes a table of a backup as a bulk-load folder of Apache Pegasus.
package toapache

import (
	"context"
	"fmt"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/apache"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
)

// MaxWriteBytes is the default of max_allowed_write_size in Apache Pegasus.
const MaxWriteBytes = 1 << 20

// Report tells what was written.
type Report struct {
	Digest   digest.Digest // of the content, as a dataset of the same rows has it
	Counters Rows          // of merging counters, which the clients of Apache Pegasus cannot sum
	Locks    Rows
	Large    Rows // above MaxWriteBytes
}

// Rows counts rows of one kind.
type Rows struct {
	Count   int64
	Example []byte // a hash key
}

// Table writes the rows that are live at the backup's time, and commits the folder. progress is told of the backup's bytes,
// by several goroutines. Both partition counts are powers of two.
//
// No sort is needed. With n the smaller count, the rows of the partitions i, i+n, ... of the backup are exactly those of the
// partitions i, i+n, ... of the folder, so each such group is one merge.
func Table(ctx context.Context, s *store.Store, t *manifest.Table, to *apache.Load, progress func(bytes int64)) (Report, error) {
	e := &exporter{store: s, table: t, to: to, groups: min(t.PartitionCount, to.Partitions)}
	g, exporting := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for first := range e.groups {
		g.Go(func() error { return e.group(exporting, first, progress) })
	}
	if err := g.Wait(); err != nil {
		return Report{}, err
	}
	return e.report, to.Commit(ctx)
}

type exporter struct {
	store  *store.Store
	table  *manifest.Table
	to     *apache.Load
	groups int32

	mu     sync.Mutex // guards report
	report Report
}

func (e *exporter) group(ctx context.Context, first int32, progress func(bytes int64)) error {
	var sources []*rows.Partition
	var bytes int64
	at := e.table.Partitions[first].Digest.AtSeconds
	for i := first; i < e.table.PartitionCount; i += e.groups {
		p := &e.table.Partitions[i]
		source, err := rows.Fetch(ctx, e.store, p, e.to.Scratch)
		if err != nil {
			return err
		}
		defer source.Close()
		sources = append(sources, source)
		at = min(at, p.Digest.AtSeconds)
		for _, f := range p.Files {
			bytes += f.Bytes
		}
	}
	var targets []*apache.LoadPartition
	for i := first; i < e.to.Partitions; i += e.groups {
		target := e.to.Partition(i)
		defer target.Abandon()
		targets = append(targets, target)
	}
	cursor := rows.Merge(ctx, sources, rows.Range{AtSeconds: at})
	defer cursor.Close()
	if err := e.copy(ctx, cursor, first, targets); err != nil {
		return err
	}
	for _, target := range targets {
		if err := target.Close(ctx); err != nil {
			return err
		}
	}
	progress(bytes)
	return nil
}

func (e *exporter) copy(ctx context.Context, cursor *rows.Cursor, first int32, targets []*apache.LoadPartition) error {
	hasher := digest.NewHasher(digest.Options{Stored: true, Content: true})
	for cursor.Next() {
		row := cursor.Row()
		if err := hasher.Add(row.Key, row.Value); err != nil {
			return err
		}
		index := keys.PartitionOf(keys.RouteHash(row.Key), e.to.Partitions)
		if index%e.groups != first {
			return fmt.Errorf("key %.64q of table %s is in a partition that does not own it: check the backup with pegasus backup verify", row.Key, e.table.Name)
		}
		if err := targets[index/e.groups].Add(ctx, row.Key, row.Value.ExpireTS, row.Value.Data); err != nil {
			return err
		}
		e.note(row)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report.Digest = e.report.Digest.Merge(hasher.Digest())
	return cursor.Err()
}

// note counts a row that Apache Pegasus does not serve as Pegasus does.
func (e *exporter) note(stored rows.Row) {
	hashKey, sortKey, _ := keys.Split(stored.Key) // the hasher has checked the key
	row := client.Row{HashKey: hashKey, SortKey: sortKey, Value: stored.Value.Data}
	var kind *Rows
	switch {
	case putback.IsLock(row):
		kind = &e.report.Locks
	case putback.IsCounterOrLock(row):
		kind = &e.report.Counters
	case len(stored.Key)+len(row.Value) > MaxWriteBytes:
		kind = &e.report.Large
	default:
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	kind.Count++
	kind.Example = append(kind.Example[:0], hashKey...)
}
