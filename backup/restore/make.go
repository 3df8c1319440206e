package restore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/pacer"
	"github.com/pegasuskv/pegasus/internal/disk/divide"
)

// tableBytes is about the size of the files that are made: what is repeated after a crash. Tests make smaller ones.
var tableBytes = uint64(64 << 20)

// Open opens the folder of remote files at an address. The caller closes it.
type Open func(ctx context.Context, url string) (blob.Store, error)

// Make returns the load.Maker of restores. key is that of encrypted backups, nil for none.
func Make(open Open, key *store.Key, logger *slog.Logger) load.Maker {
	return PacedMake(open, key, nil, logger)
}

// PacedMake is Make within a share of the CPU, nil for no bound.
func PacedMake(open Open, key *store.Key, share *pace.Share, logger *slog.Logger) load.Maker {
	var cache metadataCache
	return func(ctx context.Context, s load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
		shared, release := cache.acquire(&o)
		defer release()
		m := &maker{stage: s, order: &o, tell: progress, logger: logger, shared: shared, share: share}
		files, err := m.makeFiles(ctx, open, key)
		if hopeless(err) {
			err = fmt.Errorf("%w: %w", load.ErrRefused, err)
		}
		return files, err
	}
}

// hopeless says whether it is no use to try again: something is damaged or missing.
func hopeless(err error) bool {
	for _, is := range []error{store.ErrDamaged, manifest.ErrInvalid, store.ErrNoBackup, store.ErrNoKey, blob.ErrCorrupt, archive.ErrDamaged, archive.ErrForked, archive.ErrOutside} {
		if errors.Is(err, is) {
			return true
		}
	}
	_, gap := errors.AsType[*archive.GapError](err)
	_, ambiguous := errors.AsType[*archive.AmbiguousError](err)
	return gap || ambiguous
}

// maker makes the files of one partition, and of its siblings.
type maker struct {
	stage load.Stage
	order *load.Order
	want  order
	table int32            // its id in the backup
	log   *archive.History // nil: the rows are as they are in the backup
	at    uint32           // when rows have to be live, since keys.EpochUnixSeconds; 0 = at the cut

	derived bool // see order.derived

	logger *slog.Logger
	shared *metadata
	share  *pace.Share

	parts divide.Parts // that are not done; the first is that of the order
	notes []*notes     // of each part
	fs    engine.FS
	dir   string
	total int64 // bytes to fetch, and as many to write
	tell  func(completed, total int64)

	mu   sync.Mutex // guards done
	done int64
}

