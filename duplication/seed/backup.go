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

// frames yields the source's rows of a span in key order, as an *export.Rows does. A frame's Covered is the key below
// which all rows have been yielded, and nil in the last frame. Newest returns the header of the newest snapshot that
// was read.
type frames interface {
	Next() (*export.Frame, error)
	Newest() *export.Header
	Close()
}

// chunkBytes is about how much of a backup is in memory at a time. It also bounds the keys of one request.
const chunkBytes = 4 << 20

// backup reads Options.Backup once, in chunks, for all spans of a sync.
type backup struct {
	next     func() (export.Row, error, bool)
	buffered []export.Row // read from the backup, and perhaps not compared yet
}

// nextChunk returns the backup's next rows within a span, and none at the end of the span or of the backup. Spans must
// ascend from call to call.
func (b *backup) nextChunk(r span) ([]export.Row, error) {
	if r.from != nil { // drop the rows that are already compared
		_, b.buffered = splitAt(b.buffered, r.from)
	}
	if len(b.buffered) == 0 {
		if err := b.read(r.from); err != nil {
			return nil, err
		}
	}
	within, _ := splitAt(b.buffered, r.to)
	return within, nil
}

// read buffers about chunkBytes of the backup's rows, from a key on.
func (b *backup) read(from []byte) error {
	for size := 0; size < chunkBytes; {
		row, err, ok := b.next()
		if !ok || err != nil {
			return err
		}
		if bytes.Compare(row.Key, from) >= 0 {
			row.Key, row.Data = bytes.Clone(row.Key), bytes.Clone(row.Data)
			b.buffered, size = append(b.buffered, row), size+rowBytes(&row)
		}
	}
	return nil
}

// splitAt splits sorted rows into those below a key and the rest. A nil key is above all.
func splitAt(rows []export.Row, key []byte) (below, rest []export.Row) {
	if key == nil {
		return rows, nil
	}
	i, _ := slices.BinarySearchFunc(rows, key, func(r export.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	return rows[:i], rows[i:]
}

// viaBackup yields the same rows as the source's nodes would, but takes those that are unchanged from a backup (S5).
// For each chunk of the backup, it requests the hashes of the source's rows, and then the rows that the backup lacks.
// One request ends before the next begins: a node serves few at a time, and syncs that hold one while waiting for
// another could block each other.
type viaBackup struct {
	ctx       context.Context
	seeder    *seeder
	remaining span // the keys after the current chunk; from is nil if that chunk is the last

	fromBackup []export.Row // the current chunk's unchanged rows
	fromSource *export.Rows // the other rows of its range; nil if there are none
	inChunk    bool         // some rows of the current chunk are yet to be yielded
	newest     *export.Header
}

// Next implements frames. It merges the next frame from the source with the backup's unchanged rows of the same key
// range.
func (v *viaBackup) Next() (*export.Frame, error) {
	if !v.inChunk {
		if v.remaining.from == nil {
			return nil, io.EOF
		}
		if err := v.openChunk(); err != nil {
			return nil, err
		}
	}
	f := &export.Frame{}
	if v.fromSource != nil {
		switch got, err := v.fromSource.Next(); {
		case err == nil:
			f = got
		case !errors.Is(err, io.EOF):
			return nil, err
		}
		v.newest = v.fromSource.Newest()
	}
	if f.Covered == nil { // the source has no more rows for this chunk, so the frame extends to the chunk's end
		f.Covered = v.remaining.from
		v.Close()
	}
	var unchanged []export.Row
	unchanged, v.fromBackup = splitAt(v.fromBackup, f.Covered)
	v.seeder.progress.Spared += uint64(len(unchanged))
	f.Rows = append(f.Rows, unchanged...)
	slices.SortFunc(f.Rows, func(a, b export.Row) int { return bytes.Compare(a.Key, b.Key) })
	return f, nil
}

// openChunk reads the next chunk of the backup, and requests from the source the rows of its key range that the chunk
// lacks. Without a chunk, it requests all remaining rows.
func (v *viaBackup) openChunk() error {
	s := v.seeder
	chunk, err := s.backup.nextChunk(v.remaining)
	if err != nil && v.ctx.Err() == nil {
		s.opts.Logger.Warn("cannot read the source's backup for a sync; copying the rows from its nodes", "source", s.opts.Of.String(), "error", err)
	}
	v.inChunk = true
	if len(chunk) == 0 {
		v.fromSource, err = s.sourceRows(v.ctx, s.query(v.remaining))
		v.remaining.from = nil
		return err
	}
	lacking, end, err := v.compare(chunk)
	v.remaining.from = end
	if bytes.Equal(end, v.remaining.to) { // this chunk is the last
		v.remaining.from = nil
	}
	if err == nil && len(lacking) > 0 {
		v.fromSource, err = s.sourceRows(v.ctx, export.RowsQuery{Partition: s.sourcePartition(), Keys: lacking})
	}
	return err
}

// compare keeps those rows of a chunk that the source has unchanged, and returns the keys of the source's other rows in
// the chunk's range. It stops early if those would not fit one request: end is the first key that it has not compared.
func (v *viaBackup) compare(chunk []export.Row) (lacking [][]byte, end []byte, err error) {
	end = append(bytes.Clone(chunk[len(chunk)-1].Key), 0) // the first key after the chunk
	q := v.seeder.query(span{v.remaining.from, end})
	q.Numbers = true // each row's Data is then its hash
	rows, err := v.seeder.sourceRows(v.ctx, q)
	if err != nil {
		return nil, nil, err
	}
	hashes, hasher := export.NewCursor(rows), digest.NewHasher(digest.Options{})
	defer hashes.Close()
	for size := 0; ; hashes.Skip() {
		row, err := hashes.Peek()
		v.newest = rows.Newest()
		if err != nil || row == nil {
			return lacking, end, err
		}
		if len(lacking) == export.MaxKeys || size >= chunkBytes {
			return lacking, bytes.Clone(row.Key), nil
		}
		if _, chunk = splitAt(chunk, row.Key); len(chunk) > 0 && hasHash(hasher, &chunk[0], row.Data) {
			v.fromBackup = append(v.fromBackup, chunk[0])
		} else {
			lacking, size = append(lacking, bytes.Clone(row.Key)), size+len(row.Key)
		}
	}
}

// hasHash reports whether a row has a hash, which covers its key, expiry, timetag and data.
func hasHash(h *digest.Hasher, row *export.Row, hash []byte) bool {
	got, err := h.AddRow(row.Key, row.Value)
	return err == nil && bytes.Equal(got[:], hash)
}

// Newest implements frames.
func (v *viaBackup) Newest() *export.Header { return v.newest }

// Close implements frames. It ends the current chunk.
func (v *viaBackup) Close() {
	if v.fromSource != nil {
		v.fromSource.Close()
	}
	v.fromSource, v.inChunk = nil, false
}
