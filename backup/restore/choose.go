package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// ErrNoSource: no backup in the folder has the table that is to be restored.
var ErrNoSource = errors.New("no backup has the table")

// Choose finds the backup that a spec means: the one that it names, or the newest that has the table, before its time if it has one. The moment is nil
// for that of the backup. schedule is whose backups count as the newest, "" = any. The error may be ErrNoSource, one of archive.Locate, or that of a
// manifest which cannot be read: the ID is that one's then.
func (s *Spec) Choose(ctx context.Context, from *store.Store, schedule string) (manifest.ID, *archive.Moment, error) {
	if s.Backup != "" {
		return s.Backup, nil, nil
	}
	ids, err := from.Backups(ctx)
	if err != nil {
		return "", nil, err
	}
	if s, err = s.named(ctx, from, ids); err != nil {
		return "", nil, err
	}
	if s.AtMicros != 0 {
		m, moment, err := archive.Locate(ctx, from, s.SourceIn, hlc.Timestamp(s.AtMicros), s.Exact)
		if err != nil {
			return "", nil, err
		}
		return m.ID, moment, nil
	}
	for _, id := range slices.Backward(ids) {
		m, err := from.Manifest(ctx, id)
		if errors.Is(err, store.ErrNoBackup) {
			continue // removed meanwhile
		}
		if err != nil || s.SourceIn(m) != nil && (schedule == "" || m.Schedule == schedule) {
			return id, nil, err
		}
	}
	return "", nil, fmt.Errorf("%w %s: see pegasus backup ls %s", ErrNoSource, s.Source, from)
}

// SetLatest sets AtMicros to the end of the source table's log archive.
func (s *Spec) SetLatest(ctx context.Context, from *store.Store) error {
	ids, err := from.Backups(ctx)
	if err != nil {
		return err
	}
	named, err := s.named(ctx, from, ids)
	if err != nil {
		return err
	}
	at, err := archive.Latest(ctx, from, named.SourceIn)
	s.AtMicros = uint64(at)
	return err
}

// named returns the spec with a Source: the table of the new one's name, or the only one in the whole folder. That it is the only one in some backup does
// not do, since tables may be backed up one by one.
func (s *Spec) named(ctx context.Context, from *store.Store, ids []manifest.ID) (*Spec, error) {
	if s.Source != "" {
		return s, nil
	}
	named := *s
	named.Source = s.Table
	others := map[string]bool{}
	var damaged error
	for _, id := range slices.Backward(ids) {
		m, err := from.Manifest(ctx, id)
		switch {
		case errors.Is(err, store.ErrNoBackup):
			continue
		case errors.Is(err, manifest.ErrInvalid):
			if len(others) > 0 || s.AtMicros != 0 { // else it is the one that Choose takes, and tells of
				damaged = err
			}
			continue
		case err != nil:
			return nil, err
		case m.Table(s.Table) != nil:
			return &named, nil
		}
		for i := range m.Tables {
			others[m.Tables[i].Name] = true
		}
	}
	names := slices.Sorted(maps.Keys(others))
	if len(names) > 1 {
		return nil, fmt.Errorf("%w %s; the backups have %s: choose one with --source", ErrNoSource, s.Table, strings.Join(names, ", "))
	}
	if len(names) == 1 && damaged != nil {
		return nil, fmt.Errorf("%w %s, unless a damaged one does (%w): use --source %s if you mean that table", ErrNoSource, s.Table, damaged, names[0])
	}
	if len(names) == 1 {
		named.Source = names[0]
	}
	return &named, nil
}
