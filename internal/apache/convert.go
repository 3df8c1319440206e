package apache

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Summary tells what was found while a table was read.
type Summary struct {
	LeftOut int64 // rows that were skipped because another partition owns their keys
	Resumed int64 // rows that an earlier run had converted
	// Unconfirmed counts the partitions whose newest write is for another. They were not written since a split, or have the wrong number.
	Unconfirmed int
	// Tagged: a bulk-load folder was read as data version 0, although every value looks like one of version 1.
	Tagged bool
}

func (t *Table) summarize(tallies []tally) (s Summary) {
	var rows int64
	untagged := false
	for _, seen := range tallies {
		rows += seen.Rows
		if n := seen.Newest; len(n.Foreign) > 0 && n.Foreign[0].Sequence > n.Own {
			s.Unconfirmed++
		}
		untagged = untagged || seen.Untagged
		for _, n := range seen.Foreign {
			s.LeftOut += n
		}
	}
	s.Tagged = t.BulkLoad && t.DataVersion == 0 && rows > 0 && !untagged
	return s
}

// InOrder reports whether the rows of each partition go to the same partition of a dataset with so many partitions.
// Convert then applies; otherwise the rows of Rows must be sorted.
func (t *Table) InOrder(partitions int32) bool {
	return partitions == t.Partitions && t.OnMisplaced != "keep"
}

// Convert writes a dataset with the table's partitions, several at a time and without a sort. A conversion that has failed or was
// killed continues where it stopped. read is told of the input's bytes, and saw of each row that is written; several goroutines
// call both.
func (t *Table) Convert(ctx context.Context, to blob.Store, opts set.Options, read func(bytes int64), saw func(build.Row)) (*set.Manifest, Summary, error) {
	var summary Summary
	var resumed atomic.Int64
	fill := func(ctx context.Context, index int32, after []byte, seen *tally, to *set.PartitionWriter) error {
		resumed.Add(seen.Rows)
		unread := t.parts[index].bytes()
		p := &partition{table: t, index: index, scratch: opts.Scratch, tally: seen, read: func(bytes int64) {
			unread -= bytes
			read(bytes)
		}}
		if !seen.Done {
			if err := p.convert(ctx, after, to, saw); err != nil {
				return err
			}
		}
		seen.Done = true
		read(unread)
		return nil
	}
	m, err := opts.Resume(ctx, to, t.fingerprint(), fill, func(tallies []tally) error {
		summary = t.summarize(tallies)
		return t.checkNumbering(tallies)
	})
	summary.Resumed = resumed.Load()
	return m, summary, err
}

// fingerprint covers everything that decides the rows. It leaves out the address, so that a copy of the input continues a conversion,
// unless a file has no checksum.
func (t *Table) fingerprint() string {
	sum := sha256.New()
	fmt.Fprintln(sum, t.BulkLoad, t.DataVersion, t.OnMisplaced == "skip", t.initial)
	for i, p := range t.parts {
		for _, f := range p.files {
			fmt.Fprintln(sum, i, f.Name, f.Size, f.MD5)
			if f.MD5 == "" {
				fmt.Fprintln(sum, t.url())
			}
		}
	}
	return fmt.Sprintf("apache-%x", sum.Sum(nil))
}

func (p *partition) convert(ctx context.Context, after []byte, to *set.PartitionWriter, saw func(build.Row)) error {
	if err := p.open(ctx, after); err != nil {
		return err
	}
	defer p.rows.Close()
	for n := 0; n%4096 != 0 || ctx.Err() == nil; n++ {
		row, key, err := p.next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		saw(row)
		if err := to.Add(key, row.ExpireTS, row.Value); err != nil {
			return p.wrap(err)
		}
	}
	return context.Cause(ctx)
}

// Rows is a build.Source of a table's rows, partition by partition.
type Rows struct {
	ctx     context.Context // of the copying, which Next does
	table   *Table
	scratch string
	read    func(bytes int64)
	tallies []tally    // by partition
	next    int32      // partition
	current *partition // nil between partitions
}

var _ build.Source = (*Rows)(nil)

// Rows begins to read. Files are copied to the folder scratch ("" is the system's for temporary files). read is told of the
// bytes that were copied; it may be nil. The caller closes the rows.
func (t *Table) Rows(ctx context.Context, scratch string, read func(bytes int64)) *Rows {
	if read == nil {
		read = func(int64) {}
	}
	return &Rows{ctx: ctx, table: t, scratch: scratch, read: read, tallies: make([]tally, len(t.parts))}
}

// Where implements build.Source.
func (r *Rows) Where(origin uint64) string { return r.table.where(origin) }

// Summary covers the rows so far.
func (r *Rows) Summary() Summary { return r.table.summarize(r.tallies) }

// Close releases the copies of the files that are being read.
func (r *Rows) Close() error {
	p := r.current
	if p == nil {
		return nil
	}
	r.current = nil
	return p.rows.Close()
}

// Next implements build.Source.
func (r *Rows) Next() (build.Row, error) {
	for r.current != nil || r.next < r.table.Partitions {
		if r.current == nil {
			p := &partition{table: r.table, index: r.next, scratch: r.scratch, tally: &r.tallies[r.next], read: r.read}
			if err := p.open(r.ctx, nil); err != nil {
				return build.Row{}, err
			}
			r.current = p
			r.next++
		}
		if row, _, err := r.current.next(); err != io.EOF {
			return row, err
		}
		if err := r.Close(); err != nil {
			return build.Row{}, err
		}
	}
	if err := r.table.checkNumbering(r.tallies); err != nil {
		return build.Row{}, err
	}
	return build.Row{}, io.EOF
}
