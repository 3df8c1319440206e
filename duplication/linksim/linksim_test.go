//suite:norace
package linksim_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/core/sim/seeds"
	"github.com/pegasuskv/pegasus/duplication/linksim"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	seedFlag   = flag.Uint64("sim.seed", 1, "first seed")
	seedsFlag  = flag.Int("sim.seeds", testenv.Soak(1, 4), "how many seeds")
	tailFlag   = flag.Int("sim.tail", 60, "lines of the end of the trace that are printed of a seed that failed")
	traceFlag  = flag.Bool("sim.trace", false, "print the whole trace of TestOneSeed")
	workerFlag = flag.Bool("sim.worker", false, "run seeds that come on standard input")
	profile    = flag.String("sim.profile", "", "witness, fills, standbys, switchover, splits, or the cheaper light-splits; empty = runs without splits")
	wantFlag   = flag.String("sim.want", "", "stop at the first failure that one of these checkers finds; without one the test fails (used for planted faults)")
)

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400) // a simulation is little memory and much garbage
	if *workerFlag {
		seeds.Work(runSeed)
		return
	}
	goleak.VerifyTestMain(m) // a goroutine that stays keeps its whole world, and long runs make thousands
}

// report is what came of a seed.
type report struct {
	Checker, Failure string // "" = nothing was found
	Text             string // what happened, or the end of the trace
}

func runSeed(seed uint64) report {
	r := linksim.Run(linksim.Plan{Seed: seed, Profile: linksim.Profile(*profile)})
	out := report{Text: fmt.Sprintf(
		"%d clusters (lost one: %t, back: %t, switched: %t, jobs resumed: %d), %d writes, %d records, %d applied, %d conflicts, %d refused, %d failed calls, %d crashes, %d seeds (%d loads), %d splits, %d rows, converged after %v; %s",
		r.Clusters, r.Lost, r.Back, r.Switched, r.Resumed, r.Writes, r.Records, r.Applied, r.Conflicts, r.Refused, r.Failed, r.Crashes, r.Seeds, r.Fills, r.Splits, r.Rows, r.Converged, r.Upset)}
	var failure *sim.Failure
	if errors.As(r.Err, &failure) {
		var tail bytes.Buffer
		r.Trace.Tail(&tail, *tailFlag)
		out = report{failure.Checker, failure.Error(), tail.String()}
	}
	return out
}

func TestSeeds(t *testing.T) {
	testenv.Slow(t)
	ran, caught, others := 0, "", ""
	err := seeds.Run(t.Context(), *seedFlag, *seedsFlag, []string{"-sim.worker", "-sim.profile=" + *profile, fmt.Sprintf("-sim.tail=%d", *tailFlag)}, func(seed uint64, r report, died error) (more bool) {
		ran++
		if died != nil {
			r = report{Checker: "died", Failure: died.Error()}
		}
		switch {
		case r.Failure == "":
			t.Logf("seed %d: %s", seed, r.Text)
		case *wantFlag == "":
			t.Errorf("seed %d: %s\n%s\nrepeat it with: go test ./duplication/linksim -run TestOneSeed -sim.seed=%d -sim.profile=%s", seed, r.Failure, r.Text, seed, *profile)
		case slices.Contains(strings.Split(*wantFlag, ","), r.Checker):
			caught, _, _ = strings.Cut(r.Failure, "\n")
			return false
		default:
			others += r.Checker + " "
		}
		return true
	})
	switch {
	case err != nil:
		t.Error(err)
	case caught != "":
		t.Logf("CAUGHT after %d seeds: %s", ran, caught)
	case *wantFlag != "":
		t.Errorf("NOT CAUGHT by %s in %d seeds; others found: %s", *wantFlag, *seedsFlag, others)
	}
}

// TestOneSeed runs the seed of -sim.seed in this process, for people who look into it.
func TestOneSeed(t *testing.T) {
	testenv.Slow(t)
	p := linksim.Plan{Seed: *seedFlag, Profile: linksim.Profile(*profile)}
	if *traceFlag {
		p.Verbose = os.Stdout
	}
	if r := linksim.Run(p); r.Err != nil {
		r.Trace.Tail(os.Stdout, *tailFlag)
		t.Error(r.Err)
	}
}

