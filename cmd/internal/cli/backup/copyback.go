package backup

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// copyWithLog copies a backup to an existing folder, and then all log that the folder's backups keep and it lacks,
// or has only damaged.
func copyWithLog(ctx context.Context, a *app.App, from *store.Store, id manifest.ID, url string) error {
	return a.WithBackups(ctx, url, func(to *store.Store) error {
		if to.Root().ClusterUUID != from.Root().ClusterUUID {
			return fmt.Errorf("%s: %w: %s", to, store.ErrForeign, to.Root().ClusterName)
		}
		defer a.Waiting("copying what " + url + " lacks")()
		m := store.Mirror{From: from, To: to, Pin: "copy-", Back: true}
		if err := m.Backup(ctx, id, store.UploadOptions{}); err != nil {
			return err
		}
		if err := recordLogDamage(ctx, to, id); err != nil {
			a.Warn(fmt.Sprintf("the log in %s was not fully checked for damage, so damaged files may remain: %v", url, err))
		}
		horizon, err := archive.MirrorHorizon(ctx, from, to, nil)
		if err != nil {
			return err
		}
		f := archive.NewFollower(m, m)
		if err := f.Pass(ctx, horizon); err != nil {
			return err
		}
		f.Wait()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return f.Err()
	})
}

// recordLogDamage reads the log from a backup up to the next one. The copy replaces only files that are known to be damaged.
func recordLogDamage(ctx context.Context, s *store.Store, id manifest.ID) error {
	m, err := s.Manifest(ctx, id)
	if err != nil {
		return err
	}
	p, err := archive.NewPlanner(ctx, s)
	if err != nil {
		return err
	}
	for i := range m.Tables {
		check, err := p.VerifyLog(ctx, archive.BackupOf(m, &m.Tables[i]), store.VerifyOptions{})
		if err != nil {
			return err
		}
		if check.Unrecorded != nil {
			return check.Unrecorded
		}
	}
	return nil
}
