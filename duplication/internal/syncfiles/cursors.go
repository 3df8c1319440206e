package syncfiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

func rowBytes(r *export.Row) int64 {
	return int64(len(r.Key) + len(r.Data) + mutation.ValueHeaderBytes)
}

// ErrSource is wrapped by the errors of reading the source.
var ErrSource = errors.New("cannot read source partition")

func sourceError(s *fill.Source, err error) error {
	if err != nil {
		err = fmt.Errorf("%w %d: %w", ErrSource, s.Partition.Partition, err)
	}
	return err
}

// remote reads a source partition.
type remote struct {
	ctx    context.Context
	maker  *Maker
	source *fill.Source // follows the snapshots
	rows   *export.Rows
	header *export.Header // the newest one that was checked
	frame  []export.Row   // what is left of it
	bytes  int64          // of the whole frame
	since  time.Time      // when it arrived
}

func (m *Maker) open(ctx context.Context, source *fill.Source, from, to []byte) (*remote, error) {
	filter := export.Filter{From: bytes.Clone(from), To: to, Prefixes: m.Order.Prefixes}
	rows, err := m.Rows(ctx, export.RowsQuery{Partition: source.Partition, Filter: filter})
	return &remote{ctx: ctx, maker: m, source: source, rows: rows, since: time.Now()}, sourceError(source, err)
}

func (r *remote) next() (*export.Row, error) {
	for len(r.frame) == 0 {
		if err := r.receive(); err == io.EOF { // a broken connection may wrap it
			return nil, nil
		} else if err != nil {
			return nil, sourceError(r.source, err)
		}
	}
	row := &r.frame[0]
	r.frame = r.frame[1:]
	return row, nil
}

func (r *remote) receive() error {
	m := r.maker
	if err := m.Pace(r.ctx, int(r.bytes), time.Since(r.since)); err != nil {
		return err
	}
	f, err := r.rows.Next()
	if err != nil {
		return err
	}
	if h := r.rows.Newest(); h != r.header {
		if err := r.source.Check(h, m.Order.Stream); err != nil {
			return err
		}
		r.header, *r.source = h, fill.SourceOf(h, m.Order.Stream)
	}
	r.frame = f.Rows
	r.bytes = 0
	r.since = time.Now()
	for i := range f.Rows {
		r.bytes += rowBytes(&f.Rows[i])
	}
	m.received += r.bytes
	m.Progress(m.received)
	return nil
}

func (r *remote) close() { r.rows.Close() }

// spooled reads a scratch file, and removes it.
type spooled struct {
	pull   func() (*export.Row, error, bool)
	stop   func()
	remove func()
}

// spool copies rows to a scratch file, and closes their source. With a limit above 0 it stops after that many bytes,
// and returns the key of the first row that it has left.
func (m *Maker) spool(number int, from *remote, limit int64) (_ cursor, rest []byte, err error) {
	defer from.close()
	fs, dir, err := m.Stage.Scratch(m.Load.Load)
	if err != nil {
		return nil, nil, err
	}
	path := fs.PathJoin(dir, fmt.Sprintf("%05d.sst", number))
	w, err := engine.NewScratchTable(fs, path, false)
	if err != nil {
		return nil, nil, err
	}
	for written := int64(0); err == nil && rest == nil; {
		var r *export.Row
		if r, err = from.next(); r == nil {
			break
		} else if limit > 0 && written >= limit {
			rest = r.Key
		} else {
			written, err = written+rowBytes(r), w.Add(r.Key, r.Value)
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, nil, err
	}
	s := &spooled{remove: func() { _ = fs.Remove(path) }} // otherwise it goes with its directory
	s.pull, s.stop = iter.Pull2(rowsIn(fs, path))
	return s, rest, nil
}

var errStopped = errors.New("no more rows are wanted")

func rowsIn(fs engine.FS, path string) iter.Seq2[*export.Row, error] {
	return func(yield func(*export.Row, error) bool) {
		var row export.Row
		err := engine.ReadTable(fs, path, func(key []byte, v mutation.Value) error {
			row.Key, row.Value = key, v
			if !yield(&row, nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

func (s *spooled) next() (*export.Row, error) {
	row, err, _ := s.pull()
	return row, err
}

func (s *spooled) close() {
	s.stop()
	s.remove()
}
