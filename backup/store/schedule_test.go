package store_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The test of C2. Several jobs create, remove, sweep, copy and restore in two folders at once. Each call to the remote files waits until the
// schedule, drawn from a seed, lets it go on; at any of them a job may die, before or after the call took effect. Whenever an object is removed
// or a manifest appears, everything that a listed backup or a running restore needs must be there.

// remote is a folder in memory, and what must hold in it.
type remote struct {
	name    string
	mu      sync.Mutex
	files   map[string]remoteFile
	backups map[string]*manifest.Manifest // by name of the file
	relied  map[*job]*manifest.Manifest   // by restores that run
	broken  error                         // the first promise that was broken

	hidePins, hideMarks bool // planted faults
}

type remoteFile struct {
	data     []byte
	modified time.Time
}

func newRemote(name string) *remote {
	return &remote{name: name, files: map[string]remoteFile{}, backups: map[string]*manifest.Manifest{}, relied: map[*job]*manifest.Manifest{}}
}

// check is called with mu held, after every change that could break something.
func (r *remote) check(what string) {
	if r.broken != nil {
		return
	}
	needs := func(who string, m *manifest.Manifest) {
		for f := range m.Files {
			if f.Object == "" {
				continue
			}
			if there, ok := r.files["objects/"+f.Object]; !ok || int64(len(there.data)) != f.Bytes {
				r.broken = fmt.Errorf("%s: after %s, %s lacks %s", r.name, what, who, f.Object)
			}
		}
	}
	for name, m := range r.backups {
		if !strings.HasPrefix(name, layout.KeptCopies) { // a copy may outlive a Release, and then promises nothing
			needs(name, m)
		}
	}
	for job, m := range r.relied {
		needs(job.name, m)
	}
}

// job is one process: its calls wait for the schedule.
type job struct {
	name string
	n    int // of the job: time stands still for many of them, and backups are named by theirs
	s    *schedule
	dead bool
}

type verdict int

const (
	goOn verdict = iota
	dieBefore
	dieAfter
)

type parked struct {
	job *job
	ask chan verdict
}

type schedule struct {
	rnd     *rand.Rand
	mu      sync.Mutex
	parked  []parked
	running int
	jobs    int
	log     []string
}

var errDead = errors.New("the process is dead")

// call waits for its turn and does fn.
func (j *job) call(ctx context.Context, what string, fn func() error) error {
	if j.dead {
		return errDead
	}
	ask := make(chan verdict)
	j.s.mu.Lock()
	j.s.parked = append(j.s.parked, parked{j, ask})
	j.s.mu.Unlock()
	var v verdict
	select {
	case v = <-ask:
	case <-ctx.Done():
		j.s.mu.Lock()
		defer j.s.mu.Unlock()
		j.s.parked = slices.DeleteFunc(j.s.parked, func(p parked) bool { return p.ask == ask })
		return context.Cause(ctx)
	}
	if v == dieBefore {
		j.dead = true
		return errDead
	}
	err := fn()
	j.s.log = append(j.s.log, fmt.Sprintf("%s: %s: %v", j.name, what, err))
	if v == dieAfter {
		j.dead = true
		return errDead
	}
	return err
}

// view is the folder as one job sees it.
type view struct {
	*remote
	job *job
}

func (v view) String() string { return v.name }
func (v view) Close() error   { return nil }

func (v view) Create(ctx context.Context, name string, content blob.Content) (info blob.Info, err error) {
	from, err := content()
	if err != nil {
		return info, err
	}
	defer from.Close()
	data, err := io.ReadAll(from)
	if err != nil {
		return info, err
	}
	err = v.job.call(ctx, "create "+name, func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		if _, ok := v.files[name]; ok {
			return fs.ErrExist
		}
		v.files[name] = remoteFile{data, time.Now()}
		info = blob.Info{Name: name, Bytes: int64(len(data)), Modified: time.Now()}
		if strings.HasPrefix(name, "backups/") {
			m := new(manifest.Manifest)
			if err := manifest.Decode(name, data, m); err != nil {
				return err
			}
			v.backups[name] = m
			v.check("create of " + name)
		}
		if strings.HasPrefix(name, store.KeptFolder) {
			k := new(manifest.Kept)
			if err := manifest.Decode(name, data, k); err != nil {
				return err
			}
			v.backups[name] = &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{{Files: k.Files}}}}}
			v.check("create of " + name)
		}
		return nil
	})
	return info, err
}

func (v view) Stat(ctx context.Context, name string) (info blob.Info, err error) {
	err = v.job.call(ctx, "stat "+name, func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		f, ok := v.files[name]
		if !ok {
			return fs.ErrNotExist
		}
		info = blob.Info{Name: name, Bytes: int64(len(f.data)), Modified: f.modified}
		return nil
	})
	return info, err
}

