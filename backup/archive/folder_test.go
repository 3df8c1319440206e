package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// fullFolder has every kind of file. Its log is old enough to be retired: after the first backup come
// a write, a bulk load and another write. The second backup has no log.
type fullFolder struct {
	*fixture
	first, second manifest.ID
	list          string              // the hash of its table list
	holds         map[string][]string // by file, the keys of offers that may be lost with it
}

func newFullFolder(t *testing.T) *fullFolder {
	f, ctx := &fullFolder{fixture: newFixture(t)}, t.Context()
	s := f.store
	object := func(i int) string { return fmt.Sprintf("objects/00/%064x", i) }
	commit := func(age time.Duration, objects ...int) manifest.ID {
		m := f.base.Clone()
		f.cut = hlc.Of(time.Now().Add(-age))
		m.ID, m.CutMicros = manifest.NewID(int64(f.cut)), int64(f.cut)
		m.CompletedUnixMs = f.cut.Time().UnixMilli()
		p := &users(m).Partitions[0]
		p.HLCMicros, p.Digest.AtSeconds = uint64(f.cut), keys.ExpiryNow(f.cut.Time())
		for _, i := range objects {
			f.put(object(i), fmt.Sprint(i))
			p.Files = append(p.Files, manifest.File{
				Name: fmt.Sprintf("9%05d.sst", i), Bytes: 1, XXH64: "0123456789abcdef",
				SHA256: path.Base(object(i)), Object: strings.TrimPrefix(object(i), "objects/"),
			})
		}
		must(t, s.Commit(ctx, "load", m))
		return m.ID
	}
	f.put(object(9), "garbage")
	must(t, s.Remove(ctx, f.base.ID))
	_, err := s.WithOrphans().Sweep(ctx, false)
	must(t, errors.Join(err, s.Pin(ctx, "load", "a test")))
	f.put(object(6), "garbage")
	_, err = s.WithOrphans().Sweep(ctx, false) // this one waits for the pin
	must(t, errors.Join(err, s.Remove(ctx, commit(time.Hour, 5))))
	f.second, f.first = commit(3*time.Hour, 2, 3), commit(6*time.Hour, 1, 3)
	f.put(object(0), "x")
	load, kept := f.keptLoad(9)
	f.holds = map[string][]string{
		store.ManifestFile(f.first):         {"first", "write", "load"},
		store.ManifestFile(f.second):        {"second"},
		object(0):                           {"load"},
		object(1):                           {"first", "write", "load"},
		object(2):                           {"second"},
		object(3):                           {"first", "second", "write", "load"},
		strings.TrimPrefix(kept, f.dir+"/"): {"load"},
		f.sharedFile(f.record(7, 8)):        {"write", "load"},
		f.segment(load, f.record(9, 10)):    {"load"},
	}
	list, err := manifest.Encode(&manifest.TableList{Format: manifest.Format})
	f.list = store.TableListSum(list)
	f.put(object(8)+".trash-x", "garbage")
	must(t, s.NoteMirror(ctx, "file:///mirror"))
	_, noteErr := s.NoteWriters(ctx, map[int32]writers.Live{1: {Silent: "rome"}}, time.Now())
	must(t, errors.Join(err, noteErr, s.PutTableList(ctx, list, 0), s.NoteHolder(ctx, "users", 1), s.ReleaseLog(ctx, f.second),
		s.NoteDamaged(ctx, s.Problem(&manifest.File{Object: "00/" + path.Base(object(9))}, "a test")),
		s.NoteFinding(ctx, store.RecheckFinding(f.second), "a test"),
		s.NoteVerified(ctx, store.Verification{Table: 1, Backup: f.first, Until: f.cut.Time(), At: time.Now()})))
	return f
}

// sharedFile stores one with a record of table 1.
func (f *fixture) sharedFile(r stream.Record) string {
	g := new(growing)
	_, err := g.add(&r)
	must(f.t, err)
	data, name, err := encodeShared(f.store, 1, 0, []tableRuns{{1, []*growing{g}}})
	must(f.t, err)
	_, err = f.files.Create(f.t.Context(), name, data.content())
	must(f.t, err)
	return name
}

// put writes a file that is a month old.
func (f *fixture) put(name, content string) {
	file, old := filepath.Join(f.dir, name), time.Now().AddDate(0, -1, 0)
	must(f.t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644), os.Chtimes(file, old, old)))
}

func (f *fixture) names() (all []string) {
	for info, err := range f.store.Files().List(f.t.Context(), "") {
		must(f.t, err)
		all = append(all, info.Name)
	}
	return all
}

