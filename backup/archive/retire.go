package archive

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Retired says what Retire came to.
type Retired struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"`
	Loads    int64 `json:"loads,omitempty"` // parts of bulk loads, by partition: their files go with the next sweep
	// Orphans are the segments that no backup needs, and that stay because no record names them.
	Orphans     int64 `json:"orphans,omitempty"`
	OrphanBytes int64 `json:"orphan_bytes,omitempty"`
}

// Retire removes the log that a record names and no backup needs (retention.R5 and R6). dryRun changes nothing.
func Retire(ctx context.Context, s *store.Store, dryRun bool) (Retired, error) {
	h, err := horizonOf(ctx, s, nil, time.Now())
	if err != nil {
		return Retired{}, err
	}
	return h.Retire(ctx, s, dryRun)
}

// Horizon says from when on each table's log is needed.
type Horizon struct{ log retention.Horizon }

// PlannedHorizon is that of a plan whose backups have been removed.
func PlannedHorizon(plan *retention.Plan) *Horizon { return &Horizon{plan.Log} }

func (h *Horizon) of(table int32) hlc.Timestamp {
	return hlc.Timestamp(max(0, h.log.Of(table).UnixMicro()))
}

func (h *Horizon) oldest() time.Time { return h.log.Oldest() }

// MirrorHorizon is that of a mirror. Beyond its own backups, it allows for those that it has yet to
// copy, and those that its origin is making.
func MirrorHorizon(ctx context.Context, origin, mirror *store.Store, wanted []Backup) (*Horizon, error) {
	pins, err := origin.Pins(ctx)
	if err != nil {
		return nil, err
	}
	return horizonOf(ctx, mirror, wanted, makingSince(pins))
}

func horizonOf(ctx context.Context, s *store.Store, coming []Backup, making time.Time) (*Horizon, error) {
	v, err := (&Planner{Incremental: true}).surveyBackups(ctx, s, coming)
	if err != nil {
		return nil, err
	}
	if making.Before(v.Making) {
		v.Making = making
	}
	plan, err := v.Decide(ctx, nil, time.Now())
	if err != nil {
		return nil, err
	}
	return PlannedHorizon(plan), nil
}

// Retire is the function of that name, for this horizon.
func (h *Horizon) Retire(ctx context.Context, s *store.Store, dryRun bool) (r Retired, err error) {
	removed, err := s.RemovedLog(ctx)
	if err != nil {
		return r, err
	}
	goes := func(l keptLoad) bool { return h.log.FateOf(l.table, l.at.Time(), removed) == retention.Goes }
	if r.Loads, err = retireLoads(ctx, s, goes, dryRun); err != nil {
		return r, err
	}
	if !dryRun { // those of what goes now are left to the next run
		if err := s.TidyChecks(ctx); err != nil {
			return r, err
		}
	}
	files, err := listFolder(ctx, s, Folder)
	if err != nil {
		return r, err
	}
	fates, err := h.fatesOf(ctx, s, files, removed)
	if err != nil {
		return r, err
	}
	oldest := h.oldest() // of the log that stays
	g, removing := errgroup.WithContext(ctx)
	g.SetLimit(readAtOnce)
	for _, segment := range files {
		switch fates[segment.name] {
		case retention.Orphan:
			r.Orphans, r.OrphanBytes = r.Orphans+1, r.OrphanBytes+segment.bytes
			if segment.from.Time().Before(oldest) {
				oldest = segment.from.Time()
			}
		case retention.Goes:
			r.Segments, r.Bytes = r.Segments+1, r.Bytes+segment.bytes
			if !dryRun {
				g.Go(func() error {
					if err := s.Files().Remove(removing, segment.name); !errors.Is(err, fs.ErrNotExist) {
						return err
					}
					return nil
				})
			}
		}
	}
	if err := g.Wait(); err != nil || dryRun {
		return r, err
	}
	for _, span := range only(removed, h.log.Passed) {
		err = errors.Join(err, s.ForgetLog(ctx, span))
	}
	return r, errors.Join(err, s.RetireTableLists(ctx, oldest))
}

// fatesOf judges files by their names. A shared file goes only if it may go for each of its tables.
func (h *Horizon) fatesOf(ctx context.Context, s *store.Store, files []named, removed []retention.Span) (map[string]retention.Fate, error) {
	segments, err := expand(ctx, s, nil, files)
	fates := map[string]retention.Fate{}
	for _, segment := range append(segments, only(files, func(n named) bool { return n.shared && n.merged })...) {
		fate := h.log.FateOf(segment.table, segment.to.Time(), removed)
		if segment.table == 0 && !segment.to.Time().Before(h.oldest()) { // it may concern any table
			fate = retention.Stays
		}
		if other, shared := fates[segment.name]; !shared || other == retention.Goes || fate == retention.Stays {
			fates[segment.name] = fate
		}
	}
	return fates, err
}
