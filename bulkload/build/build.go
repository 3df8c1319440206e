package build

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Row is a row to load.
type Row struct {
	HashKey, SortKey, Value []byte
	ExpireTS                uint32 // seconds since keys.EpochUnixSeconds, 0 = never
	Origin                  uint64 // where it was read: Source.Where tells
}

// Source yields rows in any order. It is used by one goroutine.
type Source interface {
	// Next returns the next row, whose slices are valid until the next call, or io.EOF. Whatever else it returns ends the build: to leave
	// out bad rows is the source's business.
	Next() (Row, error)
	// Where says for people where a row of this Origin was read, such as "users.csv:17". It may be asked from several goroutines, also
	// after the end.
	Where(origin uint64) string
}

// Duplicates says which one stays of several rows with the same key.
type Duplicates int

// The rules for duplicates. The order is the source's.
const (
	KeepLast Duplicates = iota
	KeepFirst
	Fail
)

// Options say how a set is built.
type Options struct {
	Set         set.Options
	Duplicates  Duplicates
	MemoryBytes int              // of rows that are being sorted; 0: 512 MiB. The process needs about 200 MiB beside it
	Sorting     func(rows int64) // told once that the source has ended after so many rows; may be nil
	Written     func(rows int64) // told of rows that were written, some thousand at a time, from several goroutines; may be nil

	fanIn int // 0: maxFanIn
}

// Report tells what a build did.
type Report struct {
	Manifest   *set.Manifest
	Read       int64 // rows of the source
	Duplicates int64 // rows that were left out because another has the same key
}

// ErrDuplicate: two rows have the same key, and the rule is Fail.
var ErrDuplicate = errors.New("two rows have the same key")

// Build writes a set of the source's rows. When it fails it leaves nothing behind.
func Build(ctx context.Context, source Source, store blob.Store, opts Options) (Report, error) {
	opts.MemoryBytes, opts.fanIn = cmp.Or(opts.MemoryBytes, 512<<20), cmp.Or(opts.fanIn, maxFanIn)
	dir, err := os.MkdirTemp(opts.Set.Scratch, "pegasus-build-")
	if err != nil {
		return Report{}, fmt.Errorf("build dataset: %w", err)
	}
	defer os.RemoveAll(dir)
	b := builder{source: source, opts: opts, partitions: opts.Set.Table.PartitionCount}
	// The rows are read before anything is written to the store, but whether it takes them is found out first.
	b.report.Manifest, err = set.Write(ctx, store, opts.Set, func(ctx context.Context, w *set.Writer) error {
		rows, err := b.sort(ctx, dir)
		if err != nil {
			return err
		}
		if opts.Sorting != nil {
			opts.Sorting(b.report.Read)
		}
		if err := rows.reduce(ctx, opts.fanIn); err != nil {
			return fmt.Errorf("sort: %w", err)
		}
		return b.write(ctx, rows, w)
	})
	b.report.Duplicates = b.duplicates.Load()
	return b.report, err
}

type builder struct {
	source     Source
	opts       Options
	partitions int32
	report     Report
	duplicates atomic.Int64
}

// sort reads the whole source.
func (b *builder) sort(ctx context.Context, dir string) (*sorted, error) {
	s := newSorter(ctx, dir, b.partitions, b.opts.MemoryBytes, runtime.GOMAXPROCS(0))
	err := b.read(ctx, s)
	rows, sortErr := s.finish(err == nil)
	if err != nil {
		return nil, err
	}
	if sortErr != nil {
		return nil, fmt.Errorf("sort: %w", sortErr)
	}
	return rows, nil
}

func (b *builder) read(ctx context.Context, s *sorter) error {
	var key []byte
	for ; ; b.report.Read++ {
		if b.report.Read%4096 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		row, err := b.source.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := checkSize(row); err != nil {
			return fmt.Errorf("%s: %w", b.source.Where(row.Origin), err)
		}
		key = keys.AppendKey(key[:0], row.HashKey, row.SortKey)
		partition := keys.PartitionOf(keys.Hash(keys.RouteKey(row.HashKey, row.SortKey)), b.partitions)
		if err := s.add(partition, record{key, row.Value, row.ExpireTS, row.Origin}); err != nil {
			return fmt.Errorf("sort: %w", err)
		}
	}
}

func checkSize(row Row) error {
	if n := len(row.HashKey) + len(row.SortKey) + len(row.Value); n > set.MaxRowBytes-2 {
		return fmt.Errorf("the row has %d bytes, more than %d", n, set.MaxRowBytes-2)
	}
	return keys.CheckHashKey(row.HashKey)
}

// write writes the partitions, some at a time.
func (b *builder) write(ctx context.Context, rows *sorted, w *set.Writer) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for p := range b.partitions {
		g.Go(func() error {
			to := w.Partition(p)
			return errors.Join(b.partition(ctx, rows, p, to), to.Close())
		})
	}
	return g.Wait()
}

// partition writes one row of each key.
func (b *builder) partition(ctx context.Context, rows *sorted, index int32, to *set.PartitionWriter) error {
	var before record
	written := int64(0)
	put := func(r record) error {
		written++
		if written%1024 == 0 && b.opts.Written != nil {
			b.opts.Written(1024)
		}
		return to.Add(r.key, r.expireTS, r.value)
	}
	err := merge(ctx, rows.runs, index, func(raw []byte) error {
		r := parseRecord(raw)
		last := before
		before = r
		same := last.key != nil && bytes.Equal(last.key, r.key)
		if same {
			b.duplicates.Add(1)
		}
		switch {
		case same && b.opts.Duplicates == Fail:
			return fmt.Errorf("%w: %s and %s: remove one, or choose which to keep", ErrDuplicate, b.source.Where(last.origin), b.source.Where(r.origin))
		case b.opts.Duplicates != KeepLast && !same:
			return put(r)
		case b.opts.Duplicates == KeepLast && !same && last.key != nil:
			return put(last)
		}
		return nil
	})
	if err == nil && b.opts.Duplicates == KeepLast && before.key != nil {
		err = put(before)
	}
	return err
}
