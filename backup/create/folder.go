package create

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// UsedFolder, from Worker.Expected, stands for a folder whose identity was never recorded. Schedules
// accept only one that has a scheduled backup.
const UsedFolder = "used"

// expected returns the identity that a job's folder must have, "" if the job may create one. Only a
// person starts a new folder at a known address: to a schedule, an empty mount point is an outage.
func (w *Worker) expected(spec *Spec, state *saved) string {
	if state.Folder != "" || spec.Schedule == "" || w.Expected == nil {
		return state.Folder
	}
	return w.Expected(spec.To)
}

func (w *Worker) openFiles(ctx context.Context, spec *Spec, state *saved) (blob.Store, error) {
	if w.Reopen == nil || w.expected(spec, state) == "" {
		return w.Open(ctx, spec.To)
	}
	files, err := w.Reopen(ctx, spec.To)
	return files, asOutage(spec, err)
}

// openFolder opens or creates the folder, and has the job remember it.
func (w *Worker) openFolder(ctx context.Context, spec *Spec, files blob.Store, state *saved) (s *store.Store, err error) {
	if identity := w.expected(spec, state); identity != "" {
		s, err = reopen(ctx, files, state.Owner.UUID, identity)
	} else {
		s, err = store.Create(ctx, files, state.Owner)
	}
	if err != nil {
		return nil, asOutage(spec, err)
	}
	state.Folder = s.Identity()
	return s, nil
}

// reopen opens the folder that has an identity, which may be UsedFolder.
func reopen(ctx context.Context, files blob.Store, clusterUUID, identity string) (*store.Store, error) {
	if identity != UsedFolder {
		return store.Reopen(ctx, files, identity)
	}
	s, err := store.ReopenOwn(ctx, files, clusterUUID)
	if err != nil {
		return nil, err
	}
	p, err := archive.NewPlanner(ctx, s)
	if err != nil {
		return nil, err
	}
	found, err := archive.First(p.Before(ctx, archive.Newest), func(b archive.Backup) bool { return b.Schedule != "" })
	if found == nil && (err == nil || errors.Is(err, manifest.ErrInvalid)) {
		err = fmt.Errorf("%s: %w: it has no backup of a schedule", files, store.ErrNotMounted)
	}
	return s, err
}

// checkSame returns store.ErrNotMounted if a single backup went to another folder than the one that
// is known at its address, and was not told to replace that.
func checkSame(ctx context.Context, spec *Spec, s *store.Store, known func(url string) string) (err error) {
	if spec.Schedule != "" || spec.NewFolder || known == nil {
		return nil
	}
	if identity := known(spec.To); identity != "" {
		_, err = reopen(ctx, s.Files(), s.Root().ClusterUUID, identity)
	}
	return err
}

const remedy = "mount it again, or accept a new folder there with pegasus backup create --new-folder"

func asOutage(spec *Spec, err error) error {
	switch {
	case !errors.Is(err, store.ErrNotMounted):
		return err
	case spec.Schedule == "":
		return fmt.Errorf("%w: %w", blob.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %w; %s", blob.ErrUnavailable, err, remedy)
}
