package cli_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// awaitRemedy waits until a new reading of a folder has a remedy with a text, or none if the text is "". It
// repeats some faults while it waits.
func (a *archived) awaitRemedy(url, text string, faults ...func()) (fix string) {
	a.t.Helper()
	since := time.Now()
	testenv.Eventually(a.t, fmt.Sprintf("the remedy %q in %s", text, url), func(ctx context.Context) error {
		for _, fault := range faults {
			fault()
		}
		p, err := a.look.Protection(ctx)
		i := slices.IndexFunc(p.Folders, func(d admin.BackupFolder) bool { return d.URL == url && d.State == admin.FolderOK })
		if err != nil || i < 0 || p.Folders[i].Checked.Before(since) {
			return fmt.Errorf("%+v: %v", p.Folders, err)
		}
		fix = ""
		for _, found := range p.Folders[i].Findings {
			fix = found.Fix
		}
		for _, table := range p.Tables {
			if r := p.RecoverableOf(table.TableID, url); r != nil && r.State == admin.RecoverableIncomplete {
				fix = r.Fix
			}
		}
		if !strings.Contains(fix, text) || text == "" && fix != "" {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	return strings.TrimPrefix(fix, "pegasus ")
}

//suite:norace
func TestStatusShowsTheLostLogOfATableThatHasLeft(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const stop, drop, backUp = "archive stop t", "table drop t --yes", "backup create --tables t --wait --to URL"
	for name, c := range map[string]struct {
		seen, unseen []string // before and after the last status of the intact folder
		lose         string
	}{
		"stopped and replaced":    {[]string{stop}, []string{drop, "table create t --partitions 2", backUp}, "end"},
		"stopped and renamed":     {[]string{stop}, []string{"table rename t new"}, "all"},
		"stopped and backed up":   {[]string{stop, backUp}, []string{drop}, "end"},
		"the only table, stopped": {[]string{stop}, []string{drop}, "all"},
		"the only table, running": {nil, []string{drop}, "middle"},
		"the only table, drained": {[]string{drop}, nil, "end"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, a := t.TempDir(), newArchived(t)
			mirror := "file://" + dir
			segments := func(dir string) (names []string) {
				all, _ := filepath.Glob(dir + "/archive/*/*/*.log")
				for _, name := range all {
					names = append(names, strings.TrimPrefix(name, dir))
				}
				return names
			}
			run := func(lines []string) {
				for _, line := range lines {
					a.ok(strings.Replace(line, "URL", a.url, 1), "")
				}
				testenv.Eventually(t, "the mirror has all log", func(ctx context.Context) error {
					streams, err := a.look.Streams(ctx)
					draining := slices.ContainsFunc(streams, func(s admin.Stream) bool { return s.Out.State != admin.StreamNoTable })
					if len(lines) > 0 && (draining || !slices.Equal(segments(dir), segments(a.dir))) {
						return fmt.Errorf("%+v, and the mirror has %q", streams, segments(dir))
					}
					return err
				})
			}
			a.ok("backup schedule set s --tables t --keep-for 1h --to "+a.url+never, "")
			a.ok("backup mirror start --every 200ms "+a.url+" "+mirror, "")
			a.write("k", "early")
			early := segments(a.dir)
			a.write("k", "middle")
			middle := segments(a.dir)
			a.write("k", "late")
			a.write("k", "last")
			run(c.seen)
			a.awaitRemedy(a.url, "")
			a.awaitRemedy(mirror, "")
			run(c.unseen)
			lose := func(dir string) {
				for _, name := range segments(dir) {
					if c.lose == "all" || !slices.Contains(early, name) && (c.lose == "end" || slices.Contains(middle, name)) {
						testenv.Must(t, os.Remove(dir+name))
					}
				}
			}

			lose(a.dir)
			repair := a.awaitRemedy(a.url, "backup copy "+mirror)
			a.pegasus("backup status", app.ExitUnhealthy, repair)
			for _, command := range []string{"status", "cluster protection"} {
				a.pegasus(command, app.ExitUnhealthy, "cannot restore the times")
			}
			a.ok(repair, "")
			a.awaitRemedy(a.url, "")

			lose(a.dir)
			lose(dir)
			for _, url := range []string{mirror, a.url} {
				// The mirror may still store a repaired segment that it has read before the origin lost it again.
				a.ok(a.awaitRemedy(url, "accept-gap", func() { lose(dir) }), "")
				a.awaitRemedy(url, "")
			}
		})
	}
}

// loseBackups removes manifests together with their copies.
func (a *archived) loseBackups(ids ...string) {
	for _, id := range ids {
		a.remove(a.dir+"/backups/"+id+".json", a.dir+"/manifest-copies/"+id+".json")
	}
}

//suite:norace
func TestStatusShowsThatTheOnlyDroppedTableHasLostItsBackups(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.ok("backup schedule set s --tables t --keep-for 1h --to "+a.url+never, "")
	a.awaitRemedy(a.url, "")
	a.ok("table drop t --yes", "")
	a.loseBackups(a.newestBackup())
	a.ok(a.awaitRemedy(a.url, "accept-gap"), "")
	a.awaitRemedy(a.url, "")
}

//suite:norace
func TestStatusShowsThatTheFolderOfADroppedTableIsGone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.ok("backup schedule set s --tables t --keep-for 1h --to "+a.url+never, "")
	a.awaitRemedy(a.url, "")
	a.ok("table drop t --yes", "")
	a.awaitRemedy(a.url, "")
	testenv.Must(t, os.Rename(a.dir, filepath.Join(t.TempDir(), "away")))
	testenv.Eventually(t, "the folder is missing", func(ctx context.Context) error {
		if p, err := a.look.Protection(ctx); err != nil || p.Folders[0].State != admin.FolderMissing {
			return fmt.Errorf("%+v: %v", p.Folders, err)
		}
		return nil
	})
	for _, command := range []string{"backup status", "status", "cluster protection"} {
		a.pegasus(command, app.ExitUnhealthy, "backups of dropped tables")
	}
	a.ok("backup schedule rm s", "")
	a.ok("backup status", "")
}

//suite:norace
func TestAScheduleWithOnlyFirstBackupsKnowsItsFolderAfterADrop(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a, dir := newArchived(t), t.TempDir()
	url := "file://" + dir
	a.ok("archive stop t", "")
	a.ok("backup schedule set s --cluster --archive --keep 3 --wait --to "+url+never, "")
	a.ok("table drop t --yes", "")
	a.awaitRemedy(url, "")
	testenv.Must(t, os.RemoveAll(dir))
	testenv.Must(t, os.CopyFS(dir, os.DirFS(a.dir)))
	a.awaitRemedy(url, "schedule rm s")
	a.ok("table create u --partitions 2", "")
	testenv.Eventually(t, "the schedule refuses the other folder", func(ctx context.Context) error {
		p, err := a.look.Protection(ctx)
		if said := fmt.Sprintf("%+v", p.Tables); err != nil || !strings.Contains(said, "accept the new one only") {
			return fmt.Errorf("%s: %v", said, err)
		}
		return nil
	})
}

//suite:norace
func TestAnOlderBackupDoesNotHideTheLossOfAnArchivesFirst(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, before := range map[string]string{
		"a later backup exists":  "backup create --tables t --wait --to URL",
		"the schedule takes one": "table list",
		"the archive is stopped": "archive stop t",
		"the table is dropped":   "table drop t --yes",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newArchived(t)
			a.ok("archive stop t", "")
			a.dir = t.TempDir()
			a.url = "file://" + a.dir
			a.backUp()
			a.ok("archive start t --to "+a.url, "")
			a.backUp()
			first := a.newestBackup()
			a.ok("backup schedule set s --tables t --keep-for 1h --to "+a.url+never, "")
			a.write("k", "v")
			a.awaitLog()
			a.awaitRemedy(a.url, "")
			a.ok(strings.Replace(before, "URL", a.url, 1), "")
			a.awaitRemedy(a.url, "")
			a.loseBackups(first)
			a.ok(a.awaitRemedy(a.url, "accept-gap"), "")
			a.awaitRemedy(a.url, "")
		})
	}
}
