package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/disk/ingester"
)

// loadedAt is a bulk load that a partition has taken in, and where that stands in its log.
type loadedAt struct {
	stream.Load
	partition int32
	place     place
	pin       string // under which its files are being written, "" = they are not
}

func loadOf(r *stream.Record) (loadedAt, error) {
	l, err := r.Load()
	if err == nil && l.At == 0 {
		err = fmt.Errorf("bulk-load record %s has no timestamp, so it is not from a log archive", r.Position)
	}
	return loadedAt{Load: l, partition: r.Partition, place: placeOf(r.Position)}, err
}

func (l *loadedAt) bytes() (sum int64) {
	for _, f := range l.Files {
		sum += f.Bytes
	}
	return sum
}

// kept is the name below store.KeptFolder under which the files of a load stay. It follows from the log: whoever leads the partition uses the same.
func (l *loadedAt) kept(table int32) string {
	return path.Join(Folder, strconv.Itoa(int(table)), fmt.Sprintf("%s-p%d-e%d-i%d.json", l.At.Time().Format(timeLayout), l.partition, l.place.Epoch, l.place.Index))
}

// keptLoad is what the name of a kept load tells.
type keptLoad struct {
	name      string // below store.KeptFolder
	table     int32
	partition int32
	at        hlc.Timestamp
	place     place

	bytes, modified int64 // of the list, if it was listed
}

func parseKept(name string) (k keptLoad, err error) {
	k.name = strings.TrimPrefix(strings.TrimPrefix(name, store.KeptFolder+"/"), layout.KeptCopies+"/")
	stamp, rest, _ := strings.Cut(path.Base(name), "-")
	at, err := time.Parse(timeLayout, stamp)
	if err == nil {
		_, err = fmt.Sscanf(rest, "p%d-e%d-i%d.json", &k.partition, &k.place.Epoch, &k.place.Index)
	}
	if err == nil {
		_, err = fmt.Sscanf(path.Dir(k.name), Folder+"/%d", &k.table)
	}
	if err != nil {
		return k, fmt.Errorf("%s is not the file list of a bulk load", name)
	}
	k.at = hlc.Of(at)
	return k, nil
}

const (
	// filesAtOnce is how many files of a load are written at a time.
	filesAtOnce = 4
	// unpinWithin is how long a node that ends tries to remove a pin.
	unpinWithin = 2 * time.Second
)

