package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// adoptAfter is the age at which any node separates the shared files of another, which is then presumably gone.
const adoptAfter = time.Hour

// separator replaces shared files by one segment for each of their tables (A11). It keeps no state: a record in
// the folder names the files and their segments, and a later pass of any node removes what the record names.
type separator struct {
	store  *store.Store
	wanted func(file named) bool
	grace  time.Duration // for which replaced files are kept
	// lock is that of the segments, given that of their shared file.
	lock func(store.LockPeriod) store.LockPeriod
}

func (p *separator) run(ctx context.Context, now time.Time) (done Merged, failed error) {
	files, err := listFolder(ctx, p.store, sharedFolder)
	if err != nil {
		return done, err
	}
	findings, err := p.store.Findings(ctx, sharedFolder)
	if err != nil {
		return done, err
	}
	skip := map[string]bool{}
	for _, f := range findings { // the file stays as it is, with its finding
		skip[f.File] = true
	}
	folders := map[string]bool{}
	for _, n := range only(files, p.wanted) {
		folders[path.Dir(n.name)] = true
	}
	files = only(files, func(n named) bool { return p.wanted(n) || n.merged && folders[path.Dir(n.name)] }) // a record is younger than its files
	for _, record := range only(files, func(n named) bool { return n.merged }) {
		replaced, err := p.complete(ctx, record, now, &done)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // else another node has completed it
			return done, err
		}
		for _, name := range replaced {
			skip[name] = true
		}
	}
	for _, batch := range batchesOf(only(files, func(n named) bool { return !n.merged && !skip[n.name] })) {
		failed = cmp.Or(failed, p.separate(ctx, batch))
		if ctx.Err() != nil {
			return done, context.Cause(ctx)
		}
	}
	return done, failed
}

// batchesOf groups files of one node and day, of about mergedBytes together.
func batchesOf(files []named) (batches [][]named) {
	slices.SortFunc(files, func(a, b named) int { return cmp.Compare(a.name, b.name) })
	bytes, from := int64(0), 0
	for i, file := range files {
		bytes += file.bytes
		if bytes >= mergedBytes || i+1 == len(files) || path.Dir(files[i+1].name) != path.Dir(file.name) {
			batches = append(batches, files[from:i+1])
			bytes, from = 0, i+1
		}
	}
	return batches
}

// separate writes the segments of a batch, and then their record. A file that cannot be read is left out.
func (p *separator) separate(ctx context.Context, batch []named) error {
	files, errs := make([]wholeShared, len(batch)), make([]error, len(batch))
	var g errgroup.Group
	g.SetLimit(readAtOnce)
	for i := range batch {
		g.Go(func() error { files[i], errs[i] = p.read(ctx, batch[i]); return nil })
	}
	_ = g.Wait()
	record := directory{Format: sharedFormat}
	sources, locks := map[int32][]wholeSegment{}, map[int32]store.LockPeriod{}
	from, to := batch[0].from, batch[0].to
	for i, file := range files {
		if errs[i] != nil {
			continue
		}
		lock := p.lock(file.Lock)
		for _, m := range file.members {
			sources[m.Table], locks[m.Table] = append(sources[m.Table], m), max(locks[m.Table], lock)
		}
		record.Replaces, record.Lock = append(record.Replaces, path.Base(batch[i].name)), max(record.Lock, lock)
		from, to = min(from, batch[i].from), max(to, batch[i].to)
	}
	if len(record.Replaces) == 0 {
		return cmp.Or(errs...)
	}
	if err := new(store.Recognizer).Check(ctx, p.store); err != nil {
		return err
	}
	for _, table := range slices.Sorted(maps.Keys(sources)) {
		data, segment, err := joinSegments(p.store, table, batch[0].node, sources[table])
		if err == nil && data == nil {
			continue
		} else if err == nil {
			err = layout.Create(lockingFor(ctx, locks[table]), p.store.Files(), segment.name, data.content())
		}
		if err != nil { // in a full folder, each pass would leave more copies
			return errors.Join(err, p.remove(ctx, record.Into))
		}
		record.Into = append(record.Into, segment.name)
	}
	content := encoded{[]byte(sharedMagic), record.encode()}.content()
	err := layout.Create(lockingFor(ctx, record.Lock), p.store.Files(), sharedName(batch[0].node, 0, from, to), content)
	return cmp.Or(err, cmp.Or(errs...))
}

