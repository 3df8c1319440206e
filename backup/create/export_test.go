package create

import (
	"context"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// Tidy is the step of a job that follows its backup.
func (w *Worker) Tidy(ctx context.Context, s *store.Store, spec *Spec, id manifest.ID, leftOut map[string]string) string {
	return w.tidy(ctx, s, spec, &saved{Backup: id, LeftOut: leftOut})
}
