package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// event is one line of go test -json.
type event struct {
	Action, Test, Output string
	Elapsed              float64 // seconds
}

// outcome is what one job came to.
type outcome struct {
	job      job
	took     time.Duration
	cpu      time.Duration // of the compiler, the tests and the processes that they have waited for
	passed   map[string]time.Duration
	failed   []string // commands that repeat the failures, each with its recap
	printed  string   // by the tests that did not pass
	measured []string // the lines with the prefix "report: "
}

func runJob(j job, cmd *exec.Cmd) outcome {
	start := time.Now()
	cmd.WaitDelay = time.Minute
	events, err := cmd.CombinedOutput()
	o := judge(j, events, err)
	o.took = time.Since(start)
	if cmd.ProcessState != nil {
		o.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return o
}

// judge counts a test as passed only if go test says so, and none of its subtests was skipped.
// exit is the error of the command, which can also die without a word, as when memory runs out.
func judge(j job, events []byte, exit error) outcome {
	o := outcome{job: j, passed: map[string]time.Duration{}}
	printed, skipped := map[string][]string{}, map[string]bool{}
	for line := range bytes.Lines(events) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)} // go itself says what is wrong
		}
		name, _, _ := strings.Cut(e.Test, "/")
		switch {
		case e.Action == "skip":
			skipped[name] = true
		case e.Action == "pass" && e.Test != "" && e.Test == name && !skipped[name]:
			o.passed[name] = time.Duration(e.Elapsed * float64(time.Second))
		case e.Action == "pass" && e.Test != name:
			delete(printed, e.Test)
		case e.Output != "":
			printed[e.Test] = append(printed[e.Test], e.Output)
		}
		if _, text, ok := strings.Cut(e.Output, "report: "); ok {
			o.measured = append(o.measured, fmt.Sprintf("%s %s: %s", j.pkg.dir, e.Test, strings.TrimSpace(text)))
		}
	}
	command := fmt.Sprint("go test ", j.mode, " ", j.pkg.dir)
	for _, name := range j.tests {
		if _, ok := o.passed[name]; !ok {
			output, repeat := outputOf(name, printed), fmt.Sprintf("%s -run '^%s$'", command, name)
			o.failed = append(o.failed, strings.Join(append([]string{repeat}, recap(output)...), "\n"))
			o.printed += cmp.Or(output, name+" did not run: look for a build constraint, or an exit in TestMain\n")
		}
		if skipped[name] {
			o.printed += name + " was skipped, in whole or in part, which fails make test-all\n"
		}
	}
	if exit != nil && len(o.failed) == 0 {
		o.failed = append(o.failed, fmt.Sprintf("%s -run . # %v", command, exit))
	}
	if len(o.failed) > 0 {
		o.printed += strings.Join(printed[""], "")
	}
	return o
}

// outputOf returns what a test and its subtests have printed.
func outputOf(test string, printed map[string][]string) (text string) {
	for _, name := range slices.Sorted(maps.Keys(printed)) {
		if name == test || strings.HasPrefix(name, test+"/") {
			text += strings.Join(printed[name], "")
		}
	}
	return text
}

// A recap has the last recapMessages messages of a test, each cut to recapLines lines of recapWidth bytes.
const recapMessages, recapLines, recapWidth = 3, 12, 300

var (
	message   = regexp.MustCompile(`^ {4,8}\S+\.go:\d+: `)        // the first line of what a test has logged
	serverLog = regexp.MustCompile(`log of .*:\n$|ends with:\n$`) // what cleanups print after a failure
)

// recap returns the last messages of a test, without the logs of servers, which would hide the reason for its failure.
func recap(output string) (lines []string) {
	var messages [][]string
	for line := range strings.Lines(output) {
		if message.MatchString(line) {
			messages = append(messages, nil)
		}
		if last := len(messages) - 1; last >= 0 && len(messages[last]) < recapLines && strings.HasPrefix(line, "    ") {
			messages[last] = append(messages[last], line)
		}
	}
	messages = slices.DeleteFunc(messages, func(m []string) bool { return serverLog.MatchString(m[0]) })
	for _, line := range slices.Concat(messages[max(0, len(messages)-recapMessages):]...) {
		lines = append(lines, fmt.Sprintf("%.*s", recapWidth, strings.TrimSuffix(line, "\n")))
	}
	return lines
}

// report prints each outcome at once, and a summary at the end.
type report struct {
	jobs int

	mu       sync.Mutex // guards what follows
	out      io.Writer
	outcomes []outcome
}

func (r *report) add(o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes = append(r.outcomes, o)
	verdict := "ok"
	if len(o.failed) > 0 {
		verdict = "FAIL"
	}
	fmt.Fprintf(r.out, "%s%-4s  %-40s %-13s %7.1fs %7.1fs CPU %4d tests  (%d of %d)\n",
		o.printed, verdict, o.job.pkg.dir, o.job.mode, o.took.Seconds(), o.cpu.Seconds(), len(o.job.tests), len(r.outcomes), r.jobs)
}

// finish returns an error if a test has failed, or none has run.
func (r *report) finish(took time.Duration) error {
	type timed struct {
		name string
		took time.Duration
	}
	var passed []timed
	var measured, slowest, failed []string
	for _, o := range r.outcomes {
		measured, failed = append(measured, o.measured...), append(failed, o.failed...)
		for name, took := range o.passed {
			passed = append(passed, timed{o.job.pkg.dir + " " + name, took})
		}
	}
	slices.SortFunc(passed, func(a, b timed) int { return cmp.Compare(b.took, a.took) })
	for _, t := range passed[:min(5, len(passed))] {
		slowest = append(slowest, fmt.Sprint(t.name, ": ", t.took.Round(time.Second)))
	}
	r.list("reported", measured)
	r.list("slowest", slowest)
	r.list("failed", failed)
	fmt.Fprintf(r.out, "\n%d passed, %d failed, %s\n", len(passed), len(failed), took.Round(time.Second))
	if len(failed) > 0 || len(passed) == 0 {
		return errors.New("not all tests have passed")
	}
	return nil
}

func (r *report) list(title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(r.out, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