// keepLoads sees to it that the files of all loads in a segment are in the folder, before the segment is: (A4). It may be repeated by anybody, and die
// anywhere: what is there is not sent again.
func (a *Archive) keepLoads(ctx context.Context, t *table, seg *segment) error {
	for _, g := range seg.runs {
		for i := range g.loads {
			if l := &g.loads[i]; len(l.Files) > 0 {
				if err := a.keepLoad(ctx, t, l, &seg.stored); err != nil {
					if errors.Is(err, blob.ErrFull) { // the pin would keep gc from making room
						err = errors.Join(err, a.unpin(ctx, t.store, l))
					}
					return fmt.Errorf("archive the files of load %s in partition %d: %w", l.ID, l.partition, err)
				}
				if err := t.lockKept(ctx, l.kept(t.id)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (a *Archive) keepLoad(ctx context.Context, t *table, l *loadedAt, stored *atomic.Int64) error {
	if a.opts.File == nil {
		return errors.New("this node has no access to the bulk load's files")
	}
	s, err := store.Open(ctx, blob.Metered(t.store.Files(), a.opts.Loads))
	if err != nil {
		return err
	}
	s = s.WithKey(a.opts.Key)
	if _, err := s.Kept(ctx, l.kept(t.id)); err == nil {
		return a.unpin(ctx, s, l)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if l.pin == "" {
		l.pin = fmt.Sprintf("archive-%d-%d-%d-%s", t.id, l.partition, l.place.Index, strings.ToLower(rand.Text()[:8]))
	}
	defer func() {
		if ctx.Err() != nil { // this node ends, and another one goes on
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), unpinWithin)
			defer cancel()
			_ = a.unpin(last, s, l) // else it expires by itself
		}
	}()
	if err := s.Pin(ctx, l.pin, "load "+l.ID+" for a log archive"); err != nil {
		return err
	}
	w, err := s.Writer(ctx, l.pin)
	if errors.Is(err, store.ErrNoPin) { // it has expired: the next attempt has another one
		l.pin = ""
	}
	if err != nil {
		return err
	}
	k := &manifest.Kept{Why: "load " + l.ID, Files: make([]manifest.File, len(l.Files))}
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for i, f := range l.Files {
		g.Go(func() (err error) {
			var u store.Uploaded
			k.Files[i], u, err = w.Content(groupCtx, fmt.Sprintf("%06d.sst", i+1), f.XXH64, f.Bytes, func() (io.ReadCloser, error) {
				return a.opts.File(groupCtx, t.id, l.partition, l.ID, f)
			}, a.opts.Loads.Rest)
			stored.Add(u.NewObjects)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if err := s.Keep(ctx, l.pin, l.kept(t.id), k); err != nil {
		return err
	}
	a.opts.Logger.Info("archived the files of a bulk load", "load", l.ID, "table", t.id, "partition", l.partition, "files", len(k.Files), "bytes", l.bytes())
	return s.DropPin(ctx, l.pin)
}

// unpin ends the pin of a load's files, if there is one.
func (a *Archive) unpin(ctx context.Context, s *store.Store, l *loadedAt) error {
	if l.pin == "" {
		return nil
	}
	err := s.Unpin(ctx, l.pin)
	if err == nil {
		l.pin = ""
	}
	return err
}

// load takes a bulk load in as a replica does: of each row the later one stays. What was written since the load had started has a larger timetag than its
// rows, what is older a smaller one.
func (r *replayer) load(ctx context.Context, s *store.Store, table int32, l *loadedAt) error {
	if len(l.Files) == 0 {
		return nil
	}
	k, err := s.Kept(ctx, l.kept(table))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s/%s/%s is missing, so the rows of load %s cannot be restored", ErrDamaged, s, store.KeptFolder, l.kept(table), l.ID)
	}
	if err != nil {
		return err
	}
	if !slices.EqualFunc(k.Files, l.Files, func(f manifest.File, want stream.LoadedFile) bool {
		return f.XXH64 == want.XXH64 && f.Bytes == want.Bytes
	}) {
		return fmt.Errorf("%w: %s/%s/%s lists different files than load %s", ErrDamaged, s, store.KeptFolder, l.kept(table), l.ID)
	}
	if err := r.changes.ingest(r.eng, r.fs, r.table); err != nil {
		return err
	}
	for i := range k.Files {
		if err := r.loadFile(ctx, s, &k.Files[i], l.Timetag); err != nil {
			if errors.Is(asDamage(err), ErrDamaged) {
				err = errors.Join(asDamage(err), s.NoteDamaged(ctx, s.Problem(&k.Files[i], err.Error())))
			}
			return fmt.Errorf("load %s: %w", l.ID, err)
		}
	}
	return nil
}

// loadedTableBytes is more than a file of a load has, so only long keys make several tables of one.
const loadedTableBytes = 128 << 20

func (r *replayer) loadFile(ctx context.Context, s *store.Store, f *manifest.File, tag hlc.Timetag) (err error) {
	from := r.table + ".load"
	defer func() { err = errors.Join(err, r.fs.RemoveAll(from), r.fs.RemoveAll(r.table)) }()
	if err := fetchTo(ctx, s, f, r.fs, from); err != nil {
		return err
	}
	return r.loadTable(ctx, from, tag)
}

// loadTable ingests the rows of a local table, except those that were written after the load.
func (r *replayer) loadTable(ctx context.Context, from string, tag hlc.Timetag) error {
	stored, err := r.eng.NewIter(engine.IterOptions{})
	if err != nil {
		return err
	}
	stored.First()
	out := &ingester.Writer{FS: r.fs, Into: r.eng, Path: r.table, TableBytes: loadedTableBytes}
	rows := 0
	err = engine.ReadTable(r.fs, from, func(key []byte, v mutation.Value) error {
		if rows%1024 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if r.keep != nil && !r.keep(key) {
			return nil
		}
		if stored.Find(key) {
			if old, err := stored.Value(); err != nil || old.Timetag > tag {
				return err
			}
		}
		rows++
		if err := stored.Error(); err != nil { // the row may have a newer version
			return err
		}
		return out.Add(key, v)
	})
	if errors.Is(err, engine.ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err := errors.Join(err, stored.Error(), stored.Close()); err != nil {
		return errors.Join(err, out.Discard())
	}
	return out.Finish()
}

func fetchTo(ctx context.Context, s *store.Store, f *manifest.File, to engine.FS, path string) error {
	in, err := s.Object(ctx, f)
	if errors.Is(err, fs.ErrNotExist) { // it is no segment that was merged
		err = fmt.Errorf("%w: object %s is missing", ErrDamaged, f.Object)
	}
	if err != nil {
		return err
	}
	defer in.Close()
	return engine.WriteFile(to, path, in)
}

// underWay has the rows that a backup does not have because they were removed during a load which was under way at its cut: a load must not bring them
// back. The partition has kept them apart.
func (r *replayer) underWay() error {
	return r.eng.OwnRange(load.Touched, func(name string, raw []byte) error {
		v, err := mutation.ParseValue(raw)
		if err != nil {
			return err
		}
		key := []byte(name[len(load.Touched):])
		if _, found, err := r.eng.Timetag(key); err != nil || found || r.keep != nil && !r.keep(key) {
			return err
		}
		r.changes.add(&mutation.Mutation{Op: mutation.OpDelete, Key: key, Timetag: hlc.NewTimetag(v.Timetag.Timestamp(), v.Timetag.Cluster(), true)})
		return nil
	})
}

// Loads are the files that moments between a backup and the next one of its tables need beside it: those of bulk loads, in place of the backup's own.
// store.Verify takes it.
func Loads(ctx context.Context, s *store.Store, m *manifest.Manifest) (*manifest.Manifest, error) {
	p, err := NewPlanner(ctx, s)
	if err != nil {
		return nil, err
	}
	found := *m
	found.Tables = nil
	for i := range m.Tables {
		t := m.Tables[i]
		until, err := p.nextBackup(ctx, BackupOf(m, &t))
		if err != nil {
			return nil, err
		}
		if t.Partitions, err = loadsOf(ctx, s, t.ID, hlc.Timestamp(m.CutMicros), until); err != nil {
			return nil, err
		}
		found.Tables = append(found.Tables, t)
	}
	return &found, nil
}

// loadsOf are the files of a table's loads from between two moments, by partition.
func loadsOf(ctx context.Context, s *store.Store, table int32, from, until hlc.Timestamp) (parts []manifest.Partition, err error) {
	all, err := listKept(ctx, s, table)
	if err != nil {
		return nil, err
	}
	for _, k := range all {
		if k.at < from || k.at > until {
			continue
		}
		kept, err := s.Kept(ctx, k.name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was retired
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, manifest.Partition{Index: k.partition, Files: kept.Files})
	}
	slices.SortStableFunc(parts, func(a, b manifest.Partition) int { return cmp.Compare(a.Index, b.Index) })
	return parts, nil
}

// retireLoads releases the files of the loads that go.
func retireLoads(ctx context.Context, s *store.Store, goes func(keptLoad) bool, dryRun bool) (released int64, err error) {
	all, err := listKept(ctx, s, 0)
	copies, copiesErr := listLoads(ctx, s, layout.KeptCopies)
	if err := errors.Join(err, copiesErr); err != nil {
		return 0, err
	}
	done := map[string]bool{}
	for _, k := range slices.Concat(all, copies) {
		if !goes(k) || done[k.name] {
			continue
		}
		done[k.name] = true
		released++
		if !dryRun {
			if err := s.Release(ctx, k.name); err != nil {
				return released, err
			}
		}
	}
	return released, nil
}