// read returns a file whose runs can all be decrypted. It records damage.
func (p *separator) read(ctx context.Context, file named) (wholeShared, error) {
	w, err := readShared(ctx, p.store, file)
	for i := 0; err == nil && i < len(w.members); i++ {
		err = w.members[i].decode(p.store)
	}
	if err = asDamage(err); errors.Is(err, ErrDamaged) {
		return w, errors.Join(err, p.noteDamage(ctx, file))
	}
	return w, err
}

// noteDamage records the findings of each table, as a verification would.
func (p *separator) noteDamage(ctx context.Context, file named) error {
	members, err := expand(ctx, p.store, nil, []named{file})
	v := &logVerifier{store: p.store, read: map[string]bool{}}
	for _, m := range members {
		if _, err := v.check(ctx, m); err != nil {
			return err
		}
	}
	return cmp.Or(err, v.Unrecorded)
}

// complete returns the files that a record replaces. After the grace period it removes them, if their segments are
// intact. Otherwise it removes only the record, and the files are separated again.
func (p *separator) complete(ctx context.Context, record named, now time.Time, done *Merged) (replaced []string, _ error) {
	d, err := readDirectory(ctx, p.store, record)
	if err == nil {
		for _, name := range d.Replaces {
			replaced = append(replaced, path.Join(path.Dir(record.name), path.Base(name)))
		}
		if now.Sub(record.modified) < p.grace {
			return replaced, nil
		}
		err = p.readBack(ctx, d.Into, record.modified)
	}
	if errors.Is(err, ErrDamaged) {
		return nil, p.remove(ctx, []string{record.name})
	} else if err != nil {
		return replaced, err
	}
	if err := p.remove(ctx, replaced); err != nil {
		return replaced, err
	}
	done.Segments, done.Into = done.Segments+len(replaced), done.Into+len(d.Into)
	return replaced, p.remove(ctx, []string{record.name})
}

// readBack returns ErrDamaged unless each segment is intact, or is within a merged one that is.
func (p *separator) readBack(ctx context.Context, names []string, recorded time.Time) error {
	for _, name := range names {
		segment, err := parseName(name, 0)
		if err != nil || segment.shared {
			return fmt.Errorf("%w: %s is not a segment", ErrDamaged, name)
		}
		if segment, err = p.current(ctx, segment, recorded); err == nil {
			_, err = readWhole(ctx, p.store, segment)
		}
		if err = asDamage(err); errors.Is(err, ErrDamaged) && segment.name == name { // readers must use the shared files
			return cmp.Or(p.remove(ctx, []string{name}), err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// current returns a segment with its size. If a merge has replaced the segment, it returns the merged one.
func (p *separator) current(ctx context.Context, segment named, recorded time.Time) (named, error) {
	info, err := p.store.Files().Stat(ctx, segment.name)
	segment.bytes = info.Bytes
	if !errors.Is(err, fs.ErrNotExist) {
		return segment, err
	}
	others, err := listFolder(ctx, p.store, path.Dir(segment.name))
	if err != nil {
		return segment, err
	}
	for _, n := range others {
		if n.merged && n.from <= segment.from && segment.to <= n.to && !n.modified.Before(recorded) {
			return n, nil
		}
	}
	return segment, fmt.Errorf("%w: %s is gone", ErrDamaged, segment.name)
}

func (p *separator) remove(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := p.store.Files().Remove(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func lockingFor(ctx context.Context, period store.LockPeriod) context.Context {
	return blob.WithLock(ctx, period.Until(time.Now()))
}
