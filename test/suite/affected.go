package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

const (
	serverDir  = "./cmd/pegasus"
	harnessDir = "./internal/testenv/harness" // builds the server
)

// changedFiles returns the files that differ from where HEAD has branched off a commit. It includes
// uncommitted and new files.
func changedFiles(root, since string) ([]string, error) {
	changed, err := output(root, "git", "diff", "-z", "--name-only", "--no-renames", "--merge-base", "--end-of-options", since, "--")
	if err != nil {
		return nil, fmt.Errorf("find the changes since %q, which must be a commit or a branch: %w", since, err)
	}
	added, err := output(root, "git", "ls-files", "-z", "--others", "--exclude-standard")
	return strings.FieldsFunc(string(changed)+string(added), func(r rune) bool { return r == 0 }), err
}

// affected returns the packages with tests whose results the changed files can alter. In doubt it includes one.
func affected(packages []pkg, changed []string) []pkg {
	tree := newTree(packages)
	return slices.DeleteFunc(slices.Clone(packages), func(p pkg) bool {
		uses := tree.usedByTests(p)
		return len(p.tests) == 0 || !slices.ContainsFunc(changed, func(file string) bool {
			owner := tree.owner(file)
			switch {
			case file == "go.mod" || file == "go.sum" || owner == p.dir || p.dir == ".":
				return true
			case strings.HasSuffix(file, "_test.go"):
				return false
			}
			return uses[owner] || p.readsTree
		})
	})
}

// tree finds the module's packages.
type tree struct{ byDir, byPath map[string]pkg }

func newTree(packages []pkg) tree {
	t := tree{map[string]pkg{}, map[string]pkg{}}
	for _, p := range packages {
		t.byDir[p.dir], t.byPath[p.path] = p, p
	}
	return t
}

// owner returns the directory of the nearest package at or above a file, which may embed or read it.
func (t tree) owner(file string) string {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, ok := t.byDir["./"+dir]; ok {
			return "./" + dir
		}
	}
	return "."
}

// usedByTests returns the directories of the packages that the tests of p link, or run as the server.
func (t tree) usedByTests(p pkg) map[string]bool {
	uses := map[string]bool{}
	add := func(imported pkg) {
		for _, name := range append([]string{imported.path}, imported.deps...) {
			if used, ok := t.byPath[name]; ok {
				uses[used.dir] = true
			}
		}
	}
	for _, name := range p.imports {
		add(t.byPath[name])
	}
	if uses[harnessDir] {
		add(t.byDir[serverDir])
	}
	return uses
}
