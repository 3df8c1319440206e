// Package reference_test generates the pages of docs/reference whose facts are spread over many packages. It reads
// their source, so the product needs no code for these pages.
//
//suite:norace
package reference_test

import (
	"errors"
	"flag"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

const (
	root   = "../.."
	module = "github.com/pegasuskv/pegasus/"
)

var update = flag.Bool("update", false, "rewrite the generated pages")

// generate fills in testdata/NAME.tmpl.
func generate(t *testing.T, name string, funcs template.FuncMap) string {
	layout, err := template.New(name + ".tmpl").Funcs(funcs).ParseFiles("testdata/" + name + ".tmpl")
	testenv.Must(t, err)
	var page strings.Builder
	testenv.Must(t, layout.Execute(&page, nil))
	return page.String()
}

func wantCurrent(t *testing.T, name, page string) {
	path := root + "/docs/reference/" + name + ".md"
	if *update && !t.Failed() {
		testenv.Must(t, os.WriteFile(path, []byte(page), 0o644))
	}
	if testenv.ReadFile(t, path) != page {
		t.Errorf("docs/reference/%s.md is stale: run make docs", name)
	}
}

// source type-checks packages just enough to evaluate their constants. It ignores the errors that come from
// leaving out other modules and most of the standard library.
type source struct {
	positions *token.FileSet
	imported  map[string]*types.Package
}

var tree = source{token.NewFileSet(), map[string]*types.Package{}}

// Import implements types.Importer.
func (s source) Import(path string) (*types.Package, error) {
	if s.imported[path] == nil {
		dir, err := dirOf(path)
		if err != nil {
			return nil, err
		}
		files, err := s.parse(dir)
		if err != nil {
			return nil, err
		}
		s.imported[path] = s.check(path, files, nil)
	}
	return s.imported[path], nil
}

func dirOf(path string) (string, error) {
	if dir, own := strings.CutPrefix(path, module); own {
		return filepath.Join(root, dir), nil
	}
	if path != "time" && path != "math" {
		return "", errors.ErrUnsupported
	}
	goRoot, err := exec.Command("go", "env", "GOROOT").Output() // with -trimpath, package build does not know it
	return filepath.Join(strings.TrimSpace(string(goRoot)), "src", path), err
}

func (s source) parse(dir string) (files []*ast.File, _ error) {
	found, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, err
	}
	for _, name := range found.GoFiles {
		file, err := parser.ParseFile(s.positions, filepath.Join(dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

// check looks into the bodies of functions only if there is an info to fill.
func (s source) check(path string, files []*ast.File, info *types.Info) *types.Package {
	config := types.Config{Importer: s, IgnoreFuncBodies: info == nil, Error: func(error) {}}
	checked, _ := config.Check(path, s.positions, files, info)
	return checked
}
