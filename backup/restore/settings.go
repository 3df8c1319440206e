package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// LastSettings returns the newest backup up to a time that records links, schedules and grants, even if
// there were none, or nil. The damaged backups, newest first, may have had later ones.
func LastSettings(ctx context.Context, s *store.Store, at hlc.Timestamp) (_ *manifest.Manifest, damaged []manifest.ID, _ error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	missing, err := s.Missing(ctx)
	if err != nil {
		return nil, nil, err
	}
	ids = slices.Sorted(slices.Values(append(ids, missing...)))
	ids = slices.DeleteFunc(ids, func(id manifest.ID) bool { return hlc.Of(id.Time()) > at })
	for _, id := range slices.Backward(ids) {
		switch m, err := s.Manifest(ctx, id); {
		case errors.Is(err, manifest.ErrInvalid), errors.Is(err, store.ErrNoBackup) && slices.Contains(missing, id):
			damaged = append(damaged, id)
		case errors.Is(err, store.ErrNoBackup):
		case err != nil:
			return nil, nil, err
		case m.Schedules != nil || len(m.Links)+len(m.Grants)+len(m.RevokedCertificates) > 0:
			return m, damaged, nil
		}
	}
	return nil, damaged, nil
}
