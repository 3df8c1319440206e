package create

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// retire removes the backups that a schedule does not keep, and what only they needed.
//
// One whose manifest cannot be read may be anybody's, or of a later version: it stays, and counts for nothing. The others go, but their objects do not, as it
// may need any of them: the error is then that of the sweep, which names it.
func (w *Worker) retire(ctx context.Context, s *store.Store, spec *Spec, leftOut map[string]string, now time.Time) error {
	if spec.Schedule == "" || spec.KeepLast == 0 && spec.KeepSeconds == 0 {
		return nil
	}
	p := &archive.Planner{Incremental: true}
	if err := p.Refresh(ctx, s); err != nil {
		return err
	}
	if err := w.removeOutlived(ctx, s, p, spec, leftOut, now, map[manifest.ID]bool{}); err != nil {
		return err
	}
	if _, err := archive.Retire(ctx, s, false); err != nil { // it lets go of objects
		return err
	}
	_, err := s.Sweep(ctx, false)
	return err
}

// removeOutlived removes the manifests of those backups, but for the needed ones, to which it adds. p is
// a planner of s.
func (w *Worker) removeOutlived(
	ctx context.Context, s *store.Store, p *archive.Planner, spec *Spec, leftOut map[string]string, now time.Time,
	needed map[manifest.ID]bool,
) error {
	var own []manifest.ID // of this schedule, oldest first
	var tables, firsts []archive.Backup
	for b, err := range p.After(ctx, 0) {
		switch {
		case errors.Is(err, manifest.ErrInvalid): // if it is young, the times after it are reached from the one before
			if len(own) > 0 && young(b.ID, spec, now) {
				needed[own[len(own)-1]] = true
			}
		case err != nil:
			return err
		case b.Schedule == spec.Schedule+firstSuffix:
			firsts = append(firsts, b)
		case b.Schedule == spec.Schedule:
			if tables = append(tables, b); len(own) == 0 || own[len(own)-1] != b.ID {
				own = append(own, b.ID)
			}
		}
	}
	if err := w.noteBases(ctx, p, tables, spec, leftOut, now, needed); err != nil {
		return err
	}
	gone := outlived(own, spec, now)
	if err := w.noteAbandoned(ctx, p, tables, gone, now, needed); err != nil {
		return err
	}
	gone = slices.DeleteFunc(gone, func(id manifest.ID) bool { return needed[id] })
	kept := slices.DeleteFunc(tables, func(b archive.Backup) bool { _, goes := slices.BinarySearch(gone, b.ID); return goes })
	more, err := w.outlivedFirsts(ctx, p, firsts, kept, now)
	if err != nil {
		return err
	}
	for _, id := range append(gone, slices.DeleteFunc(more, func(id manifest.ID) bool { return needed[id] })...) {
		if err := s.Remove(ctx, id); err != nil && !errors.Is(err, store.ErrPinned) && !errors.Is(err, store.ErrNoBackup) {
			return err
		}
	}
	return nil
}

// noteBases adds to needed the backups that restores would start from: for each table that the
// schedule still covers, its newest usable one, and the newest usable one from before the recovery
// window. The live history's log cannot be replayed on a backup of an abandoned history, so that does
// not count. tables are those of the schedule's backups, oldest first.
func (w *Worker) noteBases(
	ctx context.Context, p *archive.Planner, tables []archive.Backup, spec *Spec, leftOut map[string]string,
	now time.Time, needed map[manifest.ID]bool,
) error {
	type use struct {
		table  int32
		window bool // for its start
	}
	wanted, seen := map[use]bool{}, map[string]bool{}
	var beforeWindow manifest.ID // the newest that is not young
	for _, b := range slices.Backward(tables) {
		inWindow := young(b.ID, spec, now)
		if !inWindow && beforeWindow == "" {
			beforeWindow = b.ID
		}
		current := b.ID == tables[len(tables)-1].ID || leftOut[b.Name] != "" && !seen[b.Name]
		seen[b.Name] = true
		for u, want := range map[use]bool{
			{b.Table, false}: current,
			{b.Table, true}:  spec.KeepSeconds != 0 && (current || inWindow || b.ID == beforeWindow),
		} {
			if _, decided := wanted[u]; !decided {
				wanted[u] = want
			}
			if !wanted[u] || u.window && inWindow {
				continue
			}
			plan, known, err := w.planOf(ctx, p, b)
			if err != nil {
				return err
			}
			needed[b.ID] = true // a damaged one may yet be repaired
			wanted[u] = plan.Refusal != nil || plan.Abandoned || u.window && !known
		}
	}
	return nil
}

// outlived picks the backups that nothing keeps, of those of a schedule, oldest first. The newest always stays.
func outlived(own []manifest.ID, spec *Spec, now time.Time) (gone []manifest.ID) {
	for i, id := range own {
		if newer := len(own) - 1 - i; newer > 0 && newer >= spec.KeepLast && !young(id, spec, now) {
			gone = append(gone, id)
		}
	}
	return gone
}

// young says whether a schedule keeps a backup for its age.
func young(id manifest.ID, spec *Spec, now time.Time) bool {
	return spec.KeepSeconds != 0 && now.Sub(id.Time()) <= time.Duration(spec.KeepSeconds)*time.Second
}
