package testenv

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

// leftOut is what a slow test says when it does not run.
const leftOut = "slow, or needs more than Go: make test-all runs it, and so does go test if -run names it"

var (
	allVariable  = takeVariable("PEGASUS_TESTS")
	soakVariable = takeVariable("PEGASUS_SOAK")
	releaseTag   bool
)

// takeVariable removes a variable from the environment, where nodes of earlier releases would refuse it
// as an unknown key. The result returns its value.
func takeVariable(name string) func() string {
	value := os.Getenv(name)
	_ = os.Unsetenv(name) // fails only for an invalid name
	return func() string {
		os.Getenv(name) // go test keys its cache by the variables that are read while tests run
		return value
	}
}

// request is what the caller of go test has asked for.
type request struct {
	short, releaseTag, soak bool
	tests                   string // the value of PEGASUS_TESTS
	run, bench              string // the patterns of these flags
}

// full decides whether slow tests run, and whether tests repeat themselves in full. A test that the
// caller names is never skipped, because go test would print "ok" for it.
func (r request) full() (bool, error) {
	if r.tests != "" && r.tests != "all" {
		return false, fmt.Errorf("PEGASUS_TESTS is %q: set it to all, or unset it", r.tests)
	}
	return !r.short && (r.tests == "all" || r.soak || r.releaseTag || r.run != "" || r.bench != ""), nil
}

func full() bool {
	pattern := func(name string) string { return flag.Lookup("test." + name).Value.String() }
	full, err := request{
		short: testing.Short(), releaseTag: releaseTag, soak: soakVariable() != "", tests: allVariable(),
		run: pattern("run"), bench: pattern("bench"),
	}.full()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	return full
}

// Slow keeps a test out of a plain go test. It is for tests that take over two seconds, or need a program
// besides Go. Such programs may read any file, so the test's result depends on the whole tree.
func Slow(tb testing.TB) {
	tb.Helper()
	if !full() {
		tb.Skip(leftOut)
	}
	Must(tb, DependOnTree())
}

// SlowMain skips all tests of a package whose TestMain starts a service. TestMain calls it first.
func SlowMain() {
	flag.Parse()
	if !full() {
		fmt.Println("every test of this package is " + leftOut)
		os.Exit(0)
	}
}

// Count returns a number of repetitions: few in a plain go test, and many wherever slow tests run.
func Count[N any](few, many N) N {
	if full() {
		return many
	}
	return few
}

// Soak returns a number of repetitions: usual, or soak if PEGASUS_SOAK is set, as `make soak` does.
func Soak[N any](usual, soak N) N {
	if soakVariable() != "" {
		return soak
	}
	return usual
}
