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

// Choose returns the base and the moment of a spec's plan. The moment is nil for that of the backup.
// schedule is whose backups count as the newest, "" = any. If the error is that of a manifest which
// cannot be read, the ID is that one's.
// Unlike Plan, it knows no live tables, and does not check a backup that needs no log.
func (s *Spec) Choose(ctx context.Context, from *store.Store, schedule string) (manifest.ID, *archive.Moment, error) {
	if s.Backup != "" && !s.timed() {
		return s.Backup, nil, nil
	}
	if s.timed() {
		plan, err := s.Plan(ctx, from, Known{})
		if err != nil {
			return "", nil, err
		}
		return plan.Base.ID, plan.Moment, nil
	}
	p, err := archive.NewPlanner(ctx, from)
	if err != nil {
		return "", nil, err
	}
	b, err := (&planning{Spec: *s, from: from, planner: p, schedule: schedule}).source(ctx)
	return b.ID, nil, err
}

// SetLatest sets AtMicros to the end of the source table's log archive.
//
// Deprecated: Set Latest.
func (s *Spec) SetLatest(ctx context.Context, from *store.Store) error {
	p, err := archive.NewPlanner(ctx, from)
	if err != nil {
		return err
	}
	named := &planning{Spec: *s, from: from, planner: p}
	if err := named.name(ctx); err != nil {
		return err
	}
	at, err := archive.Latest(ctx, from, named.SourceIn)
	s.AtMicros = uint64(at)
	return err
}

// source returns the backup that tells which table the spec means: the one that it names, or the newest
// with the name up to its time, or else the oldest after that. If the error is that of a damaged
// manifest, the ID is that one's.
func (p *planning) source(ctx context.Context) (archive.Backup, error) {
	if p.Backup != "" {
		return p.sourceInBackup(ctx)
	}
	if err := p.name(ctx); err != nil {
		return archive.Backup{}, err
	}
	meant := func(b archive.Backup) bool {
		return b.Name == p.Source && (p.SourceID == 0 || b.Table == p.SourceID) && (p.schedule == "" || b.Schedule == p.schedule)
	}
	var damaged error
	for b, err := range p.planner.Before(ctx, p.at()) {
		switch {
		case errors.Is(err, manifest.ErrInvalid) && p.timed(): // the log leads past it
			damaged = err
		case err != nil || meant(b):
			return b, err
		}
	}
	b, err := archive.First(p.planner.After(ctx, p.at()), meant)
	switch {
	case damaged != nil:
		return archive.Backup{}, damaged
	case b != nil:
		return *b, nil
	case err != nil:
		return archive.Backup{}, err
	}
	err = fmt.Errorf("%w %s: see pegasus backup ls %s%s", ErrNoSource, p.describeSource(), p.from, p.formerName(ctx))
	if p.timed() {
		err = fmt.Errorf("%w: %w", archive.ErrOutside, err)
	}
	return archive.Backup{}, err
}

func (p *planning) describeSource() string {
	if p.SourceID != 0 {
		return fmt.Sprintf("%s with id %d", p.SourceName(), p.SourceID)
	}
	return p.SourceName()
}

// formerName says how to restore a table that was renamed after its last backup, or is "".
func (p *planning) formerName(ctx context.Context) string {
	id, _ := p.holder(ctx, archive.Backup{Name: p.Source}) // only a hint
	b, _ := archive.First(p.planner.Before(ctx, archive.Newest), archive.Backup{Table: id, Incarnation: p.known.Incarnations[id]}.SameTable)
	if b == nil || b.Name == p.Source {
		return ""
	}
	return fmt.Sprintf("; its backups are from before it got that name: use --source %s --source-id %d", b.Name, id)
}

func (p *planning) sourceInBackup(ctx context.Context) (archive.Backup, error) {
	m, err := p.from.Manifest(ctx, p.Backup)
	if err != nil {
		return archive.Backup{ID: p.Backup}, err
	}
	t := p.SourceIn(m)
	if t == nil || p.SourceID != 0 && t.ID != p.SourceID {
		var names []string
		for i := range m.Tables {
			names = append(names, m.Tables[i].Name)
		}
		return archive.Backup{}, precondition{ErrNoSource, fmt.Errorf("backup %s has no table %s; it contains %s",
			m.ID, p.describeSource(), strings.Join(names, ", "))}
	}
	p.Source = t.Name
	return archive.BackupOf(m, t), nil
}

// precondition is an error that matches a sentinel without repeating its text.
type precondition struct {
	kind error
	error
}

func (p precondition) Is(target error) bool { return target == p.kind }

// name gives the spec a Source: the table of the new one's name, or the only one in the whole folder.
// That it is the only one in some backup does not do, since tables may be backed up one by one.
func (p *planning) name(ctx context.Context) error {
	if p.Source != "" {
		return nil
	}
	p.Source = p.Table
	others := map[string]bool{}
	var damaged error
	for b, err := range p.planner.Before(ctx, hlc.MaxTimestamp) {
		switch {
		case errors.Is(err, manifest.ErrInvalid):
			if len(others) > 0 || p.timed() { // else it is the one that source takes, and tells of
				damaged = err
			}
		case err != nil || b.Name == p.Table:
			return err
		default:
			others[b.Name] = true
		}
	}
	switch names := slices.Sorted(maps.Keys(others)); {
	case len(names) > 1:
		return fmt.Errorf("%w %s; the backups have %s: choose one with --source", ErrNoSource, p.Table, strings.Join(names, ", "))
	case len(names) == 1 && damaged != nil:
		return fmt.Errorf("%w %s, unless a damaged one does (%w): use --source %s if you mean that table", ErrNoSource, p.Table, damaged, names[0])
	case len(names) == 1:
		p.Source = names[0]
	}
	return nil
}
