package meta

import (
	"context"
	"maps"
	"time"
)

// provenFor is how long it is remembered that a backup of a table could be restored: nobody rehearses that table any more.
const provenFor = 100 * 24 * time.Hour

// Proven takes note that a backup of a table could be restored just now.
func (s *Service) Proven(ctx context.Context, table string) error {
	return s.ask(ctx, "record the restore test of table "+table, func(tx *tx) outcome {
		set := tx.state().settings
		set.Proven = maps.Clone(set.Proven)
		if set.Proven == nil {
			set.Proven = map[string]int64{}
		}
		maps.DeleteFunc(set.Proven, func(_ string, at int64) bool { return tx.now.Sub(time.Unix(at, 0)) > provenFor })
		set.Proven[table] = tx.now.Unix()
		tx.putSettings(set)
		return done
	})
}

// LastProven says of tables when a backup of theirs could be restored last. It is empty on members that do not lead.
func (s *Service) LastProven() (last map[string]time.Time) {
	s.view(func(l *leading) outcome {
		last = make(map[string]time.Time, len(l.state.settings.Proven))
		for table, at := range l.state.settings.Proven {
			last[table] = time.Unix(at, 0)
		}
		return done
	})
	return last
}
