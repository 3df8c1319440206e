package meta

import (
	"context"
	"maps"
	"time"
)

// provenFor is how long a successful restore test is remembered. After that the table is presumably
// no longer tested.
const provenFor = 100 * 24 * time.Hour

// Proven records that a restore test of a table's backup has just succeeded.
func (s *Service) Proven(ctx context.Context, table string) error {
	return s.noteProven(ctx, table, func(set *settings) *map[string]int64 { return &set.Proven })
}

// ProvenOther is Proven for a backup of another cluster's table, or of one that has lost its name.
func (s *Service) ProvenOther(ctx context.Context, table string) error {
	return s.noteProven(ctx, table, func(set *settings) *map[string]int64 { return &set.ProvenOthers })
}

func (s *Service) noteProven(ctx context.Context, table string, in func(*settings) *map[string]int64) error {
	return s.ask(ctx, "record the restore test of table "+table, func(tx *tx) outcome {
		set, proven := tx.state().settings, map[string]int64{}
		maps.Copy(proven, *in(&set))
		maps.DeleteFunc(proven, func(_ string, at int64) bool { return tx.now.Sub(time.Unix(at, 0)) > provenFor })
		proven[table], *in(&set) = tx.now.Unix(), proven
		tx.putSettings(set)
		return done
	})
}

// LastProven returns the time of each table's last successful restore test. It is empty on members
// that do not lead.
func (s *Service) LastProven() map[string]time.Time {
	return s.times(func(set *settings) map[string]int64 { return set.Proven })
}

// LastProvenOthers is LastProven for the tests that ProvenOther has recorded.
func (s *Service) LastProvenOthers() map[string]time.Time {
	return s.times(func(set *settings) map[string]int64 { return set.ProvenOthers })
}

// times converts a map of the settings from seconds since 1970.
func (s *Service) times(of func(*settings) map[string]int64) map[string]time.Time {
	all := map[string]time.Time{}
	s.view(func(l *leading) outcome {
		for name, at := range of(&l.state.settings) {
			all[name] = time.Unix(at, 0)
		}
		return done
	})
	return all
}
