package protection

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
)

// contents is the result of reading a folder. It is never changed.
type contents struct {
	identity     string
	scheduled    bool // a schedule has made one of the backups
	backups      int
	byName       map[string][]archive.Backup // oldest first
	byID         map[int32][]archive.Backup  // likewise; of the live tables only
	plans        map[int32]*archive.Plan     // for the latest state of the live tables that have a backup
	lacking      map[int32][]string          // says of each key that their older backups need and a node lacks, or may
	doubts       map[int32][]string          // why their plans may not hold
	locks        map[int32]immutability
	expiries     expiries
	windows      windows
	otherWriters map[int32]writers.Notes
	unlisted     error // why the tables of the newest cut are unknown
}

// planOf returns the plan for a table, which is empty if the folder has no backup of it.
func (c *contents) planOf(table int32) *archive.Plan {
	if plan := c.plans[table]; plan != nil {
		return plan
	}
	return new(archive.Plan)
}

// askLocksFor is how long one reading asks about locks. The next one goes on where it stopped.
const askLocksFor = 10 * time.Second

// scanner reads one folder repeatedly.
type scanner struct {
	catalog  archive.Catalog // the timelines share it
	planner  archive.Planner
	past     archive.Planner // for the windows
	expiries expiries
}

func (r *scanner) scan(ctx context.Context, s *store.Store, known *restore.Known) (*contents, error) {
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
		locks: map[int32]immutability{},
	}
	for _, b := range backups {
		c.scheduled = c.scheduled || b.Schedule != ""
		c.byName[b.Name] = append(c.byName[b.Name], b)
		if live, exists := known.Incarnations[b.Table]; exists && live.Is(b.Incarnation) {
			c.byID[b.Table] = append(c.byID[b.Table], b)
		}
	}
	if c.otherWriters, err = s.Writers(ctx, 0); err != nil {
		return nil, err
	}
	_ = s.CheckClaimed(ctx) // both for their warnings
	if _, err := s.Missing(ctx); err != nil {
		return nil, err
	}
	for id := range known.Incarnations { // a table may lack backups because of those
		c.lacking[id] = s.Warnings()
	}
	stop := time.Now().Add(askLocksFor)
	for id := range c.byID {
		q := recoverable.Query(id)
		q.Incarnation = known.Incarnations[id]
		q, doubt := known.Query(q)
		if c.plans[id], err = r.planner.Plan(ctx, q); err != nil {
			return nil, err
		}
		found, err := r.planner.Immutable(ctx, q, c.plans[id], stop)
		c.locks[id] = immutability{found, err}
		unknown, unchecked := doubt.About(c.plans[id])
		c.lacking[id], c.doubts[id] = slices.Concat(lackingKeys(s, c.byID[id], q.HasKey), unchecked, s.Warnings()), unknown
	}
	c.unlisted = r.planner.CheckTableList(ctx, maps.Keys(c.plans))
	r.expiries = r.expiries.refreshed(ctx, s.Files(), c.backups)
	c.expiries = r.expiries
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
