package seed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
)

// frames are the source's rows of a span, as an *export.Rows yields them.
type frames interface {
	Next() (*export.Frame, error)
	Newest() *export.Header
	Close()
}

// stretchBytes is about how much of a backup is held at a time, and bounds the keys that are asked for at once.
const stretchBytes = 4 << 20

// backup is Options.Backup while it is read, from span to span.
type backup struct {
	next func() (export.Row, error, bool)
	held []export.Row // read, and maybe not passed yet
}

// stretch returns the next rows of a span, none at the end of either. Spans ascend from call to call.
func (b *backup) stretch(r span) ([]export.Row, error) {
	if r.from != nil {
		_, b.held = cutAt(b.held, r.from)
	}
	if len(b.held) == 0 {
		if err := b.read(r.from); err != nil {
			return nil, err
		}
	}
	within, _ := cutAt(b.held, r.to)
	return within, nil
}

// read holds some rows from a key on.
func (b *backup) read(from []byte) error {
	for size := 0; size < stretchBytes; {
		row, err, ok := b.next()
		if !ok || err != nil {
			return err
		}
		if bytes.Compare(row.Key, from) >= 0 {
			row.Key, row.Data = bytes.Clone(row.Key), bytes.Clone(row.Data)
			b.held, size = append(b.held, row), size+rowBytes(&row)
		}
	}
	return nil
}

// cutAt parts rows in key order in front of a key, nil = behind all.
func cutAt(rows []export.Row, key []byte) (below, rest []export.Row) {
	if key == nil {
		return rows, nil
	}
	i, _ := slices.BinarySearchFunc(rows, key, func(r export.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	return rows[:i], rows[i:]
}

// viaBackup yields what the source's nodes would, and takes from a backup what it has of that (S5). For each stretch of the backup the source is asked for
// the numbers of its rows, and then for the rows that the backup does not have so. One request ends before the next begins: a node serves few at a time,
// and seeds that hold one while they wait for another could take them all.
type viaBackup struct {
	ctx    context.Context
	seeder *seeder
	left   span // behind the stretch at hand; from is nil once that is the last

	same   []export.Row // of the stretch, out of the backup
	others *export.Rows // of the stretch, from the source; nil = none
	open   bool         // not all of the stretch was yielded
	newest *export.Header
}

// Next implements frames.
func (v *viaBackup) Next() (*export.Frame, error) {
	if !v.open {
		if v.left.from == nil {
			return nil, io.EOF
		}
		if err := v.begin(); err != nil {
			return nil, err
		}
	}
	f := &export.Frame{}
	if v.others != nil {
		switch got, err := v.others.Next(); {
		case err == nil:
			f = got
		case !errors.Is(err, io.EOF):
			return nil, err
		}
		v.newest = v.others.Newest()
	}
	if f.Covered == nil {
		f.Covered = v.left.from
		v.Close()
	}
	var same []export.Row
	same, v.same = cutAt(v.same, f.Covered)
	v.seeder.progress.Spared += uint64(len(same))
	f.Rows = append(f.Rows, same...)
	slices.SortFunc(f.Rows, func(a, b export.Row) int { return bytes.Compare(a.Key, b.Key) })
	return f, nil
}

// begin opens the next stretch.
func (v *viaBackup) begin() error {
	s := v.seeder
	held, err := s.backup.stretch(v.left)
	if err != nil && v.ctx.Err() == nil {
		s.opts.Logger.Warn("cannot read the source's backup for a sync; copying the rows from its nodes", "source", s.opts.Of.String(), "error", err)
	}
	v.open = true
	if len(held) == 0 {
		v.others, err = s.sourceRows(v.ctx, s.query(v.left))
		v.left.from = nil
		return err
	}
	lacking, end, err := v.compare(held)
	if v.left.from = end; bytes.Equal(end, v.left.to) {
		v.left.from = nil
	}
	if err == nil && len(lacking) > 0 {
		v.others, err = s.sourceRows(v.ctx, export.RowsQuery{Partition: s.from(), Keys: lacking})
	}
	return err
}

// compare keeps those of the backup's rows that the source has just so, and returns the keys of its other ones. It goes up to the last of held, or to where
// these keys would be too many: end is the first key that it has not looked at.
func (v *viaBackup) compare(held []export.Row) (lacking [][]byte, end []byte, err error) {
	end = append(bytes.Clone(held[len(held)-1].Key), 0)
	q := v.seeder.query(span{v.left.from, end})
	q.Numbers = true
	rows, err := v.seeder.sourceRows(v.ctx, q)
	if err != nil {
		return nil, nil, err
	}
	numbers, hasher := export.NewCursor(rows), digest.NewHasher(digest.Options{})
	defer numbers.Close()
	for size := 0; ; numbers.Skip() {
		row, err := numbers.Peek()
		if v.newest = rows.Newest(); err != nil || row == nil {
			return lacking, end, err
		}
		if len(lacking) == export.MaxKeys || size >= stretchBytes {
			return lacking, bytes.Clone(row.Key), nil
		}
		if _, held = cutAt(held, row.Key); len(held) > 0 && hasNumber(hasher, &held[0], row.Data) {
			v.same = append(v.same, held[0])
		} else {
			lacking, size = append(lacking, bytes.Clone(row.Key)), size+len(row.Key)
		}
	}
}

// hasNumber says whether a row is the one of that number, which covers key, expiry, timetag and data.
func hasNumber(h *digest.Hasher, row *export.Row, number []byte) bool {
	got, err := h.AddRow(row.Key, row.Value)
	return err == nil && bytes.Equal(got[:], number)
}

// Newest implements frames.
func (v *viaBackup) Newest() *export.Header { return v.newest }

// Close implements frames. It ends the stretch at hand.
func (v *viaBackup) Close() {
	if v.others != nil {
		v.others.Close()
	}
	v.others, v.open = nil, false
}
