package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// statsPerReading is how many objects an incremental planner looks for one by one between two calls of
// Refresh. For more, it lists the folder's objects once, which takes about as many calls.
const statsPerReading = 256

// objects are those of one table in a backup, or of one partition in a bulk load.
type objects struct{ files []manifest.File }

func (o *objects) add(files []manifest.File) {
	for _, f := range files {
		if f.Object != "" {
			o.files = append(o.files, f)
		}
	}
}

// damage returns why some objects cannot be restored, or nil. It does not read them: it checks that
// they exist with the right size, and that no reader has recorded damage.
func (p *Planner) damage(ctx context.Context, o *objects) (damage, err error) {
	for _, f := range o.files {
		if _, noted := slices.BinarySearch(p.noted, f.Object); noted && (p.Incremental || !p.repaired(ctx, f)) {
			return fmt.Errorf("file %s (object %s) was found %w", f.Name, f.Object, store.ErrDamaged), nil
		}
	}
	doubtful, err := p.unlisted(ctx, o.files)
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(doubtful, statsPerReading) {
		problems, err := p.store.Verify(ctx, manifestOf(some...), store.VerifyOptions{Quick: true})
		if len(problems) > 0 {
			what := strings.TrimPrefix(problems[0].What, problems[0].Object+": "+store.ErrDamaged.Error()+": ")
			return fmt.Errorf("file %s (%s) is %w: %s", problems[0].File, problems[0].Object, store.ErrDamaged, what), nil
		} else if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// unlisted returns the files that must be looked for one by one. A listing proves only presence: it
// can miss an object that is stored or renamed meanwhile.
func (p *Planner) unlisted(ctx context.Context, files []manifest.File) ([]manifest.File, error) {
	p.looked += len(files)
	if !p.Incremental || p.looked <= statsPerReading {
		return files, nil
	}
	if err := p.takeInventory(ctx); err != nil {
		return nil, err
	}
	return only(files, func(f manifest.File) bool { return !p.inventory.Has(&f) }), nil
}

// takeInventory lists the objects, once between two calls of Refresh.
func (p *Planner) takeInventory(ctx context.Context) (err error) {
	if p.inventory == nil {
		p.inventory, err = p.store.Inventory(ctx)
	}
	return err
}

// repaired reads an object that was found damaged. If it is intact now, that also removes its note.
func (p *Planner) repaired(ctx context.Context, f manifest.File) bool {
	problems, err := p.store.Verify(ctx, manifestOf(f), store.VerifyOptions{})
	return err == nil && len(problems) == 0
}

func manifestOf(files ...manifest.File) *manifest.Manifest {
	return &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{{Files: files}}}}}
}

// suspect reports whether another reader has found a backup damaged, so that what a planner remembers
// of it proves nothing.
func (p *Planner) suspect(id manifest.ID) bool {
	return slices.Contains(p.findings, store.RecheckFinding(id))
}

// report tells incremental planners, which look less closely, of a damaged backup.
func (p *Planner) report(ctx context.Context, id manifest.ID, damage error) {
	if !p.Incremental && !p.suspect(id) {
		_ = p.store.NoteFinding(ctx, store.RecheckFinding(id), damage.Error()) // a reader may not write
	}
}

// base is what a planner keeps of a table in a manifest.
type base struct {
	partitions []*manifest.Partition // without their files
	objects
}

// bases are those of one manifest.
type bases struct {
	file   blob.Info // when it was read
	tables map[int32]*base
}

// recent holds the values that were used since the last Refresh but one.
type recent[K comparable, V any] struct{ now, before map[K]*V }

func (r *recent[K, V]) age() { r.now, r.before = map[K]*V{}, r.now }

// of returns the value of a key, which is zero at first. checked says that it was used since age.
func (r *recent[K, V]) of(key K) (_ *V, checked bool) {
	v, checked := r.now[key]
	if v == nil {
		if v = r.before[key]; v == nil {
			v = new(V)
		}
		r.now[key] = v
	}
	return v, checked
}

// baseOf returns a table of a backup. The error may be manifest.ErrInvalid or store.ErrNoBackup.
func (p *Planner) baseOf(ctx context.Context, b Backup) (*base, error) {
	known, checked := p.bases.of(b.ID)
	if !checked || known.tables == nil {
		file, err := p.store.StatManifest(ctx, b.ID)
		if err != nil || p.suspect(b.ID) || file.Bytes != known.file.Bytes || !file.Modified.Equal(known.file.Modified) {
			*known = bases{file: file}
		}
		if err == nil && known.tables == nil {
			known.tables, err = readBases(ctx, p.store, b.ID)
		}
		if err != nil {
			return nil, err
		}
	}
	if found := known.tables[b.Table]; found != nil {
		return found, nil
	}
	return nil, fmt.Errorf("%w: the manifest of backup %s was replaced", manifest.ErrInvalid, b.ID)
}

func readBases(ctx context.Context, s *store.Store, id manifest.ID) (map[int32]*base, error) {
	m, err := s.Manifest(ctx, id)
	if err != nil {
		return nil, err
	}
	tables := map[int32]*base{}
	for _, t := range m.Tables {
		b := new(base)
		for _, p := range t.Partitions {
			b.add(p.Files)
			p.Files = nil
			b.partitions = append(b.partitions, &p)
		}
		tables[t.ID] = b
	}
	return tables, nil
}

// usable returns a base, or why a query cannot start from it.
func (p *Planner) usable(ctx context.Context, b Backup, q *Query) (_ *base, why, err error) {
	for _, id := range b.KeyIDs {
		if q.HasKey != nil && !q.HasKey(id) {
			return nil, missingKey(id), nil
		}
	}
	if slices.Contains(q.Avoid, b.ID) || slices.Contains(p.findings, store.ManifestFinding(b.ID, b.Table)) {
		return nil, fmt.Errorf("its rows were found %w earlier; pegasus backup verify --rows checks them again", store.ErrDamaged), nil
	}
	found, err := p.baseOf(ctx, b)
	if errors.Is(err, manifest.ErrInvalid) || errors.Is(err, store.ErrNoBackup) {
		return nil, err, nil
	} else if err != nil {
		return nil, nil, err
	}
	if why, err = p.damage(ctx, &found.objects); why != nil {
		p.report(ctx, b.ID, why)
		return nil, why, nil
	}
	if err != nil {
		return nil, nil, err
	}
	return found, nil, nil
}

// Abandoned reports whether a backup is known not to be in the live history, even if it is damaged.
func (p *Planner) Abandoned(ctx context.Context, b Backup, live Live) (bool, error) {
	found, err := p.baseOf(ctx, b)
	if errors.Is(err, manifest.ErrInvalid) || errors.Is(err, store.ErrNoBackup) {
		return false, nil
	}
	return err == nil && found.abandoned(live), err
}

// abandoned reports whether a base is known not to be in the live history.
func (b *base) abandoned(live Live) bool { return slices.ContainsFunc(b.partitions, live.Abandoned) }

// Abandoned reports whether a partition of a backup is known not to be in the history.
func (l Live) Abandoned(p *manifest.Partition) bool {
	return startOf(p).timeline != 0 && l.excludes(p.Index, startOf(p).timeline, p.RaftIndex)
}
