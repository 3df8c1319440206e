package process

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// A source is lost with writes that were never shipped. The target takes over within seconds; the source is back and takes no writes before it has
// asked; its tail is kept in a file and gives way; and the link is whole again.
func TestLinkFailoverWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, kafka := linkSitesAt(t, "", 1, 4, 8)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Direction: "standby"})
	a.set(0, 50, "shipped")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	equal(t, 50, a, b)
	if code, out := b.link("failover", "one", "--yes"); code != exitPrecondition || !strings.Contains(out, "site switch --link one") {
		t.Fatalf("a source that answers is given up: code %d\n%s", code, out)
	}

	kafka.stop()
	a.set(40, 60, "never shipped")
	a.delete(0, 5)
	a.nodes[0].Kill()
	kafka.start()
	if out := b.must("failover", "one", "--dry-run"); !strings.Contains(out, "Nothing was done") {
		t.Error(out)
	}
	var v handover.FailoverReport
	out := b.must("failover", "one", "--yes", "--why", "a test", "-o", "json")
	if err := json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &v); err != nil || len(v.Partitions) != 4 || v.Writable <= 0 {
		t.Errorf("%v\n%s", err, out)
	}
	t.Logf("takes writes after %s", v.Writable)
	var events strings.Builder
	if run(t.Context(), []string{"events", "--meta", strings.Join(b.metas, ",")}, &events, &events); !strings.Contains(events.String(), "link one failed over from") {
		t.Errorf("the event log lacks the failover:\n%s", &events)
	}
	b.set(45, 70, "after the failover")

	a.nodes[0].start()
	a.set(70, 80, "written at the old address") // the first write that is taken is taken by the other cluster
	for i := 70; i < 80; i++ {
		if v, err := b.table.Get(t.Context(), fmt.Appendf(nil, "h%03d", i), []byte("s")); err != nil || string(v) != "written at the old address" {
			t.Fatalf("row %d went to the cluster that was given up: %q %v", i, v, err)
		}
	}
	k, err := a.status("one")
	if err != nil || k.Turn != "gone" || !strings.Contains(k.TurnWhy, "a test") {
		t.Errorf("%v, turn %s, %s", err, k.Turn, k.TurnWhy)
	}
	a.abandon("failback", "one", "--yes")
	kept, err := filepath.Glob(filepath.Join(filepath.Dir(a.nodes[0].Config), "data1", "lost", "one.*"))
	lines := 0
	for _, path := range kept {
		data := testenv.ReadFile(t, path)
		lines += strings.Count(data, "\n")
	}
	if err != nil || lines != 25 { // 20 writes and 5 deletes
		t.Errorf("%d rows are kept in %v, %v; want 25", lines, kept, err)
	}
	a.runs("one")
	b.runs("one")
	b.does("switch", "one", "--dry-run")
	b.abandon("switch", "one") // back to the old source, which has everything
	if k, err := a.status("one"); err != nil || k.Turn != admin.TurnServing {
		t.Errorf("site1 is %q after the switchover: %v", k.Turn, err)
	}
	if out := b.must("verify", "-f", file.save()); !strings.Contains(out, "equal") {
		t.Error(out)
	}
	equal(t, 80, a, b) // asked at either address
	rows, err := a.rows(t.Context())
	if err != nil || len(rows) != 80 || !strings.HasPrefix(rows["h042/s"], "shipped") || !strings.HasPrefix(rows["h055/s"], "after") || !strings.HasPrefix(rows["h001/s"], "shipped") {
		t.Errorf("%v, %d rows: %v", err, len(rows), rows)
	}
}

