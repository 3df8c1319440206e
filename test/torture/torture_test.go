package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

var (
	tortureTime = flag.Duration("torture", testenv.Soak(20*time.Second, time.Minute), "how long the torture test breaks things")
	tortureSeed = flag.Uint64("torture-seed", 0, "seed of the torture test's choices, 0 = by the clock")
)

// testBound is how soon the cluster must serve again after the last fault. Other work may run on the machine.
const testBound = time.Minute

// Real processes are killed, stopped, cut off and restarted under load. What clients saw must be linearizable, every acknowledged write
// must be readable at the end, and the replicas must be equal.
//
//suite:alone
//suite:norace
func TestTorture(t *testing.T) {
	testenv.Slow(t)
	seed := *tortureSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("report: seed %d (-torture-seed)", seed)
	dir := t.TempDir()
	minutes := tortureTime.Minutes()
	least := Least{Operations: int64(30000 * minutes), Hot: int64(3000 * minutes), Kills: int(15 * minutes), AllDown: testenv.Soak(1, 2)}
	report, err := torture(t.Context(), Options{Seed: seed, Duration: *tortureTime, Least: least, Dir: dir, Bound: testBound, CalmEvery: time.Minute, Say: t.Logf})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("report: %d operations completed, %d unknown, %d failed for certain; %d kills, %d pauses, all down %d times; serving again after %.1f s, worst outage of a partition %.1f s; %d replicas of %d partitions equal",
		report.Operations.Done, report.Operations.Unknown, report.Operations.Failed, report.Kills, report.Pauses, report.AllDown,
		summarize(report.Recoveries).Max, report.Outages[tortureTable].Max, report.Replicas, report.Partitions)
	var text strings.Builder
	report.print(&text)
	t.Log(text.String())
	for _, problem := range report.Problems {
		t.Error(problem)
	}
	demand(t, report, least)
	if t.Failed() {
		keepLogs(t, dir)
	}
}

// demand fails a run that proved too little.
func demand(t *testing.T, r *Report, least Least) {
	t.Helper()
	done, unknown := r.Operations.Done, r.Operations.Unknown
	for _, what := range least.missing(done, r.Hot.Done, r.Kills, r.AllDown) {
		t.Error(what)
	}
	if share := float64(unknown) / float64(max(1, done+unknown)); share >= 0.05 {
		t.Errorf("%.1f %% of the outcomes are unknown, want less than 5 %%", 100*share)
	}
	if want := tortureReplicas * max(torturePartitions, r.Partitions); r.Replicas < want {
		t.Errorf("%d replicas were compared, want %d", r.Replicas, want)
	}
}

// keepLogs copies what is small out of a directory that goes with the test.
func keepLogs(t *testing.T, dir string) {
	t.Helper()
	kept, err := os.MkdirTemp("", "torture-")
	if err != nil {
		t.Error(err)
		return
	}
	for i := range tortureNodes {
		for _, name := range []string{fmt.Sprintf("node%d.log", i+1), "report.json"} {
			if data, err := os.ReadFile(dir + "/" + name); err == nil {
				_ = os.WriteFile(kept+"/"+name, data, 0o644)
			}
		}
	}
	t.Logf("logs and report are in %s", kept)
}

