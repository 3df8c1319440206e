// Package syncfiles writes the rows of another cluster's partitions into the files of a load; see package fill.
package syncfiles

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// Maker makes the files of one partition. All fields but the sizes are required.
type Maker struct {
	Rows  func(context.Context, export.RowsQuery) (*export.Rows, error)
	Stage load.Stage
	Load  load.Order
	Order *fill.Order
	// Pace waits after work on some bytes.
	Pace func(ctx context.Context, bytes int, took time.Duration) error
	// Progress gets the bytes of the rows that were received, including those of earlier attempts.
	Progress func(bytes int64)

	FileBytes  uint64 // at which a file ends: 64 MiB
	RoundBytes int64  // that several source partitions send before their rows are merged: 1 GiB

	notes    notes
	received int64
}

// notes let another attempt on the same replica continue after the last file.
type notes struct {
	Start   uint64        `json:"start"` // load.Order.Started
	Made    load.Files    `json:"made"`
	Bytes   int64         `json:"bytes"` // of the rows in Made
	Next    []byte        `json:"next"`  // Made has all rows below it
	Sources []fill.Source `json:"sources"`
}

// Make makes the files. Their Sum is fill.Encode of the newest snapshots that were read.
func (m *Maker) Make(ctx context.Context) (load.Files, error) {
	if err := m.recall(); err != nil {
		return load.Files{}, err
	}
	for from := m.notes.Next; ; {
		to, err := m.round(ctx, from)
		from = to
		if err != nil || to == nil {
			m.notes.Made.Sum = fill.Encode(m.notes.Sources)
			return m.notes.Made, err
		}
	}
}

func (m *Maker) recall() error {
	raw, err := m.Stage.Notes(m.Load.Load)
	if err != nil {
		return err
	}
	usable := json.Unmarshal(raw, &m.notes) == nil && m.notes.Start == m.Load.Started
	missing, err := m.Stage.Missing(m.Load.Load, m.notes.Made.Files)
	if !usable || len(missing) > 0 {
		m.notes = notes{Start: m.Load.Started, Sources: slices.Clone(m.Order.Sources)}
	}
	m.received = m.notes.Bytes
	m.Progress(m.received)
	return err
}

// round writes the rows from a key up to the one that it returns, which is nil at the end. A source node serves few
// readers at a time, so one request is open at most: the rows of all other partitions wait in scratch files.
func (m *Maker) round(ctx context.Context, from []byte) (to []byte, err error) {
	var all merged
	defer all.close()
	last := len(m.notes.Sources) - 1
	for i := range m.notes.Sources {
		var rows cursor
		source, err := m.open(ctx, &m.notes.Sources[i], from, to)
		if err != nil {
			return nil, err
		}
		switch {
		case i == last:
			rows = source
		case i == 0: // it chooses the end of the round
			rows, to, err = m.spool(i, source, cmp.Or(m.RoundBytes, 1<<30)/int64(last+1))
		default:
			rows, _, err = m.spool(i, source, 0)
		}
		if err == nil {
			err = all.add(rows)
		}
		if err != nil {
			return nil, err
		}
	}
	for all.row() != nil {
		if err := m.writeFile(&all); err != nil {
			return nil, err
		}
	}
	return to, nil
}

// writeFile stages the next rows, and notes that.
func (m *Maker) writeFile(rows *merged) error {
	n, limit := &m.notes, cmp.Or(m.FileBytes, 64<<20)
	f, err := m.Stage.MakeFile(m.Load.Load, func(w *engine.TableWriter) error {
		for r := rows.row(); r != nil && w.EstimatedBytes() < limit; r = rows.row() {
			if q := keys.PartitionOf(keys.RouteHash(r.Key), m.Load.Partitions); q != m.Load.Partition.Index {
				return fmt.Errorf("row %x belongs to target partition %d, and not to %d", r.Key, q, m.Load.Partition.Index)
			}
			n.Made.Rows++
			n.Made.MaxTimetag = max(n.Made.MaxTimetag, r.Timetag)
			n.Bytes += rowBytes(r)
			n.Next = append(append(n.Next[:0], r.Key...), 0)
			if err := w.Add(r.Key, r.Value); err != nil {
				return err
			}
			if err := rows.next(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	n.Made.Files = append(n.Made.Files, f)
	raw, err := json.Marshal(n)
	return errors.Join(err, m.Stage.SaveNotes(m.Load.Load, raw))
}

// cursor reads rows in key order.
type cursor interface {
	// next returns nil at the end. The row is valid until the next call.
	next() (*export.Row, error)
	close()
}

// merged is the rows of several cursors in key order.
type merged struct {
	heads  []head // by their keys
	opened []cursor
}

type head struct {
	row  *export.Row
	from cursor
}

func (m *merged) add(c cursor) error {
	m.heads, m.opened = slices.Insert(m.heads, 0, head{from: c}), append(m.opened, c)
	return m.next()
}

// row returns nil at the end.
func (m *merged) row() *export.Row {
	if len(m.heads) == 0 {
		return nil
	}
	return m.heads[0].row
}

func (m *merged) next() (err error) {
	first := m.heads[0]
	if first.row, err = first.from.next(); first.row == nil {
		m.heads = m.heads[1:]
		return err
	}
	at, _ := slices.BinarySearchFunc(m.heads[1:], first.row.Key, func(h head, key []byte) int { return bytes.Compare(h.row.Key, key) })
	copy(m.heads, m.heads[1:at+1])
	m.heads[at] = first
	return nil
}

func (m *merged) close() {
	for _, c := range m.opened {
		c.close()
	}
}
