package create

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// Retention applies other limits to the backups of each schedule, in a copy of their folder. Manual
// backups stay, as they do in the original.
type Retention struct {
	// Worker needs only Live and Incarnations.
	Worker      *Worker
	KeepLast    int
	KeepSeconds int64
}

func (r *Retention) of(schedule string) *Spec {
	return &Spec{Schedule: schedule, KeepLast: r.KeepLast, KeepSeconds: r.KeepSeconds}
}

// scheduled returns the IDs of each schedule's regular backups, in their order.
func scheduled(all []archive.Backup) map[string][]manifest.ID {
	ids := map[string][]manifest.ID{}
	for _, b := range all {
		if own := ids[b.Schedule]; b.Schedule != "" && !strings.HasSuffix(b.Schedule, firstSuffix) && (own == nil || own[len(own)-1] != b.ID) {
			ids[b.Schedule] = append(own, b.ID)
		}
	}
	return ids
}

// Wanted returns which of some backups, oldest first, are worth having if all are intact.
func (r *Retention) Wanted(all []archive.Backup, now time.Time) (map[manifest.ID]bool, error) {
	wanted := map[manifest.ID]bool{}
	for _, b := range all {
		wanted[b.ID] = true
	}
	if r.KeepLast == 0 && r.KeepSeconds == 0 {
		return wanted, nil
	}
	oldest := map[string]manifest.ID{} // that is wanted, by the schedule of its first backups
	for name, own := range scheduled(all) {
		gone := outlived(own, r.of(name), now)
		if n := len(gone); n > 0 && r.KeepSeconds != 0 && young(own[n], r.of(name), now) {
			gone = gone[:n-1] // the base of the window's start
		}
		for _, id := range gone {
			delete(wanted, id)
		}
		oldest[name+firstSuffix] = own[len(gone)]
	}
	for _, b := range all {
		if b.ID < oldest[b.Schedule] {
			delete(wanted, b.ID)
		}
	}
	gone, err := r.Worker.vanished(all)
	for _, backups := range archive.ByTable(all) { // whatever its schedule has done since
		if last := backups[len(backups)-1]; !slices.ContainsFunc(gone, func(of []archive.Backup) bool { return of[0].SameTable(last) }) {
			wanted[last.ID] = true
		}
	}
	return wanted, err
}

// Apply removes the backups of a folder that are not wanted, unless a restore would need them. p is a
// planner of s.
func (r *Retention) Apply(ctx context.Context, s *store.Store, p *archive.Planner, now time.Time) error {
	all, _, err := p.Backups(ctx)
	if err != nil || r.KeepLast == 0 && r.KeepSeconds == 0 {
		return err
	}
	wanted, err := r.Wanted(all, now)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(scheduled(all))) {
		if err := r.Worker.removeOutlived(ctx, s, p, r.of(name), nil, now, wanted); err != nil {
			return err
		}
	}
	return nil
}
