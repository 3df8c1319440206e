// Command promises runs random histories on real nodes, and holds every status to its word.
//
//	go run ./test/promises -seed 1 -seeds 200
//
// A seed chooses its steps: writes, an operator's work (operate.go) and faults (faults.go). After each
// one it reads the statuses (settle.go), checks what they claim against the client's oracle, and runs
// the commands that red ones print. It ends with a failover. Timing depends on the machine, so a seed
// gives a similar run each time, not the same one. See docs/testing.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

func main() { harness.Main(run) }

type step struct {
	name string
	take func(*world)
}

var steps = []step{
	{"load", (*world).load}, {"split", (*world).split}, {"swap", (*world).swap}, {"drop", (*world).drop},
	{"backup", (*world).backUp}, {"gc", (*world).collect}, {"key", (*world).changeKey}, {"resync", (*world).resync},
	{"restart", (*world).restart}, {"rollback", (*world).rollBack}, {"clone", (*world).clone}, {"clock", (*world).jumpClock},
	{"unmount", (*world).unmount}, {"damage", (*world).damage}, {"tail", (*world).loseTail}, {"quota", (*world).underQuota},
	{"reuse", (*world).reuseID}, {"witness", (*world).witness}, {"cluster", (*world).restoreCluster},
	{"third", (*world).thirdSite}, {"pair", (*world).pair}, {"mirror", (*world).newMirror},
}

type options struct {
	seed, seeds     uint64
	steps, parallel int
	kinds           []step
	firstFailure    bool // stop at it
}

// counts show that the promises were put to the test.
type counts struct{ Steps, Writes, Restores, Rebuilds, Cures, Failovers, Mirrors, Clusters, Pairs int }

func (c *counts) add(o counts) {
	*c = counts{
		c.Steps + o.Steps, c.Writes + o.Writes, c.Restores + o.Restores, c.Rebuilds + o.Rebuilds, c.Cures + o.Cures,
		c.Failovers + o.Failovers, c.Mirrors + o.Mirrors, c.Clusters + o.Clusters, c.Pairs + o.Pairs,
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o, err := parseFlags(args, stderr)
	if err != nil {
		fmt.Fprintln(stderr, "promises:", err)
		return 2
	}
	total, err := check(ctx, o, stdout)
	fmt.Fprintf(stdout, "%+v\n", total)
	if err != nil {
		fmt.Fprintln(stderr, "promises:", err)
		return 1
	}
	return 0
}

func parseFlags(args []string, stderr io.Writer) (o options, err error) {
	flags := flag.NewFlagSet("promises", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Uint64Var(&o.seed, "seed", 1, "the first seed")
	flags.Uint64Var(&o.seeds, "seeds", 1, "how many seeds to run")
	flags.IntVar(&o.steps, "steps", 5, "steps of each seed before its failover")
	flags.IntVar(&o.parallel, "parallel", 3*runtime.GOMAXPROCS(0), "seeds that run at a time; they mostly wait")
	flags.BoolVar(&o.firstFailure, "fail-fast", false, "stop at the first broken promise")
	kinds := flags.String("kinds", "", "take only these kinds of step, separated by commas")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.seeds == 0 || o.steps < 0 || o.parallel < 1 {
		return o, errors.New("want only flags, and positive counts")
	}
	o.kinds, err = stepsNamed(*kinds)
	return o, err
}

func stepsNamed(list string) (chosen []step, _ error) {
	if list == "" {
		return steps, nil
	}
	var all []string
	for _, s := range steps {
		all = append(all, s.name)
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(all, name)
		if i < 0 {
			return nil, fmt.Errorf("-kinds: no step is called %q: want some of %s", name, strings.Join(all, ","))
		}
		chosen = append(chosen, steps[i])
	}
	return chosen, nil
}

// check runs all seeds. It keeps the directories of those that fail.
func check(ctx context.Context, o options, out io.Writer) (total counts, err error) {
	if _, err := exec.LookPath("kcat"); err != nil {
		return total, fmt.Errorf("%w: install it with sudo apt-get install kcat", err)
	}
	root, err := os.MkdirTemp("", "promises-")
	if err != nil {
		return total, err
	}
	failed := 0
	defer func() {
		if failed == 0 {
			err = errors.Join(err, os.RemoveAll(root))
		}
	}()
	binary, err := build(ctx, root)
	if err != nil {
		return total, err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex // guards total, failed and out
	var g errgroup.Group
	g.SetLimit(o.parallel)
	for seed := o.seed; seed < o.seed+o.seeds && running.Err() == nil; seed++ {
		g.Go(func() error {
			dir := filepath.Join(root, fmt.Sprint("seed", seed))
			taken, counted, err := runSeed(running, o, seed, binary, dir)
			mu.Lock()
			defer mu.Unlock()
			total.add(counted)
			if err == nil || running.Err() != nil {
				fmt.Fprintf(out, "seed %d: %s\n", seed, taken)
				return os.RemoveAll(dir)
			}
			fmt.Fprintf(out, "PROBLEM: seed %d, after %s: %v\n  see %s\n", seed, taken, err, filepath.Join(dir, "trace.txt"))
			failed++
			if o.firstFailure {
				stop()
			}
			return nil
		})
	}
	if err := errors.Join(g.Wait(), ctx.Err()); err != nil || failed == 0 {
		return total, err
	}
	return total, fmt.Errorf("%d of %d seeds failed", failed, o.seeds)
}

// runSeed returns the steps that it took, and the first broken promise.
func runSeed(ctx context.Context, o options, seed uint64, binary, dir string) (taken string, _ counts, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", counts{}, err
	}
	trace, err := os.Create(filepath.Join(dir, "trace.txt"))
	if err != nil {
		return "", counts{}, err
	}
	defer trace.Close()
	w := &world{ctx: ctx, rng: rand.New(rand.NewPCG(seed, 1)), dir: dir, trace: trace}
	order := rand.New(rand.NewPCG(seed, 2)) // its own, because timing decides how often the other is used
	err = catch(func() {
		taken = "set-up"
		w.setUp(binary)
		w.settle()
		for range o.steps {
			next := o.kinds[order.IntN(len(o.kinds))]
			taken += ", " + next.name
			w.say("STEP %s", next.name)
			next.take(w)
			w.writeBoth()
			w.settle()
			w.counts.Steps++
		}
		taken += ", failover"
		w.say("STEP failover")
		w.failOver()
	})
	return taken, w.counts, errors.Join(err, w.tearDown())
}

// catch returns the failure that ends fn, if any.
func catch(fn func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *failure:
			err = r
		default:
			panic(r)
		}
	}()
	fn()
	return nil
}
