package manual_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const crossCutting = "docs/architecture.md"

var (
	// A definition is a parenthesised name that begins a sentence: "(logstore.I1) Entries are ...".
	definition = regexp.MustCompile(`(?m)(?:^(?://)?[ \t-]*|[.:] )\(((?:[a-z]+\.)?[A-Z]\d\d?)\) +[^\s(]`)
	citation   = regexp.MustCompile(`\b([a-z]+)\.[A-Z]\d\d?\b`)
	// crossCuttingCitation needs the parentheses: other uses of such a short name cannot be told apart.
	crossCuttingCitation = regexp.MustCompile(`\(([SC]\d)\)`)
)

// invariantProblems checks that package invariants are defined once, in their doc.go and under a
// qualified name, that cross-cutting ones are defined once in architecture.md, and that citations resolve.
func invariantProblems(sources map[string]string) (problems []string) {
	report := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	names := slices.Sorted(maps.Keys(sources))
	defined, packages := map[string]string{}, map[string]bool{}
	for _, file := range names {
		dir := path.Base(path.Dir(file))
		packages[dir] = true
		// A small package has its package comment in another file than doc.go.
		text, _, _ := strings.Cut(sources[file], "\npackage ")
		if path.Ext(file) == ".md" {
			text = sources[file]
		} else if path.Base(file) != "doc.go" && !strings.HasPrefix(text, "// Package ") {
			continue
		}
		for _, m := range definition.FindAllStringSubmatch(text, -1) {
			name := m[1]
			qualifier, _, qualified := strings.Cut(name, ".")
			switch {
			case defined[name] != "":
				report("%s: %s is already defined in %s", file, name, defined[name])
			case !qualified && file != crossCutting:
				report("%s: %s is defined without its package's name", file, name)
			case qualified && path.Ext(file) == ".md":
				report("%s: %s must be defined in its package's doc.go", file, name)
			default:
				defined[name], packages[qualifier] = file, true
			}
		}
	}
	for _, file := range names {
		for _, m := range citation.FindAllStringSubmatch(prose(file, sources[file]), -1) {
			if packages[m[1]] && defined[m[0]] == "" {
				report("%s: %s is cited but not defined", file, m[0])
			}
		}
		for _, m := range crossCuttingCitation.FindAllStringSubmatch(prose(file, sources[file]), -1) {
			if defined[m[1]] == "" {
				report("%s: %s is cited but not defined", file, m[1])
			}
		}
	}
	return problems
}

var comment = regexp.MustCompile(`//.*`)

// prose returns a page, or the comments of a Go file.
func prose(file, text string) string {
	if path.Ext(file) == ".go" {
		return strings.Join(comment.FindAllString(text, -1), "\n")
	}
	return text
}

func TestInvariantsAreDefinedOnce(t *testing.T) {
	sources := files(t, `\.(go|md)$`)
	delete(sources, "test/manual/invariants_test.go")
	for _, problem := range invariantProblems(sources) {
		t.Error(problem)
	}
}

func TestPlantedInvariantProblems(t *testing.T) {
	got := invariantProblems(map[string]string{
		crossCutting:  "(S0) Holds.\n\nSee `a.I1` (S0).",
		"a/doc.go":    "// (a.I1) Holds.\n// (a.I1) Holds again.\n//\t(I2) Holds.\n// It relies on (S0).",
		"a/DESIGN.md": "(a.I3) Holds.",
		"b/b.go":      "x := a.I8 // a.I1, a.I9 and (S7)",
	})
	want := []string{
		"a/DESIGN.md: a.I3 must be defined in its package's doc.go",
		"a/doc.go: a.I1 is already defined in a/doc.go",
		"a/doc.go: I2 is defined without its package's name",
		"a/DESIGN.md: a.I3 is cited but not defined",
		"b/b.go: a.I9 is cited but not defined",
		"b/b.go: S7 is cited but not defined",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
