// Package transcript runs the data-driven tests of the control plane. A transcript is a text file
// of
//
// This package is not meant for applications, which use package core/client.
//
//	# comment
//	verb arg key=value
//	input line
//	----
//	expected output
//
// with an empty line after each case. The test flag -rewrite regenerates the expected outputs.
package transcript

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the outputs of transcripts anew")

// Command is one case.
type Command struct {
	Verb  string
	Args  []string          // positional
	Named map[string]string // key=value
	Input []string          // lines between the verb and the output
}

// Walk runs each file that matches the pattern as a subtest. open sets up a file's state, and
// returns the function that runs its commands.
func Walk(t *testing.T, pattern string, open func(t *testing.T) func(Command) string) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts match %s: %v", pattern, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			runFile(t, file, open(t))
		})
	}
}

func runFile(t *testing.T, file string, run func(Command) string) {
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimRight(string(data), "\n"), "\n")
	var out []string
	for i := 0; i < len(lines); {
		if line := lines[i]; line == "" || strings.HasPrefix(line, "#") {
			out = append(out, line)
			i++
			continue
		}
		start := i
		for i < len(lines) && lines[i] != "----" {
			i++
		}
		head := lines[start:i]
		i++
		want := i
		for i < len(lines) && lines[i] != "" {
			i++
		}
		expected := strings.Join(lines[min(want, len(lines)):min(i, len(lines))], "\n")
		got := strings.TrimRight(run(parse(head)), "\n")
		out = append(append(out, head...), "----")
		if got != "" {
			out = append(out, got)
		}
		if got != expected && !*rewrite {
			t.Errorf("%s:%d: %s\ngot:\n%s\nwant:\n%s", file, start+1, head[0], got, expected)
		}
	}
	if *rewrite {
		if err := os.WriteFile(file, []byte(strings.Join(out, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func parse(head []string) Command {
	fields := strings.Fields(head[0])
	c := Command{Verb: fields[0], Named: map[string]string{}, Input: head[1:]}
	for _, f := range fields[1:] {
		if k, v, ok := strings.Cut(f, "="); ok {
			c.Named[k] = v
		} else {
			c.Args = append(c.Args, f)
		}
	}
	return c
}
