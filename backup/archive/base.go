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

// HasBase reports whether the folder has a backup of a table, made after since, from which the log leads
// to until without a gap. A backup made after until needs no log.
func HasBase(ctx context.Context, s *store.Store, table int32, since, until time.Time) (bool, error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return false, err
	}
	ids = slices.DeleteFunc(ids, func(id manifest.ID) bool { return id.Time().Before(since) })
	slices.Reverse(ids)
	in := func(m *manifest.Manifest) *manifest.Table {
		if i := slices.IndexFunc(m.Tables, func(t manifest.Table) bool { return t.ID == table }); i >= 0 {
			return &m.Tables[i]
		}
		return nil
	}
	base, err := first(ctx, s, ids, in)
	switch {
	case errors.Is(err, manifest.ErrInvalid):
		return false, nil
	case base == nil:
		return false, err
	case !base.ID.Time().Before(until):
		return true, nil
	}
	_, err = Find(ctx, s, table, in(base).Sources(0, 1), Moment{At: hlc.Of(until)})
	if _, gap := errors.AsType[*GapError](err); gap {
		return false, nil
	}
	return err == nil, err
}
