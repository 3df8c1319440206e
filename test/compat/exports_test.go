package main

import (
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// newNamesFile lists the exported names that no release has had yet.
const newNamesFile = "new-names.txt"

// exportedNames lists the names of packages, with their fields and methods: core/job.Board.Step.
func exportedNames(api []*types.Package) map[string]bool {
	names := map[string]bool{}
	for _, p := range api {
		for _, name := range p.Scope().Names() {
			object := p.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			name = strings.TrimPrefix(p.Path(), module+"/") + "." + name
			names[name] = true
			for _, member := range membersOf(object) {
				if member.Exported() {
					names[name+"."+member.Name()] = true
				}
			}
		}
	}
	return names
}

func membersOf(object types.Object) (members []types.Object) {
	named, ok := object.Type().(*types.Named)
	if _, isType := object.(*types.TypeName); !ok || !isType {
		return nil
	}
	for method := range named.Methods() {
		members = append(members, method)
	}
	switch u := named.Underlying().(type) {
	case *types.Struct:
		for field := range u.Fields() {
			members = append(members, field)
		}
	case *types.Interface:
		for method := range u.Methods() {
			members = append(members, method)
		}
	}
	return members
}

// listProblems compares the names that were added since a release with the list.
func listProblems(released, current []*types.Package, list string) (unlisted, stale []string) {
	added := exportedNames(current)
	for name := range exportedNames(released) {
		delete(added, name)
	}
	for line := range strings.Lines(list) {
		if name := strings.TrimSpace(line); name != "" && name[0] != '#' && !added[name] {
			stale = append(stale, name)
		} else {
			delete(added, name)
		}
	}
	return slices.Sorted(maps.Keys(added)), stale
}

func TestNewExportedNamesAreListed(t *testing.T) {
	testenv.Slow(t)
	unlisted, stale := listProblems(apiOf(t, harness.FourthRelease), apiOf(t, ""), string(readFile(t, newNamesFile)))
	if len(unlisted) > 0 {
		t.Errorf("a release would freeze these names: unexport them, move them under internal, or add them to test/compat/%s:\n%s",
			newNamesFile, strings.Join(unlisted, "\n"))
	}
	if len(stale) > 0 {
		t.Errorf("these names are gone or released: remove them from test/compat/%s:\n%s", newNamesFile, strings.Join(stale, "\n"))
	}
}

// A released type sometimes needs a new field or method. Anything else that is new can be internal.
func TestNewDeclarationsAreForTheSDK(t *testing.T) {
	// The alias test/torture.NetCounts restores a name of 0.3.0, and core/wire.ClusterView is a message of the SDK.
	// Lower this when a release empties the list.
	const exceptions = 2
	var found []string
	for name := range strings.Lines(string(readFile(t, newNamesFile))) {
		exempt := name[0] == '#' || strings.HasPrefix(name, "core/client") || strings.HasPrefix(name, "core/meta/metaapi.Version")
		if !exempt && strings.Count(name, ".") == 1 {
			found = append(found, name)
		}
	}
	if len(found) != exceptions {
		t.Errorf("want %d, since a new type, function or constant outside the SDK belongs under internal:\n%s", exceptions, strings.Join(found, ""))
	}
}

func TestPlantedExportsAreFound(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)) }
	write("go.mod", "module "+module+"/p\n")
	write("p.go", "package p\ntype T struct{ Old int }\n")
	before := loadAPI(t, dir)
	write("p.go", "package p\ntype T struct{ Old, Field, hidden int }\nfunc (T) Method() {}\nvar Listed, Variable T\n")
	unlisted, stale := listProblems(before, loadAPI(t, dir), "# a comment\np.Listed\np.Gone\n")
	if !slices.Equal(unlisted, []string{"p.T.Field", "p.T.Method", "p.Variable"}) || !slices.Equal(stale, []string{"p.Gone"}) {
		t.Errorf("unlisted %q, stale %q", unlisted, stale)
	}
}

func TestOnlyTheSDKIsOfferedToApplications(t *testing.T) {
	testenv.Slow(t)
	const notice = "This package is not meant for applications"
	for _, p := range apiOf(t, "") {
		if p.Name() == "main" {
			continue
		}
		dir := strings.TrimPrefix(p.Path(), module+"/")
		files, _ := filepath.Glob(filepath.Join(root, dir, "*.go")) // the pattern is valid
		says := slices.ContainsFunc(files, func(file string) bool {
			doc, _, _ := strings.Cut(string(readFile(t, file)), "\npackage ")
			return strings.Contains(doc, notice)
		})
		if sdk := strings.HasPrefix(dir, "core/client"); says == sdk {
			t.Errorf("the package comment of %s has %q: %t, want %t", dir, notice, says, !sdk)
		}
	}
}
