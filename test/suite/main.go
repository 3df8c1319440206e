// Suite runs one tier of the tests, and reports on it. Run it at the root of the repository:
//
//	go run ./test/suite quick|test|variants|release
//
// The report has a line per package, all that failed tests printed, the skipped and the slowest
// tests, and the lines that tests logged with the prefix "report: ". Suite exits with 1 if anything
// failed, or nothing ran.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/basics/diskusage"
)

// tier is a set of tests.
type tier struct {
	budget time.Duration // on two cores, with a warm build cache
	plan   func([]pkg) []stage
	flags  string // that repeat one of its tests
	skips  bool   // tests are expected to skip themselves
}

var tiers = map[string]tier{
	"quick":    {budget: 3 * time.Minute, plan: planQuick, flags: " -short", skips: true},
	"test":     {budget: 15 * time.Minute, plan: planTest},
	"variants": {budget: 12 * time.Minute, plan: planVariants},
	"release":  {budget: 12 * time.Minute, plan: planRelease, flags: " -tags " + releaseTag},
}

func main() {
	t, ok := tiers[strings.Join(os.Args[1:], " ")]
	if !ok {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/suite quick|test|variants|release")
		os.Exit(2)
	}
	packages, err := readPackages(".")
	commands, toolsErr := goTools()
	disk, diskErr := diskusage.Of(os.TempDir())
	if err := errors.Join(err, toolsErr, diskErr, checkRoom(disk)); err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
	fmt.Println("building the server, which takes minutes the first time")
	if out, err := exec.Command("go", "run", "-exec", "true", "./cmd/pegasus").CombinedOutput(); err != nil { // many tests would each do it
		fmt.Fprintf(os.Stderr, "%ssuite: %v\n", out, err)
		os.Exit(1)
	}
	if !t.run(packages, os.Stdout, commands) {
		os.Exit(1)
	}
}

// checkRoom refuses a disk that the tests would fill beyond 90 %. Nodes then refuse splits and new
// replicas, and many tests fail only after their timeouts.
func checkRoom(disk diskusage.Usage) error {
	const testBytes = 3 << 30
	if need := disk.Capacity/10 + testBytes; disk.Available < need {
		return fmt.Errorf("the disk of %s has %d MiB free, and the tests need %d MiB: free space (go clean -cache), or set TMPDIR",
			os.TempDir(), disk.Available>>20, need>>20)
	}
	return nil
}

// run builds and runs every job, also after a failed one, and reports whether all passed.
func (t tier) run(packages []pkg, out io.Writer, commands tools) bool {
	start, r := time.Now(), newReport(out)
	r.flags = t.flags
	stages := t.plan(packages)
	batches := batchesOf(stages)
	for _, stage := range stages {
		r.jobs += len(stage.jobs)
	}
	var compiling sync.WaitGroup
	compiling.Go(func() { compile(batches, commands, r) })
	for _, stage := range stages {
		var jobs errgroup.Group
		jobs.SetLimit(stage.width)
		for _, j := range stage.jobs {
			if batchFor(batches, j).await() {
				jobs.Go(func() error { r.run(commands.test(j), j); return nil })
			}
		}
		_ = jobs.Wait() // the report has the failures
		compiling.Wait()
	}
	if t.skips {
		r.skipped = nil
	}
	if commands.timesFile != "" {
		if err := os.WriteFile(commands.timesFile, r.times.Bytes(), 0o644); err != nil {
			fmt.Fprintln(out, "suite:", err)
		}
	}
	r.finish(time.Since(start), t.budget)
	return !r.failed()
}

// tools make the commands of a run.
type tools struct {
	compile   func(args []string) *exec.Cmd
	test      func(job) *exec.Cmd
	timesFile string // gets the duration of each test, and the CPU time of each job
}

// goTools builds with the go command, and reports through test2json, as go test -json does.
func goTools() (tools, error) {
	test2json, err := exec.Command("go", "tool", "-n", "test2json").Output()
	if err != nil {
		return tools{}, fmt.Errorf("go tool -n test2json: %w", err)
	}
	root, err := os.Getwd()
	compile := func(args []string) *exec.Cmd { return exec.Command("nice", append([]string{"go"}, args...)...) }
	return tools{compile: compile, timesFile: ".cache/tests/times.tsv", test: func(j job) *exec.Cmd {
		dir := path.Clean(j.pkg.dir)
		binary := path.Join(root, j.folder(), path.Base(path.Join(rootPackage, dir))+".test")
		args := []string{"-t", "-p", dir, binary, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=40m"}
		cmd := exec.Command(strings.TrimSpace(string(test2json)), append(args, j.flags...)...)
		cmd.Dir = dir
		// Tests make much garbage on small heaps, and the race detector would sleep a second at each exit.
		cmd.Env = append(cmd.Environ(), "GOGC=400", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
		return cmd
	}}, err
}
