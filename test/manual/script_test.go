package manual_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// step is one shell command of a page with its expected outcome, or an event that the test causes.
type step struct {
	line    int
	event   string
	command string
	status  int
	prints  string // a word that the output must contain
	repeat  bool   // until the outcome is as expected
}

var (
	marker     = regexp.MustCompile(`^<!-- (test|not run): (.+) -->$`)
	annotation = regexp.MustCompile(`\s# (repeat until it )?(?:succeeds|prints (\S+)(?: and )?)?(?:exits with (\d+))?$`)
	// nearMiss is a comment that looks like an annotation; it must not pass as an ordinary comment.
	nearMiss = regexp.MustCompile(`\s# .*\b(repeat until|prints|exits with)\b`)
)

// parse returns the steps of a page, and the number of its blocks that are marked as not run.
func parse(text string) (steps []step, skipped int, err error) {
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
		case language == "go" || language == "python" || language == "sql" || language == "text":
			continue
		case language != "sh":
			return nil, 0, fmt.Errorf("line %d: unknown block language %q: shell commands need sh", first, language)
		case m != nil && m[1] == "not run":
			skipped++
			continue
		case m != nil:
			steps = append(steps, step{line: first - 1, event: m[2]})
		}
		block, err := commands(lines[first:i], first+1)
		if err != nil {
			return nil, 0, err
		}
		steps = append(steps, block...)
	}
	return steps, skipped, nil
}

// commands splits a block. A command continues after a backslash, and through a here-document or subshell.
func commands(lines []string, firstLine int) (steps []step, _ error) {
	for i := 0; i < len(lines); i++ {
		start, end := i, ""
		if lines[i] == "(" {
			end = ")"
		} else if _, word, ok := strings.Cut(lines[i], "<<"); ok {
			end = word
		}
		for i+1 < len(lines) && (end != "" && lines[i] != end || strings.HasSuffix(lines[i], `\`)) {
			i++
		}
		s := step{line: firstLine + start, command: strings.Join(lines[start:i+1], "\n")}
		if m := annotation.FindStringSubmatch(lines[i]); m != nil {
			s.repeat, s.prints = m[1] != "", m[2]
			s.status, _ = strconv.Atoi(m[3]) // 0 if absent
		} else if nearMiss.MatchString(s.command) {
			return nil, fmt.Errorf("line %d: malformed annotation: %s", s.line, s.command)
		}
		steps = append(steps, s)
	}
	return steps, nil
}

// check compares an outcome with the expected one.
func (s step) check(status int, output string) error {
	if status != s.status {
		return fmt.Errorf("exit status %d, want %d", status, s.status)
	}
	if s.prints != "" && !regexp.MustCompile(`\b`+regexp.QuoteMeta(s.prints)+`\b`).MatchString(output) {
		return fmt.Errorf("the output lacks %q", s.prints)
	}
	return nil
}
