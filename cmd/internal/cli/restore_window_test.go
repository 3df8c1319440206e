package cli_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

//suite:norace
func TestStatusShowsALossEarlyInTheWindow(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	await := func(state string) (r admin.Recoverable) {
		t.Helper()
		testenv.Eventually(t, state, func(context.Context) error {
			if r = a.protection().Recoverable[0]; r.State != state || r.Since.IsZero() {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
		return r
	}
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	whole := await(admin.RecoverableOK)
	a.write("k", "early")
	segments, _ := filepath.Glob(filepath.Join(a.dir, "archive/1/*/*.log"))
	a.write("k", "late")
	a.backUp()

	base := filepath.Join(a.dir, "backups", whole.Base+".json")
	testenv.Must(t, os.Rename(base, a.dir+"/.away"))
	await(admin.RecoverableIncomplete)
	testenv.Must(t, os.Rename(a.dir+"/.away", base))
	await(admin.RecoverableOK)

	spare := filepath.Join(a.dir, "manifest-copies", whole.Base+".json")
	testenv.Must(t, os.Remove(spare))
	testenv.Must(t, os.Rename(base, a.dir+"/.away"))
	await(admin.RecoverableIncomplete)
	testenv.Must(t, os.Rename(a.dir+"/.away", base))
	await(admin.RecoverableOK)

	for _, name := range segments {
		testenv.Must(t, os.Remove(name))
	}
	fix := await(admin.RecoverableIncomplete).Fix
	a.pegasus("archive status", app.ExitUnhealthy, "running, incomplete")
	a.pegasus("backup status", app.ExitUnhealthy, "next: "+fix)
	a.ok(strings.TrimPrefix(fix, "pegasus "), "")
	if r := await(admin.RecoverableOK); !r.Since.After(whole.Since) || len(r.Warnings) != 1 {
		t.Errorf("before: %+v\nafter: %+v", whole, r)
	}
}

//suite:norace
func TestStatusShowsALostEarlyTableList(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.protect()
	await := func(text string) (p admin.TableProtection) {
		t.Helper()
		testenv.Eventually(t, text, func(context.Context) error {
			if p = a.protection(); !strings.Contains(fmt.Sprint(p), text) {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		return p
	}
	nextList := func(old string) (sum string) {
		testenv.Eventually(t, "a cut with a new list", func(ctx context.Context) error {
			cut, _, err := archive.LastClusterCut(ctx, backuptest.Open(t, a.dir), archive.Newest)
			if cut == nil || archive.TableListOf(cut.ID) == old {
				return fmt.Errorf("the last cut is %+v: %v", cut, err)
			}
			sum = archive.TableListOf(cut.ID)
			return nil
		})
		return sum
	}
	a.ok("table env set t default_ttl=1000", "")
	first := nextList("")
	a.ok("table env set t default_ttl=2000", "")
	early := nextList(first)
	a.ok("table env set t default_ttl=3000", "")
	nextList(early)
	files, _ := filepath.Glob(filepath.Join(a.dir, "table-lists/*", early+".json"))
	for _, name := range files {
		testenv.Must(t, os.Remove(name))
	}
	await("only by itself")
	a.ok(strings.TrimPrefix(await(admin.RecoverableIncomplete).Recoverable[0].Fix, "pegasus "), "")
	await(a.url + " ok ")
	a.wantNoGapAcceptedFor(1)
	a.ok("backup status t", "Log archives:")
	a.pegasus("backup status absent", app.ExitPrecondition, "does not exist")
	a.ok("backup schedule pause all", "")
	a.pegasus("backup status", app.ExitUnhealthy, "schedule all is paused")
}

// wantNoGapAcceptedFor checks that a later loss of a table's log would show.
func (a *archived) wantNoGapAcceptedFor(table int32) {
	findings, err := backuptest.Open(a.t, a.dir).Findings(a.t.Context(), "")
	testenv.Must(a.t, err)
	for _, f := range findings {
		if f.Accepts(table, time.Now(), "") {
			a.t.Errorf("%v accepts gaps of table %d", f, table)
		}
	}
}

//suite:norace
func TestStatusShowsTheLostLogOfADroppedTable(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.ok("table create dropped --partitions 2", "")
	a.protect()
	logGoesOn := func(d time.Duration) {
		until := time.Now().Add(d)
		a.await("time passes in the log", func(s admin.Stream) bool { return s.Out.Reached.After(until) })
	}
	logGoesOn(7 * time.Second)
	a.ok("table drop dropped --yes", "")
	a.ok("table drop t --yes", "")
	theirs, _ := filepath.Glob(a.dir + "/archive/*/*/*.log")
	a.ok("table create t --partitions 2", "") // so that no live table has log of that time
	logGoesOn(12 * time.Second)
	a.ok("backup status", "")
	a.remove(theirs...)
	for unseen := []string{"dropped", "t"}; len(unseen) > 0; {
		testenv.Eventually(t, "the loss shows", func(context.Context) error {
			r := a.protection().Recoverable[0]
			i := slices.IndexFunc(unseen, func(name string) bool { return strings.Contains(r.Why, "dropped table "+name) })
			if i < 0 {
				return fmt.Errorf("%+v", r)
			}
			a.ok(strings.TrimPrefix(r.Fix, "pegasus "), "")
			unseen = slices.Delete(unseen, i, i+1)
			return nil
		})
	}
	a.ok("backup status", "warning")
	a.wantNoGapAcceptedFor(3)
}

//suite:norace
func TestStatusShowsVanishedManifests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := t.TempDir(), newArchived(t)
	await := func(text string) (r admin.Recoverable) {
		t.Helper()
		testenv.Eventually(t, text, func(context.Context) error {
			all := a.protection().Recoverable
			if r = all[0]; !strings.Contains(fmt.Sprint(all), text) {
				return fmt.Errorf("%+v", all)
			}
			return nil
		})
		return r
	}
	cutAfter := func(at time.Time) {
		testenv.Eventually(t, "a later cut", func(ctx context.Context) error {
			if cut, _, err := archive.LastClusterCut(ctx, backuptest.Open(t, a.dir), archive.Newest); cut == nil || !cut.At.Time().After(at) {
				return fmt.Errorf("the last cut is %+v: %v", cut, err)
			}
			return nil
		})
	}
	a.ok("backup schedule set s --cluster --archive --keep-for 1h --wait --to "+a.url+never, "")
	older, _ := filepath.Glob(a.dir + "/manifest-copies/*.json")
	a.ok("table create v --partitions 2", "")
	var own []string
	testenv.Eventually(t, "its first backup", func(context.Context) error {
		if own, _ = filepath.Glob(a.dir + "/manifest-copies/*.json"); len(own) == len(older) {
			return os.ErrNotExist
		}
		return nil
	})
	cutAfter(time.Now())
	a.ok("backup status", "")
	a.ok("table drop v --yes", "")
	cutAfter(time.Now())
	a.ok("backup status", "")
	for _, name := range own[len(older):] {
		testenv.Must(t, errors.Join(os.Remove(a.dir+"/backups/"+filepath.Base(name)), os.Remove(name)))
	}
	fix := strings.TrimPrefix(await("dropped table v: its backups").Fix, "pegasus ")
	a.ok("backup mirror start --keep-for 1h "+a.url+" file://"+mirror, "")
	await("accept-gap file://" + mirror)
	for _, url := range []string{a.url, "file://" + mirror} {
		a.ok(strings.Replace(fix, a.url, url, 1), "")
		await(url + " ok ")
		await(url + " has no backup of 1 dropped table")
	}

	a.ok("backup schedule pause s", "")
	testenv.Must(t, errors.Join(os.RemoveAll(a.dir+"/backups"), os.RemoveAll(a.dir+"/manifest-copies")))
	await(a.url + " " + admin.RecoverableNeedsBackup)
}

//suite:norace
func TestMirrorOwesATableThatWasDroppedBeforeIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := t.TempDir(), newArchived(t)
	await := func(text string) {
		t.Helper()
		testenv.Eventually(t, text, func(context.Context) error {
			if all := a.protection().Recoverable; !strings.Contains(fmt.Sprint(all), text) {
				return fmt.Errorf("%+v", all)
			}
			return nil
		})
	}
	a.ok("backup schedule set s --cluster --archive --keep 5 --wait --to "+a.url+never, "")
	old, _ := filepath.Glob(a.dir + "/backups/*.json")
	until := time.Now().Add(7 * time.Second)
	a.await("the log has cuts of all tables", func(s admin.Stream) bool { return s.Out.Reached.After(until) })
	a.ok("table drop t --yes", "")
	a.ok("table create t --partitions 2", "") // so that no live table has log of that time
	a.ok("backup mirror start --keep-for 1h "+a.url+" file://"+mirror, "")
	await(mirror + " ok ")
	for _, name := range old {
		for _, folder := range []string{"backups", "manifest-copies"} {
			testenv.Must(t, os.Remove(filepath.Join(mirror, folder, filepath.Base(name))))
		}
	}
	await("accept-gap file://" + mirror)
	for _, r := range a.protection().Recoverable {
		if r.Folder == "file://"+mirror {
			a.ok(strings.TrimPrefix(r.Fix, "pegasus "), "")
		}
	}
	testenv.Must(t, backuptest.Open(t, mirror).TidyChecks(t.Context()))
	await(mirror + " ok ")
}

// awaitFolder waits until the status of the table in a folder has a state.
func (a *archived) awaitFolder(url, state string) (found admin.Recoverable) {
	a.t.Helper()
	testenv.Eventually(a.t, url+" is "+state, func(context.Context) error {
		all := a.protection().Recoverable
		for _, found = range all {
			if found.Folder == url && found.State == state && !found.Since.IsZero() && (found.Mirror == nil || found.Mirror.Problem == "") {
				return nil
			}
		}
		return fmt.Errorf("%+v", all)
	})
	return found
}

// awaitCopy waits until a mirror is ok, and lacks nothing.
func (a *archived) awaitCopy(url string, lacks func(admin.Recoverable) bool) {
	a.t.Helper()
	testenv.Eventually(a.t, "the mirror has all", func(context.Context) error {
		if r := a.awaitFolder(url, admin.RecoverableOK); lacks(r) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// mirrorSince starts a mirror, and waits until it has all times from one on.
func (a *archived) mirrorSince(mirror string, since time.Time) {
	a.t.Helper()
	started := time.Now()
	a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
	a.awaitCopy(mirror, func(r admin.Recoverable) bool {
		return r.Since.After(since.Add(time.Second)) || r.Until.Before(started)
	})
}

// followRemedy waits for a status of the table in a folder, and runs the command that it prints.
func (a *archived) followRemedy(url, what string, wanted func(admin.Recoverable) bool) {
	a.t.Helper()
	testenv.Eventually(a.t, what, func(context.Context) error {
		all := a.protection().Recoverable
		i := slices.IndexFunc(all, func(r admin.Recoverable) bool { return r.Folder == url && wanted(r) })
		if i < 0 {
			return fmt.Errorf("%+v", all)
		}
		a.ok(strings.TrimPrefix(all[i].Fix, "pegasus "), "")
		return nil
	})
}

// newSegments writes a row, and returns the segments that were archived meanwhile.
func (a *archived) newSegments() []string {
	before, _ := filepath.Glob(a.dir + "/archive/1/*/*.log")
	a.write("k", "lost")
	after, _ := filepath.Glob(a.dir + "/archive/1/*/*.log")
	a.write("k", "later")
	return slices.DeleteFunc(after, func(name string) bool { return slices.Contains(before, name) })
}

func (a *archived) newestBackup() string {
	all, _ := filepath.Glob(a.dir + "/backups/*.json")
	return strings.TrimSuffix(filepath.Base(all[len(all)-1]), ".json")
}

func (a *archived) remove(names ...string) {
	for _, name := range names {
		testenv.Must(a.t, os.Remove(name))
	}
}

//suite:norace
func TestLostFilesAreCopiedBackFromAMirror(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := "file://"+t.TempDir(), newArchived(t)
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	whole := a.awaitFolder(a.url, admin.RecoverableOK)
	a.write("k", "early")
	lost := a.newSegments()
	a.backUp()
	a.mirrorSince(mirror, whole.Since)
	for i, files := range [][]string{lost, {a.dir + "/backups/" + whole.Base + ".json"}} {
		a.remove(files...)
		r := a.awaitFolder(a.url, admin.RecoverableIncomplete)
		if !strings.Contains(r.Fix, "backup copy "+mirror) || !strings.Contains(r.Why, "accept-gap") || len(r.Earlier) != 1-i {
			t.Fatalf("without %q: %+v", files, r)
		}
		if i == 0 {
			a.pegasus("backup status", app.ExitUnhealthy, "earlier range")
			a.ok("restore start --dry-run --source t --table r --from "+a.url+" --exact "+r.Earlier[0].To.Format(time.RFC3339Nano), "")
		}
		a.ok(strings.TrimPrefix(r.Fix, "pegasus "), "")
		if r = a.awaitFolder(a.url, admin.RecoverableOK); len(r.Earlier)+len(r.Warnings) > 0 {
			t.Errorf("after the repair: %+v", r)
		}
	}
	a.ok("backup verify "+a.url, "")
}

//suite:norace
func TestStatusRepairsAMirrorFromItsOrigin(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir, a := t.TempDir(), newArchived(t)
	mirror := "file://" + dir
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	a.ok("backup mirror start --keep-for 2h --every 200ms "+a.url+" "+mirror, "")
	for _, state := range []string{admin.RecoverableNeedsBackup, admin.RecoverableIncomplete} {
		a.write("k", "early")
		lost := a.newSegments()
		if state == admin.RecoverableIncomplete {
			a.backUp()
		}
		now, base := time.Now(), a.awaitFolder(a.url, admin.RecoverableOK).Base
		a.awaitCopy(mirror, func(r admin.Recoverable) bool { return r.Until.Before(now) || r.Base != base })
		for _, name := range lost {
			a.remove(dir + strings.TrimPrefix(name, a.dir))
		}
		want := "backup mirror start " + a.url + " " + mirror + " --keep-for 2h0m0s --every 200ms"
		testenv.Eventually(t, state, func(context.Context) error {
			p := a.protection()
			if !slices.ContainsFunc(p.Recoverable, func(r admin.Recoverable) bool { return r.State == state }) || !strings.Contains(fmt.Sprint(p), want) {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		a.ok(want, "")
		a.awaitFolder(mirror, admin.RecoverableOK)
	}
}

// A loss that reaches the present takes some log that the mirror never got. The tables share files.
//
//suite:norace
func TestMirrorShortensAGapThatItCannotClose(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := "file://"+t.TempDir(), newArchived(t)
	a.ok("table create u --partitions 2", "")
	a.ok("backup schedule set s --cluster --archive --wait --keep-for 1h --to "+a.url+never, "")
	a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
	copied := time.Now().Add(3 * time.Second)
	testenv.Eventually(t, "the mirror has some seconds", func(context.Context) error {
		if r := a.awaitFolder(mirror, admin.RecoverableOK); r.Until.Before(copied) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	a.ok("backup mirror stop "+mirror, "")
	a.newSegments()
	all, _ := filepath.Glob(a.dir + "/archive/*/*/*.log")
	a.remove(all...)
	a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
	for _, want := range []string{"backup copy " + mirror, "backup accept-gap"} {
		testenv.Eventually(t, want, func(context.Context) error {
			r := a.awaitFolder(a.url, admin.RecoverableIncomplete)
			if !strings.Contains(r.Fix, want) {
				return fmt.Errorf("%+v", r)
			}
			a.ok(strings.TrimPrefix(r.Fix, "pegasus "), "")
			return nil
		})
	}
	a.ok("restore start --dry-run --source t --table r --from "+a.url+" --exact "+copied.UTC().Format(time.RFC3339Nano), "")
}

//suite:norace
func TestMirrorOfAHealthyFolderIsHealthy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	accept := func(a *archived) {
		a.ok(strings.TrimPrefix(a.awaitFolder(a.url, admin.RecoverableIncomplete).Fix, "pegasus "), "")
	}
	gap := func(a *archived) {
		lost := a.newSegments()
		a.backUp()
		a.remove(lost...)
	}
	for name, history := range map[string]func(*archived){
		"released log": func(a *archived) {
			a.ok("backup rm --log-only --yes "+a.url+" "+a.newestBackup(), "")
			gap(a)
		},
		"accepted gaps around a lost manifest": func(a *archived) {
			gap(a)
			accept(a)
			between := a.newestBackup()
			a.write("k", "v")
			a.backUp()
			a.remove(a.dir + "/backups/" + between + ".json")
			accept(a)
		},
		"a gap before the window": func(a *archived) {
			gap(a)
			a.write("k", "v")
			a.backUp()
			a.ok("backup schedule set s --cluster --keep-for 1s --to "+a.url+never, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mirror, a := "file://"+t.TempDir(), newArchived(t)
			a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
			first := a.awaitFolder(a.url, admin.RecoverableOK).Base
			history(a)
			a.awaitFolder(a.url, admin.RecoverableOK)
			a.ok("backup mirror start --every 200ms --keep-for 2h "+a.url+" "+mirror, "")
			testenv.Eventually(t, "the oldest backup is copied", func(context.Context) error {
				_, err := os.Stat(strings.TrimPrefix(mirror, "file://") + "/backups/" + first + ".json")
				return err
			})
			copied := time.Now()
			testenv.Eventually(t, "the log is copied", func(context.Context) error {
				if r := a.awaitFolder(mirror, admin.RecoverableOK); r.Until.Before(copied) {
					return fmt.Errorf("%+v", r)
				}
				return nil
			})
		})
	}
}

//suite:norace
func TestFailedRetentionOfAMirrorShows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := t.TempDir(), newArchived(t)
	start := "backup mirror start --every 200ms --keep 5 " + a.url + " file://" + mirror
	await := func(failed bool) {
		t.Helper()
		testenv.Eventually(t, "the finding changes", func(context.Context) error {
			if found := a.protection().Findings; slices.ContainsFunc(found, func(f admin.Finding) bool { return f.Code == "retention-failed" }) != failed {
				return fmt.Errorf("%+v", found)
			}
			return nil
		})
	}
	a.ok(start, "")
	unreadable := mirror + "/backups/20200101T000000.000000Z-0000.json"
	testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(unreadable), 0o755), os.WriteFile(unreadable, []byte("{}"), 0o644)))
	a.backUp()
	await(true)
	a.pegasus("backup mirror status", app.ExitUnhealthy, "nothing is removed")
	a.remove(unreadable)
	a.backUp()
	await(false)
}

func TestStatusHasNoRowOfADroppedTable(t *testing.T) {
	f := archivedFake("file:///b", 1, time.Now())
	f.StreamList[0].Table, f.StreamList[0].Out.State = "gone", admin.StreamNoTable
	if got := clitest.Run(t, f, "", "backup status"); strings.Contains(got.Stdout, "gone") || !strings.Contains(got.Stdout, "table") {
		t.Errorf("%+v", got)
	}
	expectOutput(t, f, "backup status gone", app.ExitOK, "archive stop gone")
}

// The mirror keeps more than its origin, so the loss is older than what the origin promised when the mirror began.
//
//suite:norace
func TestMirrorOwesOldLogThatItHasShown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, keep := range map[string]string{"all": "", "count": "--keep 9", "window": "--keep-for 2h", "recalled": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, a := t.TempDir(), newArchived(t)
			mirror := "file://" + dir
			a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
			whole := a.awaitFolder(a.url, admin.RecoverableOK)
			a.write("k", "early")
			lostInMirror := a.newSegments()
			a.backUp()
			until, gapEnd := time.Now(), a.newestBackup()
			a.write("k", "between")
			lostBefore := a.newSegments()
			a.backUp()
			a.write("k", "v")
			a.backUp()
			a.remove(lostBefore...)
			a.ok("backup schedule set s --cluster --keep-for 1s --to "+a.url+never, "")
			a.ok("backup mirror start --every 200ms "+a.url+" "+mirror+" "+keep, "")
			testenv.Eventually(t, "the mirror shows the times before the origin's gap", func(context.Context) error {
				r := a.awaitFolder(mirror, admin.RecoverableOK)
				if len(r.Earlier) != 1 || r.Earlier[0].From.After(whole.Since.Add(time.Second)) || r.Earlier[0].To.Before(until) {
					return fmt.Errorf("%+v", r)
				}
				return nil
			})
			if name == "recalled" {
				a.ok("table drop t --yes", "")
				a.ok("table create other --partitions 2", "")
				a.ok("backup create --tables other --wait --to "+a.url, "")
				a.awaitFolder(mirror, admin.RecoverableOK)
			}
			for _, name := range lostInMirror {
				a.remove(name, dir+strings.TrimPrefix(name, a.dir))
			}
			if name == "recalled" {
				a.ok("table drop other --yes", "")
				a.ok("table recall 1", "")
			}
			a.followRemedy(mirror, "the loss is reported", func(r admin.Recoverable) bool { return strings.Contains(r.Fix, gapEnd) })
			if name != "recalled" { // a recall leaves a gap of its own
				a.awaitFolder(mirror, admin.RecoverableOK)
			}
		})
	}
}

//suite:norace
func TestAMirrorIsRepairedFromAnother(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir, other, a := t.TempDir(), "file://"+t.TempDir(), newArchived(t)
	mirror := "file://" + dir
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	whole := a.awaitFolder(a.url, admin.RecoverableOK)
	a.write("k", "early")
	lost := a.newSegments()
	a.backUp()
	for _, url := range []string{mirror, other} {
		started := time.Now()
		a.ok("backup mirror start --every 200ms "+a.url+" "+url, "")
		a.awaitCopy(url, func(r admin.Recoverable) bool {
			return r.Since.After(whole.Since.Add(time.Second)) || r.Until.Before(started)
		})
	}
	for _, name := range lost {
		a.remove(name, dir+strings.TrimPrefix(name, a.dir))
	}
	a.followRemedy(mirror, "a copy from the other mirror", func(r admin.Recoverable) bool { return strings.Contains(r.Fix, "backup copy "+other) })
	if r := a.awaitFolder(mirror, admin.RecoverableOK); len(r.Warnings) > 0 {
		t.Errorf("after the repair: %+v", r)
	}
}

// No later log shows the loss, because the archive has been stopped.
//
//suite:norace
func TestStatusShowsTheLossOfAllLog(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir, a := t.TempDir(), newArchived(t)
	mirror := "file://" + dir
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
	a.write("k", "v")
	a.backUp()
	a.write("k", "later")
	now := time.Now()
	a.awaitCopy(mirror, func(r admin.Recoverable) bool { return r.Until.Before(now) })
	a.ok("archive stop t", "")
	a.awaitFolder(a.url, admin.RecoverableOK)
	for _, folder := range []string{a.dir, dir} {
		testenv.Must(t, os.RemoveAll(folder+"/archive"))
	}
	for _, url := range []string{a.url, mirror} {
		a.followRemedy(url, "the loss is reported", func(r admin.Recoverable) bool { return r.State == admin.RecoverableIncomplete })
		a.awaitFolder(url, admin.RecoverableOK)
	}
}

// No later backup of the archive tells how far its log went.
//
//suite:norace
func TestStatusShowsTheLostEndOfAStoppedArchive(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, backups := range []int{0, 2} {
		t.Run(fmt.Sprint(backups, " later backups"), func(t *testing.T) {
			t.Parallel()
			dir, a := t.TempDir(), newArchived(t)
			mirror := "file://" + dir
			a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
			a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
			a.write("k", "early")
			a.newSegments()
			written := time.Now()
			a.ok("archive stop t", "")
			stopped := time.Now()
			for range backups {
				a.backUp()
			}
			endOfLog := func(r admin.Recoverable) time.Time {
				if backups > 0 && len(r.Earlier) == 1 && r.Since.After(stopped) {
					return r.Earlier[0].To
				}
				return r.Until
			}
			whole := func(url string) {
				testenv.Eventually(t, "the range ends with the log", func(context.Context) error {
					if r := a.awaitFolder(url, admin.RecoverableOK); endOfLog(r).Before(written) || endOfLog(r).After(stopped) || len(r.Warnings) > 0 {
						return fmt.Errorf("%+v", r)
					}
					return nil
				})
			}
			whole(a.url)
			whole(mirror)
			for url, c := range map[string]struct{ dir, fix string }{a.url: {a.dir, "backup copy " + mirror}, mirror: {dir, "mirror start"}} {
				testenv.Must(t, os.RemoveAll(c.dir+"/archive"))
				a.followRemedy(url, "a repair", func(r admin.Recoverable) bool {
					return strings.Contains(r.Fix, c.fix) && (r.Mirror == nil || strings.HasPrefix(r.Mirror.Problem, "is incomplete"))
				})
				whole(url)
			}
			testenv.Must(t, os.RemoveAll(a.dir+"/archive"))
			for _, url := range []string{mirror, a.url} {
				a.followRemedy(url, "the loss", func(r admin.Recoverable) bool {
					// The mirror may still store a repaired segment that it has read before the origin lost it again.
					return os.RemoveAll(dir+"/archive") == nil && strings.Contains(r.Fix, "accept-gap")
				})
				a.awaitFolder(url, admin.RecoverableOK)
			}
		})
	}
}

//suite:norace
func TestStatusWithoutBackupsNamesACommand(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	pegasus, _ := clitest.OnANode(t)
	pegasus("table create t --partitions 2", app.ExitOK, "")
	pegasus("backup status", app.ExitUnhealthy, "next: pegasus backup schedule set")
}

// A status notices a damaged index, but no damaged rows. The remedy of the one must also repair the other.
//
//suite:norace
func TestRemedyReplacesDamagedLog(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	mirror, a := "file://"+t.TempDir(), newArchived(t)
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	whole := a.awaitFolder(a.url, admin.RecoverableOK)
	a.write("k", "early")
	badIndex, badRows := a.newSegments(), a.newSegments()
	a.backUp()
	a.mirrorSince(mirror, whole.Since)

	spoil := func(names []string, at func(size int) int) {
		for _, name := range names {
			data, err := os.ReadFile(name)
			testenv.Must(t, err)
			data[at(len(data))] ^= 1
			testenv.Must(t, os.WriteFile(name, data, 0o644))
		}
	}
	spoil(badIndex, func(size int) int { return size - 30 })
	spoil(badRows, func(int) int { return 20 })
	a.ok("backup copy "+mirror+" "+whole.Base+" "+a.url+" --log", "")
	a.ok("backup verify "+a.url+" "+whole.Base, "")
}
