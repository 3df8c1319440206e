package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// slack is how much more is kept than what the oldest backup needs: one may be made whose cut was before, and that has no pin yet.
const slack = time.Hour

// Retired says what Retire came to.
type Retired struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"`
	Loads    int64 `json:"loads,omitempty"` // parts of bulk loads, by partition: their files go with the next sweep
}

// Retire removes the segments that no moment needs: those from before the oldest backup that is kept of their table. Where there is none, those
// stay that a backup needs which is being made. dryRun changes nothing.
func Retire(ctx context.Context, s *store.Store, dryRun bool) (Retired, error) {
	var r Retired
	since, otherwise, err := needed(ctx, s)
	if err != nil {
		return r, err
	}
	keepFrom := func(table int32) hlc.Timestamp {
		if from, backedUp := since[table]; backedUp {
			return from
		}
		return otherwise
	}
	if r.Loads, err = retireLoads(ctx, s, keepFrom, dryRun); err != nil {
		return r, err
	}
	if !dryRun { // those of what goes now are left to the next run
		oldest := slices.Min(slices.AppendSeq([]hlc.Timestamp{otherwise}, maps.Values(since)))
		if err := errors.Join(s.TidyChecks(ctx), s.RetireTableLists(ctx, oldest.Time())); err != nil {
			return r, err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for info, err := range s.Files().List(ctx, Folder) {
		if err != nil {
			return r, errors.Join(err, g.Wait())
		}
		segment, err := parseName(info.Name, info.Bytes)
		if err != nil {
			return r, errors.Join(fmt.Errorf("%s: %w", s, err), g.Wait())
		}
		table, err := strconv.ParseInt(strings.Split(path.Clean(info.Name), "/")[1], 10, 32)
		if err != nil {
			return r, errors.Join(fmt.Errorf("%s/%s is not in a table's folder: move it out of the archive", s, info.Name), g.Wait())
		}
		if segment.to >= keepFrom(int32(table)) {
			continue
		}
		r.Segments, r.Bytes = r.Segments+1, r.Bytes+info.Bytes
		if !dryRun {
			g.Go(func() error {
				if err := s.Files().Remove(ctx, info.Name); !errors.Is(err, fs.ErrNotExist) {
					return err
				}
				return nil
			})
		}
	}
	return r, g.Wait()
}

// needed says, of each table that has backups, from when on its log is needed, and what holds for others. Pins are read before backups: what a job
// commits meanwhile is in one of the two.
func needed(ctx context.Context, s *store.Store) (since map[int32]hlc.Timestamp, otherwise hlc.Timestamp, err error) {
	pins, err := s.Pins(ctx)
	if err != nil {
		return nil, 0, err
	}
	making := hlc.Of(time.Now().Add(-slack))
	for _, p := range pins {
		making = min(making, hlc.Of(time.UnixMilli(p.CreatedUnixMs).Add(-slack)))
	}
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, 0, err
	}
	since = map[int32]hlc.Timestamp{}
	for _, id := range ids { // oldest first
		m, err := s.Manifest(ctx, id)
		if errors.Is(err, store.ErrNoBackup) {
			continue
		}
		if errors.Is(err, manifest.ErrInvalid) { // it may be the oldest of every table that had none so far
			return since, min(making, hlc.Of(id.Time().Add(-slack))), nil
		}
		if err != nil {
			return nil, 0, err
		}
		for _, t := range m.Tables {
			if _, older := since[t.ID]; !older {
				since[t.ID] = min(making, hlc.Of(id.Time().Add(-slack)))
			}
		}
	}
	return since, making, nil
}