func (m *maker) makeFiles(ctx context.Context, open Open, key *store.Key) (_ load.Files, err error) {
	o := m.order
	if err := json.Unmarshal(o.Spec, &m.want); err != nil {
		return load.Files{}, fmt.Errorf("%w: spec of a restore: %w", load.ErrRefused, err)
	}
	for stage, order := range divide.Orders(m.stage, *o) {
		switch n, err := readNotes(stage, o.Load); {
		case err != nil || n.Done && len(m.parts) == 0:
			return n.Made, err
		case !n.Done:
			m.parts, m.notes = append(m.parts, divide.Part{Stage: stage, Order: order, Last: bytes.Clone(n.Last)}), append(m.notes, n)
		}
	}
	if m.fs, m.dir, err = m.stage.Scratch(o.Load); err != nil {
		return load.Files{}, err
	}
	files, err := open(ctx, m.want.From)
	if err != nil {
		return load.Files{}, err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	from, err := store.Open(ctx, files)
	if err != nil {
		return load.Files{}, err
	}
	from = from.WithKey(key)
	t, err := m.shared.table(ctx, from, &m.want)
	if err != nil {
		return load.Files{}, err
	}
	m.table, m.derived = t.ID, m.want.derived(t)
	sources := t.Sources(o.Partition.Index, o.Partitions)
	if m.want.At != 0 {
		m.at = seconds(t, &m.want.Moment)
		if m.log, err = m.shared.indexes.Find(ctx, from, t.ID, sources, m.want.Moment); err != nil {
			return load.Files{}, err
		}
		m.total += m.log.Bytes()
	}
	made, err := m.make(ctx, from, sources)
	if err != nil {
		return load.Files{}, err
	}
	return made, m.fs.RemoveAll(m.dir) // the load keeps what it needs: the disk is for that now
}

func (m *maker) make(ctx context.Context, from *store.Store, sources []*manifest.Partition) (made load.Files, err error) {
	for _, p := range sources {
		for _, f := range p.Files {
			m.total += 2 * f.Bytes
		}
	}
	m.progress(0) // before any download: the node may wait here for disk space
	var open []*rows.Partition
	defer func() {
		for _, p := range open {
			err = errors.Join(err, p.Close())
		}
	}()
	for _, p := range sources {
		one, err := m.source(ctx, from, p)
		if err != nil {
			return made, err
		}
		open = append(open, one)
	}
	if m.at == 0 && len(sources) > 0 {
		m.at = sources[0].Digest.AtSeconds
	}
	return m.write(ctx, open, m.at)
}

// source fetches a partition of the backup, and brings it to the moment that is wanted.
func (m *maker) source(ctx context.Context, from *store.Store, p *manifest.Partition) (*rows.Partition, error) {
	dir, err := m.fetch(ctx, from, p)
	if errors.Is(err, store.ErrDamaged) || errors.Is(err, blob.ErrCorrupt) {
		return nil, fmt.Errorf("%w: %w", errBase, err)
	} else if err != nil {
		return nil, err
	}
	one, err := rows.OpenIn(m.fs, dir)
	if disk := (*fs.PathError)(nil); err != nil && !errors.As(err, &disk) { // its files have the right content, and are no database
		err = fmt.Errorf("%w: %w", store.ErrDamaged, err)
	}
	if err != nil {
		return nil, m.noteRows(ctx, from, fmt.Errorf("open partition %d of the backup: %w", p.Index, err))
	}
	if !m.derived {
		return one, nil
	}
	// The digest of the whole table will not do in the end.
	if err := m.checkSource(ctx, one, p); err != nil {
		return nil, errors.Join(m.noteRows(ctx, from, err), one.Close())
	}
	if m.log == nil {
		return one, nil
	}
	if err := one.Close(); err != nil {
		return nil, err
	}
	then := dir + ".then"
	bytes := int64(0)
	began := time.Now()
	if err := m.log.Replay(ctx, m.fs, dir, then, p.Index, archive.ReplayOptions{Keep: m.needed, Progress: func(n int64) {
		bytes += n
		m.progress(n)
	}}); err != nil {
		return nil, err
	}
	m.logger.Info("log replayed", "load", m.order.Load, "partition", m.order.Partition.String(), "source", p.Index, "bytes", bytes, "took", time.Since(began))
	return rows.OpenIn(m.fs, then)
}

// errBase marks damage in the backup, which an older one may not have.
var errBase = errcode.New(errcode.BaseDamaged, "the base backup cannot be used")

// noteRows records that the backup's rows are damaged, if err says so.
func (m *maker) noteRows(ctx context.Context, from *store.Store, err error) error {
	if !errors.Is(err, store.ErrDamaged) {
		return err
	}
	if noteErr := from.NoteFinding(ctx, store.ManifestFinding(m.want.Backup, m.table), err.Error()); noteErr != nil {
		m.logger.Warn("could not record a damaged backup in its folder", "backup", m.want.Backup, "error", noteErr)
	}
	return fmt.Errorf("%w: %w", errBase, err)
}

func (m *maker) checkSource(ctx context.Context, open *rows.Partition, p *manifest.Partition) error {
	if p.Digest.Unknown { // the hashes of its files are all that the backup has
		return nil
	}
	d, err := open.PacedDigest(ctx, p.Digest.AtSeconds, m.share)
	if err == nil && d != p.Digest {
		err = fmt.Errorf("%w: the rows of partition %d have the digest %s, the manifest says %s", store.ErrDamaged, p.Index, d.Full, p.Digest.Full)
	}
	return err
}

// fetch brings the files of a partition into the scratch directory. What an earlier run has left is taken if it is whole: nothing is synced here, so
// a crash may have taken any part of it.
func (m *maker) fetch(ctx context.Context, from *store.Store, p *manifest.Partition) (dir string, err error) {
	dir = m.fs.PathJoin(m.dir, strconv.Itoa(int(p.Index)))
	if err := m.fs.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchesAtOnce)
	if m.share.Bounded() {
		g.SetLimit(1)
	}
	for i := range p.Files {
		g.Go(func() error {
			f := &p.Files[i]
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if path := m.fs.PathJoin(dir, f.Name); !m.whole(f, path) {
				if err := m.fetchFile(ctx, from, f, path); err != nil {
					return fmt.Errorf("fetch %s of partition %d: %w", f.Name, p.Index, err)
				}
			}
			m.progress(f.Bytes)
			return nil
		})
	}
	return dir, g.Wait()
}

// fetchesAtOnce hides the latency of an object store, where one stream is much slower than the network.
const fetchesAtOnce = 4

func (m *maker) progress(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done = min(m.done+bytes, m.total)
	m.tell(m.done, m.total)
}

// whole says whether a file is there, as the manifest has it.
func (m *maker) whole(f *manifest.File, path string) bool {
	in, err := m.fs.Open(path)
	if err != nil {
		return false
	}
	defer in.Close()
	return f.Object != "" && f.PackBytes == 0 && store.CheckContent(f, in) == nil
}

// fetchFile notes damage for later backups.
func (m *maker) fetchFile(ctx context.Context, from *store.Store, f *manifest.File, path string) (err error) {
	defer func() {
		if errors.Is(err, store.ErrDamaged) || errors.Is(err, blob.ErrCorrupt) {
			if noteErr := from.NoteDamaged(ctx, from.Problem(f, err.Error())); noteErr != nil {
				m.logger.Warn("could not record a damaged file in the backup folder", "object", f.Object, "error", noteErr)
			}
		}
	}()
	in, err := from.Object(ctx, f)
	if err != nil {
		return err
	}
	defer in.Close()
	if m.share.Bounded() { // clients would feel it when the kernel writes many files at once
		return engine.WriteFileSmooth(m.fs, path, in)
	}
	return engine.WriteFile(m.fs, path, in)
}

