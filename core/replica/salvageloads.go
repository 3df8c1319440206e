package replica

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// loadRescue gives a merged replica the staged files of its loads, since it has no member to copy them from.
// If no source has some file intact, the load returns to Started, and its job builds the files again. Once
// the ingest is in the log it is too late for that, and the other files are ingested.
type loadRescue struct {
	*salvage.Merge
	staging staging
	loads   loadSet          // as of the entry of the tail that it has reached
	made    []*salvage.Entry // that list the files of the active load
	lost    bool             // some rows of a load
}

// run may change the metadata and the tail of the merge.
func (r *loadRescue) run(ctx context.Context) error {
	for name, raw := range r.Metadata {
		if strings.HasPrefix(name, ownLoad) {
			if err := r.loads.read(name, raw); err != nil {
				return err
			}
		}
	}
	if r.StaleMetadata {
		r.cancel()
		return nil
	}
	for i := range r.Tail {
		if err := r.follow(ctx, &r.Tail[i]); err != nil {
			return err
		}
	}
	s, _ := r.loads.active()
	if !s.Made || s.Phase == load.Overrun {
		return nil
	}
	files, err := r.fetch(ctx, &s)
	if err == nil && len(files) < len(s.Files) {
		r.editStored(s.ID, func(s *load.State) {
			s.Phase = load.Started
			s.Made = false
			s.Files = nil
		})
		for _, e := range r.made {
			e.Data = nil
		}
	}
	return err
}

// cancel gives up the active load. Its record of concurrent writes is incomplete, so an ingest would undo some.
func (r *loadRescue) cancel() {
	for s := range r.loads.all() {
		switch next, effect, _ := r.loads.step(load.State{ID: s.ID, Phase: cancelled}, r.Applied.Index); effect {
		case store:
			r.Metadata[ownLoad+s.ID] = mustJSON(next)
		case forget:
			delete(r.Metadata, ownLoad+s.ID)
		}
		r.lost = r.lost || s.Phase == load.Ingesting
	}
	maps.DeleteFunc(r.Metadata, func(name string, _ []byte) bool { return strings.HasPrefix(name, load.Touched) })
}

// loadStepOf returns the step of a load that an entry requests, or one without an id.
func loadStepOf(e *salvage.Entry) (want load.State, entry mutation.Entry, err error) {
	if len(e.Data) == 0 {
		return want, entry, nil
	}
	if err = mutation.Decode(e.Data, &entry); err != nil || entry.Term != e.Term || len(entry.Batches) != 1 || len(entry.Batches[0].Mutations) != 1 {
		return want, entry, err
	}
	m := &entry.Batches[0].Mutations[0]
	if id, ok := bytes.CutPrefix(m.Key, keys.Own(ownLoad)); ok && m.Op == mutation.OpOwnPut {
		want, err = parseLoad(string(id), m.Value)
	}
	return want, entry, err
}

func (r *loadRescue) follow(ctx context.Context, e *salvage.Entry) error {
	want, entry, err := loadStepOf(e)
	if err != nil || want.ID == "" {
		return err
	} else if entry.Kind == mutation.KindIngest {
		return r.ingest(ctx, want.ID)
	}
	s, effect, err := r.loads.step(want, e.Index)
	switch effect {
	case store:
		r.loads.put(s)
		if want.Phase == made {
			r.made = append(r.made, e)
		}
	case forget:
		r.loads.forget(want.ID)
	}
	return err
}

func (r *loadRescue) ingest(ctx context.Context, id string) error {
	s, _ := r.loads.get(id)
	if !ingestible(s.Phase) {
		return nil
	}
	files, err := r.fetch(ctx, &s)
	if err == nil && len(files) < len(s.Files) {
		r.lost = true
		r.editStored(id, func(s *load.State) { s.Files = files })
		for _, e := range r.made {
			relist(e, files)
		}
	}
	s.Phase, r.made = load.Ingested, nil
	r.loads.put(s)
	return err
}

// relist replaces the files of an entry that follow has decoded.
func relist(e *salvage.Entry, files []load.File) {
	want, entry, _ := loadStepOf(e)
	want.Files = files
	entry.Batches[0].Mutations[0].Value = mustJSON(want)
	var b mutation.Builder
	b.Add(&entry.Batches[0])
	e.Data = b.Seal(entry.Kind, entry.Term, entry.HLC, entry.Closed)
}

// editStored changes a load's state before the tail, if it has files there.
func (r *loadRescue) editStored(id string, edit func(*load.State)) {
	if s, err := parseLoad(id, r.Metadata[ownLoad+id]); err == nil && s.Made && s.Phase != load.Overrun {
		edit(&s)
		r.Metadata[ownLoad+id] = mustJSON(s)
	}
}

// fetch stages the files that some source has intact, and returns them.
func (r *loadRescue) fetch(ctx context.Context, s *load.State) (intact []load.File, _ error) {
	for _, f := range s.Files {
		for write := range r.Staged(ctx, salvage.StagedFile{Load: s.ID, XXH64: f.XXH64}) {
			_, err := r.staging.put(s.ID, &f, func(path string) (load.File, error) { return r.staging.write(path, write) })
			if err == nil {
				intact = append(intact, f)
				break
			} else if !errors.Is(err, errOtherFile) {
				return nil, err
			}
		}
	}
	return intact, nil
}
