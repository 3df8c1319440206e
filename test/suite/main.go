// Suite runs the tests for make test-all. It adds to go test only what that command cannot do:
//
//   - It chooses for each test whether the race detector watches, and whether other tests run meanwhile.
//   - It fails unless each test has passed, so a skipped test fails the run.
//   - With -since COMMIT, it runs all tests of the packages that the changes since that commit affect.
//   - Otherwise it leaves out the tests that are marked for make soak, or with -soak runs only those.
//
// Run it at the root of the repository. With -list it prints the tests, and runs none.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/diskusage"
)

func main() {
	since := flag.String("since", "", "run only the packages that the changes since this `commit` affect")
	list := flag.Bool("list", false, "print the tests, and run none")
	soak := flag.Bool("soak", false, "run only the tests that are marked for make soak")
	flag.Parse()
	if err := run(*since, *soak, *list); err != nil {
		fmt.Fprintln(os.Stderr, "suite:", err)
		os.Exit(1)
	}
}

func run(since string, soak, list bool) error {
	packages, err := readPackages(".")
	if err != nil {
		return err
	}
	if since != "" {
		changed, err := changedFiles(".", since)
		if err != nil {
			return err
		}
		if packages = affected(packages, changed); len(packages) == 0 {
			fmt.Printf("no change since %s affects a test\n", since)
			return nil
		}
	} else {
		packages = tier(packages, soak)
	}
	stages := plan(packages)
	if list {
		printPlan(os.Stdout, stages)
		return nil
	}
	disk, err := diskusage.Of(os.TempDir())
	if err := errors.Join(err, checkRoom(disk)); err != nil {
		return err
	}
	if err := compile(stages); err != nil {
		return err
	}
	return runStages(stages, os.Stdout, goTest)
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

func printPlan(out io.Writer, stages []stage) {
	for _, j := range jobsOf(stages) {
		for _, name := range j.tests {
			fmt.Fprintln(out, j.pkg.dir, name, j.mode)
		}
	}
}

// compile fills the build cache with the packages that tests import. Concurrent go commands would
// each compile them.
func compile(stages []stage) error {
	for _, m := range []mode{plain, raced} {
		var imports []string
		for _, j := range jobsOf(stages) {
			if j.mode == m {
				imports = append(imports, j.pkg.imports...)
			}
		}
		if len(imports) == 0 {
			continue
		}
		fmt.Println("compiling with", m, "which takes minutes the first time")
		if _, err := output(".", "go", append([]string{"build", string(m)}, sortedSet(imports)...)...); err != nil {
			return err
		}
	}
	return nil
}

// runStages runs every job, also after a failed one.
func runStages(stages []stage, out io.Writer, command func(job) *exec.Cmd) error {
	start, r := time.Now(), &report{out: out, jobs: len(jobsOf(stages))}
	for _, s := range stages {
		s.run(func(j job) { r.add(runJob(j, command(j))) })
	}
	return r.finish(time.Since(start))
}

// goTest returns the command of a job. make lint has vetted the code.
func goTest(j job) *exec.Cmd {
	args := []string{"test", "-json", "-count=1", "-vet=off", "-timeout=60m", string(j.mode), "-run=^(" + strings.Join(j.tests, "|") + ")$"}
	if j.pkg.waits {
		args = append(args, fmt.Sprint("-parallel=", crowded))
	}
	cmd := exec.Command("go", append(args, j.pkg.dir)...)
	// Tests make much garbage on small heaps, and the race detector would sleep a second at each exit.
	cmd.Env = append(cmd.Environ(), "PEGASUS_TESTS=all", "GOGC=400", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	return cmd
}

// output runs a program in dir, and returns its standard output.
func output(dir, program string, args ...string) ([]byte, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", program, args[0], err)
	}
	return out, nil
}