// notes are what a maker that goes on after a crash needs to know.
type notes struct {
	Made load.Files `json:"made"`
	Last []byte     `json:"last"` // key of the last row that is in a file
	Done bool       `json:"done"`
}

// write writes the rows of the sources that belong into the new partitions, in files that do not overlap.
func (m *maker) write(ctx context.Context, sources []*rows.Partition, at uint32) (load.Files, error) {
	r := rows.Range{AtSeconds: at}
	if last := m.parts.Last(); last != nil {
		r.Lower = append(bytes.Clone(last), 0)
	}
	c := rows.Merge(ctx, sources, r)
	defer c.Close()
	for part := m.next(c); part >= 0 && ctx.Err() == nil; {
		var err error
		if part, err = m.files(ctx, c, part); err != nil {
			return load.Files{}, err
		}
	}
	if err := errors.Join(c.Err(), context.Cause(ctx)); err != nil {
		return load.Files{}, err
	}
	for i, n := range slices.Backward(m.notes) { // once the first is done, no pass serves its siblings
		n.Done = true
		if err := m.save(i); err != nil {
			return load.Files{}, err
		}
	}
	return m.notes[0].Made, nil
}

// readNotes finds out how far an earlier run has come. Where one of its files is gone all begins anew.
func readNotes(s load.Stage, id string) (*notes, error) {
	n := new(notes)
	raw, err := s.Notes(id)
	if err != nil || len(raw) == 0 {
		return n, err
	}
	if err := json.Unmarshal(raw, n); err != nil {
		return n, fmt.Errorf("notes of load %s: %w", id, err)
	}
	missing, err := s.Missing(id, n.Made.Files)
	if len(missing) > 0 {
		n = new(notes)
	}
	return n, err
}

func (m *maker) save(part int) error {
	raw, err := json.Marshal(m.notes[part])
	if err != nil {
		return err
	}
	return m.parts[part].Stage.SaveNotes(m.order.Load, raw)
}

// next moves to the next row that a part needs, and returns the position of that part; -1 at the end.
func (m *maker) next(c *rows.Cursor) int {
	for c.Next() {
		key := c.Row().Key
		if part := m.parts.Find(key); part >= 0 && m.wanted(key) {
			return part
		}
	}
	return -1
}

func (m *maker) needed(key []byte) bool { return m.parts.Find(key) >= 0 && m.wanted(key) }

func (m *maker) wanted(key []byte) bool {
	if len(m.want.HashPrefix) == 0 {
		return true
	}
	hashKey, _, err := keys.Split(key)
	return err == nil && bytes.HasPrefix(hashKey, m.want.HashPrefix)
}

// files writes up to one file of each part, from the current row on, which is for the given part. It returns the
// part of the next row.
func (m *maker) files(ctx context.Context, c *rows.Cursor, part int) (int, error) {
	hashers := make([]*digest.Hasher, len(m.parts))
	for i := range hashers {
		hashers[i] = digest.NewHasher(digest.Options{Stored: true, Content: m.want.Timetag != 0})
	}
	pass, held := newPacer(m.share), 0
	staged, err := m.parts.Stage(tableBytes, func(files *divide.Files) error {
		for ; part >= 0 && !files.Full(); part = m.next(c) {
			row, n := c.Row(), m.notes[part]
			row.Value.Timetag = cmp.Or(m.want.Timetag, row.Value.Timetag)
			if err := files.Add(part, row.Key, row.Value); err != nil {
				return err
			}
			if m.derived {
				if err := hashers[part].Add(row.Key, row.Value); err != nil {
					return err
				}
			}
			n.Made.Rows++
			n.Made.MaxTimetag = max(n.Made.MaxTimetag, row.Value.Timetag)
			n.Last = append(n.Last[:0], row.Key...)
			held += len(row.Key) + len(row.Value.Data)
			if err := pass.Did(ctx, rowBytes+len(row.Key)+len(row.Value.Data)); err != nil {
				return err
			}
		}
		return c.Err()
	})
	if err != nil {
		return 0, err
	}
	m.progress(int64(held))
	for i, f := range staged {
		made := &m.notes[i].Made
		before, err := sumOf(made.Sum)
		if err != nil {
			return 0, err
		}
		made.Files = append(made.Files, f)
		if m.derived {
			made.Sum = before.Add(hashers[i].Digest().Sum).String()
		}
		if err := m.save(i); err != nil {
			return 0, err
		}
	}
	return part, nil
}

// pieceBytes of rows are processed between two rests. A row counts rowBytes more than its size.
const pieceBytes, rowBytes = 128 << 10, 256

// newPacer keeps one pass over rows within a share of the CPU.
func newPacer(share *pace.Share) *pacer.Pacer {
	return pacer.New(pieceBytes, func(ctx context.Context, _ int, took time.Duration) error { return share.RestWork(ctx, took) })
}
