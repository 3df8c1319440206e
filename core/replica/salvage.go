package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/disk/ingester"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Salvage creates a replica from the readable parts of retired ones. Like Recover, it makes that the
// only voter of a new epoch. It takes as long as a copy of the partition, and can be repeated after a failure.
func (h *Host) Salvage(ctx context.Context, order salvage.Rebuild, copies []salvage.Copy) error {
	id := order.Replica
	if _, err := h.disk.readCurrent(h.dirs.replicaDir(id)); !errors.Is(err, errNoCurrent) {
		return err // it is done
	}
	merge, err := openMerge(ctx, order, copies)
	if err != nil {
		return err
	}
	if _, interrupted := h.Failed()[id]; interrupted {
		if err := h.Remove(id); err != nil {
			return err
		}
	}
	s := &salvager{host: h, order: order, Merge: merge}
	if err := h.create(Spec{ID: id, SizeBytes: order.SizeBytes}, func(e *engine.Engine) error { return s.fill(ctx, e) }); err != nil {
		return err
	}
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	return h.reviveChildren(id.Partition)
}

// openMerge lets order.Count override copies that have missed the running split. Until all partitions have
// divided, nothing else keeps a parent from accepting the keys of its child.
func openMerge(ctx context.Context, order salvage.Rebuild, copies []salvage.Copy) (*salvage.Merge, error) {
	table, err := parseTable(order.Table)
	if err != nil {
		return nil, err
	}
	settled := table.SettledCount()
	divided := order.Replica.Partition.Index < settled && settled < order.Count
	merge, err := salvage.Open(ctx, salvage.Options{Copies: copies})
	if err == nil && divided && merge.MissesSplit(order.Count) {
		return salvage.Open(ctx, salvage.Options{Copies: copies, NoTail: true}) // the tail may write those keys
	}
	return merge, err
}

// errMerge is wrapped by failures that need not be those of the new replica's disk.
var errMerge = errors.New("merge the rows")

// salvager writes the first state of such a replica.
type salvager struct {
	*salvage.Merge
	host  *Host
	order salvage.Rebuild
}

func (s *salvager) fill(ctx context.Context, e *engine.Engine) error {
	if s.Metadata[ownTable] == nil {
		s.Metadata[ownTable] = s.order.Table
	}
	table, err := parseTable(s.order.Table)
	if err != nil {
		return err
	}
	owner, err := s.Owner(keys.Owner{Index: s.order.Replica.Partition.Index, Count: s.order.Count, Original: table.OriginalCount()})
	if err != nil {
		return err
	}
	rescue := loadRescue{Merge: s.Merge, staging: staging{disk: s.host.disk, dir: filepath.Dir(e.Dir())}, loads: newLoadSet()}
	if err := rescue.run(ctx); err != nil {
		return fmt.Errorf("%w: %w", errMerge, err)
	}
	holes, err := s.writeRows(ctx, e, owner, table.Linked)
	if err != nil {
		return fmt.Errorf("%w: %w", errMerge, err)
	}
	if rescue.lost {
		holes = salvage.Ranges{salvage.AllRows}
	}
	if len(s.Tail) == 0 { // the newest timestamp may have been unreadable
		s.Applied.Index, s.Applied.Term = max(s.Applied.Index, firstIndex), max(s.Applied.Term, firstIndex)
		s.Applied.HLC = max(s.Applied.HLC, s.host.clock.Now())
	}
	c := conf{
		Index: s.Applied.Index, Members: []Member{{Number: s.order.Replica.Member, Node: s.host.opts.Node}},
		Epoch: s.order.Epoch, Floor: s.Term, Holes: holes.Bounded(),
	}
	if err := s.writeMetadata(e, owner, len(holes) > 0); err != nil {
		return err
	}
	if err := cmp.Or(storeRecovered(e, c, false), context.Cause(ctx)); err != nil {
		return err
	}
	return s.writeLog()
}

// salvagedTableBytes is the size of the files that the rows are ingested as.
const salvagedTableBytes = 64 << 20

func (s *salvager) writeRows(ctx context.Context, e *engine.Engine, owner *keys.Owner, linked bool) (salvage.Ranges, error) {
	stored, err := parseTable(s.Metadata[ownTable])
	if err != nil {
		return nil, err
	}
	out := &ingester.Writer{FS: s.host.disk.fs, Into: e, Path: filepath.Join(filepath.Dir(e.Dir()), "salvaged.sst"), TableBytes: salvagedTableBytes}
	holes, err := s.Rows(ctx, func(key []byte, v mutation.Value) error {
		s.Applied.MaxTimetag = max(s.Applied.MaxTimetag, v.Timetag)
		switch {
		case s.host.diskFull.Load():
			return ErrDiskFull
		case v.Timetag.Deleted() && !stored.Linked && !linked, owner != nil && !owner.Foreign && !owner.Keeps(key):
			return nil
		}
		return out.Add(key, v)
	})
	return holes, errors.Join(err, out.Finish())
}

func (s *salvager) writeMetadata(e *engine.Engine, owner *keys.Owner, incomplete bool) error {
	if incomplete {
		var h history
		if err := s.Decode(ownHistory, &h); err != nil {
			return err
		}
		h.Salvaged = max(hlc.Of(s.host.opts.Wall()), s.Applied.HLC, s.Applied.MaxTimetag.Timestamp())
		s.Metadata[ownHistory] = mustJSON(h)
	}
	if owner == nil || !owner.Foreign { // the record of another split could never be released
		delete(s.Metadata, ownBirth)
	}
	b := e.NewBatch()
	defer b.Close()
	for _, name := range slices.Sorted(maps.Keys(s.Metadata)) {
		if name != "applied" && name != "owner" && name != ownUnborn {
			b.PutOwn(name, s.Metadata[name])
		}
	}
	if owner != nil {
		b.SetOwner(*owner)
	}
	b.SetApplied(engine.Applied(s.Applied))
	return e.Commit(b)
}

// writeLog stores the tail as committed, in writes of a bounded size.
func (s *salvager) writeLog() error {
	log, last := s.host.opts.Log.Log(s.order.Replica), s.Applied.Index
	w := logstore.Write{Log: log, Reset: &logstore.Position{Index: last, Term: s.Applied.Term}}
	for tail := s.Tail; ; w = (logstore.Write{Log: log}) {
		for size := 0; len(tail) > 0 && size < salvage.PageBytes; tail = tail[1:] {
			e := tail[0]
			w.Entries = append(w.Entries, &raftpb.Entry{Index: &e.Index, Term: &e.Term, Data: e.Data})
			size = size + len(e.Data)
			last = e.Index
		}
		w.Sync, w.HardState = true, &raftpb.HardState{Term: new(max(s.Term, s.Applied.Term)), Commit: new(last)}
		if err := s.host.writeNow(w); err != nil || len(tail) == 0 {
			return err
		}
	}
}
