package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// archived is a node whose table t has an archive and a backup.
type archived struct {
	t        *testing.T
	pegasus  func(line string, code int, want string) string
	look     *admin.HTTP
	dir, url string
}

func newArchived(t *testing.T) *archived {
	a := &archived{t: t, dir: filepath.Join(t.TempDir(), "backups")}
	a.url = "file://" + a.dir
	a.pegasus, a.look = clitest.OnANode(t)
	a.ok("table create t --partitions 2", "")
	a.ok("archive start t --cut-every 200ms --to "+a.url, "")
	a.backUp()
	return a
}

func (a *archived) ok(line, want string) string {
	a.t.Helper()
	return a.pegasus(line, app.ExitOK, want)
}

func (a *archived) backUp() { a.ok("backup create --tables t --wait --to "+a.url, "") }

func (a *archived) await(what string, met func(admin.Stream) bool) {
	testenv.Eventually(a.t, what, func(ctx context.Context) error {
		streams, err := a.look.Streams(ctx)
		if err == nil && !slices.ContainsFunc(streams, func(s admin.Stream) bool { return s.Live() && s.Table == "t" && met(s) }) {
			err = fmt.Errorf("%+v", streams)
		}
		return err
	})
}

// write stores a row, and waits until the archive has it.
func (a *archived) write(key, value string) {
	a.ok(fmt.Sprintf("kv set t %s s %s", key, value), "")
	a.awaitLog()
}

func (a *archived) awaitLog() {
	now := time.Now()
	a.await("the archive catches up", func(s admin.Stream) bool { return s.Out.State == admin.LinkRunning && s.Out.Reached.After(now) })
}

// spoil changes a byte in the files that match a pattern and have a text.
func (a *archived) spoil(pattern, text string) {
	files, _ := filepath.Glob(filepath.Join(a.dir, pattern))
	spoiled := 0
	for _, file := range files {
		content, err := os.ReadFile(file)
		testenv.Must(a.t, err)
		if i := bytes.Index(content, []byte(text)); i >= 0 {
			content[i] ^= 1
			testenv.Must(a.t, os.WriteFile(file, content, 0o644))
			spoiled++
		}
	}
	if spoiled == 0 {
		a.t.Fatalf("no file %s has %q", pattern, text)
	}
}

//suite:norace
func TestStatusesFollowWhatRestoresFind(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	start := "restore start --source t --from " + a.url + " --table "
	a.pegasus(start+"r --at 1h", app.ExitPrecondition, "before the table's oldest backup")
	a.pegasus("restore start --source other --table r --from "+a.url, app.ExitPrecondition, "no backup has the table")
	a.ok("bench read --table t --keys 3000 -d 10ms --warm-up 0s", "")
	a.backUp()
	a.write("late", "FIRST")
	a.ok("archive status", "unverified")
	a.ok("backup rehearse --wait --from "+a.url, "")
	a.ok("archive status", "verified up to")

	// The newest backup has the right sizes and wrong bytes, which the job finds on its way.
	a.spoil("objects/*/*", "")
	a.ok(start+"around --exact latest --wait", "is skipped, so more log is replayed")
	a.ok("kv get around late s", "FIRST")
	a.ok("archive status", "a restore skips backup")
	a.pegasus("backup rehearse --wait --from "+a.url, app.ExitFailed, "damaged")

	a.backUp()
	a.write("later", "NEEDLE")
	a.spoil("archive/*/*/*.log", "NEEDLE")
	a.pegasus("backup rehearse --wait --from "+a.url, app.ExitFailed, "log archive is damaged")
	a.pegasus("archive status", app.ExitUnhealthy, "running, damaged")
	a.pegasus("cluster protection", app.ExitUnhealthy, "log archive is damaged")
	a.pegasus("backup verify "+a.url+" latest", app.ExitUnhealthy, "table t log archive")
	a.pegasus(start+"r --at latest", app.ExitFailed, "log archive is damaged")
	a.backUp()
	a.ok("archive status", "restorable up to")

	a.ok("table env set t recovery_point_objective=1h", "")
	a.pegasus("cluster protection -o json", app.ExitUnhealthy, `"limit_ms": 3600000`)
	a.pegasus("table env set t recovery_point_objective=soon", app.ExitPrecondition, "such as 15m")
}

