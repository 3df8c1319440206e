// Suite runs one tier of the tests, and reports on it. Run it at the root of the repository:
//
//	go run ./test/suite quick|test|release
//
// The report has a line per package, all that failed tests printed, the skipped and the slowest
// tests, and the lines that tests logged with the prefix "report: ". Suite exits with 1 if anything
// failed, or nothing ran.
package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// tier is a set of tests.
type tier struct {
	budget time.Duration // on two cores, with a warm build cache
	plan   func([]pkg) []stage
	flags  string // that repeat one of its tests
	skips  bool   // tests are expected to skip themselves
}

var tiers = map[string]tier{
	"quick":   {budget: 3 * time.Minute, plan: planQuick, flags: " -short", skips: true},
	"test":    {budget: 18 * time.Minute, plan: planTest},
	"release": {budget: 12 * time.Minute, plan: planRelease, flags: " -tags " + releaseTag},
}

func main() {
	t, ok := tiers[strings.Join(os.Args[1:], " ")]
	if !ok {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/suite quick|test|release")
		os.Exit(2)
	}
	packages, err := readPackages(".")
	if err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
	if !t.run(packages, os.Stdout, goTest) {
		os.Exit(1)
	}
}

// run runs every job, also after a failure, and reports whether all passed.
func (t tier) run(packages []pkg, out io.Writer, command func(job) *exec.Cmd) bool {
	start, r := time.Now(), newReport(out)
	r.flags = t.flags
	for _, stage := range t.plan(packages) {
		var jobs errgroup.Group
		jobs.SetLimit(stage.width)
		for _, j := range stage.jobs {
			jobs.Go(func() error { r.follow(command(j)); return nil })
		}
		_ = jobs.Wait() // the report has the failures
	}
	if t.skips {
		r.skipped = nil
	}
	r.finish(time.Since(start), t.budget)
	return !r.failed()
}

// goTest returns the command of a job. `make check` has vetted the code already.
func goTest(j job) *exec.Cmd {
	cmd := exec.Command("go", slices.Concat([]string{"test", "-json", "-vet=off", "-ldflags=-s -w", "-count=1", "-timeout=40m"}, j.flags, j.packages)...)
	// Tests make much garbage on small heaps, and the race detector would sleep a second at each exit.
	cmd.Env = append(os.Environ(), "GOGC=400", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	return cmd
}
