// Program torture runs a cluster of real processes under load, breaks it in every way that it knows, and checks what clients saw.
//
//	go run ./test/torture -minutes 20 -seed 7     # faults, and a checked history
//	go run ./test/torture -from 457ba363          # the same while nodes of that release and of this tree are mixed
//	go run ./test/torture -loads 5                # kill -9 of all nodes at each step of a bulk load
//	go run ./test/torture -splits 5               # the same at each step of a partition split
//	go run ./test/torture -follows 5              # the same to a cluster that takes in what a linked one has loaded
//
// What it breaks, and how, is in docs/testing.md. It works in a directory of its own, which it keeps when something was wrong.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

func main() { harness.Main(runMain) }

// plan is what the flags say.
type plan struct {
	minutes float64
	seed    uint64
	dir     string
	bound   time.Duration
	loads   int
	follows int
	splits  int
	race    bool
	from    string
}

func runMain(ctx context.Context, args []string, out, _ io.Writer) int {
	p, err := parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err == nil {
		err = p.run(ctx, out)
	}
	if err != nil {
		fmt.Fprintln(out, "torture:", err)
		return 1
	}
	return 0
}

func parse(args []string) (p plan, err error) {
	flags := flag.NewFlagSet("torture", flag.ContinueOnError)
	flags.Float64Var(&p.minutes, "minutes", 20, "how long things are broken")
	flags.Uint64Var(&p.seed, "seed", 0, "of the choices, 0 = by the clock")
	flags.StringVar(&p.dir, "dir", "", "new directory for data, logs and report; \"\" = a temporary one, removed when nothing was wrong")
	flags.BoolVar(&p.race, "race", false, "build the server with the race detector")
	flags.StringVar(&p.from, "from", "", "commit of a release to start with; nodes then switch between it and this tree")
	flags.IntVar(&p.loads, "loads", 0, "break bulk loads at each of their steps instead, so many times")
	flags.IntVar(&p.splits, "splits", 0, "break partition splits at each of their steps instead, so many times")
	flags.IntVar(&p.follows, "follows", 0, "break bulk loads in a cluster that gets them by a link instead, so many times")
	flags.DurationVar(&p.bound, "bound", 10*time.Second, "how soon every partition must take writes after the last fault")
	if err := flags.Parse(args); err != nil {
		return p, err
	}
	if p.minutes <= 0 || p.loads < 0 || p.splits < 0 || p.follows < 0 || flags.NArg() > 0 {
		return p, errors.New("-minutes must be above 0, -loads, -splits and -follows not below, and there are no arguments")
	}
	if p.seed == 0 {
		p.seed = uint64(time.Now().UnixNano())
	}
	return p, nil
}

func (p plan) run(ctx context.Context, out io.Writer) error {
	temporary := p.dir == ""
	var err error
	if temporary {
		p.dir, err = os.MkdirTemp("", "torture-")
	} else {
		err = os.Mkdir(p.dir, 0o755)
	}
	if err != nil {
		return err
	}
	if err := p.act(ctx, out); err != nil {
		return fmt.Errorf("%w; logs, data and report are in %s", err, p.dir)
	}
	if temporary {
		return os.RemoveAll(p.dir)
	}
	return nil
}

func (p plan) act(ctx context.Context, out io.Writer) error {
	if p.loads > 0 {
		return breakLoads(ctx, p.dir, p.loads, out)
	}
	if p.splits > 0 {
		return breakSplits(ctx, p.dir, p.splits, 0, out)
	}
	if p.follows > 0 {
		return breakFollows(ctx, p.dir, p.follows, out)
	}
	report, err := torture(ctx, Options{
		Seed: p.seed, Duration: time.Duration(p.minutes * float64(time.Minute)), Dir: p.dir, Bound: p.bound, CalmEvery: time.Minute, Race: p.race,
		From: p.from,
		Say:  func(format string, args ...any) { fmt.Fprintf(out, format+"\n", args...) },
	})
	if err != nil {
		return err
	}
	report.print(out)
	if n := len(report.Problems); n > 0 {
		return fmt.Errorf("%d problems with seed %d", n, report.Seed)
	}
	return nil
}
