package saved

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
)

// The files under unapplied/ have the writes and deletes that a failover has left in Kafka. They are a
// log, so only the last line of each key counts, and only if nobody has written the key since that
// line or the failover.

// Replacer is the destination of unapplied writes.
type Replacer interface {
	// Replace writes or deletes a row if allowed accepts its current value, which is nil if there is
	// none. It reports whether it did.
	Replace(ctx context.Context, row *Row, allowed func(current []byte) bool) (bool, error)
	// Skip is told of a row whose key has been written since.
	Skip(row *Row)
}

// Rows are looked up and written in batches of at most so many rows and bytes.
const batchRows, batchBytes = 1024, 16 << 20

// line identifies a line of the files, and has its timestamp.
type line struct {
	file, number uint32
	micros       int64
}

// restoreUnapplied is Run for those files. It needs about 100 bytes of memory for each key.
func (r *Restore) restoreUnapplied(ctx context.Context, to Replacer, report *Report) error {
	var files []file
	for _, node := range r.Nodes {
		all, err := r.Client.AllSavedFiles(ctx, node, r.Table)
		if err != nil {
			return err
		}
		for _, started := range all.Unapplied {
			files = append(files, file{node, started})
		}
	}
	last := map[[16]byte]line{}
	if err := r.eachUnapplied(ctx, files, func(row *Row, at line) error {
		if id := row.id(); at.micros >= last[id].micros {
			last[id] = at
		}
		return nil
	}); err != nil {
		return err
	}
	hasResets := false
	pass := func(resets bool) error {
		return r.replayPicked(ctx, files, to, report, func(row *Row, at line) bool {
			if last[row.id()] != at || row.Deleted && r.Elsewhere {
				return false
			}
			if row.Removed.Before(r.Since) {
				report.Earlier = true
				return false
			}
			isReset := putback.IsReset(row.SortKey)
			hasResets = hasResets || isReset
			return isReset == resets
		})
	}
	if err := pass(false); err != nil || !hasResets {
		return err
	}
	return pass(true) // last, see putback.Writer.Replay
}

// replayPicked reads the files once, and replays some of their lines in batches.
func (r *Restore) replayPicked(ctx context.Context, files []file, to Replacer, report *Report, pick func(*Row, line) bool) error {
	batch, size := []*Row(nil), 0
	if err := r.eachUnapplied(ctx, files, func(row *Row, at line) (err error) {
		if !pick(row, at) {
			return nil
		}
		batch, size = append(batch, row), size+len(row.HashKey)+len(row.SortKey)+len(row.Value)
		if len(batch) >= batchRows || size >= batchBytes {
			batch, size, err = nil, 0, r.replay(ctx, batch, to, report)
		}
		return err
	}); err != nil {
		return err
	}
	return r.replay(ctx, batch, to, report)
}

func (row *Row) encodedKey() []byte { return keys.Encode(row.HashKey, row.SortKey) }

func (row *Row) id() [16]byte {
	sum := sha256.Sum256(row.encodedKey())
	return [16]byte(sum[:16])
}

