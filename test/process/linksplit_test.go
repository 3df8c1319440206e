package process

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// splitUsers runs pegasus table split on the site's table, and returns what it printed.
func (s *linkSite) splitUsers(partitions int, flags ...string) (code int, output string) {
	var out bytes.Buffer
	args := []string{"table", "split", "users", "--partitions", strconv.Itoa(partitions), "--meta", strings.Join(s.metas, ",")}
	return run(s.t.Context(), append(args, flags...), &out, &out), out.String()
}

// split splits the site's table once its partitions are reported healthy.
func (s *linkSite) split(partitions int) {
	s.t.Helper()
	testenv.Eventually(s.t, "a split is possible at "+s.name, func(context.Context) error {
		if code, out := s.splitUsers(partitions, "--dry-run"); code != exitOK {
			return fmt.Errorf("code %d: %s", code, out)
		}
		return nil
	})
	began := time.Now()
	if code, out := s.splitUsers(partitions, "--wait"); code != exitOK {
		s.t.Fatalf("split at %s: code %d\n%s", s.name, code, out)
	}
	s.t.Logf("%s: %d partitions after %s", s.name, partitions, time.Since(began).Round(time.Millisecond))
}

// syncs returns the start times of the syncs that the site's partitions remember. A resync adds one.
func (s *linkSite) syncs() map[hlc.Timestamp]bool {
	s.t.Helper()
	nodes, err := direct.Open(s.t.Context(), direct.Options{Metas: s.metas})
	succeed(s.t, err)
	defer nodes.Close()
	table, err := nodes.Table(s.t.Context(), "users")
	succeed(s.t, err)
	heads, err := nodes.Heads(s.t.Context(), table, false)
	succeed(s.t, err)
	begun := map[hlc.Timestamp]bool{}
	for _, h := range heads {
		for _, seed := range h.Seeds {
			begun[seed.Begun] = true
		}
	}
	return begun
}

// Both ends of a two-way link split under writes. Then one splits again and ingests a bulk load while
// the other is paused. Nothing is resynced, and switchover, failover and failback work afterwards.
func TestLinkedTablesSplitWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "both", Direction: "both"})
	a.set(0, 50, "before")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("both")
	b.runs("both")
	syncsA, syncsB := a.syncs(), b.syncs()

	stopA, stopB := a.keepWriting(), b.keepWriting()
	a.split(4)
	b.split(4)
	b.must("pause", "both")
	a.split(8)
	const loaded = 1000
	url := writeUsers(t, 8, loaded)
	a.loadUsers(url)
	succeed(t, os.RemoveAll(strings.TrimPrefix(url, "file://"))) // the rows must come from the source's nodes
	a.delete(0, 10)
	if code, out := b.link("diff", "-f", file.save(), "--all"); code != exitOK {
		t.Errorf("the plan differs after splits: %s", out)
	}
	b.must("resume", "both")
	rows := 40 + loaded + stopA() + stopB()
	equal(t, rows, a, b)
	a.runs("both")
	b.runs("both")
	b.followed(1)
	if k, err := b.status("both"); err != nil || k.In.Partitions != 8 || k.Out.Partitions != 4 {
		t.Errorf("status: %v, in %+v, out %+v", err, k.In, k.Out)
	}
	if !maps.Equal(a.syncs(), syncsA) || !maps.Equal(b.syncs(), syncsB) {
		t.Errorf("a split caused a resync: syncs %v and %v, were %v and %v", a.syncs(), b.syncs(), syncsA, syncsB)
	}
	if out := b.must("verify", "both"); !strings.Contains(out, "equal") {
		t.Error(out)
	}

	b.does("switch", "both", "--to", "site1")
	a.nodes[0].Kill()
	if code, out := b.splitUsers(8, "--dry-run"); code == exitOK || !strings.Contains(out, "cannot check that cluster site1 supports splits") {
		t.Errorf("a split without the other cluster: code %d\n%s", code, out)
	}
	b.must("failover", "both", "--yes")
	b.split(8)
	b.set(50, 60, "after the failover")
	a.nodes[0].start()
	b.does("failback", "both", "--yes")
	a.runs("both")
	b.runs("both")
	if out := a.must("verify", "both"); !strings.Contains(out, "equal") {
		t.Error(out)
	}
	equal(t, rows+10, a, b)
}

// A consistent link moves from point to point across splits of both ends, although it finds two
// splits of its source in the backlog.
func TestConsistentLinkAcrossSplitsWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, _ := linkSitesAt(t, "", 1, 2, 2)
	a, b := sites[0], sites[1]
	file.Kafka.Keys = "at: site2"
	file.add(linksfile.Link{Name: "whole", Keys: "mode: consistent, cut_every: 1s"})
	a.does("apply", "-f", file.save(), "--all")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	numbers := &relay{table: a.table}
	wg.Go(func() { numbers.run(ctx) })
	reachesNow := func() {
		t.Helper()
		now := time.Now()
		testenv.Eventually(t, "the next consistent point", func(context.Context) error {
			k, err := b.status("whole")
			if err != nil || k.Point == nil || !k.Point.At.After(now) {
				return fmt.Errorf("%w, %+v, %+v", err, k.Point, k.In)
			}
			return nil
		})
	}
	reachesNow()
	syncs := b.syncs()
	b.split(4)
	b.must("pause", "whole")
	a.split(8)
	before := numbers.last.Load()
	b.must("resume", "whole")
	reachesNow()
	a.nodes[0].Kill()
	cancel()
	if out := b.must("failover", "whole", "--yes"); !strings.Contains(out, "consistent point of") {
		t.Error(out)
	}
	if missing, last, err := gap(t.Context(), b.table); err != nil || missing != 0 || int64(last) < before {
		t.Errorf("%v; %d is missing, and the last number is %d, want at least %d", err, missing, last, before)
	}
	if !maps.Equal(b.syncs(), syncs) {
		t.Errorf("a split caused a resync: syncs %v, were %v", b.syncs(), syncs)
	}
}

// The link starts from a backup with half of the source's partitions. It then publishes a second split
// from the log archive, because it was paused for longer than the source keeps its log.
func TestLinkUsesBackupAndArchiveAcrossSplitsWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	folder := "file://" + t.TempDir()
	a.set(0, 300, "before")
	a.writesTo(folder, "archive start users")
	a.writesTo(folder, "backup create --tables users --wait")
	a.delete(0, 10)
	a.split(4)
	a.set(100, 120, "after the split")
	a.delete(10, 20)
	file.add(linksfile.Link{Name: "one", Keys: fmt.Sprintf("retain_bytes: 1MiB, seed_from: %q", folder)})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	equal(t, 280, a, b)
	if n := b.said("came from a backup"); n < 4 {
		t.Errorf("%d of 4 partitions were synced from the backup", n)
	}
	syncs := b.syncs()

	a.must("pause", "one")
	a.set(200, 300, "before the second split")
	a.split(8)
	a.delete(200, 210)
	a.set(250, 1250, strings.Repeat("x", 20_000)) // 20 MB
	a.awaitReleasedLog(folder, 10<<20)
	a.must("resume", "one")
	equal(t, 1220, a, b)
	b.runs("one")
	if n := a.said("catching up from the log archive"); n == 0 || !maps.Equal(b.syncs(), syncs) {
		t.Errorf("%d partitions read the archive; syncs %v, were %v", n, b.syncs(), syncs)
	}
}
