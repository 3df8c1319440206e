package protection

import (
	"context"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/recoverable"
)

// contents is the result of reading a folder. It is never changed.
type contents struct {
	identity  string
	scheduled bool // a schedule has made one of the backups
	backups   int
	byName    map[string][]archive.Backup // oldest first
	byID      map[int32][]archive.Backup  // oldest first
	plans     map[int32]*archive.Plan     // for the latest state of the live tables that have a backup
	lacking   map[int32][]string          // says of each key that their older backups need and a node lacks
	doubts    map[int32][]string          // why their plans may not hold
}

// planOf returns the plan for a table, which is empty if the folder has no backup of it.
func (c *contents) planOf(table int32) *archive.Plan {
	if plan := c.plans[table]; plan != nil {
		return plan
	}
	return new(archive.Plan)
}

// scanner reads one folder repeatedly.
type scanner struct {
	catalog archive.Catalog // the timelines share it
	planner archive.Planner
}

func (r *scanner) scan(ctx context.Context, s *store.Store, tables []int32, known *restore.Known) (*contents, error) {
	r.planner.Incremental, r.planner.Catalog = true, &r.catalog
	if err := r.planner.Refresh(ctx, s); err != nil {
		return nil, err
	}
	backups, _, err := r.planner.Backups(ctx)
	if err != nil {
		return nil, err
	}
	c := &contents{
		identity: s.Identity(), backups: len(r.planner.IDs()), byName: map[string][]archive.Backup{}, byID: map[int32][]archive.Backup{},
		plans: map[int32]*archive.Plan{}, lacking: map[int32][]string{}, doubts: map[int32][]string{},
	}
	for _, b := range backups {
		c.scheduled = c.scheduled || b.Schedule != ""
		c.byName[b.Name], c.byID[b.Table] = append(c.byName[b.Name], b), append(c.byID[b.Table], b)
	}
	for _, id := range tables {
		if len(c.byID[id]) == 0 {
			continue
		}
		q, doubt := known.Query(recoverable.Query(id))
		if c.plans[id], err = r.planner.Plan(ctx, q); err != nil {
			return nil, err
		}
		c.lacking[id], c.doubts[id] = lackingKeys(s, c.byID[id], q.HasKey), doubt.About(c.plans[id])
	}
	return c, nil
}

func lackingKeys(s *store.Store, backups []archive.Backup, hasKey func(string) bool) (said []string) {
	seen := map[string]bool{}
	for _, b := range slices.Backward(backups) {
		for _, id := range b.KeyIDs {
			if !seen[id] && hasKey != nil && !hasKey(id) {
				said = append(said, fmt.Sprintf("backups in %s up to %s need key %s, which a node lacks", s, b.ID, id))
			}
			seen[id] = true
		}
	}
	return said
}
