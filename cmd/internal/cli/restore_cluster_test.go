package cli_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// newCluster is a node without tables, and a folder that does not exist yet.
func newCluster(t *testing.T) *archived {
	testenv.Slow(t)
	a := &archived{t: t, dir: filepath.Join(t.TempDir(), "backups")}
	a.url = "file://" + a.dir
	a.pegasus, a.look = clitest.OnANode(t)
	return a
}

// protect sets the schedule, waits for it, and has its tables cut often.
func (a *archived) protect() {
	a.ok("backup schedule set all --cron 0␣0␣29␣2␣* --cluster --archive --wait --to "+a.url, "")
	for name := range a.tables() {
		a.ok("archive start "+name+" --cut-every 200ms --to "+a.url, "")
	}
}

func (a *archived) tables() map[string]admin.Table {
	all, err := a.look.Tables(a.t.Context(), false)
	testenv.Must(a.t, err)
	byName := map[string]admin.Table{}
	for _, t := range all {
		byName[t.Name] = t
	}
	return byName
}

func (a *archived) wantTables(names ...string) {
	a.t.Helper()
	if got := slices.Sorted(maps.Keys(a.tables())); !slices.Equal(got, names) {
		a.t.Fatalf("the cluster has %v, want %v", got, names)
	}
}

// copyFolder returns a copy of the folder for a test to damage. The cluster would store a missing
// list of tables again, even shortly after archive stop.
func (a *archived) copyFolder() string {
	dir := filepath.Join(a.t.TempDir(), "copy")
	testenv.Eventually(a.t, "a copy of the folder", func(context.Context) error { // a temporary file can vanish
		return errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(a.dir)))
	})
	return dir
}

// awaitCut returns a time after everything so far, once the folder at dir can restore all tables to it.
func awaitCut(t *testing.T, dir string) (at string) {
	since := hlc.Of(time.Now())
	testenv.Eventually(t, "a cut of all tables", func(ctx context.Context) error {
		files, err := local.Open(dir)
		if err != nil {
			return err
		}
		defer files.Close()
		s, err := store.Open(ctx, files)
		if err != nil {
			return err
		}
		plan, err := (&restore.ClusterSpec{At: hlc.MaxTimestamp}).Plan(ctx, s)
		if err != nil {
			return err
		}
		for _, table := range plan.Tables {
			if table.Refusal != nil && !strings.Contains(table.Refusal.Error(), "not archived") {
				return table.Refusal
			}
		}
		if at = plan.At.String(); plan.At.Time().Sub(since.Time()) < 100*time.Millisecond {
			return fmt.Errorf("the last is at %s", plan.At)
		}
		return nil
	})
	return at
}

func TestLatestWarnsOfABackupBetweenTheCutAndTheEndOfTheLog(t *testing.T) {
	a := newCluster(t)
	a.ok("table create t --partitions 2", "")
	a.protect()
	awaitCut(t, a.dir)
	a.ok("archive start t --cut-every 1m --to "+a.url, "")
	files, err := local.Open(a.dir)
	testenv.Must(t, err)
	defer files.Close()
	s, err := store.Open(t.Context(), files)
	testenv.Must(t, err)
	for range 3 { // the short interval may have scheduled one more cut
		a.ok("backup create --cluster --wait --to "+a.url, "")
		ids, err := s.Backups(t.Context())
		testenv.Must(t, err)
		backup := ids[len(ids)-1]
		testenv.Eventually(t, "log after the backup", func(ctx context.Context) error {
			_, err := (&restore.ClusterSpec{At: hlc.Of(backup.Time()) + 1}).Plan(ctx, s)
			return err
		})
		plan, err := (&restore.ClusterSpec{At: hlc.MaxTimestamp}).Plan(t.Context(), s)
		if testenv.Must(t, err); plan.At.Time().Before(backup.Time()) {
			if !slices.ContainsFunc(plan.Warnings, func(w string) bool { return strings.Contains(w, string(backup)) }) {
				t.Errorf("the cut is at %s, and the warnings do not name backup %s: %q", plan.At, backup, plan.Warnings)
			}
			return
		}
	}
	t.Error("every backup was followed by a cut")
}

// count increments a row in each table in turn, until stop is called.
func (a *archived) count(tables ...string) (stop func()) {
	c, err := client.Open(a.t.Context(), client.Options{Metas: a.look.Members})
	testenv.Must(a.t, err)
	ctx, cancel := context.WithCancel(a.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			table, err := c.Table(ctx, tables[i%len(tables)])
			if err == nil {
				err = table.Set(ctx, []byte("n"), []byte("s"), []byte(strconv.Itoa(i)))
			}
			if err != nil && ctx.Err() == nil {
				a.t.Error(err)
				return
			}
		}
	})
	stop = func() { cancel(); writer.Wait(); _ = c.Close() }
	a.t.Cleanup(stop)
	return stop
}