func (v view) Open(ctx context.Context, name string, offset, length int64) (r io.ReadCloser, err error) {
	err = v.job.call(ctx, "open "+name, func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		f, ok := v.files[name]
		if !ok {
			return fs.ErrNotExist
		}
		end, err := blob.CheckRange(offset, length, int64(len(f.data)))
		if err != nil {
			return err
		}
		r = io.NopCloser(bytes.NewReader(f.data[offset:end]))
		return nil
	})
	return r, err
}

func (v view) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		var found []blob.Info
		err := v.job.call(ctx, "list "+folder, func() error {
			v.mu.Lock()
			defer v.mu.Unlock()
			if v.hidePins && folder == "pins" || v.hideMarks && folder == "marks" && strings.HasPrefix(v.job.name, "create") {
				return nil
			}
			for _, name := range slices.Sorted(maps.Keys(v.files)) {
				if strings.HasPrefix(name, folder+"/") {
					found = append(found, blob.Info{Name: name, Bytes: int64(len(v.files[name].data)), Modified: v.files[name].modified})
				}
			}
			return nil
		})
		if err != nil {
			yield(blob.Info{}, err)
			return
		}
		for _, info := range found {
			if !yield(info, nil) {
				return
			}
		}
	}
}

func (v view) Remove(ctx context.Context, name string) error {
	return v.job.call(ctx, "remove "+name, func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		if _, ok := v.files[name]; !ok {
			return fs.ErrNotExist
		}
		delete(v.files, name)
		delete(v.backups, name)
		if strings.HasPrefix(name, "objects/") {
			v.check("removal of " + name)
		}
		return nil
	})
}

