package create

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// expected returns the identity that a job's folder must have, "" if the job may create one. Only a
// person starts a new folder at a known address: to a schedule, an empty mount point is an outage.
func (w *Worker) expected(spec *Spec, state *saved) string {
	if state.Folder != "" || spec.Schedule == "" || w.Expected == nil {
		return state.Folder
	}
	return w.Expected(spec.Schedule, spec.To)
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
		s, err = store.Reopen(ctx, files, identity)
	} else {
		s, err = store.Create(ctx, files, state.Owner)
	}
	if err != nil {
		return nil, asOutage(spec, err)
	}
	state.Folder = s.Identity()
	return s, nil
}

func asOutage(spec *Spec, err error) error {
	switch {
	case !errors.Is(err, store.ErrNotMounted):
		return err
	case spec.Schedule == "":
		return fmt.Errorf("%w: %w", blob.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %w; mount it again, or start a new folder there with pegasus backup create", blob.ErrUnavailable, err)
}
