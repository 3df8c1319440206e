package create

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Archives are the cluster's log archives, for jobs with Spec.Archive.
type Archives interface {
	// Allowed says why the cluster cannot run such jobs yet, or is nil. It must not block.
	Allowed() error
	// Start archives some tables to the spec's folder, and waits a while for those that need a base. It
	// returns a token for each table that is archived from now on, by id.
	Start(ctx context.Context, spec *Spec, tables []int32) (map[int32]string, error)
	// Based is given the tokens of the tables that a backup has stored.
	Based(ctx context.Context, url string, tokens map[int32]string) error
}

// firstSuffix follows the schedule's name in the manifest of a run with Spec.First.
const firstSuffix = retention.ExtraSuffix

// madeBy returns manifest.Manifest.Schedule.
func (s *Spec) madeBy() string {
	if s.First {
		return s.Schedule + firstSuffix
	}
	return s.Schedule
}

// Supplemented returns a backup with those that it supplements, oldest first. The first backup of a new table
// supplements its schedule's last regular backup, and the other first backups since. Others stand alone.
func Supplemented(ctx context.Context, s *store.Store, id manifest.ID) ([]manifest.ID, error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, err
	}
	var all []manifest.ID
	schedule := ""
	for _, older := range slices.Backward(ids[:slices.Index(ids, id)+1]) {
		m, err := s.Manifest(ctx, older)
		switch {
		case errors.Is(err, manifest.ErrInvalid) && older != id: // it may be one of them
			all = append(all, older)
			continue
		case errors.Is(err, manifest.ErrInvalid):
			return []manifest.ID{id}, nil
		case errors.Is(err, store.ErrNoBackup):
			continue
		case err != nil:
			return nil, err
		}
		name, first := strings.CutSuffix(m.Schedule, firstSuffix)
		if older == id || name == schedule {
			all, schedule = append(all, older), name
			if !first {
				break
			}
		}
	}
	if len(all) == 0 || all[0] != id {
		return nil, fmt.Errorf("%w: %s in %s", store.ErrNoBackup, id, s)
	}
	slices.Reverse(all)
	return all, nil
}

func (w *Worker) checkArchives(spec *Spec) error {
	switch {
	case !spec.Archive:
		return nil
	case w.Archives == nil:
		return errors.New("this cluster cannot start log archives")
	}
	return w.Archives.Allowed()
}

// startArchives runs before the cut, and after the folder has proved usable: an archive in a folder
// that refuses it would have the nodes retain their log.
func (w *Worker) startArchives(ctx context.Context, h *job.Handle, spec *Spec, state *saved) (err error) {
	if !spec.Archive {
		return nil
	}
	h.Progress(0, 0, "bytes", "starting log archives")
	var ids []int32
	for i := range state.Tables {
		ids = append(ids, state.Tables[i].ID)
	}
	if state.Bases, err = w.Archives.Start(ctx, spec, ids); err != nil {
		return fmt.Errorf("start log archives: %w", err)
	}
	for i := range state.Tables {
		if t := &state.Tables[i]; state.Bases[t.ID] != "" {
			t.Archives = append(t.Archives, spec.To)
		}
	}
	return nil
}

// noteBased tells the archives of their base. A first backup has failed if it is none for some table.
func (w *Worker) noteBased(ctx context.Context, spec *Spec, state *saved) error {
	if !spec.Archive {
		return nil
	}
	tokens, late := maps.Clone(state.Bases), error(nil)
	for i := range state.Tables {
		if t := &state.Tables[i]; state.LeftOut[t.Name] != "" {
			delete(tokens, t.ID)
		} else if spec.First && tokens[t.ID] == "" {
			late = fmt.Errorf("backup %s is stored, but the log archive of table %s has not started: see pegasus backup status",
				state.Backup, t.Name)
		}
	}
	return errors.Join(w.Archives.Based(ctx, spec.To, tokens), late)
}
