package archive

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// ClusterCut is a valid cut of all tables that were archived to a folder.
type ClusterCut struct {
	ID string
	At hlc.Timestamp // of its last barrier
	// Tables has the time of the last barrier in each table's log. A table whose log lacks the cut is absent.
	Tables map[int32]hlc.Timestamp

	counted bool
}

// TableListOf returns the hash of the store's table list that a cut names, "" if it is no ClusterCut.
func TableListOf(cut string) string { return checkpoint.LabelOf(cut) }

// CutsWithCluster reports whether an archive with an interval of cuts takes part in those of all tables.
// One with rarer cuts would make them useless for the others.
func CutsWithCluster(everyMS int64) bool { return everyMS > 0 && everyMS <= MostBehind.Milliseconds() }

// Extent is from when to when a folder has log of any table. It is zero if there is none.
type Extent struct{ From, To hlc.Timestamp }

// ClusterCuts returns the cuts within MostBehind before a time or Newest, newest first, and the extent
// of the log. Whether a table can be restored to a cut is for a Planner to say.
func ClusterCuts(ctx context.Context, s *store.Store, at hlc.Timestamp) (all []ClusterCut, log Extent, err error) {
	found := map[string]*ClusterCut{}
	for range looks {
		var segments []named
		if segments, log, err = listAround(ctx, s, at); err == nil {
			err = noteClusterCuts(ctx, s, segments, at, found)
		}
		if !errors.Is(err, fs.ErrNotExist) { // else it was merged meanwhile
			break
		}
	}
	at = min(at, log.To)
	for c := range maps.Values(found) {
		if c.counted && c.At <= at && at.Time().Sub(c.At.Time()) <= MostBehind {
			all = append(all, *c)
		}
	}
	slices.SortFunc(all, func(a, b ClusterCut) int { return cmp.Compare(b.At, a.At) })
	return all, log, err
}

// LastClusterCut returns the newest cut up to a time, however old it is, or nil. It reads the indexes
// back to there. ends has the end of each table's log.
func LastClusterCut(ctx context.Context, s *store.Store, at hlc.Timestamp) (last *ClusterCut, ends map[int32]hlc.Timestamp, err error) {
	for range looks {
		var segments []named
		if segments, ends, err = listUpTo(ctx, s, at); err == nil {
			last, err = lastCutIn(ctx, s, segments, at)
		}
		if !errors.Is(err, fs.ErrNotExist) { // else it was merged meanwhile
			break
		}
	}
	return last, ends, err
}

// listUpTo returns the segments of all tables that can have a cut up to a time, newest first.
func listUpTo(ctx context.Context, s *store.Store, at hlc.Timestamp) (all []named, ends map[int32]hlc.Timestamp, err error) {
	if all, err = listAll(ctx, s, nil, anyFile); err != nil {
		return nil, nil, err
	}
	ends = map[int32]hlc.Timestamp{}
	for _, segment := range all {
		ends[segment.table] = max(ends[segment.table], segment.to)
	}
	delete(ends, 0) // of a damaged shared file
	all = only(all, func(n named) bool { return n.mayHaveCut(at) })
	slices.SortFunc(all, func(a, b named) int { return cmp.Compare(b.to, a.to) })
	return all, ends, nil
}

func (n named) mayHaveCut(upTo hlc.Timestamp) bool {
	return n.from <= upTo || n.from.Time().Sub(upTo.Time()) <= releasedWithin
}

func lastCutIn(ctx context.Context, s *store.Store, newestFirst []named, at hlc.Timestamp) (last *ClusterCut, _ error) {
	found := map[string]*ClusterCut{}
	for batch := range slices.Chunk(newestFirst, indexesAtOnce) {
		if last != nil && last.At.Time().Sub(batch[0].to.Time()) > releasedWithin {
			break
		}
		if err := noteClusterCuts(ctx, s, batch, at, found); err != nil {
			return nil, err
		}
		last = nil
		for _, c := range found {
			if c.counted && c.At != 0 && c.At <= at && (last == nil || c.At > last.At) {
				last = c
			}
		}
	}
	return last, nil
}

// listAround returns the segments of all tables that can have a cut shortly before a time, or before
// the end of the log if that is earlier.
func listAround(ctx context.Context, s *store.Store, at hlc.Timestamp) (near []named, log Extent, _ error) {
	files, err := listFolder(ctx, s, Folder)
	if err != nil {
		return nil, log, err
	}
	for _, n := range files {
		log = Extent{min(cmp.Or(log.From, n.from), n.from), max(log.To, n.to)}
	}
	near, err = expand(ctx, s, nil, only(files, func(n named) bool {
		return n.mayHaveCut(at) && min(at, log.To).Time().Sub(n.to.Time()) <= MostBehind+releasedWithin
	}))
	return near, log, err
}

// noteClusterCuts fails if a missing key may hide the newest cut up to a time.
func noteClusterCuts(ctx context.Context, s *store.Store, segments []named, at hlc.Timestamp, found map[string]*ClusterCut) error {
	var mu sync.Mutex // guards found, and what follows
	var hiddenFrom hlc.Timestamp
	var hidden error
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for _, segment := range segments {
		g.Go(func() error {
			ix, err := checkedIndex(ctx, s, segment)
			if errors.Is(err, ErrDamaged) { // likewise
				return nil
			} else if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if hiddenFrom < segment.from && segment.from <= at && errors.Is(s.Authenticate("", ix.KeyID, nil), store.ErrNoKey) {
				hiddenFrom, hidden = segment.from, missingKey(ix.KeyID)
			}
			for _, r := range ix.Runs {
				for _, m := range only(r.Cuts, func(m cutMark) bool { return TableListOf(m.ID) != "" }) {
					if found[m.ID] == nil {
						found[m.ID] = &ClusterCut{ID: m.ID, Tables: map[int32]hlc.Timestamp{}}
					}
					found[m.ID].note(ix.Table, m)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, c := range found {
		if c.counted && hiddenFrom < c.At && c.At <= at {
			return nil
		}
	}
	return hidden
}

func (c *ClusterCut) note(table int32, m cutMark) {
	c.counted = c.counted || m.Counted
	if !m.Counted {
		c.At, c.Tables[table] = max(c.At, m.At), max(c.Tables[table], m.At)
	}
}