// checkpoints are directories that look like RocksDB's, over a few tables that they share.
func checkpoints(t *testing.T) []string {
	base, rnd := t.TempDir(), rand.New(rand.NewPCG(1, 1))
	var tables []string
	for i := range 6 {
		path := filepath.Join(base, fmt.Sprintf("%06d.sst", i))
		must(t, os.WriteFile(path, bytes.Repeat([]byte{byte(i)}, manifest.InlineBytes+1), 0o644))
		tables = append(tables, path)
	}
	var dirs []string
	for i := range 8 {
		dir := filepath.Join(base, fmt.Sprint("checkpoint", i))
		must(t, os.Mkdir(dir, 0o755))
		must(t, os.WriteFile(filepath.Join(dir, "CURRENT"), []byte("MANIFEST-1"), 0o644))
		must(t, os.WriteFile(filepath.Join(dir, "MANIFEST-1"), []byte{byte(i)}, 0o644))
		for _, j := range rnd.Perm(len(tables))[:1+rnd.IntN(3)] {
			must(t, os.Link(tables[j], filepath.Join(dir, filepath.Base(tables[j]))))
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

// world is two folders and the jobs on them.
type world struct {
	schedule
	remotes []*remote
	dirs    []string
	hashes  *store.Hashes
}

var oneAtATime = 1

func (w *world) open(ctx context.Context, r *remote, j *job) (*store.Store, error) {
	return store.Create(ctx, view{r, j}, backuptest.Owner)
}

func (w *world) create(ctx context.Context, j *job, r *remote, dir string) error {
	s, err := w.open(ctx, r, j)
	if err != nil {
		return err
	}
	now := time.Now().Add(time.Duration(j.n) * time.Microsecond)
	id := manifest.NewID(now.UnixMicro())
	if err := s.Pin(ctx, j.name, "test"); err != nil {
		return err
	}
	writer, err := s.Writer(ctx, j.name)
	if err != nil {
		return err
	}
	files, _, err := writer.Upload(ctx, dir, store.UploadOptions{AtOnce: oneAtATime, Hashes: w.hashes})
	if err != nil {
		return err
	}
	m := &manifest.Manifest{Format: manifest.Format, ID: id, Cluster: backuptest.Owner, CutMicros: now.UnixMicro(), Tables: []manifest.Table{{
		ID: 1, Name: "t", PartitionCount: 1, ReplicaCount: 1, Partitions: []manifest.Partition{{Files: files}},
	}}}
	return errors.Join(s.Commit(ctx, j.name, m), s.Unpin(ctx, j.name))
}

// keep has files stay without a backup, as a log archive does; or releases them.
func (w *world) keep(ctx context.Context, j *job, r *remote, pick uint64) error {
	s, err := w.open(ctx, r, j)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("archive/1/20260101T000000.000000Z-p0-e0-i%d.json", pick%3) // listings hide other names
	if _, err := s.Kept(ctx, name); err == nil {
		return s.Release(ctx, name)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, store.PinFor) // what is stored later becomes an orphan
	defer cancel()
	if err := s.Pin(ctx, j.name, "test"); err != nil {
		return err
	}
	writer, err := s.Writer(ctx, j.name)
	if err != nil {
		return err
	}
	data := bytes.Repeat([]byte{byte(pick / 3 % 6)}, manifest.InlineBytes+1) // that of a table in the checkpoints
	f, _, err := writer.Content(ctx, "000001.sst", fmt.Sprintf("%016x", xxhash.Sum64(data)), int64(len(data)), blob.Bytes(data), nil)
	if err != nil {
		return err
	}
	return errors.Join(s.Keep(ctx, j.name, name, &manifest.Kept{Files: []manifest.File{f}}), s.Unpin(ctx, j.name))
}

// again makes a backup out of the files of another one, as of a table that has not changed.
func (w *world) again(ctx context.Context, j *job, r *remote, pick uint64) error {
	s, id, err := w.pick(ctx, j, r, pick)
	if err != nil || id == "" {
		return err
	}
	if err := s.Pin(ctx, j.name, "test"); err != nil {
		return err
	}
	m, err := s.Rely(ctx, j.name+"-from", "test", id)
	if err != nil {
		return errors.Join(err, s.Unpin(ctx, j.name))
	}
	now := time.Now().Add(time.Duration(j.n) * time.Microsecond)
	m.ID, m.CutMicros = manifest.NewID(now.UnixMicro()), now.UnixMicro()
	return errors.Join(s.Commit(ctx, j.name, m), s.Unpin(ctx, j.name+"-from"), s.Unpin(ctx, j.name))
}

func (w *world) restore(ctx context.Context, j *job, r *remote, pick uint64) error {
	s, id, err := w.pick(ctx, j, r, pick)
	if err != nil || id == "" {
		return err
	}
	m, err := s.Rely(ctx, j.name, "test", id)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.relied[j] = m
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		delete(r.relied, j)
		r.mu.Unlock()
	}()
	for f := range m.Files {
		from, err := s.Object(ctx, f)
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, from); err != nil {
			return err
		}
	}
	r.mu.Lock()
	delete(r.relied, j)
	r.mu.Unlock()
	return s.Unpin(ctx, j.name)
}

func (w *world) pick(ctx context.Context, j *job, r *remote, pick uint64) (*store.Store, manifest.ID, error) {
	s, err := w.open(ctx, r, j)
	if err != nil {
		return nil, "", err
	}
	ids, err := s.Backups(ctx)
	if err != nil || len(ids) == 0 {
		return s, "", err
	}
	return s, ids[pick%uint64(len(ids))], nil
}

// start starts a random job.
func (w *world) start(ctx context.Context) {
	i := w.rnd.IntN(len(w.remotes))
	r, other, pick := w.remotes[i], w.remotes[1-i], w.rnd.Uint64()
	kinds := []string{"create", "create", "create", "rm", "rm", "gc", "gc", "copy", "restore", "again", "keep", "keep"}
	kind := kinds[w.rnd.IntN(len(kinds))]
	w.jobs++
	j := &job{name: kind + strconv.Itoa(w.jobs), n: w.jobs, s: &w.schedule}
	w.running++
	go func() {
		err := w.run(ctx, j, kind, r, other, pick)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.running--
		w.log = append(w.log, fmt.Sprintf("%s ends: %v", j.name, err))
		allowed := []error{errDead, store.ErrNoBackup, store.ErrPinned, store.ErrNoPin, context.DeadlineExceeded}
		if err != nil && r.broken == nil && !slices.ContainsFunc(allowed, func(e error) bool { return errors.Is(err, e) }) {
			r.broken = fmt.Errorf("%s: %w", j.name, err)
		}
	}()
}

func (w *world) run(ctx context.Context, j *job, kind string, r, other *remote, pick uint64) error {
	switch kind {
	case "create":
		return w.create(ctx, j, r, w.dirs[pick%uint64(len(w.dirs))])
	case "restore":
		return w.restore(ctx, j, r, pick)
	case "again":
		return w.again(ctx, j, r, pick)
	case "keep":
		return w.keep(ctx, j, r, pick)
	}
	s, id, err := w.pick(ctx, j, r, pick)
	if err != nil || id == "" && kind != "gc" {
		return err
	}
	switch kind {
	case "rm":
		return s.Remove(ctx, id)
	case "copy":
		to, err := w.open(ctx, other, j)
		if err != nil {
			return err
		}
		_, err = store.Copy(ctx, s, id, to, store.UploadOptions{AtOnce: oneAtATime})
		return err
	}
	_, err = s.Sweep(ctx, pick%4 == 0)
	return err
}

// step lets one call go on.
func (w *world) step() {
	w.mu.Lock()
	i := w.rnd.IntN(len(w.parked))
	if w.rnd.IntN(10) > 0 { // the last job continues, so that others stall for many calls
		i = len(w.parked) - 1
	}
	p := w.parked[i]
	w.parked = slices.Delete(w.parked, i, i+1)
	w.mu.Unlock()
	v := goOn
	if n := w.rnd.IntN(150); n < 2 {
		v = dieBefore + verdict(n)
	}
	p.ask <- v
	synctest.Wait()
}

func (w *world) drain() {
	for synctest.Wait(); len(w.parked) > 0; {
		w.step()
	}
}

func (w *world) broken() error {
	for _, r := range w.remotes {
		if r.broken != nil {
			return r.broken
		}
	}
	return nil
}

// play draws a schedule, and returns the first promise that was broken.
func (w *world) play(t *testing.T) error {
	for range 1500 {
		switch n := w.rnd.IntN(200); {
		case n == 0:
			time.Sleep(time.Duration(w.rnd.IntN(15*24)) * time.Hour)
		case w.running < 4 && n < 60:
			w.start(t.Context())
		}
		if synctest.Wait(); len(w.parked) > 0 {
			w.step()
		}
		if err := w.broken(); err != nil {
			w.drain()
			return err
		}
	}
	w.drain()
	return w.clean(t)
}

// clean holds the folders to having nothing left that no backup needs, once time has passed and sweeps were done.
// So no crash leaves an orphan.
func (w *world) clean(t *testing.T) error {
	for _, r := range w.remotes {
		for range 3 {
			time.Sleep(8 * 24 * time.Hour)
			j := &job{name: "last gc", s: &w.schedule}
			w.running++
			go func() {
				defer func() { w.running-- }()
				if s, err := w.open(t.Context(), r, j); err == nil {
					_, _ = s.Sweep(t.Context(), false)
				}
			}()
			for synctest.Wait(); len(w.parked) > 0; synctest.Wait() {
				p := w.parked[0]
				w.parked = w.parked[1:]
				p.ask <- goOn
			}
		}
		needed := map[string]bool{"root.json": true, "root-copy.json": true}
		for name, f := range r.files { // a copy also stays if its writer died during a removal
			if strings.HasPrefix(name, store.CopiesFolder) {
				r.backups[name] = new(manifest.Manifest)
				must(t, manifest.Decode(name, f.data, r.backups[name]))
			}
		}
		for name, m := range r.backups {
			needed[name] = true
			for object := range m.Objects {
				needed["objects/"+object] = true
			}
		}
		for name, f := range r.files {
			var record struct{ Of string } // it stays while its removal is unfinished
			if strings.HasPrefix(name, "removed/") && json.Unmarshal(f.data, &record) == nil {
				needed[name] = needed[record.Of] || needed[strings.NewReplacer("backups", store.CopiesFolder, "kept", layout.KeptCopies).Replace(record.Of)]
			}
			if !needed[name] && layout.KindOf(name) != "removed log" {
				return fmt.Errorf("%s: %s is left, and nothing needs it", r.name, name)
			}
		}
	}
	return w.broken()
}

// runSchedule plays one seed.
func runSchedule(t *testing.T, seed uint64, dirs []string, hashes *store.Hashes, plant func(*remote)) (log []string, err error) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{schedule: schedule{rnd: rand.New(rand.NewPCG(seed, 0))}, dirs: dirs, hashes: hashes}
		for _, name := range []string{"a", "b"} {
			r := newRemote(name)
			plant(r)
			w.remotes = append(w.remotes, r)
		}
		err = w.play(t)
		log = w.log
	})
	return log, err
}