// changed opens a copy of the folder after a change.
func (f *fullFolder) changed(t *testing.T, change func(dir string) error) *fullFolder {
	c := *f
	c.fixture = &fixture{t: t, dir: t.TempDir(), cut: f.cut}
	for _, name := range f.names() {
		content := testenv.ReadFile(t, filepath.Join(f.dir, name))
		c.put(name, content)
	}
	must(t, change(c.dir))
	c.store = backuptest.Open(t, c.dir)
	return &c
}

// wantLost checks that the folder offers everything but these.
func (f *fullFolder) wantLost(when string, lost ...string) {
	f.t.Helper()
	ctx := f.t.Context()
	restores := func(q Query) error {
		q.Table, q.Exact = 1, true
		p, err := NewPlanner(ctx, f.store)
		must(f.t, err)
		plan, err := p.Plan(ctx, q)
		if err != nil {
			return err
		}
		return plan.Refusal
	}
	offers := map[string]error{
		"first": restores(Query{Backup: f.first, At: Newest, NoLog: true}), "write": restores(Query{At: f.stamp(8)}),
		"second": restores(Query{Backup: f.second, At: Newest, NoLog: true}), "load": restores(Query{At: f.stamp(10)}),
	}
	_, offers["tables"] = f.store.TableList(ctx, f.list)
	if holder, err := f.store.HolderOf(ctx, "users"); err != nil || holder.Table != 1 || holder.After != f.second {
		offers["name"] = fmt.Errorf("%+v, %v", holder, err)
	}
	for what, err := range offers {
		if (err != nil) != slices.Contains(lost, what) {
			f.t.Errorf("%s, %q gives %v; want to lose %q", when, what, err, lost)
		}
	}
}

// collect is pegasus backup gc, once the folder's job has ended.
func (f *fullFolder) collect() error {
	ctx := f.t.Context()
	must(f.t, f.store.Unpin(ctx, "load"))
	_, retired := Retire(ctx, f.store, false)
	_, swept := f.store.Sweep(ctx, false)
	return errors.Join(retired, swept)
}

// retain applies a schedule's retention.
func (f *fullFolder) retain(promise retention.Promise) {
	ctx := f.t.Context()
	v, err := new(Planner).Survey(ctx, f.store)
	must(f.t, err)
	promise.Enforced = true
	plan, err := v.Decide(ctx, map[string]retention.Promise{"nightly": promise}, time.Now())
	must(f.t, err)
	for _, id := range plan.Remove {
		must(f.t, f.store.Remove(ctx, manifest.ID(id)))
	}
	must(f.t, errors.Join(f.store.Unpin(ctx, "next"), f.collect()))
}

func TestLosingOneFile(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	whole := newFullFolder(t)
	byKind, untested := map[layout.Kind][]string{"table list": {"tables"}, "holder": {"name"}}, layout.Kinds()
	untested = slices.DeleteFunc(untested, func(k layout.Kind) bool { return k == "unclaimed" || k == "unneeded" }) // only 0.4.0 writes them
	for _, name := range whole.names() {
		kind := layout.KindOf(name)
		if kind == layout.Stray {
			t.Errorf("package layout does not know %s", name)
		}
		untested = slices.DeleteFunc(untested, func(k layout.Kind) bool { return k == kind })
		lost := slices.Concat(whole.holds[name], byKind[kind])
		t.Run(string(kind), func(t *testing.T) {
			f := whole.changed(t, func(dir string) error { return os.Remove(filepath.Join(dir, name)) })
			f.wantLost("without "+name, lost...)
			must(t, f.collect())
			f.wantLost("after gc without "+name, lost...)
			f.wantBackup()
			f.retain(retention.Promise{Window: 4 * time.Hour})
			f.wantLost("after retention without "+name, lost...)
			gone := lost
			if f.retain(retention.Promise{Count: 1}); !slices.Contains(lost, "second") {
				gone = slices.Concat(lost, whole.holds[store.ManifestFile(whole.first)])
			}
			f.wantLost("after keeping one backup without "+name, gone...)
		})
		t.Run("empty "+string(kind), func(t *testing.T) {
			good, err := os.ReadFile(filepath.Join(whole.dir, name))
			if must(t, err); len(good) == 0 {
				return
			}
			f := whole.changed(t, func(dir string) error { return os.Truncate(filepath.Join(dir, name), 0) })
			f.wantLost("with an empty "+name, lost...)
			if err := f.collect(); (err != nil) != (kind == "manifest" || kind == "load") {
				t.Errorf("gc: %v", err)
			}
			f.put(name, string(good))
			f.wantLost("after gc and a repair of " + name)
			f.put(name, "")
			f.wantBackup()
		})
	}
	if len(untested) > 0 {
		t.Errorf("add these kinds of file to newFullFolder: %q", untested)
	}
}

