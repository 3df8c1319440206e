// Package divide writes one sorted stream of rows into the staged files of several partitions. A source with fewer
// partitions than its table is then read once, and not once for each partition; see load.Order.Siblings.
package divide

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Orders yields an order, and then its siblings.
func Orders(s load.Stage, o load.Order) iter.Seq2[load.Stage, load.Order] {
	return func(yield func(load.Stage, load.Order) bool) {
		if yield(s, o) && o.Siblings != nil {
			o.Siblings(yield)
		}
	}
}

// Part is a partition that gets rows of the stream.
type Part struct {
	Stage load.Stage
	Order load.Order
	Last  []byte // an earlier attempt has written the rows up to this key; nil for none
}

// Parts are partitions of one table, in one load. There is at least one.
type Parts []Part

// Last returns the key up to which no part needs a row.
func (ps Parts) Last() []byte {
	return slices.MinFunc(ps, func(a, b Part) int { return bytes.Compare(a.Last, b.Last) }).Last
}

// Find returns the position of the part that needs a row, or -1.
func (ps Parts) Find(key []byte) int {
	index := keys.PartitionOf(keys.RouteHash(key), ps[0].Order.Partitions)
	for i := range ps {
		if ps[i].Order.Partition.Index == index && bytes.Compare(key, ps[i].Last) > 0 {
			return i
		}
	}
	return -1
}

// Files are the open files of all parts.
type Files struct {
	each    []file
	limit   uint64
	largest uint64
	total   uint64
}

type file struct {
	writer *engine.TableWriter
	used   bool
	bytes  uint64
	staged load.File
}

// openFileSizes bounds the open files together, in sizes of one file: their filters are built in memory.
const openFileSizes = 4

// Full reports whether the files should end.
func (f *Files) Full() bool { return f.largest >= f.limit || f.total >= openFileSizes*f.limit }

// Add adds a row to the file of the part at a position.
func (f *Files) Add(part int, key []byte, v mutation.Value) error {
	to := &f.each[part]
	err := to.writer.Add(key, v)
	size := to.writer.EstimatedBytes()
	f.largest, f.total = max(f.largest, size), f.total+size-to.bytes
	to.used, to.bytes = true, size
	return err
}

// Stage stages a file of up to about limit bytes for each part to which write adds a row. It returns the files by
// the position of their part.
func (ps Parts) Stage(limit uint64, write func(*Files) error) (map[int]load.File, error) {
	f := &Files{each: make([]file, len(ps)), limit: limit}
	if err := ps.open(f, 0, write); err != nil {
		return nil, err
	}
	staged := map[int]load.File{}
	for i := range f.each {
		if f.each[i].used {
			staged[i] = f.each[i].staged
		}
	}
	return staged, nil
}

// errUnused makes a stage discard a file without rows, which could not be ingested.
var errUnused = errors.New("the file has no rows")

// open nests the calls of MakeFile, because a writer is valid only within its call.
func (ps Parts) open(f *Files, i int, write func(*Files) error) (err error) {
	if i == len(ps) {
		return write(f)
	}
	var inner error
	to := &f.each[i]
	to.staged, err = ps[i].Stage.MakeFile(ps[i].Order.Load, func(w *engine.TableWriter) error {
		to.writer = w
		if inner = ps.open(f, i+1, write); inner != nil || to.used {
			return inner
		}
		return errUnused
	})
	if inner != nil || errors.Is(err, errUnused) {
		return inner
	}
	return err
}
