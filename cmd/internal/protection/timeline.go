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

type rangesByTable map[int32][]admin.TimeRange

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
	folders := m.readFolders(ctx, f)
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
		ranges, err := m.rangesOf(ctx, f.info.UUID, d.URL, entries[max(0, len(entries)-maxLaneBackups):])
		if err != nil {
			d.setState(fmt.Errorf("the log archive of %s: %w", name, err))
		}
		for _, id := range slices.Backward(slices.Sorted(maps.Keys(ids))) {
			lane := laneOf(d, entries, id)
			lane.Former, lane.Ranges = id != liveID, append([]admin.TimeRange{}, ranges[id]...)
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
func (m *Monitor) rangesOf(ctx context.Context, uuid, url string, entries []entry) (rangesByTable, error) {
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
	ranges, _, err := state.get(ctx, m.tasks, fmt.Sprint(len(entries), entries[len(entries)-1]), read)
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
	ranges, reach := rangesByTable{}, map[int32]time.Time{}
	for i, e := range entries {
		id, next := e.tableID, e.At.AddDate(100, 0, 0)
		if i+1 < len(entries) {
			next = entries[i+1].At
		}
		if e.Damage != "" { // a restore to a time after it would start from it, and fail
			continue
		}
		if !reach[id].After(e.At) && t.logs[id].Overlaps(e.At, next) {
			b, err := t.bases.of(ctx, s, e)
			if err != nil {
				return nil, err
			}
			if b.damage == "" {
				reach[id], _ = t.logs[id].Reach(b.partitions)
			}
		}
		if reach[id].After(e.At) {
			ranges[id] = extended(ranges[id], e.At, slices.MinFunc([]time.Time{reach[id], next}, time.Time.Compare))
		}
	}
	return ranges, nil
}

func extended(ranges []admin.TimeRange, from, to time.Time) []admin.TimeRange {
	if n := len(ranges); n > 0 && ranges[n-1].To.Equal(from) {
		ranges[n-1].To = to
		return ranges
	}
	return append(ranges, admin.TimeRange{From: from, To: to})
}