// A leader that is stopped for longer than its lease answers nothing stale when it wakes: it is asked directly, over a connection that was
// open before, with requests that reach it before it has heard of its successor.
func TestPausedLeaderAnswersNothingStale(t *testing.T) {
	testenv.Slow(t)
	c, err := startCluster(t.Context(), clusterOptions{dir: t.TempDir(), nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer c.stop()
	cl, table, err := c.openTable(t.Context(), "paused", 2)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	key := keys.Encode([]byte("k"), rowSort)
	partition := keys.PartitionOf(keys.RouteHash(key), 2)
	info, err := cl.TableInfo(t.Context(), "paused")
	if err != nil {
		t.Fatal(err)
	}
	fresh := 0
	for round := range 4 {
		old, want := fmt.Sprintf("old-%d", round), fmt.Sprintf("new-%d", round)
		insist(t, table, "k", old)
		var leader *node
		var direct *rpc.Client
		ask := func(ctx context.Context) (string, error) {
			var resp wire.ReadResponse
			req := &wire.Request{AppID: info.ID, PartitionIndex: partition, Name: wire.RPCGet, PartitionHash: keys.RouteHash(key), TimeoutMS: 5000}
			err := direct.Call(ctx, req, &wire.KeyRequest{Key: key}, &resp)
			return string(resp.Value), err
		}
		testenv.Eventually(t, "a leader that answers", func(ctx context.Context) (err error) { // the one that the control plane names may have lost its place
			leader = leaderOf(t, cl, "paused", int(partition), c.nodes)
			if direct, err = rpc.Dial(ctx, leader.Data, rpc.ClientOptions{}); err != nil {
				return err
			}
			v, err := ask(ctx)
			if err == nil && v != old {
				t.Fatalf("before the pause the row is %q, want %q", v, old)
			}
			if err != nil {
				err = errors.Join(err, direct.Close())
			}
			return err
		})
		leader.Pause()
		insist(t, table, "k", want) // acknowledged by the successor
		var answers sync.WaitGroup
		for range 32 { // wait in the socket of the leader that sleeps
			answers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if v, err := ask(ctx); err == nil && v != want {
					t.Errorf("round %d: the leader that woke up answers %q, %q was acknowledged before the request", round, v, want)
				}
			})
		}
		time.Sleep(50 * time.Millisecond) // lets the requests reach the socket; more or less of it does no harm
		leader.Resume()
		answers.Wait()
		if err := direct.Close(); err != nil {
			t.Error(err)
		}
		fresh++
	}
	t.Logf("report: %d pauses of a leader, 32 requests into each", fresh)
}

// patience ends a test that hangs.
const patience = 2 * time.Minute

// insist writes a row until that is acknowledged. The first attempts may go to a leader that cannot answer: each waits twice as long as the one before. The
// client must not repeat one by itself, since nobody knows its outcome.
func insist(t *testing.T, table *client.Table, key, value string) {
	t.Helper()
	wait := time.Second
	testenv.Eventually(t, "write "+value, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		wait *= 2
		return table.Set(ctx, []byte(key), rowSort, []byte(value))
	})
}

// leaderOf waits until the control plane names a leader of the partition, and returns its node.
func leaderOf(t *testing.T, c *client.Client, table string, partition int, nodes []*node) (leader *node) {
	t.Helper()
	testenv.Eventually(t, "find the leader", func(ctx context.Context) error {
		parts, err := c.TablePartitions(ctx, table)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if parts[partition].Leader == n.Data {
				leader = n
				return nil
			}
		}
		return fmt.Errorf("partition %d has no leader", partition)
	})
	return leader
}

func TestHotCheckerFindsPlantedFaults(t *testing.T) {
	for name, row := range map[string]struct {
		legal    bool
		incrs    []increment
		doubtful int
		final    int64
	}{
		"none":                      {true, nil, 0, 0},
		"at the same time":          {true, []increment{{2, 0, 10}, {1, 0, 20}}, 0, 2},
		"lost update":               {false, []increment{{1, 0, 10}, {1, 0, 10}}, 0, 1},
		"lost update in a gap":      {false, []increment{{1, 0, 10}, {1, 0, 10}}, 1, 2},
		"lost, and not answered so": {false, []increment{{1, 0, 10}, {2, 5, 15}}, 0, 1},
		"done twice":                {false, []increment{{1, 0, 10}, {3, 15, 20}}, 0, 3},
		"a doubtful one was done":   {true, []increment{{1, 0, 10}, {3, 15, 20}}, 1, 3},
		"a doubtful one was not":    {true, []increment{{1, 0, 10}}, 1, 1},
		"it came later":             {true, []increment{{1, 0, 10}}, 1, 2},
		"too many":                  {false, []increment{{1, 0, 10}}, 1, 3},
		"went back":                 {false, []increment{{2, 0, 10}, {1, 15, 20}}, 0, 2},
	} {
		if problems := checkCounter(row.incrs, row.doubtful, row.final); (len(problems) == 0) != row.legal {
			t.Errorf("%s: %q", name, problems)
		}
	}
}

