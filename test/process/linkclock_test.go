package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// jumpClock leaves the timestamps of a one-node site ahead, as a wall clock does that was ahead for a
// moment. A scratch table accepts one such row, and is then deleted together with that permission.
func (s *linkSite) jumpClock(ahead time.Duration) {
	s.t.Helper()
	ctx, control, to := s.t.Context(), &admin.HTTP{Members: s.metas, Timeout: patience}, time.Now().Add(ahead)
	_, err := s.client.CreateTable(ctx, "scratch", client.TableSpec{Partitions: 2, Replicas: 1})
	succeed(s.t, err)
	_, err = control.ApplyLinks(ctx, admin.LinkSet{
		Links: []admin.LinkPart{{Name: "scratch", Table: "scratch", Remote: "site2", Inbound: &admin.LinkInbound{Source: "scratch"}}},
	})
	succeed(s.t, err)
	succeed(s.t, control.AcceptClock(ctx, "scratch", admin.AcceptClock{Seen: to}))
	nodes, err := direct.Open(ctx, direct.Options{Metas: s.metas})
	succeed(s.t, err)
	defer nodes.Close()
	table, err := nodes.Table(ctx, "scratch")
	succeed(s.t, err)
	row := mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode([]byte("h"), nil), Timetag: hlc.NewTimetag(hlc.Of(to), 2, false)}
	holder := export.Partition{Table: table.ID, Partition: keys.PartitionOf(keys.RouteHash(row.Key), 2)}
	testenv.Eventually(s.t, "store a row of the future", func(ctx context.Context) error {
		_, err := nodes.Apply(ctx, holder, stream.PartitionOf{Cluster: 2, Table: 1}, &mutation.Batch{Mutations: []mutation.Mutation{row}})
		return err
	})
	succeed(s.t, admin.RemoveLinkRoute.At("scratch").Do(ctx, control, nil))
	if code, out := s.pegasus("table", "drop", "scratch", "--hold", "1s", "--yes"); code != exitOK {
		s.t.Fatal(out)
	}
	s.awaitLink("one", "timestamps that are refused", func(k admin.Link) bool { return k.ClockRefused && k.ClockAheadMS > (ahead-time.Minute).Milliseconds() })
}

func (s *linkSite) pegasus(args ...string) (int, string) {
	var out bytes.Buffer
	return run(s.t.Context(), append(args, "--meta", strings.Join(s.metas, ",")), &out, &out), out.String()
}

func (s *linkSite) awaitLink(name, what string, ok func(admin.Link) bool) {
	s.t.Helper()
	testenv.Eventually(s.t, what, func(context.Context) error {
		k, err := s.status(name)
		if err == nil && !ok(k) {
			err = fmt.Errorf("%+v, in: %+v, out: %+v", k, k.In, k.Out)
		}
		return err
	})
}

func (s *linkSite) failover(flags ...string) (v handover.FailoverReport) {
	s.t.Helper()
	out := s.must(slices.Concat([]string{"failover", "one", "-o", "json"}, flags)...)
	succeed(s.t, json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &v))
	return v
}

// The command that link why prints cures a link whose source has timestamps in the future.
func TestLinkClockJumpIsCuredWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	// The source refuses its own cuts, and the target the rows.
	file.Kafka.Keys = "at: site2"
	file.add(linksfile.Link{Name: "one", Keys: "mode: consistent, cut_every: 1s"})
	a.set(0, 10, "before")
	a.does("apply", "-f", file.save(), "--all")
	equal(t, 10, a, b)
	a.jumpClock(time.Hour)
	a.set(5, 20, "ahead")
	a.delete(0, 2)

	var command []string
	testenv.Eventually(t, "a cure", func(context.Context) error {
		code, out := b.link("why", "one")
		found := regexp.MustCompile(`pegasus link (accept-clock .*)`).FindStringSubmatch(out)
		if code != exitUnhealthy || found == nil {
			return fmt.Errorf("code %d:\n%s", code, out)
		}
		command = strings.Fields(found[1])
		return nil
	})
	if code, out := b.link("accept-clock", "one", "--max-ahead", "10m"); code != exitPrecondition || !strings.Contains(out, "--max-ahead 1h") {
		t.Errorf("beyond --max-ahead: code %d\n%s", code, out)
	}
	folder := "file://" + t.TempDir()
	if code, out := a.pegasus("archive", "start", "users", "--to", folder); code != exitOK {
		t.Fatal(out)
	}
	var own []string
	testenv.Eventually(t, "a cure for backups", func(context.Context) error {
		_, out := a.pegasus("archive", "status")
		if own = regexp.MustCompile(`pegasus (cluster accept-clock \S+)`).FindStringSubmatch(out); own == nil {
			return errors.New(out)
		}
		return nil
	})
	for _, args := range [][]string{strings.Fields(own[1]), {"backup", "create", "--tables", "users", "--to", folder, "--wait"}} {
		if code, out := a.pegasus(args...); code != exitOK {
			t.Fatal(out)
		}
	}
	b.must(command...)
	equal(t, 18, a, b)
	testenv.Eventually(t, "a link that keeps up", func(context.Context) error {
		if code, out := b.link("why", "one"); code != exitOK {
			return fmt.Errorf("code %d:\n%s", code, out)
		}
		return nil
	})
}

