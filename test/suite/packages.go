package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A directive stands above a test function, or above the package clause of a test file for all
// tests of its package.
const (
	directive = "//suite:"
	// noRace is for tests that take very many steps one after the other, or only drive processes.
	noRace = directive + "norace"
	// alone is for tests that bound latencies or outages, which other tests would upset.
	alone = directive + "alone"
	// soak is for long variations of a scenario that make test-all has. make soak and make test-affected run them.
	soak = directive + "soak"
)

// releaseTag is the build tag of the tests of what is released.
const releaseTag = "release"

// pkg is a package of the module.
type pkg struct {
	path    string   // by which it is imported
	dir     string   // as go test takes it
	deps    []string // all that its code imports, also indirectly
	imports []string // what its code and its tests import directly
	tests   []test

	waits     bool // it starts processes or services, and mostly waits for them
	readsTree bool // it names a path outside its directory
	size      int  // of its test files, and more for slow tests; it stands for its duration
}

// test is a test function, a fuzz target or an example.
type test struct {
	name string
	soak bool
	marks
}

// marks are what the tests of a job have in common.
type marks struct{ release, noRace, alone bool }

// listed has the fields of go list that are used.
type listed struct {
	ImportPath, Dir                          string
	Module                                   struct{ Path string }
	Deps, Imports, TestImports, XTestImports []string
	GoFiles, TestGoFiles, XTestGoFiles       []string
}

// readPackages reads the module at root, and returns the largest packages first.
func readPackages(root string) (packages []pkg, _ error) {
	out, err := output(root, "go", "list", "-json", "-tags", releaseTag, "./...")
	if err != nil {
		return nil, err
	}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var l listed
		if err := list.Decode(&l); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		p, err := readPackage(l)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	slices.SortStableFunc(packages, func(a, b pkg) int { return cmp.Compare(b.size, a.size) })
	return packages, nil
}

func readPackage(l listed) (pkg, error) {
	p := pkg{path: l.ImportPath, dir: "." + strings.TrimPrefix(l.ImportPath, l.Module.Path), deps: l.Deps}
	p.imports = slices.DeleteFunc(sortedSet(slices.Concat(l.Imports, l.TestImports, l.XTestImports)), func(imported string) bool {
		return imported == "C" || imported == p.path
	})
	p.waits = slices.ContainsFunc(append([]string{p.path}, p.imports...), func(imported string) bool {
		return slices.Contains([]string{"harness", "rig", "services"}, path.Base(imported))
	})
	var all test
	for _, name := range slices.Concat(l.GoFiles, l.TestGoFiles, l.XTestGoFiles) {
		name = filepath.Join(l.Dir, name)
		text, err := os.ReadFile(name)
		if err != nil {
			return p, err
		}
		p.readsTree = p.readsTree || bytes.Contains(text, []byte(`"../`)) || bytes.Contains(text, []byte("harness.SourceDir("))
		if !strings.HasSuffix(name, "_test.go") {
			continue
		}
		tests, err := readTests(name, text, &all)
		if err != nil {
			return p, err
		}
		p.tests = append(p.tests, tests...)
		p.size += len(text) + 20_000*bytes.Count(text, []byte("testenv.Slow("))
	}
	for i := range p.tests {
		t := &p.tests[i]
		t.noRace = t.noRace || all.noRace
		t.alone = t.alone || all.alone
		t.soak = t.soak || all.soak
	}
	return p, nil
}

// readTests returns the tests of a file, and adds the directives above its package clause to all.
func readTests(name string, text []byte, all *test) ([]test, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	tests := make([]test, 0, len(file.Decls)) // never grows, so the pointers into it stay valid
	places := map[*ast.CommentGroup]*test{file.Doc: all}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && isTest(f, file) {
			tests = append(tests, test{name: f.Name.Name})
			places[f.Doc] = &tests[len(tests)-1]
		}
	}
	for _, group := range file.Comments {
		for _, c := range group.List {
			switch m := places[group]; {
			case constraint.IsGoBuild(c.Text):
				for i := range tests {
					tests[i].release = slices.Contains(strings.Fields(c.Text), releaseTag)
				}
			case m != nil && c.Text == noRace:
				m.noRace = true
			case m != nil && c.Text == alone:
				m.alone = true
			case m != nil && c.Text == soak:
				m.soak = true
			case strings.HasPrefix(c.Text, directive):
				return nil, fmt.Errorf("%s: %s: put %s, %s or %s directly above a test or the package clause", name, c.Text, noRace, alone, soak)
			}
		}
	}
	return tests, nil
}

// isTest reports whether go test runs a function. It only compiles an example without an output.
func isTest(f *ast.FuncDecl, file *ast.File) bool {
	name := f.Name.Name
	if strings.HasPrefix(name, "Example") {
		return slices.ContainsFunc(doc.Examples(file), func(e *doc.Example) bool {
			return "Example"+e.Name == name && (e.Output != "" || e.EmptyOutput)
		})
	}
	return f.Recv == nil && name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz"))
}

func sortedSet(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