func (r *Restore) eachUnapplied(ctx context.Context, files []file, visit func(*Row, line) error) error {
	read := func(f file, at line) error {
		body, err := r.Client.OpenSaved(ctx, f.node, export.SavedQuery{Table: r.Table, File: f.started, Unapplied: true})
		if err != nil {
			return err
		}
		defer body.Close()
		for row, err := range Read(body) {
			at.number, at.micros = at.number+1, row.Written.UnixMicro()
			if err == nil {
				err = visit(&row, at)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	for i, f := range files {
		if err := read(f, line{file: uint32(i)}); err != nil {
			return fmt.Errorf("restore unapplied/%s%s of node %s: %w", prefix(r.Table), f.started.Format(nameLayout), f.node, err)
		}
	}
	return nil
}

func (r *Restore) replay(ctx context.Context, batch []*Row, to Replacer, report *Report) error {
	stored, err := r.lookUp(ctx, batch)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writers)
	for _, row := range batch {
		old := stored[string(row.encodedKey())]
		if old.Timetag.Timestamp().Time().Equal(row.Written) { // it was applied after all
			continue
		}
		report.count(row.Removed)
		if r.Progress != nil {
			r.Progress()
		}
		switch {
		case !row.Expires.IsZero() && time.Until(row.Expires) <= 0:
			report.Expired++
		case row.supersededBy(old.Timetag, old.cluster):
			report.Superseded++
			atomic.AddInt64(&report.Present, 1)
			if to != nil {
				to.Skip(row)
			}
		default:
			if row.mayUndoDelete(old) {
				report.Unchecked++
			}
			if to != nil {
				g.Go(func() error { return r.replace(ctx, to, row, old.Value, report) })
			}
		}
	}
	return g.Wait()
}

// supersededBy reports whether a write that a cluster stores wins over an unapplied one. A writer that was cut
// off keeps writing after the failover, so the later timestamp is not enough.
func (row *Row) supersededBy(stored hlc.Timetag, cluster uint8) bool {
	newest, known := row.Replaces[stored.Cluster()]
	if !known { // it had no link then
		newest = row.Replaces[cluster]
	}
	return stored.Timestamp() > min(newest, hlc.Of(row.Written))
}

// keyState is what a table knows of a key.
type keyState struct {
	mutation.Value // zero if it has neither a row nor a tombstone
	cluster        uint8
	collected      hlc.Timestamp // see collectedUpTo
}

// mayUndoDelete reports whether a tombstone that supersedes an unapplied write may have been collected.
func (row *Row) mayUndoDelete(k keyState) bool {
	return !row.Deleted && k.Timetag == 0 && row.supersededBy(hlc.NewTimetag(k.collected, k.cluster, true), k.cluster)
}

// sourceCountsFor applies to every source, because a header does not say whose link was removed.
const sourceCountsFor = admin.RemovedLinkHold

// collectedUpTo returns a time after which a partition has all its tombstones (S3): where a failover has
// ended the streams of a source.
func collectedUpTo(h *export.Header) hlc.Timestamp {
	upTo := hlc.MaxTimestamp
	for _, in := range h.Inbound {
		current := in.Source.Table == h.Receives(in.Source.Cluster) && h.HLC.Time().Sub(in.Closed.Time()) < sourceCountsFor
		if h.Linked && current && in.Position.Ended() {
			upTo = min(upTo, in.Closed)
		}
	}
	return upTo
}

// replace leaves a row alone that a client has changed since old was looked up.
func (r *Restore) replace(ctx context.Context, to Replacer, row *Row, old mutation.Value, report *Report) error {
	existed := old.Timetag != 0 && old.Live(keys.ExpiryNow(time.Now()))
	written, err := to.Replace(ctx, row, func(current []byte) bool {
		lock := putback.IsLock(client.Row{HashKey: row.HashKey, SortKey: row.SortKey, Value: current}) // putback.B2
		return r.Overwrite && r.Elsewhere && !lock || !existed && current == nil || existed && current != nil && bytes.Equal(current, old.Data)
	})
	switch {
	case err != nil:
		return fmt.Errorf("write row %q %q: %w", row.HashKey, row.SortKey, err)
	case written:
		atomic.AddInt64(&report.Restored, 1)
	default:
		atomic.AddInt64(&report.Present, 1)
	}
	return nil
}

// lookUp returns the state of each key of a batch.
func (r *Restore) lookUp(ctx context.Context, batch []*Row) (map[string]keyState, error) {
	if r.Elsewhere {
		return nil, nil
	}
	stored, wanted := map[string]keyState{}, map[int32][][]byte{}
	for _, row := range batch {
		key := row.encodedKey()
		p := keys.PartitionOf(keys.RouteHash(key), r.Partitions)
		wanted[p] = append(wanted[p], key)
	}
	for p, list := range wanted {
		slices.SortFunc(list, bytes.Compare)
		rows, err := r.Client.Rows(ctx, export.RowsQuery{Partition: export.Partition{Table: r.Table, Partition: p, Count: r.Partitions}, Keys: list})
		if err != nil {
			return nil, err
		}
		state := keyState{cluster: rows.Header().Cluster, collected: collectedUpTo(rows.Header())}
		for _, key := range list {
			stored[string(key)] = state
		}
		cursor := export.NewCursor(rows)
		row, err := cursor.Peek()
		for ; row != nil && err == nil; row, err = cursor.Peek() {
			state.Value = mutation.Value{ExpireTS: row.ExpireTS, Timetag: row.Timetag, Data: bytes.Clone(row.Data)}
			stored[string(row.Key)] = state
			cursor.Skip()
		}
		cursor.Close()
		if err != nil {
			return nil, err
		}
	}
	return stored, nil
}