// A failover applies all that Kafka has, although its timestamps are an hour ahead. Later writes win
// over those rows, also at the source when it returns.
func TestLinkFailoverAfterClockJumpWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, kafka := linkSitesAt(t, "", 1, 2, 4)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Direction: "standby"})
	a.set(0, 10, "before")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	equal(t, 10, a, b)
	a.jumpClock(time.Hour)
	awaitInKafka := func(rows int64) {
		testenv.Eventually(t, "the rows in Kafka", func(context.Context) error {
			if v := b.failover("--dry-run", "--force"); v.Kafka.Rows != rows || v.ClockAhead == 0 || !v.Oldest.IsZero() {
				return fmt.Errorf("%+v, Kafka has %+v", v, v.Kafka)
			}
			return nil
		})
	}
	awaitInKafka(0) // a closed timestamp that arrives together with a refused row is not applied
	a.set(10, 100, "ahead")
	awaitInKafka(90)
	a.nodes[0].Kill()

	kafka.stop()
	if code, out := b.link("failover", "one", "--yes"); code != exitPrecondition || !strings.Contains(out, "it is unknown") {
		t.Fatalf("without Kafka: code %d\n%s", code, out)
	}
	kafka.start()
	if v := b.failover("--yes"); !v.Kafka.Empty() {
		t.Errorf("lost %s", v.Kafka)
	}
	equal(t, 100, b)
	b.set(90, 110, "after the failover")
	b.delete(20, 30)

	a.nodes[0].start()
	a.does("failback", "one", "--yes")
	equal(t, 100, b, a)
	if v, err := a.table.Get(t.Context(), []byte("h095"), []byte("s")); err != nil || string(v) != "after the failover" {
		t.Errorf("a row that was overwritten is %q: %v", v, err)
	}
}

// The source is rolled back to before its clock jumped, so its timestamps are an hour behind those
// that the target has from it. The resync must not wait for that hour.
func TestLinkRollbackAfterClockJumpWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one"})
	a.set(0, 10, "before")
	a.does("apply", "-f", file.save(), "--all")
	equal(t, 10, a, b)
	image := filepath.Join(t.TempDir(), "image")
	a.killOne(0, func() { succeed(t, os.CopyFS(image, os.DirFS(a.dataDir()))) })
	a.jumpClock(time.Hour)
	a.set(5, 20, "ahead")
	b.reaches("one", "clock-skew")
	b.must("accept-clock", "one")
	equal(t, 20, a, b)
	b.awaitLink("one", "a closed timestamp of the future", func(k admin.Link) bool { return time.Until(k.In.Reached) > time.Minute })

	a.killOne(0, func() { succeed(t, errors.Join(os.RemoveAll(a.dataDir()), os.Rename(image, a.dataDir()))) })
	b.reaches("one", "diverged")
	b.does("resolve", "one", "--discard", "--yes")
	equal(t, 10, a, b)
	a.set(5, 15, "after")
	equal(t, 15, a, b)

	far := admin.AcceptClock{Seen: time.Now().Add(48 * time.Hour), MaxAheadMS: 1 << 40, Advance: true}
	if err := (&admin.HTTP{Members: a.metas, Timeout: patience}).AcceptClock(t.Context(), "one", far); !strings.Contains(fmt.Sprint(err), "--advance") {
		t.Errorf("a link advances the clock by two days: %v", err)
	}
}

// blockedFailback starts a failback whose rows the returned primary refuses, because the standby's clock
// was ahead. It returns once the job names that cause, and link why its cure.
func blockedFailback(t *testing.T) (primary, standby *linkSite) {
	sites, file := linkSites(t, 1, 2, 2)
	standby, primary = sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", From: "site2", To: "site1", Direction: "standby"})
	primary.set(0, 10, "before")
	primary.does("apply", "-f", file.save(), "--all")
	primary.runs("one")
	standby.runs("one")
	equal(t, 10, primary, standby)
	primary.nodes[0].Kill()
	standby.failover("--yes", "--now")
	standby.jumpClock(time.Hour)
	standby.set(10, 20, "ahead")
	primary.nodes[0].start()
	primary.awaitLink("one", "word of the failover", func(k admin.Link) bool { return k.AwaitsFailback })
	primary.does("failback", "one", "--dry-run")

	var command sync.WaitGroup
	defer command.Wait()
	ctx, interrupt := context.WithCancel(t.Context()) // the job continues
	defer interrupt()
	command.Go(func() {
		run(ctx, []string{"link", "failback", "one", "--yes", "--meta", standby.metas[0]}, t.Output(), t.Output())
	})
	testenv.Eventually(t, "the cause, and its cure", func(context.Context) error {
		_, jobs := standby.pegasus("job", "ls", "-o", "json")
		_, why := standby.link("why", "one")
		if !strings.Contains(jobs, "ahead of this node's clock") || !strings.Contains(why, "pegasus link accept-clock one") {
			return errors.New(jobs + why)
		}
		return nil
	})
	return primary, standby
}

func TestLinkFailbackNamesARefusedClockWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	primary, standby := blockedFailback(t)
	primary.does("accept-clock", "one")
	standby.runs("one")
	equal(t, 20, standby, primary)
}

// The unfinished rollback must neither block the next failback, nor remove the primary's new rows.
func TestLinkFailoverDuringAFailbackWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	primary, standby := blockedFailback(t)
	standby.nodes[0].Kill()
	if v := primary.failover("--yes", "--now"); v.Repeated {
		t.Errorf("its first failover: %+v", v)
	}
	primary.set(20, 25, "after the second failover")
	standby.nodes[0].start()
	standby.awaitLink("one", "word of the failover", func(k admin.Link) bool { return k.AwaitsFailback })
	standby.does("accept-clock", "one")
	primary.does("failback", "one", "--yes")
	primary.runs("one")
	equal(t, 15, primary, standby)
}
