// Package script reads the shell commands of a page of the manual, and runs them. docs/testing.md
// describes the annotations that state their outcomes.
package script

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Step is one shell command of a page with its expected outcome, or an event that the test causes.
type Step struct {
	Line    int
	Event   string
	Command string
	status  int
	prints  string // a word that the output must contain
	shown   string // the whole output, if the page shows it
	repeat  bool   // until the outcome is as expected
}

var (
	marker     = regexp.MustCompile(`^<!-- (test|not run): (.+) -->$`)
	annotation = regexp.MustCompile(`\s# (repeat until it )?(?:succeeds|prints (\S+)(?: and )?)?(?:exits with (\d+))?$`)
	// nearMiss is a comment that looks like an annotation; it must not pass as an ordinary comment.
	nearMiss = regexp.MustCompile(`\s# .*\b(repeat until|prints|exits with)\b`)
)

// Parse returns the steps of a page, and the number of its blocks that are marked as not run.
func Parse(text string) (steps []Step, skipped int, err error) {
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		indent, language, ok := strings.Cut(lines[i], "```")
		if !ok || strings.TrimSpace(indent) != "" {
			continue
		}
		first := i + 1
		for i++; i < len(lines) && lines[i] != indent+"```"; i++ {
			lines[i] = strings.TrimPrefix(lines[i], indent)
		}
		m := marker.FindStringSubmatch(strings.TrimSpace(lines[max(first-2, 0)]))
		switch {
		case language == "go" || language == "java" || language == "properties" || language == "python" || language == "sql" || language == "text":
			continue
		case language == "output" && len(steps) > 0:
			steps[len(steps)-1].shown = strings.Join(lines[first:i], "\n")
			continue
		case language != "sh":
			return nil, 0, fmt.Errorf("line %d: unknown block language %q: shell commands need sh", first, language)
		case m != nil && m[1] == "not run":
			skipped++
			continue
		case m != nil:
			steps = append(steps, Step{Line: first - 1, Event: m[2]})
		}
		block, err := Commands(lines[first:i], first+1)
		if err != nil {
			return nil, 0, err
		}
		steps = append(steps, block...)
	}
	return steps, skipped, nil
}

// Commands splits a block. A command continues after a backslash, and through a here-document, subshell or loop.
func Commands(lines []string, firstLine int) (steps []Step, _ error) {
	for i := 0; i < len(lines); i++ {
		start, end := i, ""
		if lines[i] == "(" {
			end = ")"
		} else if strings.HasSuffix(lines[i], "; do") {
			end = "done"
		} else if _, word, ok := strings.Cut(lines[i], "<<"); ok {
			end = word
		}
		for i+1 < len(lines) && (end != "" && lines[i] != end || strings.HasSuffix(lines[i], `\`)) {
			i++
		}
		s := Step{Line: firstLine + start, Command: strings.Join(lines[start:i+1], "\n")}
		if m := annotation.FindStringSubmatch(lines[i]); m != nil {
			s.repeat, s.prints = m[1] != "", m[2]
			s.status, _ = strconv.Atoi(m[3]) // 0 if absent
		} else if nearMiss.MatchString(s.Command) {
			return nil, fmt.Errorf("line %d: malformed annotation: %s", s.Line, s.Command)
		}
		steps = append(steps, s)
	}
	return steps, nil
}

// check compares an outcome with the expected one.
func (s Step) check(status int, output string) error {
	if status != s.status {
		return fmt.Errorf("exit status %d, want %d", status, s.status)
	}
	if s.prints != "" && !regexp.MustCompile(`\b`+regexp.QuoteMeta(s.prints)+`\b`).MatchString(output) {
		return fmt.Errorf("the output lacks %q", s.prints)
	}
	if s.shown != "" {
		return checkOutput(s.shown, output)
	}
	return nil
}