// Elections are counted from the death of a leader to the next one's line.
func TestElections(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(0, int64(s*1e9)) }
	line := `time=1970-01-01T00:00:03.500Z level=INFO msg="became leader" table=1 partition=2 member=3 term=4`
	leads := []lead{{1, at(1), "1.2", 3}, {2, at(2), "1.1", 2}, parseLead(2, line)}
	if leads[2] != (lead{2, at(3.5).UTC(), "1.2", 4}) {
		t.Fatalf("parsed %+v", leads[2])
	}
	got := elections(leads, []death{{2, at(2.5)}, {1, at(3)}})
	if len(got) != 1 || got[0] != 0.5 {
		t.Errorf("elections %v, want one of 0.5 s", got)
	}
}

// Every crash point of the build is in one of the lists that faults choose from, and the reverse.
func TestCrashPointsAreUsed(t *testing.T) {
	_, names, err := writeOverlay(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{clockShift: true}
	idlePoints := []string{"crashInHeldLog", "crashBeforeHeldRemoved"} // in code that no process gets to yet
	for _, list := range [][]string{busyPoints, quietPoints, controlPoints, movePoints, leaderPoints, idlePoints, loadPoints, splitPoints} {
		for _, p := range list {
			known[p] = true
		}
	}
	for _, name := range names {
		if !known[name] {
			t.Errorf("no fault uses the fail point %s", name)
		}
		delete(known, name)
	}
	for name := range known {
		t.Errorf("the source has no fail point %s", name)
	}
}

// The same seed deals the same cards.
func TestDecks(t *testing.T) {
	for _, d := range decks() {
		if len(d.cards) == 0 || d.pause <= 0 || d.vary <= 0 {
			t.Errorf("deck %s: %+v", d.name, d)
		}
	}
	a, b := rand.New(rand.NewPCG(7, 1)), rand.New(rand.NewPCG(7, 1))
	if x, y := between(a, time.Second, time.Hour), between(b, time.Second, time.Hour); x != y || x < time.Second || x > time.Hour {
		t.Errorf("between: %s, %s", x, y)
	}
}

// The report that is written says what was counted.
func TestReportIsWritten(t *testing.T) {
	dir := t.TempDir()
	r := &Report{
		Seed: 7, Operations: Counts{Done: 11, Unknown: 12, Failed: 13}, Network: tcpproxy.Counts{Resets: 14}, Recoveries: []float64{0.5, 1.5},
		Outages: map[string]Summary{"torture": summarize([]float64{1, 2, 3})}, Points: map[string]*PointTally{"crashX": {2, 1}},
		Worst: []Outage{{Table: "torture", Partition: 3, Seconds: 3}}, Problems: []string{"something"},
	}
	if err := r.write(dir); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(dir + "/report.json")
	if err != nil {
		t.Fatal(err)
	}
	got := &Report{}
	if err := json.Unmarshal(raw, got); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("%v\n got %+v\nwant %+v", err, got, r)
	}
	text, err := os.ReadFile(dir + "/report.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"seed 7", "11 done, 12 of unknown", "14 resets", "crashX", "PROBLEM: something", "worst 1.50 s"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the text lacks %q:\n%s", want, text)
		}
	}
}

// How long it took to recover is counted from when the fault was undone, though faults rest afterwards.
func TestRecoveryIsCountedFromTheFault(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(0, int64(s*1e9)) }
	p := &probes{outages: []Outage{{From: at(1), Seconds: 4}, {From: at(2), Seconds: 5}, {From: at(6.5), Seconds: 9}, {From: at(0), Seconds: 2}}}
	if took := p.after(at(3)); took != 4*time.Second {
		t.Errorf("recovered after %s, want 4s", took)
	}
	if took := p.after(at(20)); took != 0 {
		t.Errorf("recovered after %s, want at once", took)
	}
}

// All nodes die at each stage of a partition split, under load.
//
//suite:norace
func TestSplitsAreBroken(t *testing.T) {
	testenv.Slow(t)
	var out strings.Builder
	err := breakSplits(t.Context(), t.TempDir(), 1, testenv.Soak(60*time.Millisecond, 0), &out)
	t.Log("\n" + out.String())
	if err != nil {
		t.Fatal(err)
	}
}
