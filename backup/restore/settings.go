package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// settingsWithin bounds the manifests that are read for a cluster's settings.
const settingsWithin = 100

// LastSettings returns the newest backup up to a time that has links, schedules or grants, or nil. The damaged
// backups, newest first, may have had later ones.
func LastSettings(ctx context.Context, s *store.Store, at hlc.Timestamp) (_ *manifest.Manifest, damaged []manifest.ID, _ error) {
	ids, err := s.Backups(ctx)
	ids = slices.DeleteFunc(ids, func(id manifest.ID) bool { return hlc.Of(id.Time()) > at })
	for _, id := range slices.Backward(ids[max(0, len(ids)-settingsWithin):]) {
		switch m, err := s.Manifest(ctx, id); {
		case errors.Is(err, manifest.ErrInvalid):
			damaged = append(damaged, id)
		case errors.Is(err, store.ErrNoBackup):
		case err != nil:
			return nil, nil, err
		case len(m.Links)+len(m.Schedules)+len(m.Grants)+len(m.RevokedCertificates) > 0:
			return m, damaged, nil
		}
	}
	return nil, damaged, err
}
