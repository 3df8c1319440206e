package protection

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// maxLaneBackups bounds the backups of a name in a timeline. Older ones are only counted.
const maxLaneBackups = 1000

type rangesByTable map[int32]logRanges

type timelineKey struct{ folder, name string }

// timelineState is kept between the readings of the log of one name in one folder.
type timelineState struct {
	reading[rangesByTable]
	bases bases
	logs  map[int32]*archive.Coverage
}

// Timeline lists the backups and restorable ranges of a name. It covers all tables that have had the
// name, and the earlier names of the table that has it now.
func (m *Monitor) Timeline(ctx context.Context, table string) (admin.Timeline, error) {
	f, err := m.describe(ctx, m.opts.Control())
	if err != nil {
		return admin.Timeline{}, err
	}
	liveID := int32(0)
	if i := slices.IndexFunc(f.tables, func(t admin.Table) bool { return t.Name == table }); i >= 0 {
		liveID = f.tables[i].ID
	}
	f.now = time.Now().UTC()
	named := admin.Table{ID: liveID, Name: table}
	folders := slices.DeleteFunc(m.readFolders(ctx, f), func(d folder) bool {
		return d.State != admin.FolderOK && !d.mayHold(named) && !f.plansFor(&d, named)
	})
	lanes := make([][]admin.Lane, len(folders))
	var all sync.WaitGroup
	for i := range folders {
		all.Go(func() { lanes[i] = m.lanesIn(ctx, f, &folders[i], table, liveID) })
	}
	all.Wait()
	t := admin.Timeline{Table: table, At: time.Now().UTC(), Lanes: []admin.Lane{}, Folders: []admin.BackupFolder{}}
	for i := range folders {
		if t.Lanes = append(t.Lanes, lanes[i]...); folders[i].State != admin.FolderOK {
			t.Folders = append(t.Folders, folders[i].BackupFolder)
		}
	}
	return t, nil
}

// lanesIn returns the lanes of one folder. If its log cannot be read, they have no ranges, and the
// folder's state says why.
func (m *Monitor) lanesIn(ctx context.Context, f *facts, d *folder, table string, liveID int32) (lanes []admin.Lane) {
	for _, name := range d.Tables {
		entries := d.byName[name]
		ids := map[int32]bool{}
		for _, e := range entries {
			if name == table || e.tableID == liveID {
				ids[e.tableID] = true
			}
		}
		if len(ids) == 0 {
			continue
		}
		ranges, err := m.rangesOf(ctx, f.info.UUID, d, entries[max(0, len(entries)-maxLaneBackups):])
		if err != nil {
			d.setState(fmt.Errorf("the log archive of %s: %w", name, err))
		}
		for _, id := range slices.Backward(slices.Sorted(maps.Keys(ids))) {
			lane := laneOf(d, entries, id)
			lane.Former, lane.Ranges = id != liveID, append([]admin.TimeRange{}, ranges[id].ranges...)
			lane.Gaps = f.gapsOf(d, &lane, ranges[id].gaps)
			lane.Command = command("restore", "start", "--meta", strings.Join(metasOf(f.info), ","),
				"--from", d.URL, "--source", name, "--table", f.freeName(table), "--wait")
			lanes = append(lanes, lane)
		}
	}
	return lanes
}

// laneOf lists the backups of one table among the entries of a name.
func laneOf(d *folder, entries []entry, id int32) admin.Lane {
	lane := admin.Lane{Folder: d.URL, Local: d.Local, Source: entries[0].name, TableID: id, Backups: []admin.LaneBackup{}}
	for i, e := range entries {
		switch {
		case e.tableID != id:
		case i < len(entries)-maxLaneBackups:
			lane.Omitted++
		default:
			lane.Backups = append(lane.Backups, e.LaneBackup)
		}
	}
	return lane
}

// freeName proposes a name for a restored table.
func (f *facts) freeName(table string) string {
	const maxStemBytes = 200 // names have up to 256
	return unusedName(table[:min(len(table), maxStemBytes)]+"_restored", func(name string) bool {
		return slices.ContainsFunc(f.tables, func(t admin.Table) bool { return t.Name == name })
	})
}

// rangesOf returns the restorable ranges that start at the entries of one name.
func (m *Monitor) rangesOf(ctx context.Context, uuid string, d *folder, entries []entry) (rangesByTable, error) {
	url, last := d.URL, entries[len(entries)-1]
	state := m.timelines.of(timelineKey{url, entries[0].name})
	read := func(ctx context.Context) (ranges rangesByTable, err error) {
		err = m.withStore(ctx, url, uuid, func(s *store.Store) (err error) {
			if err = state.update(ctx, s, entries); err == nil {
				ranges, err = state.ranges(ctx, s, entries)
			}
			return err
		})
		return ranges, err
	}
	// A gap that the verdict has found shows here at once.
	n := d.newest[last.tableID]
	ranges, _, err := state.get(ctx, m.tasks, fmt.Sprint(len(entries), last, n.gap, n.logDamage), read)
	return ranges, err
}

// update reads the log of each table from its oldest entry on.
func (t *timelineState) update(ctx context.Context, s *store.Store, entries []entry) error {
	if t.logs == nil {
		t.logs = map[int32]*archive.Coverage{}
	}
	updated := map[int32]bool{}
	for _, e := range entries {
		if updated[e.tableID] {
			continue
		}
		if updated[e.tableID] = true; t.logs[e.tableID] == nil {
			t.logs[e.tableID] = &archive.Coverage{Table: e.tableID}
		}
		if err := t.logs[e.tableID].Update(ctx, s, e.At); err != nil {
			return err
		}
	}
	maps.DeleteFunc(t.logs, func(id int32, _ *archive.Coverage) bool { return !updated[id] })
	return t.bases.begin(ctx, s)
}

// ranges follows the log from each backup up to the next one, which is where archive.Locate turns to
// that one. A backup within an unbroken log continues it, so its manifest is not read.
func (t *timelineState) ranges(ctx context.Context, s *store.Store, entries []entry) (rangesByTable, error) {
	found := rangesByTable{}
	reach, broken := map[int32]time.Time{}, map[int32]bool{}
	for i, e := range entries {
		id, next, last := e.tableID, e.At.AddDate(100, 0, 0), i+1 == len(entries)
		if !last {
			next = entries[i+1].At
		}
		r := found[id]
		if e.Damage != "" { // a restore to a time after it would start from it, and fail
			r.miss(e.At, next, "backup "+e.ID+" is damaged", false)
			found[id] = r
			continue
		}
		if !reach[id].After(e.At) {
			var err error
			if reach[id], broken[id], err = t.follow(ctx, s, e, next); err != nil {
				return nil, err
			}
		}
		end := slices.MinFunc([]time.Time{latest(e.At, reach[id]), next}, time.Time.Compare)
		r.cover(e.At, end)
		if d := t.logs[id].DamageAfter(e.At); d != nil && d.From.Before(next) {
			r.miss(end, next, d.Err.Error(), true)
		} else {
			r.miss(end, next, lacksWrites, last && broken[id])
		}
		found[id] = r
	}
	return found, nil
}

// follow returns how far the log leads from a backup, if there is any before next.
func (t *timelineState) follow(
	ctx context.Context, s *store.Store, e entry, next time.Time,
) (until time.Time, broken bool, err error) {
	if !t.logs[e.tableID].Overlaps(e.At, next) {
		return until, false, nil
	}
	b, err := t.bases.of(ctx, s, e)
	if err == nil && b.damage == "" {
		until, broken = t.logs[e.tableID].Reach(b.partitions)
	}
	return until, broken, err
}