func (a *archived) counter(table string) int {
	n, err := strconv.Atoi(strings.TrimSpace(a.ok("kv get "+table+" n s", "")))
	testenv.Must(a.t, err)
	return n
}

//suite:norace
func TestClusterIsRestoredToAPointInTime(t *testing.T) {
	t.Parallel()
	old := newCluster(t)
	for _, name := range []string{"a", "b", "dropped"} {
		old.ok("table create "+name+" --partitions 2", "")
	}
	old.protect()
	old.ok("kv set dropped k s v", "")
	stop := old.count("a", "b")
	early := awaitCut(t, old.dir)
	stop()

	old.ok("table drop dropped --yes", "")
	old.ok("table create late --partitions 4", "")
	old.ok("kv set late k s v", "")
	old.protect()
	old.ok("table rename b renamed", "")
	old.ok("table env set a default_ttl=86400", "")
	awaitCut(t, old.dir)
	old.pegasus("archive stop a", app.ExitPrecondition, "schedule all would archive table a again")
	old.pegasus("archive start a --cut-every 2m --to "+old.url, app.ExitPrecondition, "cuts all its tables together")
	old.pegasus("restore cluster --at latest --from "+old.url, app.ExitPrecondition, "already has table a")

	then := newCluster(t)
	then.pegasus("restore cluster --at 2020-01-01T00:00:00Z --from "+old.url, app.ExitPrecondition, "the log archive reaches from")
	then.ok("restore cluster --dry-run --at "+early+" --from "+old.url, "consistent with each other, at the cut of "+early)
	then.wantTables()
	then.ok("restore cluster --wait --at "+early+" --from "+old.url, "")
	then.wantTables("a", "b", "dropped")
	then.ok("kv get dropped k s", "v")
	if a, b := then.counter("a"), then.counter("b"); a-b != 1 && b-a != 1 || len(then.tables()["a"].Envs) != 0 {
		t.Errorf("the tables have counted to %d and %d, and the envs are %v", a, b, then.tables()["a"].Envs)
	}

	now := newCluster(t)
	now.ok("restore cluster --wait --schedules --at latest --from "+old.url, "its schedules (1) are created, paused")
	now.wantTables("a", "late", "renamed")
	now.ok("kv get late k s", "v")
	if tables := now.tables(); now.counter("renamed") != old.counter("renamed") || tables["a"].Envs["default_ttl"] != "86400" || tables["late"].Partitions != 4 {
		t.Errorf("%+v", tables)
	}

	old.ok("backup schedule rm all", "pegasus archive stop --all --to")
	old.ok("archive stop --all --to "+old.url, "")
	old.ok("archive status", "no table is archived")
	old.ok("backup create --cluster --wait --to "+old.url, "")
	now.pegasus("restore cluster --missing --at latest --from "+old.url, app.ExitPrecondition, "is newer: restore that one with --backup")
	now.pegasus("restore cluster --missing --dry-run --at "+early+" --from "+old.url, app.ExitOK, "table a is skipped")
	now.pegasus("backup schedule set all --cron 0␣0␣29␣2␣* --cluster --wait --to "+now.url, app.ExitPrecondition, "is paused")
}

// The cuts for one folder are in the other's log too.
//
//suite:norace
func TestFoldersThatShareATable(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	other := "file://" + filepath.Join(t.TempDir(), "other")
	a.ok("table create shared --partitions 2", "")
	a.ok("table create own --partitions 2", "")
	a.ok("archive start shared --cut-every 200ms --to "+other, "")
	a.protect()
	awaitCut(t, a.dir)
	fresh := newCluster(t)
	for range 10 {
		if said := fresh.ok("restore cluster --dry-run --at latest --from "+a.url, "own "); strings.Contains(said, "warning") {
			t.Fatal(said)
		}
	}
	fresh.pegasus("restore cluster --dry-run --at latest --from "+other, app.ExitPrecondition, "own: the folder has no backup of it")

	lost, _ := a.awaitNewBase("own", "")
	a.ok("backup rm --yes "+a.url+" "+lost, "")
	a.awaitNewBase("own", lost)
	a.ok("backup ls "+a.url, "own shared")
}

