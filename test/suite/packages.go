package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A directive stands above a test function, or above the package clause of a test file for all
// tests of its package. It changes how and when CI runs a test, never whether.
const (
	directive = "//suite:"
	// noRace is for tests that take very many steps one after the other, or only drive processes.
	noRace = directive + "norace"
	// alone is for tests that bound latencies or outages, which other tests would upset.
	alone = directive + "alone"
	// variant is for costly tests that repeat a scenario of make test with another fault or feature.
	variant = directive + "variant"
)

const (
	releaseTag  = "release" // the build tag of the release tier
	rootPackage = "pegasus" // names the test binary of the module's root
)

// pkg is a package with tests.
type pkg struct {
	dir       string // as go test takes it
	waits     bool   // it starts processes or services, and mostly waits for them
	size      int    // of its test files, and more for slow tests; it stands for its duration
	tests     []test
	namesakes int // earlier packages of the same name, whose binaries need other folders
}

// test is a test function, a fuzz target or an example.
type test struct {
	name                            string
	release, variant, noRace, alone bool
}

// readPackages reads the tests of the module at root, and returns the largest packages first.
func readPackages(root string) (packages []pkg, err error) {
	context, names := build.Default, map[string]int{rootPackage: 1}
	context.BuildTags = []string{releaseTag}
	err = filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		_, noModule := os.Stat(filepath.Join(dir, "go.mod"))
		if name := entry.Name(); dir != root && (noModule == nil || name == "testdata" || strings.ContainsAny(name[:1], "._")) {
			return fs.SkipDir
		}
		found, err := context.ImportDir(dir, 0)
		if _, empty := errors.AsType[*build.NoGoError](err); empty {
			return nil
		} else if err != nil {
			return err
		}
		p, err := readPackage(found)
		if rel, _ := filepath.Rel(root, dir); len(p.tests) > 0 {
			p.dir, p.namesakes = "./"+filepath.ToSlash(rel), names[entry.Name()]
			names[entry.Name()]++
			packages = append(packages, p)
		}
		return err
	})
	slices.SortStableFunc(packages, func(a, b pkg) int { return cmp.Compare(b.size, a.size) })
	return packages, err
}

func readPackage(found *build.Package) (p pkg, _ error) {
	p.waits = slices.ContainsFunc(slices.Concat(found.Imports, found.TestImports, found.XTestImports, []string{found.Name}), func(imported string) bool {
		return slices.Contains([]string{"harness", "rig", "site", "services"}, path.Base(imported))
	})
	var all test
	for _, name := range slices.Concat(found.TestGoFiles, found.XTestGoFiles) {
		name = filepath.Join(found.Dir, name)
		text, readErr := os.ReadFile(name)
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err = cmp.Or(readErr, err); err != nil {
			return p, err
		}
		p.size += len(text) + 20_000*strings.Count(string(text), "testenv.Slow(")
		places := map[*ast.CommentGroup]*test{file.Doc: &all}
		var tests []*test
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && isTest(f.Name.Name) {
				places[f.Doc] = &test{name: f.Name.Name}
				tests = append(tests, places[f.Doc])
			}
		}
		release := false
		for _, group := range file.Comments {
			for _, c := range group.List {
				switch t := places[group]; {
				case constraint.IsGoBuild(c.Text):
					release = slices.Contains(strings.Fields(c.Text), releaseTag)
				case t != nil && c.Text == noRace:
					t.noRace = true
				case t != nil && c.Text == alone:
					t.alone = true
				case t != nil && c.Text == variant:
					t.variant = true
				case strings.HasPrefix(c.Text, directive):
					return p, fmt.Errorf("%s: %s: put %s, %s or %s directly above a test or the package clause", name, c.Text, noRace, alone, variant)
				}
			}
		}
		for _, t := range tests {
			t.release = release
			p.tests = append(p.tests, *t)
		}
	}
	for i, t := range p.tests {
		p.tests[i].noRace, p.tests[i].alone, p.tests[i].variant = t.noRace || all.noRace, t.alone || all.alone, t.variant || all.variant
	}
	return p, nil
}

func isTest(name string) bool {
	return name != "TestMain" && slices.ContainsFunc([]string{"Test", "Fuzz", "Example"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
