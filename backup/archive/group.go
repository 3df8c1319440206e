package archive

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// maxSharedBytes is the most that a table puts into a shared file. Shared log is written once more, when it is
// separated, which pays only for small amounts.
const maxSharedBytes = 256 << 10

// group writes the shared files of the tables that have one Config. It gathers no runs itself.
type group struct {
	table
	catalog Catalog   // for the lockers of its tables
	used    time.Time // when the node last had reason to expect shared files; guarded by Archive.mu
}

// groupOf is for who holds mu.
func (a *Archive) groupOf(c Config) *group {
	if a.groups[c] == nil {
		a.groups[c] = &group{table: table{config: c}}
	}
	return a.groups[c]
}

// useGroup gives a group the identity of its folder.
func (a *Archive) useGroup(g *group, identity string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	g.folder.identity, g.used = identity, time.Now()
}

// mayShare is for who holds Archive.mu. The files of a load can take hours, for which no other table must wait.
func (t *table) mayShare() bool {
	return t.bytes <= maxSharedBytes && !slices.ContainsFunc(t.runs, func(g *growing) bool { return g.Loads > 0 })
}

// writeTogether writes what some busy tables have gathered into one file. If that fails, each table writes its
// own segment, with its own retries and its own error.
func (a *Archive) writeTogether(ctx context.Context, g *group, tables []*table) {
	var alone sync.WaitGroup
	defer alone.Wait()
	writeAlone := func(t *table, s *segment) {
		a.mu.Lock()
		t.wrote = time.Now()
		a.mu.Unlock()
		alone.Go(func() { a.write(ctx, t, s) })
	}
	identity := ""
	bytes := 0
	together := map[*table]*segment{}
	for _, t := range tables {
		own, s := a.identityOf(t), a.take(t)
		if !s.small || len(s.runs) == 0 || own == "" || own == UsedFolder || identity != "" && own != identity || bytes >= a.opts.SegmentBytes {
			writeAlone(t, s)
			continue
		}
		identity, together[t] = own, s
		for _, r := range s.runs {
			bytes += len(r.data)
		}
	}
	stored := len(together) > 1 && a.writeShared(ctx, g, identity, together) == nil
	a.mu.Lock()
	g.busy = false
	a.mu.Unlock()
	a.notify()
	for t, s := range together {
		if stored {
			a.finish(t, s, nil)
		} else {
			writeAlone(t, s)
		}
	}
}

func (a *Archive) writeShared(ctx context.Context, g *group, identity string, segments map[*table]*segment) error {
	ctx = blob.OnRetry(ctx, func(err error) {
		for t := range segments {
			a.trouble(t, err)
		}
	})
	a.useGroup(g, identity)
	if err := a.ready(ctx, &g.table); err != nil {
		return err
	}
	if g.store.Identity() != identity { // a merge has opened another folder meanwhile
		return store.ErrNotMounted
	}
	if err := a.noteWriters(ctx, g.store, slices.Collect(maps.Values(segments))...); err != nil {
		return err
	}
	var tables []tableRuns
	for t, s := range segments {
		tables = append(tables, tableRuns{t.id, s.runs})
	}
	data, name, err := encodeShared(g.store, a.opts.Node, g.config.Lock, tables)
	if err != nil {
		return err
	}
	if err := layout.Create(g.locking(ctx), g.store.Files(), name, data.content()); err != nil {
		return err
	}
	return g.present.Check(ctx, g.store) // (A8)
}

// keepSeparating separates shared files from time to time, until ctx ends. After its last stream to a folder has
// stopped, a node goes on until its files are gone.
func (a *Archive) keepSeparating(ctx context.Context) error {
	for awaitMerge(ctx) == nil {
		a.separate(ctx, time.Now())
	}
	return ctx.Err()
}

func (a *Archive) separate(ctx context.Context, now time.Time) {
	if a.opts.MayShare == nil || !a.opts.MayShare() {
		return
	}
	a.mu.Lock()
	groups := only(slices.Collect(maps.Values(a.groups)), func(g *group) bool { return now.Sub(g.used) < adoptAfter })
	a.mu.Unlock()
	for _, g := range groups {
		a.merge(ctx, &g.table, func(s *store.Store) (Merged, error) { return separateAtOrigin(ctx, s, a.opts.Node, now) })
	}
}

// separateAtOrigin takes the shared files of one node, and those that other nodes have abandoned.
func separateAtOrigin(ctx context.Context, s *store.Store, node uint32, now time.Time) (Merged, error) {
	p := separator{
		store: s, grace: mergeGrace, lock: func(own store.LockPeriod) store.LockPeriod { return own },
		wanted: func(n named) bool { return n.node == node || now.Sub(n.modified) > adoptAfter },
	}
	return p.run(ctx, now)
}
