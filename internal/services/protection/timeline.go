package protection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// maxLaneBackups bounds the backups of a name in a timeline. Older ones are only counted.
const maxLaneBackups = 1000

// rangesByTable has the ranges of each table under its newest backup.
type rangesByTable map[manifest.ID][]archive.Range

type timelineKey struct{ folder, name string }

// timelineState is kept between the readings of the log of one name in one folder.
type timelineState struct {
	reading[rangesByTable]
	planner archive.Planner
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
		t.Lanes = append(t.Lanes, lanes[i]...)
		if folders[i].State != admin.FolderOK {
			t.Folders = append(t.Folders, folders[i].BackupFolder)
		}
	}
	return t, nil
}

// lanesIn returns the lanes of one folder. If its log cannot be read, they have no ranges, and the
// folder's state says why.
func (m *Monitor) lanesIn(ctx context.Context, f *facts, d *folder, table string, liveID int32) (lanes []admin.Lane) {
	live := archive.Backup{Table: liveID, Incarnation: f.known.Incarnations[liveID]}
	for _, name := range d.Tables {
		entries := d.byName[name]
		tables := archive.ByTable(entries)
		several := len(tables) > 1
		tables = slices.DeleteFunc(tables, func(own []archive.Backup) bool { return name != table && !live.SameTable(own[0]) })
		if len(tables) == 0 {
			continue
		}
		shown := entries[max(0, len(entries)-maxLaneBackups):]
		ranges, err := m.rangesOf(ctx, f, d, shown)
		if err != nil {
			d.setState(fmt.Errorf("the log archive of %s: %w", name, err))
		}
		slices.SortStableFunc(tables, func(a, b []archive.Backup) int { return cmp.Compare(a[0].Table, b[0].Table) })
		for _, own := range slices.Backward(tables) {
			newest := own[len(own)-1]
			lane := admin.Lane{Folder: d.URL, Local: d.Local, Source: name, TableID: newest.Table, Former: !live.SameTable(newest)}
			plan := new(archive.Plan)
			if newest.Incarnation.Is(f.known.Incarnations[newest.Table]) {
				plan = d.planOf(newest.Table)
			}
			addBackups(&lane, own, shown[0].ID, plan)
			f.addRanges(d, &lane, ranges[newest.ID], plan)
			lane.Command = command("restore", "start", "--meta", strings.Join(metasOf(f.info), ","),
				"--from", d.URL, "--source", name, "--table", f.freeName(table), "--wait")
			if several {
				lane.Command += fmt.Sprint(" --source-id ", newest.Table)
			}
			lanes = append(lanes, lane)
		}
	}
	return lanes
}

// addBackups lists a table's backups from one on, and counts the older ones.
func addBackups(lane *admin.Lane, backups []archive.Backup, from manifest.ID, plan *archive.Plan) {
	lane.Backups = []admin.LaneBackup{}
	for _, b := range backups {
		if b.ID < from {
			lane.Omitted++
		} else {
			lane.Backups = append(lane.Backups, laneBackup(b, plan))
		}
	}
}

func laneBackup(b archive.Backup, plan *archive.Plan) admin.LaneBackup {
	shown := admin.LaneBackup{ID: string(b.ID), At: b.ID.Time(), Bytes: b.Bytes, Schedule: b.Schedule}
	if !b.RowsUnknown {
		shown.Rows = &b.Rows
	}
	for _, s := range plan.Skipped {
		if s.ID == b.ID && !errors.Is(s.Why, archive.ErrForked) { // that one can still be restored by itself
			shown.Damage = s.Why.Error()
		}
	}
	return shown
}

// freeName proposes a name for a restored table.
func (f *facts) freeName(table string) string {
	const maxStemBytes = 200 // names have up to 256
	return unusedName(table[:min(len(table), maxStemBytes)]+"_restored", func(name string) bool {
		return slices.ContainsFunc(f.tables, func(t admin.Table) bool { return t.Name == name })
	})
}

// rangesOf returns the restorable ranges that start at the entries of one name.
func (m *Monitor) rangesOf(ctx context.Context, f *facts, d *folder, entries []archive.Backup) (rangesByTable, error) {
	url, last := d.URL, entries[len(entries)-1]
	state := m.timelines.of(timelineKey{url, entries[0].Name})
	catalog := &m.folders.of(url).scanner.catalog
	read := func(ctx context.Context) (ranges rangesByTable, err error) {
		state.planner.Incremental, state.planner.Catalog = true, catalog
		err = m.withStore(ctx, url, f.info.UUID, func(s *store.Store) (err error) {
			ranges, err = readRanges(ctx, s, &state.planner, &f.known, entries)
			return err
		})
		return ranges, err
	}
	// A gap that the verdict has found shows here at once.
	plan := d.planOf(last.Table)
	ranges, _, err := state.get(ctx, m.tasks, fmt.Sprint(len(entries), last, len(plan.Skipped), plan.Gap, d.doubts[last.Table]), read)
	return ranges, err
}

func readRanges(ctx context.Context, s *store.Store, p *archive.Planner, known *restore.Known, entries []archive.Backup) (rangesByTable, error) {
	if err := p.Refresh(ctx, s); err != nil {
		return nil, err
	}
	found := rangesByTable{}
	for _, backups := range archive.ByTable(entries) {
		newest := backups[len(backups)-1]
		q, _ := known.Query(archive.Query{Table: newest.Table, Incarnation: newest.Incarnation}) // the verdict states the doubt
		ranges, err := p.Ranges(ctx, q, backups)
		if err != nil {
			return nil, err
		}
		found[newest.ID] = ranges
	}
	return found, nil
}