// In this run a cluster deletes rows while it neither receives nor publishes, and then gets older writes of them with a seed.
func TestTombstonesOutlastARemovedLink(t *testing.T) {
	testenv.Slow(t)
	if r := linksim.Run(linksim.Plan{Seed: 851}); r.Err != nil {
		t.Error(r.Err)
	}
}

// 49, 468: a rollback commits an entry that the lost history had overwritten.
// 388: a rollback loses no closed timestamp. 390: a table is swapped while a third cluster's seed runs.
// 437: a seed's request arrives after the seed has ended, and after the delete of its row.
// 592, 642: the replaced table's last timestamps are ahead of its successor's.
func TestRareDisasters(t *testing.T) {
	testenv.Slow(t)
	for _, seed := range testenv.Soak([]uint64{49, 437, 592}, []uint64{49, 388, 390, 437, 468, 592, 642}) {
		if r := linksim.Run(linksim.Plan{Seed: seed}); r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
	}
}

// A seed that runs twice does the same.
func TestSameSeedSameRun(t *testing.T) {
	testenv.Slow(t)
	a, b := linksim.Run(linksim.Plan{Seed: 3}), linksim.Run(linksim.Plan{Seed: 3})
	if a.Trace.Hash() != b.Trace.Hash() || a.Trace.Len() != b.Trace.Len() || a.Writes != b.Writes {
		t.Errorf("%d lines and %d writes, then %d and %d", a.Trace.Len(), a.Writes, b.Trace.Len(), b.Writes)
	}
}

// A cluster that was given up writes on, and comes back; nothing that it sent meanwhile is taken, and in the end all are equal.
func TestFailoverAndBack(t *testing.T) {
	testenv.Slow(t)
	for seed := uint64(1067); seed < 1250; seed += 4 {
		r := linksim.Run(linksim.Plan{Seed: seed})
		if r.Err != nil {
			t.Fatalf("seed %d: %v", seed, r.Err)
		}
		if r.Back && r.Clusters == 3 {
			t.Logf("seed %d does: start there to save time", seed)
			return
		}
	}
	t.Error("no run gave one of three clusters up and took it back")
}

// Tables split at either end, also twice behind a paused link, and converge without a resync.
func TestSplits(t *testing.T) {
	splits, paused := 0, false
	for _, seed := range []uint64{2, 3, 22} {
		r := linksim.Run(linksim.Plan{Seed: seed, Profile: linksim.LightSplits})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
		splits, paused = splits+r.Splits, paused || regexp.MustCompile(`across, split \d, split \d`).MatchString(r.Upset)
	}
	if splits < 3 || !paused {
		t.Errorf("%d splits, behind a paused link: %t; choose other seeds", splits, paused)
	}
}

func TestWitness(t *testing.T) {
	testenv.Slow(t)
	failovers := 0
	for seed := range uint64(testenv.Soak(16, 200)) {
		r := linksim.Run(linksim.Plan{Seed: seed + 1, Profile: linksim.Witnessed})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed+1, r.Err)
		}
		if r.Back {
			failovers++
		}
	}
	if failovers < 3 {
		t.Errorf("only %d seeds failed over and back", failovers)
	}
}

func TestStandbys(t *testing.T) {
	testenv.Slow(t)
	moved := map[uint64]bool{} // with a second standby, and with a copy
	for seed := uint64(1); seed <= 4; seed++ {
		r := linksim.Run(linksim.Plan{Seed: seed, Profile: "standbys"})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
		moved[seed%2] = moved[seed%2] || r.Back && r.Switched
	}
	if !moved[0] || !moved[1] {
		t.Errorf("no seed failed over, back, and switched: %v", moved)
	}
}

// In this run the source deletes rows, and collects their tombstones, between a load and the end of its sync.
func TestAnUnfinishedSyncKeepsNoDeletedRow(t *testing.T) {
	testenv.Slow(t)
	if r := linksim.Run(linksim.Plan{Seed: 337, Profile: "fills"}); r.Err != nil {
		t.Error(r.Err)
	}
}

func TestFills(t *testing.T) {
	testenv.Slow(t)
	fills := 0
	for seed := range uint64(testenv.Soak(6, 500)) {
		r := linksim.Run(linksim.Plan{Seed: seed + 1, Profile: "fills"})
		if fills += r.Fills; r.Err != nil {
			t.Errorf("seed %d: %v", seed+1, r.Err)
		}
	}
	if fills < 5 {
		t.Errorf("only %d loads were ingested", fills)
	}
}