func TestClusterRestoreNamesWhatIsLost(t *testing.T) {
	t.Parallel()
	old := newCluster(t)
	for _, name := range []string{"good", "unarchived", "unbased"} {
		old.ok("table create "+name+" --partitions 2", "")
	}
	old.ok("archive start good --cut-every 200ms --to "+old.url, "")
	old.ok("backup create --tables good,unarchived --wait --to "+old.url, "")
	old.ok("kv set good k s v", "")
	at := awaitCut(t, old.dir)
	old.ok("archive start unbased --cut-every 200ms --to "+old.url, "")

	fresh := newCluster(t)
	testenv.Eventually(t, "the archive without a backup is listed", func(ctx context.Context) error {
		lists, _ := filepath.Glob(filepath.Join(old.dir, "table-lists/*/*.json"))
		if said := fresh.pegasus("restore cluster --dry-run --at latest --from "+old.url, app.ExitPrecondition, "--skip-unrestorable"); len(lists) < 2 ||
			!strings.Contains(said, "unbased: the folder has no backup of it") {
			return errors.New(said)
		}
		return nil
	})
	fresh.pegasus("restore cluster --at latest --from "+old.url, app.ExitPrecondition, "table unarchived cannot be restored: its log was not archived")
	fresh.wantTables()

	old.ok("archive stop --all --to "+old.url, "")
	unlisted := old.copyFolder()
	testenv.Must(t, os.RemoveAll(filepath.Join(unlisted, "table-lists")))
	fresh.pegasus("restore cluster --skip-unrestorable --at "+at+" --from file://"+unlisted, app.ExitFailed, "are unknown")
	fresh.pegasus("backup verify file://"+unlisted, app.ExitUnhealthy, "can be restored only one by one")
	fresh.ok("restore cluster --wait --skip-unrestorable --at "+at+" --from "+old.url, "warning: table unarchived cannot be restored")
	fresh.wantTables("good")
	fresh.ok("kv get good k s", "v")
}

//suite:norace
func TestANewTableIsNeitherAllThatIsCheckedNorLeftOut(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	a.ok("table create old --partitions 2", "")
	a.protect()
	awaitCut(t, a.dir)
	before, err := filepath.Glob(filepath.Join(a.dir, "table-lists/*/*.json"))
	testenv.Must(t, err)
	a.ok("table create young --partitions 2", "")
	a.protect()
	awaitCut(t, a.dir)

	if said := a.ok("backup verify "+a.url+" latest", ""); !strings.Contains(said, "table old") || !strings.Contains(said, "table young") {
		t.Errorf("it has not checked both tables: %s", said)
	}
	copied := "file://" + filepath.Join(t.TempDir(), "copy")
	a.ok("backup copy "+a.url+" latest "+copied, "")
	a.ok("backup ls "+copied, " old ")

	a.ok("backup schedule rm all", "")
	a.ok("archive stop --all --to "+a.url, "")
	left := a.copyFolder()
	lists, err := filepath.Glob(filepath.Join(left, "table-lists/*/*.json"))
	testenv.Must(t, err)
	for _, list := range lists {
		if !slices.ContainsFunc(before, func(path string) bool { return filepath.Base(path) == filepath.Base(list) }) {
			testenv.Must(t, os.Remove(list))
		}
	}
	newCluster(t).pegasus("restore cluster --at latest --from file://"+left, app.ExitPrecondition, "table young cannot be restored: it is only in later cuts")
}

func TestProtectionReadsTheListOfTables(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	dir := filepath.Join(t.TempDir(), "mirror")
	url := "file://" + dir
	a.ok("table create t --partitions 2", "")
	a.protect()
	a.ok("backup mirror start --every 200ms "+a.url+" "+url, "")
	current := func(r *admin.Recoverable) bool { return r.Mirror.Problem == "" }
	awaitCut(t, dir)
	a.awaitMirror(url, "it is current", current)

	lists, err := filepath.Glob(filepath.Join(dir, "table-lists/*/*.json"))
	testenv.Must(t, err)
	for _, list := range lists {
		testenv.Must(t, os.WriteFile(list, []byte("{}"), 0o644))
	}
	awaitCut(t, dir) // the mirror repairs it

	for _, dir := range []string{dir, a.dir} {
		lists := filepath.Join(dir, "table-lists")
		testenv.Eventually(t, "a file in its place", func(context.Context) error {
			return errors.Join(os.RemoveAll(lists), os.WriteFile(lists, nil, 0o644))
		})
		testenv.Eventually(t, "protection misses the list in "+dir, func(ctx context.Context) error {
			p, err := a.look.Protection(ctx)
			missed := func(p admin.Problem) bool { return strings.Contains(p.What, "only by itself: file://"+lists) }
			if err == nil && !slices.ContainsFunc(p.Tables[0].Problems, missed) {
				err = fmt.Errorf("%+v", p.Tables[0].Problems)
			}
			return err
		})
	}
	a.pegasus("backup mirror status", app.ExitUnhealthy, "not current")
}

