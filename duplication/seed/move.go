package seed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// span is the range of keys [from, to); nil is no bound.
type span struct{ from, to []byte }

// The source's rows arrive in frames. A frame's Covered is the key below which all rows have arrived, and nil in the
// last frame. Of the holders' rows only the hashes are read (RowsQuery.Numbers).

// copyDifferences finds the key ranges in which the two sides differ, and makes the target's rows there follow the
// rules.
func (s *seeder) copyDifferences(ctx context.Context) error {
	spans, err := s.differingRanges(ctx)
	if err != nil {
		return err
	}
	if s.opts.Backup != nil && s.record.First { // a resync copies only a difference, which is not worth a whole backup
		next, stop := iter.Pull2(s.opts.Backup)
		defer stop()
		s.backup = &backup{next: next}
	}
	for _, d := range spans {
		for d.sparse() { // the source had far fewer rows here, and may be getting the target's: do not copy those back
			found, rest, err := s.compareNewRows(ctx, d)
			if err != nil {
				return err
			} else if rest == nil {
				break
			}
			if err := s.copyRanges(ctx, found...); err != nil {
				return err
			}
			d = *rest
		}
		if err := s.copyRanges(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// copyRanges syncs the differing rows of some ranges: by their keys if those can be found, and otherwise all rows of a
// range.
func (s *seeder) copyRanges(ctx context.Context, list ...difference) error {
	for _, d := range list {
		keys, narrowed, err := s.narrow(ctx, d)
		if err == nil && (!narrowed || len(keys) > 0) { // nil keys copy the whole range
			err = s.copySpan(ctx, d.span, keys)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *seeder) targetFilter(r span) export.Filter {
	f := s.filter()
	f.From, f.To = r.from, r.to
	return f
}

// copySpan reads the source's rows of a span in step with the holders' hashes, and applies the rules to each key.
// Unless only is nil, it reads only those keys.
func (s *seeder) copySpan(ctx context.Context, r span, only [][]byte) error {
	source, err := s.frames(ctx, r, only)
	if err != nil {
		return err
	}
	defer source.Close()
	targets := make([]*export.Cursor, len(s.holders))
	s.holderRows = make([]*export.Rows, len(s.holders))
	for i, q := range s.holders {
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: q, Filter: s.targetFilter(r), Numbers: true, Keys: only})
		if err != nil {
			return err
		}
		targets[i], s.holderRows[i] = export.NewCursor(rows), rows
		defer targets[i].Close()
	}
	return s.walk(ctx, r, source, targets)
}

// frames opens the source's rows of a span, or only those with the given keys. A whole span is read through the backup,
// if there is one. The caller closes the frames.
func (s *seeder) frames(ctx context.Context, r span, only [][]byte) (frames, error) {
	if s.backup == nil || only != nil {
		q := s.query(r)
		q.Keys = only
		return s.sourceRows(ctx, q)
	}
	v := &viaBackup{ctx: ctx, seeder: s, remaining: r}
	return v, v.openChunk()
}

func (s *seeder) query(r span) export.RowsQuery {
	return export.RowsQuery{Partition: s.sourcePartition(), Filter: export.Filter{From: r.from, To: r.to, Prefixes: s.opts.Prefixes}}
}

// sourceRows requests rows from the source, and checks that their snapshot continues this sync. The caller closes them.
func (s *seeder) sourceRows(ctx context.Context, q export.RowsQuery) (*export.Rows, error) {
	rows, err := s.opts.Source.Rows(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := s.checkSameStream(rows.Header()); err != nil {
		rows.Close()
		return nil, err
	}
	return rows, nil
}

// checkSameStream returns an error unless a snapshot of the source may be added to what the sync has read so far: the
// source must have the same history and stream generation, and must not be splitting.
func (s *seeder) checkSameStream(h *export.Header) error {
	if h.Splitting {
		return errSplitting
	}
	at, ok := h.Stream(s.opts.Stream)
	if !ok || !h.Continues(s.lineage.source) || at.Generation != s.record.Position.Generation || at.Epoch != s.record.Position.Epoch {
		return fmt.Errorf("%w: stream %q", export.ErrChanged, s.opts.Stream)
	}
	return nil
}

// walk applies the rules to all keys of a span, a window of frames at a time. After each window it advances the sync's
// progress, which it stores every Options.StoreEvery.
func (s *seeder) walk(ctx context.Context, r span, source frames, targets []*export.Cursor) error {
	for ended := false; !ended; {
		pending := make([]changes, len(s.holders))
		covered := r.to
		for range windowFrames {
			f, err := source.Next()
			if errors.Is(err, io.EOF) {
				covered, ended = r.to, true
				break
			}
			if err != nil {
				return err
			}
			if err := s.countFrame(ctx, f); err != nil {
				return err
			}
			if err := s.widenReplacedTableHoles(ctx, source.Newest()); err != nil { // holes must be stored before their rows
				return err
			}
			covered = f.Covered
			if err := s.match(ctx, f, r, targets, pending); err != nil {
				return err
			}
			if f.Covered == nil {
				covered, ended = r.to, true
				break
			}
		}
		if err := s.applyAll(ctx, pending); err != nil {
			return err
		}
		s.record.Next = covered // an interrupted sync resumes here
		s.noteNewest(source.Newest())
		s.report()
		if !ended && s.opts.Clock().Sub(s.storedAt) >= s.opts.StoreEvery {
			if err := s.storeRecord(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteNewest records the position and history of the newest snapshot that rows were read from.
func (s *seeder) noteNewest(snapshot *export.Header) {
	if at, ok := snapshot.Stream(s.opts.Stream); ok {
		s.record.Newest, s.record.Trail = at.Position, trailOf(snapshot)
	}
}

func (s *seeder) report() {
	s.progress.Elapsed = s.opts.Clock().Sub(s.began)
	s.opts.Progress(s.progress)
}

func rowBytes(r *export.Row) int { return len(r.Key) + len(r.Data) + mutation.ValueHeaderBytes }

// countFrame adds the rows of a frame to the progress, and throttles the sync.
func (s *seeder) countFrame(ctx context.Context, f *export.Frame) error {
	n := 0
	for i := range f.Rows {
		n += rowBytes(&f.Rows[i])
	}
	s.progress.Rows += uint64(len(f.Rows))
	return s.throttle(ctx, n)
}

// changes are the pending writes to one holder.
type changes struct {
	rolledBack [][]byte            // keys of rows that the source never had, and that a failback removes
	puts       []mutation.Mutation // and removals; the holder decides by their timetags
	repairs    []export.Repair     // stored whatever their timetags, if the holder's row is unchanged
}

// match pairs the rows of a frame with the holders' rows up to the frame's end, and adds the resulting changes to work,
// by holder.
func (s *seeder) match(ctx context.Context, f *export.Frame, r span, targets []*export.Cursor, work []changes) error {
	to := f.Covered
	if to == nil {
		to = r.to
	}
	holderIndex := map[int32]int{}
	for i, q := range s.holders {
		holderIndex[q.Partition] = i
	}
	for i := range f.Rows {
		row := &f.Rows[i]
		q := keys.PartitionOf(keys.RouteHash(row.Key), s.opts.Targets)
		h, ok := holderIndex[q]
		if !ok {
			return fmt.Errorf("row %x belongs to target partition %d, which has no rows of source partition %d of %d", row.Key, q, s.opts.Of.Partition, s.opts.Sources)
		}
		if err := s.addTargetOnlyRows(ctx, h, targets[h], row.Key, &work[h]); err != nil {
			return err
		}
		dst, err := targets[h].Take(row.Key)
		if err != nil {
			return err
		}
		if err := s.addChange(ctx, h, &work[h], row, dst); err != nil {
			return err
		}
	}
	for h := range targets {
		if err := s.addTargetOnlyRows(ctx, h, targets[h], to, &work[h]); err != nil {
			return err
		}
	}
	return nil
}

// addTargetOnlyRows adds the changes for a holder's rows below a key, which the source lacks. There may be any number
// of them, so it applies the changes whenever maxChanges are pending.
func (s *seeder) addTargetOnlyRows(ctx context.Context, holder int, c *export.Cursor, key []byte, w *changes) error {
	for {
		row, err := c.Peek()
		if err != nil || row == nil || key != nil && bytes.Compare(row.Key, key) >= 0 {
			return err
		}
		c.Skip()
		if err := s.addChange(ctx, holder, w, nil, row); err != nil {
			return err
		}
		if len(w.puts) >= maxChanges {
			if err := s.applyChanges(ctx, s.holders[holder], w); err != nil {
				return err
			}
			*w = changes{}
		}
	}
}

// addChange applies the rules to one key, and adds the resulting write to w. src is the source's row and dst the
// holder's; one of them may be nil.
func (s *seeder) addChange(ctx context.Context, holder int, w *changes, src, dst *export.Row) error {
	verdict, err := s.rules.decide(src, dst)
	if verdict == remove && s.rules.holes != nil { // holes is nil if a restore decides, whatever was lost
		// Another sync may have brought the row since this one began, together with the hole that it is in.
		current := s.rules
		current.holes = s.holderRows[holder].Newest().Histories()
		verdict, err = current.decide(src, dst)
	}
	// rollbackOrigin is the target's cluster in a failback, else 0. The source has that cluster's writes up to
	// sourceHasUpTo.
	unreplicated := dst != nil && s.rollbackOrigin != 0 && dst.Timetag.Cluster() == s.rollbackOrigin && dst.Timetag.Timestamp() > s.sourceHasUpTo
	if verdict != leave && unreplicated { // this is the row's only copy, so it is saved first
		w.rolledBack = append(w.rolledBack, dst.Key)
	}
	switch verdict {
	case put:
		w.puts = append(w.puts, putOf(src))
		// The holder would drop the put if another of its sync records (Seeds) covers the row.
		if s.rules.needsRepair(src, dst, s.holderRows[holder].Newest().Seeds) {
			w.repairs = append(w.repairs, repairOf(src, dst))
		}
		s.progress.Put++
	case remove:
		w.puts = append(w.puts, mutation.Mutation{Op: mutation.OpSweep, Key: dst.Key, Timetag: dst.Timetag}) // leaves no tombstone
		s.progress.Removed++
	case replace:
		w.repairs = append(w.repairs, repairOf(src, dst))
		s.progress.Replaced++
	case leave:
		if dst != nil && (src == nil || src.Timetag < dst.Timetag) { // the holder is ahead, perhaps because the source has lost history
			return s.checkRowForLoss(ctx, holder, dst)
		}
	}
	return err
}

// applyAll applies the changes of all holders, and returns when all are stored.
func (s *seeder) applyAll(ctx context.Context, work []changes) error {
	g, ctx := s.newTaskGroup(ctx)
	for h := range work {
		g.Go(func() error { return s.applyChanges(ctx, s.holders[h], &work[h]) })
	}
	return g.Wait()
}

// saveRolledBack reads a holder's rows that a failback is about to roll back, and has them saved. Options.Lost is the
// function that saves them, or nil.
func (s *seeder) saveRolledBack(ctx context.Context, holder export.Partition, rolledBack [][]byte) error {
	for len(rolledBack) > 0 && s.opts.Lost != nil {
		n := min(len(rolledBack), export.MaxKeys)
		rows, err := s.opts.Target.Rows(ctx, export.RowsQuery{Partition: holder, Keys: rolledBack[:n]})
		if err != nil {
			return err
		}
		rolledBack = rolledBack[n:]
		if err := s.saveRows(rows); err != nil {
			return err
		}
	}
	return nil
}

// saveRows passes all rows of a response to Options.Lost, which saves them, and closes the response.
func (s *seeder) saveRows(rows *export.Rows) error {
	defer rows.Close()
	for {
		f, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = s.opts.Lost(f.Rows)
		}
		if err != nil {
			return fmt.Errorf("save the rows that are rolled back: %w", err)
		}
	}
}

const repairsPerRequest = 256

// applyChanges writes the changes of one holder, in batches. It first saves the rows that they roll back.
func (s *seeder) applyChanges(ctx context.Context, holder export.Partition, w *changes) error {
	if err := s.saveRolledBack(ctx, holder, w.rolledBack); err != nil {
		return err
	}
	g, ctx := s.newTaskGroup(ctx)
	g.SetLimit(4) // requests to one partition
	for len(w.puts) > 0 {
		n, size := 0, 0
		for n < len(w.puts) && size < applyBytes {
			size += len(w.puts[n].Key) + len(w.puts[n].Value) + mutation.ValueHeaderBytes
			n++
		}
		batch := &mutation.Batch{TS: s.record.Begun, Mutations: w.puts[:n:n]}
		w.puts = w.puts[n:]
		g.Go(func() error {
			_, err := s.opts.Target.Apply(ctx, holder, s.opts.Of, batch)
			return err
		})
	}
	for len(w.repairs) > 0 {
		n, size := 0, 0
		for n < min(len(w.repairs), repairsPerRequest) && size < applyBytes {
			size += len(w.repairs[n].Put.Data)
			n++
		}
		part := w.repairs[:n:n]
		w.repairs = w.repairs[n:]
		g.Go(func() error {
			// The holder refuses a repair that arrives after this sync has ended.
			syncID := stream.SeedID{Source: s.opts.Of, Begun: s.record.Begun}
			_, err := s.opts.Target.Repair(ctx, export.RepairQuery{Partition: holder, Rows: part, Seed: syncID})
			return err
		})
	}
	return g.Wait()
}
