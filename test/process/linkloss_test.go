package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

func (s *linkSite) dataDir() string { return filepath.Join(filepath.Dir(s.nodes[0].Config), "data1") }

// rebuild starts a site of one node on an empty disk. Tables in before are created ahead of its own.
func (s *linkSite) rebuild(partitions int, before ...string) {
	s.t.Helper()
	s.killOne(0, func() { succeed(s.t, os.RemoveAll(s.dataDir())) })
	for _, name := range before {
		testenv.Eventually(s.t, "create "+name, func(ctx context.Context) error {
			_, err := s.client.CreateTable(ctx, name, client.TableSpec{Partitions: 2, Replicas: 1, IfNotExists: true})
			return err
		})
	}
	s.open(partitions)
}

// reaches waits until all partitions that the site receives by a link are in a state.
func (s *linkSite) reaches(name, state string) {
	s.t.Helper()
	testenv.Eventually(s.t, "link "+name+" is "+state, func(context.Context) error {
		k, err := s.status(name)
		if err == nil && (k.In.Partitions == 0 || k.In.States[state] != k.In.Partitions) {
			err = fmt.Errorf("%v, worst %+v", k.In.States, k.In.Worst)
		}
		return err
	})
}

// history is that of the site's table.
func (s *linkSite) history() *admin.SourceHistory {
	s.t.Helper()
	nodes, err := direct.Open(s.t.Context(), direct.Options{Metas: s.metas})
	succeed(s.t, err)
	defer nodes.Close()
	table, err := nodes.Table(s.t.Context(), "users")
	succeed(s.t, err)
	heads, err := nodes.Heads(s.t.Context(), table, false)
	succeed(s.t, err)
	return seed.HistoryOf(heads)
}

// obey runs the command in a message that contains a word, as it is printed.
func obey(t *testing.T, message, word string, file *linksFile, more ...string) {
	t.Helper()
	for _, line := range regexp.MustCompile(`(?m)pegasus (.*)$`).FindAllStringSubmatch(message, -1) {
		if !strings.Contains(line[1], word) {
			continue
		}
		var out strings.Builder
		args := append(strings.Fields(strings.ReplaceAll(line[1], "FILE", file.save())), more...)
		if code := run(t.Context(), args, &out, &out); code != exitOK {
			t.Fatalf("%s: code %d\n%s", line[0], code, &out)
		}
		return
	}
	t.Fatalf("no command with %q in:\n%s", word, message)
}

func editFile(t *testing.T, file, from, to string) {
	t.Helper()
	text := testenv.ReadFile(t, file)
	if !strings.Contains(text, from) {
		t.Fatalf("%s has no %q", file, from)
	}
	succeed(t, os.WriteFile(file, []byte(strings.Replace(text, from, to, 1)), 0o600))
}

func TestActiveSiteIsRefilledWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 4)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "both", Direction: "both"})
	a.does("apply", "-f", file.save(), "--all")
	a.set(0, 30, "of a")
	b.set(30, 50, "of b")
	equal(t, 50, a, b)

	a.rebuild(2)
	a.set(50, 55, "before the link is back")
	a.does("apply", "-f", file.save(), "--all")
	equal(t, 55, a, b)
	a.runs("both")
	b.runs("both")

	image := filepath.Join(t.TempDir(), "image")
	a.killOne(0, func() { succeed(t, os.CopyFS(image, os.DirFS(a.dataDir()))) })
	a.set(55, 80, "after the image")
	a.delete(0, 10)
	equal(t, 70, a, b)
	b.killOne(0, func() { // no applier sees the fork happen, and the new log overtakes the lost one
		a.killOne(0, func() {
			succeed(t, os.RemoveAll(a.dataDir()))
			succeed(t, os.Rename(image, a.dataDir()))
		})
		a.set(100, 200, "after the rollback")
	})
	equal(t, 170, a, b)
	a.runs("both")
	b.runs("both")
	a.set(200, 205, "live")
	equal(t, 175, a, b)
}

// The copy accepts writes between the removal of its link and the next one.
func TestRelinkReplacesTheCopysWrites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 4)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one"})
	a.does("apply", "-f", file.save(), "--all")
	a.set(0, 40, "v")
	equal(t, 40, a, b)
	writeUnlinked := func() {
		b.must("rm", "one", "--yes")
		b.set(30, 50, "own")
		b.delete(0, 5)
	}

	writeUnlinked()
	file.Links[0].Keys = "on_existing: replace"
	a.does("apply", "-f", file.save(), "--all")
	b.runs("one")
	equal(t, 40, a, b)

	writeUnlinked() // the line that is left in the file does not cover these rows
	a.does("apply", "-f", file.save(), "--all")
	b.reaches("one", "diverged")
	equal(t, 45, b)
	b.must("resolve", "one", "--discard", "--yes")
	b.runs("one")
	equal(t, 40, a, b)
}

func TestDivergedLinkWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 4)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Keys: "on_existing: replace"})
	if out := a.does("apply", "-f", file.save(), "--all"); !strings.Contains(out, "can DELETE rows") {
		t.Errorf("no warning: %s", out)
	}
	a.set(0, 40, "v")
	equal(t, 40, a, b)

	a.rebuild(2, "other") // a new table id: on_existing must not apply a second time
	a.does("apply", "-f", file.save(), "--all")
	b.reaches("one", "diverged")
	equal(t, 40, b)
	code, status := b.link("status")
	if code != exitUnhealthy {
		t.Errorf("status exits with %d", code)
	}
	if code, out := a.link("resolve", "one", "--discard", "--yes"); code != exitPrecondition {
		t.Errorf("at the source: code %d, %s", code, out)
	}
	if code, out := b.link("resolve", "one", "--discard"); code != exitPrecondition || !strings.Contains(out, "DELETE") {
		t.Errorf("without confirmation: code %d, %s", code, out)
	}
	// The source that the operator is shown is lost before any resync has begun.
	a.set(0, 30, "v")
	shown := b.must("resolve", "one", "--discard", "--dry-run")
	b.must("pause", "one")
	b.reaches("one", "paused")
	succeed(t, b.control().ResolveLink(t.Context(), "one", admin.Resolve{Resolution: metaapi.ResolveDiscard, DecidedFor: a.history()}))
	a.rebuild(2, "other")
	a.does("apply", "-f", file.save(), "--all")
	b.must("resume", "one")
	b.awaitLink("one", "a void decision", func(k admin.Link) bool {
		return k.In.States["diverged"] == 2 && strings.Contains(k.In.Worst.Why, "decide again")
	})
	if equal(t, 40, b); !strings.Contains(shown, "site1 has 30 rows, and this cluster 40 rows") {
		t.Error(shown)
	}
	obey(t, status, "--discard", file, "--yes")
	b.runs("one")
	equal(t, 0, a, b)

	a.set(0, 1, "newer")
	if out := b.must("undelete", "users", "--since", "0s", "--yes"); !strings.Contains(out, "no saved rows") || !strings.Contains(out, "before --since") {
		t.Errorf("--since is ignored: %s", out)
	}
	b.must("undelete", "users", "--dry-run")
	equal(t, 1, a, b)
	if out := b.must("undelete", "users", "--yes"); !strings.Contains(out, "Restored 39 rows") {
		t.Error(out)
	}
	equal(t, 40, a, b)

	a.rebuild(2) // a lower table id, and the last decision must not count again
	file.Links[0].Direction, file.Links[0].Keys = "standby", ""
	a.does("apply", "-f", file.save(), "--all")
	b.reaches("one", "diverged")
	a.reaches("one", "peer-diverged")
	equal(t, 40, b)
	_, why := a.link("why", "one")
	obey(t, why, "--keep", file)
	equal(t, 40, a, b)
	a.set(40, 45, "live")
	equal(t, 45, a, b)
}

// The site that took over is rebuilt before the failback. `link why` leads back to service.
func TestForgottenFailoverWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Direction: "standby"})
	a.does("apply", "-f", file.save(), "--all")
	a.set(0, 10, "v")
	failOver := func() {
		a.runs("one")
		b.runs("one")
		equal(t, 10, a, b)
		a.killOne(0, func() {
			if code, out := b.link("resolve", "one", "--discard", "--yes"); code != exitPrecondition {
				t.Errorf("discard for a source that is down: code %d, %s", code, out)
			}
			b.does("failover", "one", "--yes")
		})
		testenv.Eventually(t, "the source hears of the failover", func(context.Context) error {
			if k, err := a.status("one"); err != nil || !k.AwaitsFailback {
				return fmt.Errorf("%+v, %v", k, err)
			}
			return nil
		})
	}
	failOver()
	obey(t, a.remedy("failed over"), "failback", file, "--yes")
	file.Links[0].Direction = "one-way"
	if code, out := a.link("apply", "-f", file.save(), "--all"); code != exitPrecondition || !strings.Contains(out, "site switch --link") {
		t.Errorf("one-way while the target serves: code %d, %s", code, out)
	}
	file.Links[0].Direction = "standby"
	a.does("switch", "one", "--to", "site1")

	failOver()
	b.rebuild(2)
	a.does("apply", "-f", file.save(), "--all")
	obey(t, b.remedy("has lost its state"), "--keep", file)
	a.runs("one")
	b.runs("one")
	_, command, _ := strings.Cut(a.remedy("NO WRITER"), "pegasus ")
	testenv.Await(t, command, func() bool { return run(t.Context(), strings.Fields(command), t.Output(), t.Output()) == exitOK })
	a.set(10, 15, "v")
	equal(t, 15, a, b)
}
