//suite:norace
package sim

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/sim/seeds"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	seedFlag   = flag.Uint64("sim.seed", 1, "first seed")
	seedsFlag  = flag.Int("sim.seeds", 0, "how many seeds; 0 = those of make test or make test-all")
	tailFlag   = flag.Int("sim.tail", 60, "lines of the end of the trace that are printed of a seed that failed")
	traceFlag  = flag.Bool("sim.trace", false, "print the whole trace of each seed")
	workerFlag = flag.Bool("sim.worker", false, "run seeds that come on standard input")
	faultsFlag = flag.String("sim.faults", "", "only these kinds of faults, with commas between them; none = the seed chooses")
	splitFlag  = flag.Bool("sim.split", false, "split the table in every seed, not only in every third, in shorter runs")
	wantFlag   = flag.String("sim.want", "", "stop at the first failure that one of these checkers finds; without one the test fails (used for planted faults)")
)

// report is what came of a seed.
type report struct {
	Checker   string
	Failure   string
	Tail      string
	Stats     Stats
	Faults    map[string]int
	Done      int
	Unknown   int
	Failed    int
	Recovered time.Duration
}

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400) // a simulation is little memory and much garbage
	if *workerFlag {
		seeds.Work(runSeed)
		return
	}
	goleak.VerifyTestMain(m) // a goroutine that stays keeps its whole world, and long runs make thousands
}

func runSeed(seed uint64) report {
	if *damageFlag {
		return reportOf(runDamage(seed, nil))
	}
	return reportOf(Run(planOf(seed)))
}

func reportOf(res *Result) report {
	r := report{Stats: res.Stats, Faults: res.Faults, Done: res.Done, Unknown: res.Unknown, Failed: res.Failed, Recovered: res.Recovered}
	if f, ok := res.Err.(*Failure); ok {
		r.Checker, r.Failure = f.Checker, f.Error()
		var tail bytes.Buffer
		res.Trace.Tail(&tail, *tailFlag)
		r.Tail = tail.String()
	}
	return r
}

// planOf splits the table in every third seed, twice in a row in some.
func planOf(seed uint64) Plan {
	p := Plan{Seed: seed, Faults: onlyFaults(), Brief: *splitFlag}
	if *splitFlag || seed%3 == 0 {
		p.Splits = 1
		if seed%5 == 0 {
			p.Splits = 2
		}
	}
	return p
}

func onlyFaults() []string {
	if *faultsFlag == "" {
		return nil
	}
	return strings.Split(*faultsFlag, ",")
}

// again is the command that repeats a seed.
func again(seed uint64) string {
	if *splitFlag {
		return fmt.Sprintf("make sim-splits SEEDS=1 SEED=%d", seed)
	}
	return fmt.Sprintf("make sim SEEDS=1 SEED=%d", seed)
}

// coveringSeeds is how many seeds, from 1 on, have every kind of fault between them.
const coveringSeeds = 40

func seedCount() int { return cmp.Or(*seedsFlag, testenv.Count(3, testenv.Soak(coveringSeeds, 240))) }

func TestSeeds(t *testing.T) {
	total, ran := report{Faults: map[string]int{}}, 0
	failed := map[uint64]report{}
	args := []string{"-sim.worker", fmt.Sprintf("-sim.tail=%d", *tailFlag), "-sim.faults=" + *faultsFlag, fmt.Sprint("-sim.split=", *splitFlag)}
	err := seeds.Run(t.Context(), *seedFlag, seedCount(), args, func(seed uint64, r report, died error) (more bool) {
		if died != nil {
			r = report{Checker: CheckInvariants, Failure: fmt.Sprintf("%s: the process died: %v", CheckInvariants, died)}
		}
		ran++
		total.add(&r)
		if r.Failure != "" {
			failed[seed] = r
		}
		return !wanted(r.Checker) && (*wantFlag != "" || len(failed) < maxFailures)
	})
	if err != nil {
		t.Error(err)
	}
	t.Logf("%d seeds: %d operations, %d with an unknown outcome, %d refused; %+v; slowest recovery %v",
		ran, total.Done, total.Unknown, total.Failed, total.Stats, total.Recovered)
	t.Logf("faults: %v", total.Faults)
	if *wantFlag != "" {
		judge(t, ran, failed)
		return
	}
	for _, seed := range slices.Sorted(maps.Keys(failed)) {
		r := failed[seed]
		t.Errorf("seed %d: %s\n%s\nrepeat it with: %s", seed, r.Failure, r.Tail, again(seed))
	}
	if (ran >= 100 || ran >= coveringSeeds && *seedFlag == 1) && *faultsFlag == "" {
		total.mustCover(t, ran)
	}
}

// maxFailures ends a run early.
const maxFailures = 5

// judge is for planted faults: one of the checkers that must find it has to be the one that did.
func judge(t *testing.T, ran int, failed map[uint64]report) {
	others := map[string]int{}
	for seed, r := range failed {
		if wanted(r.Checker) {
			t.Logf("CAUGHT after %d seeds, at seed %d: %s", ran, seed, firstLine(r.Failure))
			return
		}
		others[r.Checker]++
	}
	t.Fatalf("NOT CAUGHT in %d seeds by %s; others: %v", ran, *wantFlag, others)
}

