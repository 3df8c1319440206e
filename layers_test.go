// Package pegasus_test checks the tree as a whole against the layers of docs/architecture.md.
package pegasus_test

import (
	"errors"
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pegasuskv/pegasus"

// block returns a fenced block of docs/architecture.md.
func block(t *testing.T, name string) string {
	page, err := os.ReadFile(filepath.Join("docs", "architecture.md"))
	_, text, found := strings.Cut(string(page), "```"+name+"\n")
	if !found {
		t.Fatalf("docs/architecture.md has no block of %s: %v", name, err)
	}
	text, _, _ = strings.Cut(text, "```")
	return text
}

func TestLayers(t *testing.T) {
	packages, err := readPackages(".")
	if err != nil {
		t.Fatal(err)
	}
	if len(packages) < 5 {
		t.Fatalf("found %d packages: is this the root of the module?", len(packages))
	}
	rules, err := parseRules(block(t, "rules"))
	if err != nil {
		t.Fatal(err)
	}
	for _, violation := range slices.Concat(parseLayers(block(t, "layers")).check(packages), check(rules, packages)) {
		t.Errorf("%s: move what they share to an earlier layer, or pass in an interface (docs/architecture.md#layers)", violation)
	}
}

func TestPlantedLayerViolations(t *testing.T) {
	order := parseLayers(`
low:  core/a core/b/inner
mid:  core/b | core/{c,d}
high: cmd/* | cmd/both`)
	for _, c := range []struct{ from, to, want string }{
		{"core/b", "core/a", ""},
		{"core/b", "core/b/deep", ""},
		{"core/c", "core/d", ""},
		{"core/c", "core/b/inner", ""},
		{"cmd/x", "core/c", ""},
		{"core/a", "os", ""},
		{"core/a", "core/b", "core/a (low) imports core/b (mid)"},
		{"core/b/inner", "core/b", "core/b/inner (low) imports core/b (mid)"},
		{"core/b/deep", "core/d", "another group"},
		{"cmd/x", "cmd/y", "another group"},
		{"core/new", "os", "core/new is in no layer"},
	} {
		found := strings.Join(order.check([]pkg{{path: c.from, code: []string{c.to}}}), "\n")
		if !strings.Contains(found, c.want) || c.want == "" && found != "" {
			t.Errorf("%s imports %s: got %q, want %q", c.from, c.to, found, c.want)
		}
	}
}

// place is where a name of the list puts its packages.
type place struct {
	layer     string
	rank      int
	group     int
	ownFolder string // for a name that ends in /*, the package itself
}

// layers has the place of each name.
type layers map[string]place

func parseLayers(text string) layers {
	all, at := layers{}, place{}
	for word := range strings.FieldsSeq(text) {
		if name, ok := strings.CutSuffix(word, ":"); ok {
			at = place{layer: name, rank: at.rank + 1}
		} else if word == "|" {
			at.group++
		} else {
			for _, name := range expand(word) {
				all[name] = at
			}
		}
	}
	return all
}

// expand turns a/{b,c} into a/b and a/c.
func expand(word string) (names []string) {
	folder, list, ok := strings.Cut(word, "{")
	if !ok {
		return []string{word}
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(list, "}"), ",") {
		names = append(names, folder+name)
	}
	return names
}

func (l layers) find(name string) (place, bool) {
	for ; name != "."; name = path.Dir(name) {
		if at, ok := l[name]; ok {
			return at, true
		}
		if at, ok := l[path.Dir(name)+"/*"]; ok {
			at.ownFolder = name
			return at, true
		}
	}
	return place{}, false
}

func (l layers) check(packages []pkg) (violations []string) {
	for _, p := range packages {
		from, ok := l.find(p.path)
		if !ok && len(p.code) > 0 {
			violations = append(violations, p.path+" is in no layer")
			continue
		}
		for _, imported := range p.code {
			switch to, ok := l.find(imported); {
			case !ok || to.rank < from.rank || to == from:
			case to.rank == from.rank:
				violations = append(violations, fmt.Sprintf("%s imports %s, of another group of layer %s", p.path, imported, to.layer))
			default:
				violations = append(violations, fmt.Sprintf("%s (%s) imports %s (%s)", p.path, from.layer, imported, to.layer))
			}
		}
	}
	return violations
}

// The checker itself: each kind of row is broken once by a planted import, and must be quoted.
func TestPlantedViolations(t *testing.T) {
	const rows = `
core/... never imports feature/..., net
core/d itself never imports os
example.com/lib/... is imported only by core/b, core/c/...
`
	rules, err := parseRules(rows)
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		file, imports string
		want          string // the row that is quoted, "" for none
	}{
		"never, exactly":              {"core/d/d.go", "net", "core/... never imports feature/..., net"},
		"never, another package":      {"core/d/d.go", "net/url", ""},
		"never, below":                {"core/d/d.go", module + "/feature/x/y", "core/... never imports feature/..., net"},
		"never, test":                 {"core/d/d_test.go", module + "/feature", "core/... never imports feature/..., net"},
		"never, outside test":         {"core/d/x_test.go", module + "/feature", "core/... never imports feature/..., net"},
		"itself never":                {"core/d/d.go", "os", "core/d itself never imports os"},
		"itself never, test":          {"core/d/d_test.go", "os", ""},
		"holder":                      {"core/b/b.go", "example.com/lib/sub", ""},
		"holder below":                {"core/c/deep/c.go", "example.com/lib", ""},
		"not a holder":                {"cmd/x/x.go", "example.com/lib", "example.com/lib/... is imported only by core/b, core/c/..."},
		"test of no holder":           {"cmd/x/x_test.go", "example.com/lib", ""},
		"name that only starts alike": {"cmd/x/x.go", "example.com/library", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			plant(t, root, row.file, row.imports)
			packages, err := readPackages(root)
			if err != nil {
				t.Fatal(err)
			}
			found := strings.Join(check(rules, packages), "\n")
			if row.want == "" && found != "" {
				t.Errorf("unexpected violation: %s", found)
			}
			imported := strings.TrimPrefix(row.imports, module+"/")
			if row.want != "" && (!strings.Contains(found, row.want) || !strings.Contains(found, imported)) {
				t.Errorf("got %q, want the row %q and the import %s", found, row.want, imported)
			}
		})
	}
}