// wantBackup checks that the folder's owner, and no other cluster, can start a backup.
func (f *fullFolder) wantBackup() {
	ctx := f.t.Context()
	if _, err := store.Create(ctx, f.store.Files(), manifest.Cluster{UUID: "new"}); !errors.Is(err, store.ErrForeign) {
		f.t.Errorf("a new cluster: %v", err)
	}
	s, err := store.ReopenOwn(ctx, f.store.Files(), backuptest.Owner.UUID)
	must(f.t, err)
	must(f.t, s.Pin(ctx, "next", "a test"))
	_, err = s.Writer(ctx, "next")
	must(f.t, err)
}

// litter puts stray files beside each file and into each subfolder, and returns their names.
func (f *fixture) litter() []string {
	strays := map[string]string{}
	for _, name := range f.names() {
		content, err := os.ReadFile(filepath.Join(f.dir, name))
		must(f.t, err)
		for _, suffix := range []string{"~", ".bak", " (1)"} {
			strays[name+suffix] = string(content)
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			strays[dir+"_$folder$"] = ""
			for _, stray := range []string{"Thumbs.db", ".DS_Store", "notes.json", "9_9 notes", "@eaDir/objects.json"} {
				strays[path.Join(dir, stray)] = strings.Repeat("x", 300)
			}
		}
	}
	for name, content := range strays {
		f.put(name, content)
	}
	return slices.Collect(maps.Keys(strays))
}

func (f *fixture) wantFiles(names []string) {
	for _, name := range names {
		_, err := os.Stat(filepath.Join(f.dir, name))
		must(f.t, err)
	}
}

func TestStrayFilesAreIgnoredAndStay(t *testing.T) {
	t.Parallel()
	f, garbage := newFullFolder(t), fmt.Sprintf("objects/00/%064x", 5)
	strays := f.litter()
	f.wantLost("with stray files")
	must(t, f.collect())
	_, err := Merge(t.Context(), f.store, 1, time.Now())
	must(t, err)
	f.wantLost("after gc and a merge")
	f.wantBackup()
	f.wantFiles(strays)
	if _, err := os.Stat(filepath.Join(f.dir, garbage)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("gc has freed nothing: %v", err)
	}
	if said := f.store.Warnings(); len(said) != 1 || !strings.Contains(said[0], "stray files") {
		t.Errorf("the warnings are %q", said)
	}
}

func TestMirrorWithStrayFilesAndLostRoots(t *testing.T) {
	t.Parallel()
	m := newMirrored(t)
	must(t, m.origin.store.NoteHolder(t.Context(), "users", 1))
	m.write(1)
	must(t, m.pass())
	m.origin.litter()
	m.origin.put("names/only-here", "")
	strays := m.mirror.litter()
	must(t, errors.Join(os.Remove(filepath.Join(m.origin.dir, store.RootFile)), os.Remove(filepath.Join(m.mirror.dir, store.RootFile))))
	m.restart()
	rows := m.write(1)
	must(t, m.pass())
	m.wantRows("in the mirror", rows)
	m.mirror.wantFiles(append(strays, store.RootFile))
	if slices.Contains(m.mirror.names(), "names/only-here") {
		t.Error("a stray file was copied")
	}
}

func TestRenamedManifestKeepsWhatItNeeds(t *testing.T) {
	t.Parallel()
	whole := newFullFolder(t)
	for name := range whole.holds {
		if name != store.ManifestFile(whole.first) && layout.KindOf(name) != "load" {
			continue
		}
		dir, file := path.Split(name)
		for _, renamed := range []string{name + ".bak", dir + "keep", dir + "old-" + file, name + "~"} {
			f := whole.changed(t, func(dir string) error { return os.Rename(filepath.Join(dir, name), filepath.Join(dir, renamed)) })
			f.retain(retention.Promise{Window: 4 * time.Hour})
			if dir == "backups/" {
				if f.retain(retention.Promise{Count: 1}); !strings.Contains(fmt.Sprint(f.store.Warnings()), "renamed manifest") {
					t.Errorf("the warnings with %s are %q", renamed, f.store.Warnings())
				}
			}
			must(t, os.Rename(filepath.Join(f.dir, renamed), filepath.Join(f.dir, name)))
			f.wantLost("after gc with " + renamed)
		}
	}
}

