package main

import (
	"bytes"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const mixed = `{"Action":"start","Package":"core/a"}
{"Action":"run","Package":"core/a","Test":"TestGood"}
{"Action":"output","Package":"core/a","Test":"TestGood","Output":"    a_test.go:3: report: 31234 operations, 17 kills\n"}
{"Action":"output","Package":"core/a","Test":"TestGood","Output":"    a_test.go:4: chatter\n"}
{"Action":"pass","Package":"core/a","Test":"TestGood","Elapsed":2.5}
{"Action":"output","Package":"core/a","Test":"TestAway","Output":"=== RUN   TestAway\n"}
{"Action":"output","Package":"core/a","Test":"TestAway","Output":"    a_test.go:9: ldb is not installed\n"}
{"Action":"output","Package":"core/a","Test":"TestAway","Output":"--- SKIP: TestAway (0.00s)\n"}
{"Action":"skip","Package":"core/a","Test":"TestAway","Elapsed":0}
{"Action":"pass","Package":"core/a","Elapsed":2.6}
`

const broken = `{"Action":"output","Package":"core/b","Test":"TestBad/case","Output":"    b_test.go:7: got 1, want 2\n"}
{"Action":"fail","Package":"core/b","Test":"TestBad/case","Elapsed":0.1}
{"Action":"fail","Package":"core/b","Test":"TestBad","Elapsed":0.1}
{"Action":"fail","Package":"core/b","Elapsed":0.2}
`

const cutShort = `{"Action":"output","Package":"core/c","Test":"TestHangs","Output":"panic: test timed out after 1s\n"}
{"Action":"fail","Package":"core/c","Elapsed":1}
`

func TestLongFailureEndsWithItsMessages(t *testing.T) {
	var out bytes.Buffer
	r := newReport(&out)
	lines := []string{"    b_test.go:7: got 1, want 2\n", "    run.go:9: a node's log:\n"}
	lines = append(lines, slices.Repeat([]string{"        node.go:3: chatter\n"}, longOutput)...)
	for _, line := range append(lines, "--- FAIL: TestBad\n") {
		r.event(event{Action: "output", Test: "TestBad", Output: line})
	}
	r.event(event{Action: "fail", Test: "TestBad"})
	if want := "in short:\n" + lines[0] + "--- FAIL: TestBad\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("the report does not end with %q:\n%s", want, &out)
	}
}

func TestReport(t *testing.T) {
	for _, row := range []struct {
		name, input string
		code        int
		want        []string
		without     string
	}{
		{"good", mixed, 0, []string{
			"ok    core/a", "1 tests", "core/a TestGood: 31234 operations, 17 kills", "core/a TestAway: a_test.go:9: ldb is not installed",
			"slowest:\n  core/a TestGood: 2.5s", "1 passed, 0 failed, 1 skipped in 1 packages",
		}, "chatter"},
		{"bad", mixed + broken, 1, []string{"got 1, want 2", "failed:\n  go test ./core/b -run TestBad/case\n\n", "1 failed", "FAIL  core/b"}, "chatter"},
		{"cut short", mixed + cutShort, 1, []string{"CUT SHORT core/c TestHangs", "timed out after 1s"}, ""},
		{"nothing ran", "", 1, []string{"0 passed"}, ""},
		{"not an event", "go: cannot find main module\n", 1, []string{"cannot find main module"}, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			var out bytes.Buffer
			if passed := replay(&out, time.Hour, row.input, 0); passed != (row.code == 0) {
				t.Errorf("passed: %t", passed)
			}
			for _, want := range row.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("no %q in:\n%s", want, &out)
				}
			}
			if row.without != "" && strings.Contains(out.String(), row.without) {
				t.Errorf("%q must not show in:\n%s", row.without, &out)
			}
		})
	}
}

// replay runs a tier whose one job prints output, and exits with a status.
func replay(out io.Writer, budget time.Duration, output string, status int) bool {
	return replayAfter("true", out, budget, output, status)
}

func replayAfter(compilation string, out io.Writer, budget time.Duration, output string, status int) bool {
	return tier{budget: budget, plan: planQuick}.run([]pkg{{tests: []test{{}}}}, out, tools{
		compile: func([]string) *exec.Cmd { return exec.Command("sh", "-c", compilation) },
		test: func(job) *exec.Cmd {
			return exec.Command("sh", "-c", `printf %s "$0"; exit $1`, output, strconv.Itoa(status))
		},
	})
}

func TestOldBinariesDoNotRun(t *testing.T) {
	var out bytes.Buffer
	passed := replayAfter("echo undefined: y; exit 1", &out, time.Hour, mixed, 0)
	if passed || !strings.Contains(out.String(), "undefined: y") || !strings.Contains(out.String(), "0 passed, 1 failed") {
		t.Errorf("passed: %t\n%s", passed, &out)
	}
}

func TestBudget(t *testing.T) {
	var out bytes.Buffer
	if !replay(&out, time.Nanosecond, mixed, 0) {
		t.Error("being slow is not a failure")
	}
	if !strings.Contains(out.String(), "slower than the budget of 1ns") {
		t.Errorf("no word of the budget in:\n%s", &out)
	}
}

func TestOneFailureCountsOnce(t *testing.T) {
	var out bytes.Buffer
	if replay(&out, time.Hour, broken+mixed, 1) || !strings.Contains(out.String(), "1 passed, 1 failed") {
		t.Errorf("got:\n%s", &out)
	}
}

// A go command can die without reporting a failed test, for instance out of memory.
func TestSilentFailureFailsTheRun(t *testing.T) {
	var out bytes.Buffer
	if replay(&out, time.Hour, mixed, 137) || !strings.Contains(out.String(), "exit status 137") {
		t.Errorf("the failure does not count:\n%s", &out)
	}
}
