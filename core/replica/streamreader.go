package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// streamReader reads what outgoing streams publish: applied entries, and for change feeds rows.
type streamReader struct {
	partition keys.PartitionID
	log       *logstore.Log
	applied   func() uint64
	closed    func() bool
	read      func(func(View) error) error // see Group.ReadApplied
	wall      func() time.Time
}

// Entries returns applied entries starting at from: up to maxBytes, but at least one, or none if
// from is not applied yet. It fails with stream.ErrTruncated if the log starts after from.
func (g *Group) Entries(from uint64, maxBytes int) ([]stream.LogEntry, error) {
	return g.reader.entries(from, maxBytes)
}

func (r *streamReader) entries(from uint64, maxBytes int) ([]stream.LogEntry, error) {
	if r.closed() {
		return nil, ErrClosed
	}
	applied := r.applied()
	if from > applied {
		return nil, nil
	}
	entries, err := r.log.Entries(from, applied+1, uint64(max(maxBytes, 0)))
	if errors.Is(err, raft.ErrCompacted) {
		return nil, fmt.Errorf("entries of %s from %d: %w", r.partition, from, stream.ErrTruncated)
	}
	if err != nil {
		return nil, fmt.Errorf("entries of %s from %d: %w", r.partition, from, err)
	}
	out := make([]stream.LogEntry, 0, len(entries))
	for _, e := range entries {
		le := stream.LogEntry{Index: e.GetIndex(), Term: e.GetTerm()}
		if isNormal(e) {
			le.Data = e.GetData()
		}
		out = append(out, le)
	}
	return out, nil
}

// scan calls fill with an iterator over a snapshot of the rows, from a key on. now is in seconds since
// keys.EpochUnixSeconds.
func (r *streamReader) scan(from []byte, fill func(rows *stream.Rows, snap *engine.Snapshot, it *engine.Iter, now uint32) error) (stream.Rows, error) {
	var snap *engine.Snapshot
	if err := r.read(func(v View) error { snap = v.Engine().NewSnapshot(); return nil }); err != nil {
		return stream.Rows{}, err
	}
	applied, err := snap.Applied()
	if err != nil {
		return stream.Rows{}, errors.Join(err, snap.Close())
	}
	defer snap.Close()
	it, err := snap.NewIter(engine.IterOptions{Lower: from})
	if err != nil {
		return stream.Rows{}, err
	}
	rows := stream.Rows{Index: applied.Index, HLC: applied.HLC}
	err = fill(&rows, snap, it, keys.ExpiryNow(r.wall()))
	return rows, cmp.Or(err, it.Error(), it.Close())
}

// Rows implements stream.RowLog.
func (g *Group) Rows(b stream.Backfill, from []byte, maxBytes int) (stream.Rows, error) {
	return g.reader.rows(b, from, maxBytes)
}

func (r *streamReader) rows(b stream.Backfill, from []byte, maxBytes int) (stream.Rows, error) {
	return r.scan(from, func(rows *stream.Rows, _ *engine.Snapshot, it *engine.Iter, now uint32) error {
		for it.First(); it.Valid(); it.Next() {
			if rows.ReadBytes >= maxBytes {
				rows.Next = bytes.Clone(it.Key())
				break
			}
			v, err := it.Value()
			if err != nil {
				return err
			}
			rows.ReadBytes += len(it.Key()) + mutation.ValueHeaderBytes + len(v.Data)
			if b.Takes(v.Timetag, v.Live(now)) {
				v.Data = bytes.Clone(v.Data)
				rows.Mutations = append(rows.Mutations, repairPut(&Repair{Key: bytes.Clone(it.Key()), Put: &v}))
			}
		}
		return nil
	})
}

// Absent implements stream.KeyLog.
func (g *Group) Absent(wanted [][]byte) (stream.Rows, error) { return g.reader.absent(wanted) }

func (r *streamReader) absent(wanted [][]byte) (stream.Rows, error) {
	return r.scan(nil, func(rows *stream.Rows, snap *engine.Snapshot, it *engine.Iter, now uint32) error {
		// The snapshot hides the rows that a split has moved. Their keys are not missing, but the child's.
		owner, split := snap.Owner()
		it.First()
		for _, key := range wanted {
			if split && !owner.Keeps(key) {
				continue
			}
			if it.Find(key) {
				if v, err := it.Value(); err != nil {
					return err
				} else if v.Live(now) {
					continue
				}
			}
			rows.Mutations = append(rows.Mutations, mutation.Mutation{Op: mutation.OpDelete, Key: key})
		}
		return nil
	})
}
