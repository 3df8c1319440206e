// Testreport reads the output of `go test -json` and says what a person wants to know of it: one line per package with its count
// and time, everything a failed test printed, what was skipped and why, the slowest tests, and the totals. Lines that a test logs
// with "report: " in front are shown even when the test passes: figures that were measured, seeds, counts.
//
// It exits with 1 when anything failed, and when nothing ran at all.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"time"
)

func main() { os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }

func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("testreport", flag.ContinueOnError)
	flags.SetOutput(stderr)
	budget := flags.Duration("budget", 0, "say so when the run took longer than this; 0 = no limit")
	slowest := flags.Int("slowest", 5, "how many of the slowest tests to list")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	start := time.Now()
	r := newReport(stdout)
	if err := r.read(stdin); err != nil {
		fmt.Fprintln(stderr, "testreport:", err)
		return 1
	}
	r.finish(*slowest, time.Since(start), *budget)
	if r.failed() {
		return 1
	}
	return 0
}
