package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// Latest returns the time to give Locate for the newest state of a table: the end of its log archive.
// If the log after the newest backup is missing or has a gap, it returns a time for which Locate
// explains that, so that an older state is never taken for the latest.
func Latest(ctx context.Context, s *store.Store, in func(*manifest.Manifest) *manifest.Table) (hlc.Timestamp, error) {
	now := hlc.Of(time.Now())
	ids, err := s.Backups(ctx)
	if err != nil {
		return 0, err
	}
	slices.Reverse(ids)
	base, err := first(ctx, s, ids, in)
	if err != nil || base == nil {
		return now, err
	}
	// Ask beyond the present, because this machine's clock may lag.
	beyond := hlc.Of(max(now, cutOf(base)).Time().Add(24 * time.Hour))
	_, err = Find(ctx, s, in(base).ID, in(base).Sources(0, 1), Moment{At: beyond})
	var gap *GapError
	if !errors.As(err, &gap) {
		return now, err
	}
	last := max(gap.Last, cutOf(base))
	if gap.Next != 0 || lacksLog(ctx, s, in(base).ID) {
		return max(now, last+1), nil
	}
	return last, nil
}
