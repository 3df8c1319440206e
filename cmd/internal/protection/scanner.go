package protection

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
)

// maxDamaged bounds how many damaged backups of a table are passed over in search of an intact one.
const maxDamaged = 3

// contents is the result of reading a folder. It is never changed.
type contents struct {
	backups int
	byName  map[string][]entry // oldest first
	ids     map[int32]bool     // of all tables that have a backup
	newest  map[int32]newest   // of the live tables that have a backup
}

// newest is the latest state of a table that a folder can restore.
type newest struct {
	backup    entry     // zero if all that were checked are damaged
	reaches   time.Time // the backup's time, or later with the log
	gap       bool      // the log continues after a gap
	logDamage string    // the first damaged segment after the backup, if there is one
	damaged   []entry   // newer backups
}

// scanner reads one folder repeatedly.
type scanner struct {
	catalog catalog
	bases   bases
	logs    map[int32]*archive.Coverage
}

func (r *scanner) scan(ctx context.Context, s *store.Store, live map[int32]bool) (*contents, error) {
	entries, backups, err := r.catalog.update(ctx, s)
	if err == nil {
		err = r.bases.begin(ctx, s)
	}
	if err != nil {
		return nil, err
	}
	c := &contents{backups: backups, byName: map[string][]entry{}, ids: map[int32]bool{}, newest: map[int32]newest{}}
	byID, logs := map[int32][]entry{}, map[int32]*archive.Coverage{}
	for _, e := range entries {
		c.ids[e.tableID] = true
		if c.byName[e.name] = append(c.byName[e.name], e); live[e.tableID] {
			byID[e.tableID], logs[e.tableID] = append(byID[e.tableID], e), r.logs[e.tableID]
		}
	}
	r.logs = logs
	for id, entries := range byID {
		if c.newest[id], err = r.newestOf(ctx, s, entries, c.byName); err != nil {
			return nil, err
		}
	}
	for _, n := range c.newest {
		for _, e := range n.damaged {
			named := c.byName[e.name]
			named[slices.IndexFunc(named, func(o entry) bool { return o.ID == e.ID })] = e
		}
	}
	return c, nil
}

// newestOf finds the newest intact one of a table's backups, and follows the log from it.
func (r *scanner) newestOf(
	ctx context.Context,
	s *store.Store,
	entries []entry,
	byName map[string][]entry,
) (n newest, err error) {
	for _, e := range slices.Backward(entries[max(0, len(entries)-1-maxDamaged):]) {
		b, err := r.bases.of(ctx, s, e)
		if err == nil {
			e.Damage, err = b.check(ctx, s)
		}
		if err != nil {
			return n, err
		}
		if e.Damage != "" {
			n.damaged = append(n.damaged, e)
			continue
		}
		n.backup, n.reaches = e, e.At
		// A restore to a time starts from the newest backup that has the name, intact or not.
		if named := byName[e.name]; named[len(named)-1].ID == e.ID {
			err = r.follow(ctx, s, b, &n)
		}
		return n, err
	}
	return n, nil
}

func (r *scanner) follow(ctx context.Context, s *store.Store, b *base, n *newest) error {
	id, since := n.backup.tableID, archive.Since(b.partitions)
	if r.logs[id] == nil {
		r.logs[id] = &archive.Coverage{Table: id}
	}
	for range 2 { // a listing during a merge can show a gap that is none
		if err := r.logs[id].Update(ctx, s, since); err != nil {
			return err
		}
		until, gap := r.logs[id].Reach(b.partitions)
		if n.reaches, n.gap = latest(n.backup.At, until), gap; !gap {
			break
		}
	}
	if d := r.logs[id].DamageAfter(since); d != nil {
		n.logDamage = d.Err.Error()
	}
	return nil
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
