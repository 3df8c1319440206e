package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
)

// TablesIn names the tables that a rehearsal restores out of a folder: all that any backup has, each
// under its newest name. A table whose name another has taken over is listed as "NAME (id N)".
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
	seen, taken := map[int32]bool{}, map[string]bool{}
	for _, b := range slices.Backward(backups) {
		if s.Schedule != "" && b.Schedule != s.Schedule {
			continue
		}
		switch {
		case seen[b.Table]:
		case taken[b.Name]:
			names = append(names, fmt.Sprintf("%s"+replacedMark+"%d)", b.Name, b.Table))
		default:
			names = append(names, b.Name)
		}
		seen[b.Table], taken[b.Name] = true, true
	}
	switch slices.Sort(names); {
	case len(names) > 0:
		return names, damaged, nil
	case len(damaged) > 0:
		return nil, nil, damaged[0]
	}
	return nil, nil, fmt.Errorf("there is no backup to test in %s", from)
}

const replacedMark = " (id "

// parseRehearsed reads an entry of TablesIn. The id is 0 for the newest table of the name.
func parseRehearsed(entry string) (name string, id int32) {
	name, rest, _ := strings.Cut(entry, replacedMark)
	_, _ = fmt.Sscanf(rest, "%d)", &id)
	return name, id
}
