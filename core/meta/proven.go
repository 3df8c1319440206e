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
	return s.backups.Proven(ctx, table)
}

func (b *backupRecords) Proven(ctx context.Context, table string) error {
	return b.noteProven(ctx, table, func(set *settings) *map[string]int64 { return &set.Proven })
}

// ProvenOther is Proven for a backup of another cluster's table, or of one that has lost its name.
func (s *Service) ProvenOther(ctx context.Context, table string) error {
	return s.backups.ProvenOther(ctx, table)
}

func (b *backupRecords) ProvenOther(ctx context.Context, table string) error {
	return b.noteProven(ctx, table, func(set *settings) *map[string]int64 { return &set.ProvenOthers })
}

func (b *backupRecords) noteProven(ctx context.Context, table string, in func(*settings) *map[string]int64) error {
	return b.update(ctx, "record the restore test of table "+table, func(set *settings, now time.Time) bool {
		proven := map[string]int64{}
		maps.Copy(proven, *in(set))
		maps.DeleteFunc(proven, func(_ string, at int64) bool { return now.Sub(time.Unix(at, 0)) > provenFor })
		proven[table], *in(set) = now.Unix(), proven
		return true
	})
}

// LastProven returns the time of each table's last successful restore test. It is empty on members
// that do not lead.
func (s *Service) LastProven() map[string]time.Time { return s.backups.LastProven() }

func (b *backupRecords) LastProven() map[string]time.Time {
	return b.times(func(set *settings) map[string]int64 { return set.Proven })
}

// LastProvenOthers is LastProven for the tests that ProvenOther has recorded.
func (s *Service) LastProvenOthers() map[string]time.Time { return s.backups.LastProvenOthers() }

func (b *backupRecords) LastProvenOthers() map[string]time.Time {
	return b.times(func(set *settings) map[string]int64 { return set.ProvenOthers })
}

// times converts a map of the settings from seconds since 1970.
func (b *backupRecords) times(of func(*settings) map[string]int64) map[string]time.Time {
	all := map[string]time.Time{}
	b.read(func(set *settings) {
		for name, at := range of(set) {
			all[name] = time.Unix(at, 0)
		}
	})
	return all
}