// One of three clusters is lost when only one of the others had got its newest rows. Those that are left give it up and become equal; it comes back, gives
// way, and all take writes again.
func TestLinkFailoverOfOneInThreeWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, _ := linkSitesAt(t, "", 1, 2, 4, 2)
	one, two, lost := sites[0], sites[1], sites[2]
	for _, pair := range [][2]int{{1, 2}, {2, 3}, {3, 1}} {
		file.add(linksfile.Link{Name: fmt.Sprintf("l%d%d", pair[0], pair[1]), From: fmt.Sprint("site", pair[0]), To: fmt.Sprint("site", pair[1]), Direction: "both"})
	}
	one.does("apply", "-f", file.save(), "--all")
	lost.set(0, 20, "everywhere")
	equal(t, 20, sites...)
	one.runs("l31") // rows may have come by another link, before this one has seeded its own
	two.runs("l23")
	one.must("pause", "l31")
	testenv.Eventually(t, "paused", func(context.Context) error {
		k, err := one.status("l31")
		if err == nil && k.In.States[admin.LinkPaused] != 2 {
			err = fmt.Errorf("%+v", k.In)
		}
		return err
	})
	lost.set(20, 40, "at one of two")
	lost.delete(0, 5)
	equal(t, 35, two, lost)
	lost.nodes[0].Kill()

	if out := one.must("failover", "l31", "--yes", "--now"); !strings.Contains(out, "site failover --link l23 there") {
		t.Error(out)
	}
	if out := two.must("failover", "l23", "--yes"); !strings.Contains(out, "failed over from site3 too") {
		t.Error(out)
	}
	equal(t, 35, one, two)
	one.set(40, 50, "meanwhile")

	lost.nodes[0].start()
	if code, out := lost.link("failback", "l31", "--yes"); code != exitPrecondition || !strings.Contains(out, "is paused at cluster site1") {
		t.Errorf("code %d\n%s", code, out)
	}
	one.must("resume", "l31")
	for _, name := range []string{"l31", "l23"} {
		lost.does("failback", name, "--yes") // once each of the others has what the other one had of it
	}
	for _, name := range []string{"l31", "l23"} {
		lost.must("switch", name, "--to", "both")
	}
	lost.set(50, 60, "after it")
	equal(t, 55, sites...)
}

// A failover does not drop in silence what is still on its way: records behind a pause, and a load. Told to go without the load, it ends that for good.
func TestLinkFailoverWithMoreToComeWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Direction: "standby"})
	a.set(0, 5, "shipped")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	until := func(s *linkSite, what string, ok func(admin.Link) bool) {
		t.Helper()
		testenv.Eventually(t, what, func(context.Context) error {
			k, err := s.status("one")
			if err == nil && !ok(k) {
				err = fmt.Errorf("in: %+v, out: %+v", k.In, k.Out)
			}
			return err
		})
	}
	refused := func(why string) {
		t.Helper()
		if code, out := b.link("failover", "one", "--yes"); code != exitPrecondition || !strings.Contains(out, why) {
			t.Fatalf("code %d, no %q in\n%s", code, why, out)
		}
	}

	b.must("pause", "one", "--why", "a test")
	until(b, "the pause", func(k admin.Link) bool { return k.In.State == "paused" })
	url := writeUsers(t, 2, 10)
	a.loadUsers(url)
	loaded := time.Now()
	if err := os.RemoveAll(strings.TrimPrefix(url, "file://")); err != nil {
		t.Fatal(err)
	}
	until(a, "the load in Kafka", func(k admin.Link) bool { return k.Out.Reached.After(loaded) })
	a.nodes[0].Kill()
	refused("pegasus link resume one")
	b.must("resume", "one")
	until(b, "the load", func(k admin.Link) bool { return k.In.State == "loading" })
	refused("bulk load")

	b.abandon("failover", "one", "--yes", "--now")
	a.nodes[0].start()
	a.does("failback", "one", "--yes")
	b.followed(0)
	equal(t, 5, b)
	b.must("verify", "-f", file.save())
}

// abandon runs a link command as a process, kills it with SIGKILL as soon as it has started its job,
// and waits for the job to succeed without it.
func (s *linkSite) abandon(args ...string) {
	s.t.Helper()
	meta := "--meta=" + strings.Join(s.metas, ",")
	cmd := exec.CommandContext(s.t.Context(), rig.Binary(s.t), slices.Concat([]string{"link"}, args, []string{meta})...)
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	line, _ := bufio.NewReader(stderr).ReadString('\n')
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	var id string
	if _, err := fmt.Sscanf(line, "job %s runs", &id); err != nil {
		s.t.Fatalf("pegasus link %s started no job: %s", args[0], line)
	}
	if out, err := exec.CommandContext(s.t.Context(), rig.Binary(s.t), "job", "watch", id, meta).CombinedOutput(); err != nil {
		s.t.Fatalf("job %s: %v\n%s", id, err, out)
	}
}
