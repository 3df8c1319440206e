package create

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// retire removes the backups that a schedule does not keep, and what only they needed.
//
// One whose manifest cannot be read may be anybody's, or of a later version: it stays, and counts for nothing. The others go, but their objects do not, as it
// may need any of them: the error is then that of the sweep, which names it.
func retire(ctx context.Context, s *store.Store, spec *Spec, now time.Time) error {
	if spec.Schedule == "" || spec.KeepLast == 0 && spec.KeepSeconds == 0 {
		return nil
	}
	ids, err := s.Backups(ctx)
	if err != nil {
		return err
	}
	var own []manifest.ID              // of this schedule, oldest first
	standsIn := map[manifest.ID]bool{} // for a damaged one that is young: the moments behind that are reached from here
	for _, id := range ids {
		m, err := s.Manifest(ctx, id)
		if errors.Is(err, store.ErrNoBackup) {
			continue
		}
		if errors.Is(err, manifest.ErrInvalid) {
			if len(own) > 0 && young(id, spec, now) {
				standsIn[own[len(own)-1]] = true
			}
			continue
		}
		if err != nil {
			return err
		}
		if m.Schedule == spec.Schedule {
			own = append(own, id)
		}
	}
	for _, id := range outlived(own, spec, now) {
		if standsIn[id] {
			continue
		}
		if err := s.Remove(ctx, id); err != nil && !errors.Is(err, store.ErrPinned) && !errors.Is(err, store.ErrNoBackup) {
			return err
		}
	}
	if _, err := archive.Retire(ctx, s, false); err != nil { // it lets go of objects
		return err
	}
	_, err = s.Sweep(ctx, false)
	return err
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
