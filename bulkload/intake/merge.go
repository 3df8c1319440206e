package intake

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/disk/divide"
)

// source reads the rows that a partition and its siblings get of a set. A set for another number of partitions has them in several of its own, whose keys
// interleave: those are merged.
type source struct {
	files  blob.Store
	set    *set.Manifest
	fs     engine.FS    // of scratch
	dir    string       // scratch
	parts  divide.Parts // that get the rows
	behind []byte       // parts.Last()
	read   func(bytes int64)
}

// partitions of the set that have rows of the partition: the hash of such a row leaves index when divided by count, and the set's own index
// when divided by the set's count.
func (s *source) partitions() (list []int32) {
	o := &s.parts[0].Order
	step := keys.CommonCount(s.set.Table.PartitionCount, o.Partitions)
	for p := o.Partition.Index % step; p < s.set.Table.PartitionCount; p += step {
		list = append(list, p)
	}
	return list
}

// wanted are the files that may have rows behind the key.
func (s *source) wanted() (list []set.File) {
	for _, p := range s.partitions() {
		for _, f := range s.set.Partitions[p].Files {
			if bytes.Compare(f.LastKey, s.behind) > 0 {
				list = append(list, f)
			}
		}
	}
	return list
}

// Row of a load. Key and data are valid until the next one of the same stream.
type Row struct {
	Key   []byte // encoded
	Value mutation.Value
}

var errStop = errors.New("no more rows are wanted")

// rowsOf yields the rows of one partition of the set, in order; an error ends it. Files are fetched when their turn comes.
func (s *source) rowsOf(ctx context.Context, p int32) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		path := filepath.Join(s.dir, fmt.Sprintf("%05d.sst", p))
		defer func() { _ = s.fs.Remove(path) }() // it goes with its directory
		for _, f := range s.set.Partitions[p].Files {
			if bytes.Compare(f.LastKey, s.behind) <= 0 {
				continue
			}
			err := set.Fetch(ctx, s.files, f, s.fs, path)
			if err == nil {
				err = s.set.ReadRows(s.fs, path, p, f, func(key []byte, v mutation.Value) error {
					if s.parts.Find(key) < 0 {
						return nil
					}
					if !yield(Row{key, v}, nil) {
						return errStop
					}
					return nil
				})
			}
			if errors.Is(err, errStop) {
				return
			}
			if err != nil {
				yield(Row{}, err)
				return
			}
			s.read(f.Bytes)
		}
	}
}

// rows yields all rows of the partition, in order; an error ends it.
func (s *source) rows(ctx context.Context) iter.Seq2[Row, error] {
	var parts []iter.Seq2[Row, error]
	for _, p := range s.partitions() {
		parts = append(parts, s.rowsOf(ctx, p))
	}
	return merged(parts)
}

// merged yields the rows of all parts, each of which is in order, in order. An error ends it.
func merged(parts []iter.Seq2[Row, error]) iter.Seq2[Row, error] {
	if len(parts) == 1 {
		return parts[0]
	}
	return func(yield func(Row, error) bool) {
		var streams []*stream
		defer func() {
			for _, st := range streams {
				st.stop()
			}
		}()
		for _, part := range parts {
			st := &stream{}
			st.next, st.stop = iter.Pull2(part)
			streams = append(streams, st)
			st.advance()
		}
		for {
			least := leastOf(streams)
			if least == nil {
				return
			}
			if !yield(least.row, least.err) || least.err != nil {
				return
			}
			least.advance()
		}
	}
}

// stream is one part that is being merged with others.
type stream struct {
	next func() (Row, error, bool)
	stop func()
	row  Row
	err  error
	ok   bool
}

func (st *stream) advance() { st.row, st.err, st.ok = st.next() }

// leastOf is the stream with the next row, or one with an error; nil at the end. There are few: a set has the shape of its table, or nearly.
func leastOf(streams []*stream) (least *stream) {
	for _, st := range streams {
		switch {
		case !st.ok:
		case st.err != nil:
			return st
		case least == nil || bytes.Compare(st.row.Key, least.row.Key) < 0:
			least = st
		}
	}
	return least
}
