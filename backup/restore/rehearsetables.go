package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// TablesIn names the tables that a rehearsal restores out of a folder: all that any backup has, each
// under its newest name. A table whose name another has taken over is listed as "NAME (id N)",
// and with its newest backup if the other has its id too.
func (s *RehearsalSpec) TablesIn(ctx context.Context, from *store.Store) ([]string, error) {
	names, _, err := s.tablesIn(ctx, from)
	return names, err
}

// tablesIn also returns the errors of manifests that do not say which tables they have.
func (s *RehearsalSpec) tablesIn(ctx context.Context, from *store.Store) (names []string, damaged []error, err error) {
	if len(s.Tables) > 0 {
		return s.Tables, nil, nil
	}
	p, err := archive.NewPlanner(ctx, from)
	if err != nil {
		return nil, nil, err
	}
	backups, damaged, err := p.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	tables := archive.ByTable(slices.DeleteFunc(backups, func(b archive.Backup) bool { return s.Schedule != "" && b.Schedule != s.Schedule }))
	newest := make([]archive.Backup, len(tables))
	for i, own := range tables {
		newest[i] = own[len(own)-1]
	}
	slices.SortStableFunc(newest, func(a, b archive.Backup) int { return cmp.Compare(b.ID, a.ID) })
	taken := map[string][]int32{}
	for _, b := range newest {
		switch ids := taken[b.Name]; {
		case slices.Contains(ids, b.Table):
			names = append(names, fmt.Sprintf("%s"+replacedMark+"%d"+backupMark+"%s)", b.Name, b.Table, b.ID))
		case len(ids) > 0:
			names = append(names, fmt.Sprintf("%s"+replacedMark+"%d)", b.Name, b.Table))
		default:
			names = append(names, b.Name)
		}
		taken[b.Name] = append(taken[b.Name], b.Table)
	}
	slices.Sort(names)
	switch {
	case len(names) > 0:
		return names, damaged, nil
	case len(damaged) > 0:
		return nil, nil, damaged[0]
	}
	return nil, nil, fmt.Errorf("there is no backup to test in %s", from)
}

const replacedMark, backupMark = " (id ", ", backup "

// parseRehearsed reads an entry of TablesIn. The id is 0 for the newest table of the name.
func parseRehearsed(entry string) (name string, id int32, backup manifest.ID) {
	name, rest, _ := strings.Cut(entry, replacedMark)
	_, _ = fmt.Sscanf(rest, "%d", &id)
	_, rest, _ = strings.Cut(rest, backupMark)
	return name, id, manifest.ID(strings.TrimSuffix(rest, ")"))
}
