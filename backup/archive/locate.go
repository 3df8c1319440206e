package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// ErrOutside is wrapped by errors about moments that a table cannot be brought back to. They name those that it can.
var ErrOutside = errors.New("the table cannot be restored to that point in time")

// Locate returns the newest backup that has a table and was made at a time or before, and looks whether the archive leads from there to that time.
// in picks the table out of a backup, nil if it has none.
//
// The table is brought back to the newest cut that counted up to then; nil is that of the backup itself. If exact is set, it is to the time itself, each
// partition by the clock of its leader.
func Locate(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table, at hlc.Timestamp, exact bool) (*manifest.Manifest, *Moment, error) {
	base, h, err := locate(ctx, s, in, at)
	switch {
	case err != nil:
		return nil, nil, err
	case exact:
		return base, &Moment{At: at, Partitions: h.partitions}, nil
	}
	m, err := h.whole(base, at)
	return base, m, err
}

func locate(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table, at hlc.Timestamp) (*manifest.Manifest, *History, error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	split := 0 // what is below is not later than the moment
	for split < len(ids) && hlc.Of(ids[split].Time()) <= at {
		split++
	}
	slices.Reverse(ids[:split]) // the newest will do with the least of the log
	base, err := first(ctx, s, ids[:split], in)
	if err != nil {
		return nil, nil, err
	}
	if base != nil {
		h, err := Find(ctx, s, in(base).ID, in(base).Sources(0, 1), Moment{At: at})
		var gap *GapError
		if !errors.As(err, &gap) {
			return base, h, err
		}
		if gap.noLog = lacksLog(ctx, s, in(base).ID); gap.noLog {
			return nil, nil, fmt.Errorf("%w: %s: %w; --backup %s restores it as it was at %s, and pegasus archive start "+
				"enables point-in-time recovery from now on", ErrOutside, at, gap, base.ID, cutOf(base))
		}
		last := max(gap.Last, cutOf(base))
		err = fmt.Errorf("%w: %s: %w; before that, you can restore any time from %s (backup %s) up to %s", ErrOutside, at, gap,
			cutOf(base), base.ID, last)
		if gap.Next == 0 {
			return nil, nil, fmt.Errorf("%w: use --at %s for the last cut, or --exact %[2]s for the writes after it too", err, last)
		}
		after, afterErr := first(ctx, s, ids[split:], in)
		if afterErr != nil || after == nil {
			return nil, nil, errors.Join(fmt.Errorf("%w, and there is no later backup", err), afterErr)
		}
		return nil, nil, fmt.Errorf("%w; the first restorable time after that is %s (backup %s)", err, cutOf(after), after.ID)
	}
	oldest, err := first(ctx, s, ids[split:], in)
	if err != nil {
		return nil, nil, err
	}
	if oldest == nil {
		return nil, nil, fmt.Errorf("%w: no backup in %s has the table", ErrOutside, s)
	}
	return nil, nil, fmt.Errorf("%w: %s is before the table's oldest backup, %s of %s", ErrOutside, at, oldest.ID, cutOf(oldest))
}

// lacksLog reports whether the folder is known to have no segment of a table.
func lacksLog(ctx context.Context, s *store.Store, table int32) bool {
	for range s.Files().List(ctx, tableFolder(table)) {
		return false
	}
	return true
}

func cutOf(m *manifest.Manifest) hlc.Timestamp { return hlc.Timestamp(m.CutMicros) }

// having reads a backup. It is nil if it lacks the table, or was removed meanwhile.
func having(ctx context.Context, s *store.Store, id manifest.ID, in func(*manifest.Manifest) *manifest.Table) (*manifest.Manifest, error) {
	m, err := s.Manifest(ctx, id)
	if errors.Is(err, store.ErrNoBackup) {
		return nil, nil
	}
	if err != nil || in(m) == nil {
		return nil, err
	}
	return m, nil
}

// first is the first of these backups that has the table, nil if none does. Damaged ones are passed over: the error is manifest.ErrInvalid only if there are
// some, and none behind them has the table.
func first(ctx context.Context, s *store.Store, ids []manifest.ID, in func(*manifest.Manifest) *manifest.Table) (*manifest.Manifest, error) {
	var damaged error
	for _, id := range ids {
		m, err := having(ctx, s, id, in)
		if errors.Is(err, manifest.ErrInvalid) {
			damaged = err
			continue
		}
		if m != nil || err != nil {
			return m, err
		}
	}
	return nil, damaged
}