func TestCompressedManifestStopsTheSweep(t *testing.T) {
	t.Parallel()
	f := newFullFolder(t).changed(t, func(string) error { return nil })
	name := store.ManifestFile(f.first)
	content, err := os.ReadFile(filepath.Join(f.dir, name))
	must(t, errors.Join(err, os.Remove(filepath.Join(f.dir, name)), os.RemoveAll(filepath.Join(f.dir, store.CopiesFolder))))
	f.put(name+".gz", strings.Repeat("z", 300))
	must(t, f.store.Remove(t.Context(), f.second))
	if err := f.collect(); err == nil || !strings.Contains(err.Error(), "renamed manifest") {
		t.Errorf("gc: %v", err)
	}
	f.put(name, string(content))
	f.wantLost("after gc", "second")
}

func TestRenamedManifestKeepsItsKey(t *testing.T) {
	f := newFixture(t)
	f.store = f.store.WithKey(goldenKey(t))
	f.backup()
	file := filepath.Join(f.dir, store.ManifestFile(f.base.ID))
	must(t, os.Rename(file, file+".bak"))
	p, err := NewPlanner(t.Context(), f.store)
	must(t, err)
	if needed, err := p.Keys(t.Context()); err != nil || needed[f.store.KeyID()].IsZero() {
		t.Errorf("the keys are %v: %v", needed, err)
	}
}

func TestMissingManifestKeepsWhatItNeeds(t *testing.T) {
	t.Parallel()
	whole := newFullFolder(t)
	for name, moved := range map[string]string{"backups": "../away", "kept": "../away", store.ManifestFile(whole.first): "backups/.hidden"} {
		f := whole.changed(t, func(dir string) error { return os.Rename(filepath.Join(dir, name), filepath.Join(dir, moved)) })
		f.retain(retention.Promise{Window: 4 * time.Hour})
		must(t, os.Rename(filepath.Join(f.dir, moved), filepath.Join(f.dir, name)))
		f.wantLost("after retention without " + name)
	}
	// An earlier release removes only the manifest.
	f := whole.changed(t, func(dir string) error { return os.Remove(filepath.Join(dir, store.ManifestFile(whole.first))) })
	f.retain(retention.Promise{Count: 1})
	if left := fmt.Sprint(f.names()); strings.Contains(left, string(f.first)) || strings.Contains(left, fmt.Sprintf("%064x", 1)) {
		t.Errorf("a missing backup does not expire: %s", left)
	}
}

func TestLostLoadListExpires(t *testing.T) {
	f := newFullFolder(t).changed(t, func(dir string) error { return os.RemoveAll(filepath.Join(dir, store.KeptFolder)) })
	f.retain(retention.Promise{Count: 1})
	if left := fmt.Sprint(f.names()); strings.Contains(left, layout.KeptCopies) || strings.Contains(left, fmt.Sprintf("%064x", 0)) {
		t.Errorf("left: %s", left)
	}
}

func TestOwnerAddsCopiesToAReleasedFolder(t *testing.T) {
	whole := newFullFolder(t)
	f := whole.changed(t, func(dir string) error {
		return errors.Join(os.RemoveAll(dir+"/manifest-copies"), os.RemoveAll(dir+"/kept-copies"), os.Remove(dir+"/root-copy.json"))
	})
	f.wantBackup()
	f.wantFiles(slices.DeleteFunc(whole.names(), func(name string) bool { return !strings.Contains(name, "-cop") }))
}

// A file system answers that a name exists if a file has the name of one of its folders.
func TestSegmentBelowAStrayFileIsNotConfirmed(t *testing.T) {
	m := newManyTables(t, 1, nil)
	stray := filepath.Join(m.dir, Folder)
	must(t, os.WriteFile(stray, nil, 0o644))
	attempts := 0
	files := &noting{Store: m.files, beforeLog: func() {
		if attempts++; attempts == 3 {
			must(t, os.Remove(stray))
		}
	}}
	n := m.node(1, files, false, oneFolder)
	n.publish(func(*stream.Record) {})
	m.wantAll("after the confirmation", m.store)
	if _, err := n.LastError(1, StreamPrefix+"a"); err == nil || !strings.Contains(err.Error(), "stray file archive is in the way") {
		t.Errorf("the archive has reported %v", err)
	}
}