//suite:norace
func TestNamesAndFoldersAreNoIdentities(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.write("a", "bad")
	share := a.dir + ".share"
	testenv.Must(t, errors.Join(os.Rename(a.dir, share), os.Mkdir(a.dir, 0o755)))
	a.ok("kv set t b s unmounted", "")
	a.await("the archive fails", func(s admin.Stream) bool { return s.Out.State != admin.LinkRunning })
	a.pegasus("archive status", app.ExitUnhealthy, "mount it again")
	streams, err := a.look.Streams(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, a.look.PutStream(t.Context(), "t", streams[0].LinkStream)) // as a repeated archive start does
	testenv.Must(t, errors.Join(os.Remove(a.dir), os.Rename(share, a.dir)))    // it is still empty
	a.awaitLog()

	old, err := a.look.Tables(t.Context(), false)
	testenv.Must(t, err)
	a.ok("table create fixed --partitions 2", "")
	a.ok("table swap t fixed --yes", "")
	start := "restore start --source t --from " + a.url + " --table r "
	a.pegasus(start+"--at latest", app.ExitPrecondition, fmt.Sprint("--source-id ", old[0].ID))
	a.ok(start+"--dry-run", "is an earlier table")
	a.ok("backup rehearse --tables t --wait --from "+a.url, "NO TEST of the live t")
	testenv.Eventually(t, "the folder says so without the cluster", func(ctx context.Context) error {
		o := (&restore.Spec{Source: "t", Table: "r", Latest: true}).Outline(ctx, backuptest.Open(t, a.dir), restore.Known{})
		if said, _ := json.Marshal(o); !strings.Contains(o.Refusal, "is an earlier table") {
			return errors.New(string(said))
		}
		return nil
	})
	a.ok(fmt.Sprint(start, "--exact latest --wait --source-id ", old[0].ID), "")
	a.ok("kv get r b s", "unmounted")

	testenv.Must(t, os.Rename(a.dir, share))
	a.await("the archive fails", func(s admin.Stream) bool { return s.Out.State != admin.LinkRunning })
	accept := "archive start t --to " + a.url + " --new-folder --retain-bytes 10737418240 --cut-every 200ms --retain-time 24h0m0s"
	a.pegasus("archive status", app.ExitUnhealthy, accept)
	a.ok(accept, "")
	a.backUp()
	a.ok("archive start t --cut-every 200ms --to "+a.url, "")
	a.ok("archive status", "restorable up to")
}

//suite:norace
func TestLogThatIsLostRightAfterItsBase(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.write("lost", "v")
	segments, _ := filepath.Glob(filepath.Join(a.dir, "archive/*/*/*.log"))
	for _, file := range segments {
		testenv.Must(t, os.Remove(file))
	}
	a.write("kept", "v")
	a.pegasus("backup verify "+a.url+" latest", app.ExitUnhealthy, "lacks the writes")
	a.pegasus("backup rehearse --wait --from "+a.url, app.ExitFailed, "lacks the writes")

	// The same gap is no loss after a backup that was made without an archive.
	a.ok("archive stop t", "")
	a.backUp()
	a.ok("kv set t unarchived s v", "")
	a.ok("archive start t --to "+a.url, "")
	a.write("archived", "v")
	a.ok("backup verify "+a.url+" latest", "")
	a.ok("backup rehearse --wait --from "+a.url, "")
}

//suite:norace
func TestVerifySaysThatAllLogIsGone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.ok("backup create --tables t --wait --to "+a.url+"/", "")
	dir := t.TempDir()
	testenv.Must(t, os.CopyFS(filepath.Join(dir, "backups"), os.DirFS(filepath.Join(a.dir, "backups"))))
	testenv.Must(t, os.Link(filepath.Join(a.dir, "root.json"), filepath.Join(dir, "root.json")))
	a.ok("backup verify file://"+dir+" latest", "has NO LOG")
	a.ok("backup copy "+a.url+" latest file://"+dir, "contents were not read")
}