func TestUnreadableRows(t *testing.T) {
	for _, row := range []string{"core/a", "core/a likes core/b", "core/a never imports"} {
		if _, err := parseRules(row); err == nil {
			t.Errorf("row %q was accepted", row)
		}
	}
}

func plant(t *testing.T, root, file, imports string) {
	t.Helper()
	name := "p"
	if filepath.Base(file) == "x_test.go" {
		name = "p_test"
	}
	path := filepath.Join(root, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	source := fmt.Sprintf("package %s\n\nimport _ %q\n", name, imports)
	if err := os.WriteFile(path, []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
}

// pkg is one directory with Go files. Paths of this module are relative to it: core/keys.
type pkg struct {
	path  string
	code  []string // what its own code imports
	tests []string // what its tests import
}

// readPackages finds every package below root that the default build tags select.
func readPackages(root string) ([]pkg, error) {
	var packages []pkg
	err := filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if name := entry.Name(); dir != root && (name == "testdata" || strings.HasPrefix(name, ".")) {
			return filepath.SkipDir
		}
		p, ok, err := readPackage(root, dir)
		if ok {
			packages = append(packages, p)
		}
		return err
	})
	return packages, err
}

func readPackage(root, dir string) (pkg, bool, error) {
	found, err := build.ImportDir(dir, 0)
	var none *build.NoGoError
	if errors.As(err, &none) && len(found.TestGoFiles)+len(found.XTestGoFiles) == 0 {
		return pkg{}, false, nil
	}
	if err != nil && !errors.As(err, &none) {
		return pkg{}, false, fmt.Errorf("read package in %s: %w", dir, err)
	}
	path, err := filepath.Rel(root, dir)
	if err != nil {
		return pkg{}, false, err
	}
	return pkg{
		path:  filepath.ToSlash(path),
		code:  inModule(found.Imports),
		tests: inModule(append(found.TestImports, found.XTestImports...)),
	}, true, nil
}

// inModule shortens import paths of this module to the form that rows use.
func inModule(imports []string) []string {
	short := make([]string, len(imports))
	for i, path := range imports {
		short[i] = strings.TrimPrefix(path, module+"/")
	}
	return short
}

// rule is one row. violated says which of a package's imports break it.
type rule struct {
	row      string
	violated func(p pkg) []string
}

func parseRules(table string) ([]rule, error) {
	var rules []rule
	for _, row := range strings.Split(table, "\n") {
		if row = strings.TrimSpace(row); row == "" {
			continue
		}
		violated, err := parseRule(row)
		if err != nil {
			return nil, err
		}
		rules = append(rules, rule{row: row, violated: violated})
	}
	return rules, nil
}

// verbs are tried in this order: one may contain another.
var verbs = []struct {
	text string
	rule func(subject string, objects []string) func(pkg) []string
}{
	{" itself never imports ", itselfNeverImports},
	{" never imports ", neverImports},
	{" is imported only by ", importedOnlyBy},
}

func parseRule(row string) (func(pkg) []string, error) {
	for _, verb := range verbs {
		if subject, objects, ok := strings.Cut(row, verb.text); ok {
			return verb.rule(subject, strings.Split(objects, ", ")), nil
		}
	}
	return nil, fmt.Errorf("row %q has no verb that is known", row)
}

func neverImports(subject string, objects []string) func(pkg) []string {
	return func(p pkg) []string {
		if !matches(subject, p.path) {
			return nil
		}
		return slices.DeleteFunc(slices.Concat(p.code, p.tests), func(path string) bool {
			return !matchesAny(objects, path)
		})
	}
}

func itselfNeverImports(subject string, objects []string) func(pkg) []string {
	never := neverImports(subject, objects)
	return func(p pkg) []string {
		p.tests = nil
		return never(p)
	}
}

func importedOnlyBy(subject string, objects []string) func(pkg) []string {
	return func(p pkg) []string {
		if matchesAny(objects, p.path) {
			return nil
		}
		return slices.DeleteFunc(slices.Clone(p.code), func(path string) bool { return !matches(subject, path) })
	}
}

func matchesAny(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, path) })
}

func matches(pattern, path string) bool {
	if below, ok := strings.CutSuffix(pattern, "/..."); ok {
		return path == below || strings.HasPrefix(path, below+"/")
	}
	return path == pattern
}

// check returns one line per broken row and package, with the row in its own words.
func check(rules []rule, packages []pkg) []string {
	var violations []string
	for _, r := range rules {
		for _, p := range packages {
			if found := r.violated(p); len(found) > 0 {
				violations = append(violations, fmt.Sprintf("%s imports %s: %q", p.path, strings.Join(found, ", "), r.row))
			}
		}
	}
	return violations
}