// awaitMirror waits for what protection says of table t in a mirror.
func (a *archived) awaitMirror(url, what string, met func(*admin.Recoverable) bool) {
	a.t.Helper()
	testenv.Eventually(a.t, what, func(ctx context.Context) error {
		p, err := a.look.Protection(ctx)
		if r := p.RecoverableOf(a.tables()["t"].ID, url); err == nil && (r == nil || r.Mirror == nil || !met(r)) {
			text, _ := json.Marshal(p.Tables)
			err = errors.New(string(text))
		}
		return err
	})
}

//suite:norace
func TestMirrorKnowsAFolderUnderAnotherName(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	alias := func(dir string) string {
		link := filepath.Join(t.TempDir(), "alias")
		testenv.Must(t, os.Symlink(dir, link))
		return "file://" + link
	}
	manual, mirror := t.TempDir(), t.TempDir()
	a.ok("table create t --partitions 2", "")
	a.ok("backup create --tables t --wait --to file://"+manual, "")
	a.pegasus("backup mirror start --keep 1 file://"+manual+" "+alias(manual), app.ExitFailed, "is the origin under another name")

	a.protect()
	a.pegasus("backup mirror start --keep 1 file://"+manual+" "+alias(a.dir), app.ExitFailed, "is written by schedule all")
	a.ok("backup mirror start "+a.url+" file://"+mirror, "")
	a.pegasus("backup mirror start --keep 1 file://"+manual+" "+alias(mirror), app.ExitFailed, "is written by job")
}

func TestMirrorRestoresWithoutItsOrigin(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	dir := filepath.Join(t.TempDir(), "mirror")
	url := "file://" + dir
	a.ok("table create t --partitions 2", "")
	a.pegasus("backup mirror start "+a.url+" "+url, app.ExitFailed, "open the origin")
	a.protect()
	a.ok("backup mirror start --every 200ms --keep 2 "+a.url+" "+url, "")
	a.pegasus("backup mirror start "+url+" "+a.url, app.ExitFailed, "is written by schedule all")

	a.pegasus("backup mirror start "+a.url+" "+a.url+"/sub", app.ExitUsage, "inside one another")

	csv := testenv.TempFile(t, "rows.csv", "hash_key,sort_key,value\nloaded,s,yes\n")
	a.ok("bulkload build --table t --input "+csv+" --to file://"+csv+".set", "")
	a.ok("bulkload start --table t --wait file://"+csv+".set", "")
	a.ok("kv set t k s v", "")
	awaitCut(t, dir)
	a.awaitMirror(url, "it is current", func(r *admin.Recoverable) bool { return r.Mirror.Problem == "" && r.Mirror.LagMS != nil })
	a.ok("backup mirror status", "current")

	testenv.Must(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o755)))
	a.pegasus("backup mirror start --every 200ms "+a.url+" "+url, app.ExitFailed, "--new-folder")
	testenv.Must(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755))) // the first job has ended; its last copy may have landed here
	a.awaitMirror(url, "it is unmounted", func(r *admin.Recoverable) bool { return strings.Contains(r.Mirror.Problem, "cannot be checked") })
	a.pegasus("backup mirror status", app.ExitUnhealthy, "not current")
	a.ok("kv set t later s v", "")
	testenv.Must(t, errors.Join(os.Remove(dir), os.Rename(dir+".away", dir))) // nothing was written there
	at := awaitCut(t, dir)

	testenv.Must(t, os.Rename(a.dir, a.dir+".lost"))
	a.awaitMirror(url, "its origin is lost", func(r *admin.Recoverable) bool { return r.Mirror.Problem != "" && r.Base != "" })
	fresh := newCluster(t)
	fresh.ok("restore cluster --wait --at "+at+" --from "+url, "")
	for key, value := range map[string]string{"k": "v", "later": "v", "loaded": "yes"} {
		fresh.ok("kv get t "+key+" s", value)
	}
	a.ok("backup mirror stop "+url, "")
	a.ok("backup mirror status", "no folder is mirrored")
}

func TestMirrorReplacesALostManifestAtOnce(t *testing.T) {
	t.Parallel()
	a, dir := newCluster(t), t.TempDir()
	a.ok("table create t --partitions 2", "")
	a.ok("backup create --tables t --wait --to "+a.url, "")
	a.ok("backup mirror start --every 200ms "+a.url+" file://"+dir, "")
	for range 3 { // the first loss may precede the end of the job's first comparison
		var manifests []string
		testenv.Await(t, "a manifest in the mirror", func() bool {
			manifests, _ = filepath.Glob(filepath.Join(dir, "backups", "2*.json"))
			return len(manifests) == 1
		})
		testenv.Must(t, os.Remove(manifests[0]))
	}
}
