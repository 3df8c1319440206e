package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/shell"
)

// pages are the documents that people read.
func pages(t *testing.T) map[string]string {
	t.Helper()
	paths := []string{"../../README.md", "../../CHANGELOG.md"}
	more, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(more) == 0 {
		t.Fatalf("no documents: %v", err)
	}
	found := map[string]string{}
	for _, path := range append(paths, more...) {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		found[path] = string(raw)
	}
	return found
}

var docLinks = regexp.MustCompile(`\]\(([^)#]+)(#[^)]*)?\)`)

func TestLinksInDocuments(t *testing.T) {
	for path, text := range pages(t) {
		for _, link := range docLinks.FindAllStringSubmatch(text, -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			if _, err := os.Stat(filepath.Join(filepath.Dir(path), link[1])); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
}

// commandLine finds what is typed: in a block of code, or in a sentence.
var commandLine = regexp.MustCompile("(?m)^pegasus .*$|`pegasus [^`]*`")

func TestCommandsInDocuments(t *testing.T) {
	seen := 0
	for path, text := range pages(t) {
		for _, line := range commandLine.FindAllString(text, -1) {
			seen++
			checkCommandLine(t, path, strings.Trim(line, "`"))
		}
	}
	if seen < 20 {
		t.Errorf("only %d command lines found", seen)
	}
}

// checkCommandLine looks whether a line names a verb that exists, with flags that it has and as many arguments as it takes.
func checkCommandLine(t *testing.T, path, line string) {
	t.Helper()
	line, _, _ = strings.Cut(line, " > ")
	words, err := shell.Split(line)
	if err != nil {
		t.Errorf("%s: %s: %v", path, line, err)
		return
	}
	if i := slices.Index(words, "&&"); i >= 0 {
		words = words[:i]
	}
	cmd, rest, err := newRootCmd(newApp(nil, nil, nil)).Find(words[1:])
	if err != nil {
		t.Errorf("%s: %s: %v", path, line, err)
		return
	}
	if slices.Contains(rest, "--help") || strings.HasSuffix(line, "...") {
		return
	}
	if err := cmd.ParseFlags(rest); err != nil {
		t.Errorf("%s: %s: %v", path, line, err)
		return
	}
	if len(cmd.Flags().Args()) == 0 { // a sentence names a verb without its arguments
		return
	}
	if err := cmd.ValidateArgs(cmd.Flags().Args()); err != nil {
		t.Errorf("%s: %s: %v", path, line, err)
	}
}

var makeLine = regexp.MustCompile("(?m)^make ([a-z-]+)|`make ([a-z-]+)`")

func TestMakeTargetsInDocuments(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range pages(t) {
		for _, match := range makeLine.FindAllStringSubmatch(text, -1) {
			target := match[1] + match[2]
			if !strings.Contains(string(makefile), "\n"+target+":") {
				t.Errorf("%s: make %s is no target", path, target)
			}
		}
	}
}

// A word in code that starts with the name of a section is a key, or a section and a star.
func TestKeysInDocuments(t *testing.T) {
	keys := allKeys()
	sections := map[string]bool{}
	for _, key := range keys {
		section, _, _ := strings.Cut(key, ".")
		sections[section] = true
	}
	word := regexp.MustCompile("`([a-z]+)\\.([a-z_]+|\\*)(: [^`]*)?`")
	for path, text := range pages(t) {
		for _, match := range word.FindAllStringSubmatch(text, -1) {
			if !sections[match[1]] || match[2] == "*" || match[2] == "md" || match[2] == "go" {
				continue
			}
			if key := match[1] + "." + match[2]; !slices.Contains(keys, key) {
				t.Errorf("%s: %s is no key", path, key)
			}
		}
	}
}

// The bounds in limits.md are the defaults.
func TestLimitsAreTheDefaults(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for _, line := range strings.Split(string(page), "\n") {
		cells := strings.Split(line, "|")
		if len(cells) < 5 || !strings.HasPrefix(strings.TrimSpace(cells[3]), "`limits.") {
			continue
		}
		rows++
		e, err := explainKey(strings.Trim(strings.TrimSpace(cells[3]), "`"))
		if err != nil {
			t.Error(err)
			continue
		}
		bound := strings.NewReplacer(" ", "", ",", "").Replace(cells[2])
		if bound != e.Default {
			t.Errorf("limits.md says %s of %s, its default is %s", bound, e.Key, e.Default)
		}
	}
	if rows < 5 {
		t.Errorf("only %d limits checked", rows)
	}
}