func wanted(checker string) bool {
	return checker != "" && slices.Contains(strings.Split(*wantFlag, ","), checker)
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

func (r *report) add(o *report) {
	r.Done += o.Done
	r.Unknown += o.Unknown
	r.Failed += o.Failed
	r.Stats.Crashes += o.Stats.Crashes
	r.Stats.Starts += o.Stats.Starts
	r.Stats.Snapshots += o.Stats.Snapshots
	r.Stats.Refused += o.Stats.Refused
	r.Stats.Leaders += o.Stats.Leaders
	r.Stats.Digests += o.Stats.Digests
	r.Stats.Splits += o.Stats.Splits
	for i, n := range o.Stats.SplitCrashes {
		r.Stats.SplitCrashes[i] += n
	}
	r.Recovered = max(r.Recovered, o.Recovered)
	for name, n := range o.Faults {
		r.Faults[name] += n
	}
}

// mustCover says what a large number of seeds has not seen at all: a simulation in which nothing happens finds nothing.
func (r *report) mustCover(t *testing.T, seeds int) {
	for _, k := range allFaults() {
		if r.Faults[k.Name] == 0 {
			t.Errorf("the fault %q never happened", k.Name)
		}
	}
	if i := slices.Index(r.Stats.SplitCrashes[:], 0); i >= 0 && seeds >= 100 {
		t.Errorf("no node crashed at the stage %q of a split", splitStages[i])
	}
	if r.Stats.Snapshots == 0 || r.Stats.Crashes == 0 || r.Unknown == 0 || r.Stats.Digests == 0 {
		t.Errorf("no snapshots, crashes, unknown outcomes or compared replicas: %+v", r)
	}
}

// TestSameSeedSameTrace (V1).
func TestSameSeedSameTrace(t *testing.T) {
	for seed := *seedFlag; seed <= *seedFlag+uint64(seedCount()/20); seed++ {
		first := Run(planOf(seed))
		second := Run(planOf(seed))
		if first.Hash != second.Hash || first.Lines != second.Lines {
			t.Errorf("seed %d: %d lines with hash %x, then %d with %x; compare two runs of: go test ./core/sim -run TestOneSeed -sim.trace -sim.seed %d",
				seed, first.Lines, first.Hash, second.Lines, second.Hash, seed)
		}
	}
}

// TestOneSeed runs the seed of -sim.seed in this process, for people who look into it.
func TestOneSeed(t *testing.T) {
	p := planOf(*seedFlag)
	if *traceFlag {
		p.Verbose = os.Stdout
	}
	r := Run(p)
	if r.Err != nil {
		r.Trace.Tail(os.Stdout, *tailFlag)
		t.Fatalf("%v\nrepeat it with: %s", r.Err, again(r.Seed))
	}
	t.Logf("seed %d: hash %x of %d lines, %d operations, %+v, faults %v", r.Seed, r.Hash, r.Lines, r.Done, r.Stats, r.Faults)
}

// ticker is an actor as a feature would bring one: something in every process, and a checker.
type ticker struct{ starts, ticks int }

// Start implements Actor.
func (a *ticker) Start(c *Cluster) {
	c.OnStart(func(p *Process) {
		a.starts++
		p.Loop(time.Second, func() time.Duration { a.ticks++; return time.Second })
	})
	for _, n := range c.All() {
		c.W.After(time.Second, n.Crash)
		c.W.After(2*time.Second, n.Start)
	}
	c.W.After(8*time.Second, func() { c.W.Fail("ticker", "%d starts, %d ticks", a.starts, a.ticks) })
}

func TestActorsTakePart(t *testing.T) {
	a := &ticker{}
	r := Run(Plan{Seed: 4, Actors: func(*Cluster) []Actor { return []Actor{a} }})
	f, ok := r.Err.(*Failure)
	if !ok || f.Checker != "ticker" || a.starts < 3 || a.ticks < a.starts {
		t.Errorf("%v: %d starts, %d ticks", r.Err, a.starts, a.ticks)
	}
}

// Events run in the order of their moments, and of their making where these are equal.
func TestEventsRunInOrder(t *testing.T) {
	w := NewWorld(1)
	type stamp struct {
		at time.Duration
		n  int
	}
	var got []stamp
	for n := range 2000 {
		w.After(time.Duration(w.Rand.IntN(50)), func() { got = append(got, stamp{w.Now(), n}) })
		if n%7 == 0 {
			_ = w.Run(w.Now() + 1)
		}
	}
	_ = w.Run(time.Second)
	if len(got) != 2000 {
		t.Fatalf("%d events ran", len(got))
	}
	for i := 1; i < len(got); i++ {
		if a, b := got[i-1], got[i]; a.at > b.at || (a.at == b.at && a.n > b.n) {
			t.Fatalf("event %d at %v ran before event %d at %v", a.n, a.at, b.n, b.at)
		}
	}
}