//suite:norace
func TestRollbackShowsWithoutAnArchive(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfg, image := inprocess.Configure(t, "single", "127.0.0.1")[0], filepath.Join(t.TempDir(), "image")
	a, stop := &archived{t: t, url: "file://" + t.TempDir()}, func() error { return nil }
	restart := func(meanwhile func() error) {
		testenv.Must(t, stop())
		testenv.Must(t, meanwhile())
		stop = inprocess.Start(t, cfg).Stop
		a.pegasus, a.look = clitest.On(t, cfg.Listen.Meta)
	}
	want := func(state string) {
		t.Helper()
		said := a.ok("restore start --table r --source t --dry-run --from "+a.url, "") // it waits for the leaders' reports
		if got := a.protection().Recoverable; len(got) != 1 || got[0].State != state {
			t.Errorf("want %s: %+v", state, got)
		}
		if strings.Contains(said, "writes that the table has lost") == (state == admin.RecoverableOK) {
			t.Errorf("in the state %s: %s", state, said)
		}
	}
	restart(func() error { return nil })
	a.ok("table create t --partitions 2", "")
	a.backUp()
	restart(func() error { return os.CopyFS(image, os.DirFS(cfg.Node.DataDir)) })
	want(admin.RecoverableOK)
	a.ok("kv set t abandoned s v", "")
	a.backUp()
	want(admin.RecoverableOK)
	restart(func() error { return errors.Join(os.RemoveAll(cfg.Node.DataDir), os.Rename(image, cfg.Node.DataDir)) })
	want(admin.RecoverableNeedsBackup)
	a.pegasus("backup rehearse --wait --from "+a.url, app.ExitFailed, "not in the current history")
	a.backUp()
	a.ok("backup rehearse --wait --from "+a.url, "")
	want(admin.RecoverableOK)
}

// protection returns the status of the cluster's only table.
func (a *archived) protection() admin.TableProtection {
	var p admin.Protection
	testenv.Eventually(a.t, "the folders are read", func(ctx context.Context) (err error) {
		if p, err = a.look.Protection(ctx); slices.ContainsFunc(p.Folders, func(d admin.BackupFolder) bool { return d.State == admin.FolderReading }) {
			err = fmt.Errorf("%+v", p.Folders)
		} else if err == nil && len(p.Tables) == 0 {
			err = errors.New("no table is available")
		}
		return err
	})
	return p.Tables[0]
}

//suite:norace
func TestOtherFoldersProveNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	other := newArchived(t)
	a := &archived{t: t, dir: filepath.Join(t.TempDir(), "backups")}
	a.url = "file://" + a.dir
	a.pegasus, a.look = clitest.OnANode(t)
	a.ok("table create t --partitions 2", "")
	a.backUp()
	for _, from := range []string{other.url, a.url} {
		a.ok("backup rehearse --wait --from "+from, "")
		if at := a.protection().Verified; at.IsZero() != (from == other.url) {
			t.Errorf("after a test of %s, the table was verified at %s", from, at)
		}
	}

	// A backup by hand into an empty mount point hides which keys the real folder needs.
	a.ok("backup keys", "")
	testenv.Must(t, os.Rename(a.dir, a.dir+".share"))
	a.ok("backup create --tables t --wait --to "+a.url, "mount it again")
	a.pegasus("backup keys", app.ExitUnhealthy, "not the backup folder that was there before")
	a.ok("backup create --tables t --wait --new-folder --to "+a.url, "")
	a.ok("backup schedule set proof --cron 0␣0␣29␣2␣* --rehearse --cluster --to "+other.url, "")
	a.ok("backup keys -o json", other.url)

	taken := filepath.Join(t.TempDir(), "taken")
	a.ok("backup schedule set s --cron 0␣0␣29␣2␣* --cluster --keep 3 --to file://"+taken+" --to "+a.url, "")
	other.ok("backup create --tables t --wait --to file://"+taken, "")
	testenv.Eventually(t, "the other cluster is noticed", func(context.Context) error {
		if said := fmt.Sprint(a.protection().Problems); !strings.Contains(said, "NEW_URL") {
			return errors.New(said)
		}
		return nil
	})
	a.pegasus("cluster protection", app.ExitUnhealthy, "--to NEW_URL --to "+a.url+" --cluster --keep 3")

	// Only the folder knows that the table has got another name since its backup.
	other.ok("table rename t renamed", "")
	testenv.Eventually(t, "the refusal has the former name", func(ctx context.Context) error {
		o := (&restore.Spec{Source: "renamed", Table: "r", Latest: true}).Outline(ctx, backuptest.Open(t, other.dir), restore.Known{})
		if !strings.Contains(o.Refusal, "use --source t --source-id 1") {
			return errors.New(o.Refusal)
		}
		return nil
	})
}
