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
	h, err := horizonOf(ctx, s)
	if err != nil {
		return Retired{}, err
	}
	return h.Retire(ctx, s, dryRun)
}

// Horizon says from when on each table's log is needed.
type Horizon struct {
	since     map[int32]hlc.Timestamp
	otherwise hlc.Timestamp // for the tables without a backup
}

func (h *Horizon) of(table int32) hlc.Timestamp {
	if from, backedUp := h.since[table]; backedUp {
		return from
	}
	return h.otherwise
}

func (h *Horizon) oldest() time.Time {
	return slices.Min(slices.AppendSeq([]hlc.Timestamp{h.otherwise}, maps.Values(h.since))).Time()
}

// MirrorHorizon is that of a mirror. Beyond its own backups, it allows for those that it has yet to
// copy, and those that its origin is making.
func MirrorHorizon(ctx context.Context, origin, mirror *store.Store, wanted []Backup) (*Horizon, error) {
	making, err := makingSince(ctx, origin)
	if err != nil {
		return nil, err
	}
	h, err := horizonOf(ctx, mirror)
	if err != nil {
		return nil, err
	}
	h.otherwise = min(h.otherwise, making)
	for _, b := range wanted {
		h.since[b.Table] = min(h.of(b.Table), h.otherwise, hlc.Of(b.ID.Time().Add(-slack)))
	}
	return h, nil
}

// Retire is the function of that name, for this horizon.
func (h *Horizon) Retire(ctx context.Context, s *store.Store, dryRun bool) (r Retired, err error) {
	if r.Loads, err = retireLoads(ctx, s, h.of, dryRun); err != nil {
		return r, err
	}
	if !dryRun { // those of what goes now are left to the next run
		if err := errors.Join(s.TidyChecks(ctx), s.RetireTableLists(ctx, h.oldest())); err != nil {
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
		if segment.to >= h.of(int32(table)) {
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

// makingSince returns from when on the backups that are being made need the log.
func makingSince(ctx context.Context, s *store.Store) (hlc.Timestamp, error) {
	pins, err := s.Pins(ctx)
	making := hlc.Of(time.Now().Add(-slack))
	for _, p := range pins {
		making = min(making, hlc.Of(time.UnixMilli(p.CreatedUnixMs).Add(-slack)))
	}
	return making, err
}

// horizonOf reads pins before backups: what a job commits meanwhile is in one of the two.
func horizonOf(ctx context.Context, s *store.Store) (*Horizon, error) {
	making, err := makingSince(ctx, s)
	if err != nil {
		return nil, err
	}
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, err
	}
	since := map[int32]hlc.Timestamp{}
	for _, id := range ids { // oldest first
		m, err := s.Manifest(ctx, id)
		if errors.Is(err, store.ErrNoBackup) {
			continue
		}
		if errors.Is(err, manifest.ErrInvalid) { // it may be the oldest of every table that had none so far
			return &Horizon{since, min(making, hlc.Of(id.Time().Add(-slack)))}, nil
		}
		if err != nil {
			return nil, err
		}
		for _, t := range m.Tables {
			if _, older := since[t.ID]; !older {
				since[t.ID] = min(making, hlc.Of(id.Time().Add(-slack)))
			}
		}
	}
	return &Horizon{since, making}, nil
}