// TestSchedules plays PEGASUS_BACKUP_SCHEDULES schedules, 100 by default.
//
//suite:norace
func TestSchedules(t *testing.T) {
	testenv.Slow(t)
	count := 100
	if text := os.Getenv("PEGASUS_BACKUP_SCHEDULES"); text != "" {
		var err error
		count, err = strconv.Atoi(text)
		must(t, err)
	}
	dirs, hashes := checkpoints(t), new(store.Hashes)
	for seed := range uint64(count) {
		if log, err := runSchedule(t, seed, dirs, hashes, func(*remote) {}); err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, strings.Join(log, "\n"))
		}
	}
}

// The checker finds a sweep that does not look at pins, and a job that does not look at marks.
//
//suite:norace
func TestSchedulesFindPlantedFaults(t *testing.T) {
	testenv.Slow(t)
	dirs, hashes := checkpoints(t), new(store.Hashes)
	first := map[string]uint64{"no pins": 24, "no marks": 1236} // seeds that have found them, to save time
	for name, plant := range map[string]func(*remote){
		"no pins":  func(r *remote) { r.hidePins = true },
		"no marks": func(r *remote) { r.hideMarks = true },
	} {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			for seed := first[name]; seed < 3000; seed++ {
				if _, err := runSchedule(t, seed, dirs, hashes, plant); err != nil && strings.Contains(err.Error(), " lacks ") {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("the fault was not found")
		})
	}
}
