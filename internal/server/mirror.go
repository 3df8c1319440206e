package server

import (
	"context"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// mirrorJobs is the runner of mirrors, on the control plane's leader.
func (b *backups) mirrorJobs() *job.BackgroundRunner {
	return job.Background(&mirror.Worker{
		OpenOrigin: b.remote.openExisting, Create: b.remote.create, Reopen: mirror.Open(b.remote.lasting(b.remote.reopen)),
		Self: b.meta.owner, Key: b.key, Writer: b.folders.writerOf,
		Backups: &create.Worker{Live: b.histories.live, Incarnations: b.histories.incarnations, Schedules: b.folders.schedules},
		Stored: func(ctx context.Context, url, identity string) error {
			if err := b.meta.NoteBackup(ctx, url); err != nil {
				return err
			}
			return b.meta.NoteBackupFolderIdentity(ctx, url, identity)
		},
		Meter: blob.Meter{WriteLimit: b.pacing.backupLimit(), Rest: b.pacing.background.Rest}, Logger: b.log.With("part", "mirror"),
	})
}
