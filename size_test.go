package pegasus_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// maxMethods bounds every type but those of largeTypes.
const maxMethods = 80

// largeTypes has the number of methods of each type above maxMethods. The numbers only fall.
var largeTypes = map[string]int{
	"backup/store.Store":            85,
	"core/client.Table":             82,
	"core/engine.Engine":            91,
	"core/logstore.Store":           93,
	"core/meta.Service":             116,
	"core/meta.tx":                  82,
	"core/node.Node":                91,
	"core/placement.view":           97,
	"core/replica.Group":            178,
	"core/replica.Host":             98,
	"duplication/linksim.world":     97,
	"duplication/seed.seeder":       89,
	"internal/rules/linkrole.Table": 96,
	"internal/rules/pairing.Site":   86,
	"test/promises.world":           84,
}

func TestTypesDoNotGrow(t *testing.T) {
	for _, complaint := range checkSizes(countMethods(parseTree(t, false)), largeTypes) {
		t.Error(complaint)
	}
}

func TestPlantedLargeTypes(t *testing.T) {
	counts := countMethods(parseText(t, "core/a/a.go", `package a
func (t T) one()              {}
func (t *T) Two() int         { return t.n + 1 }
func (t *T) forwards()        { t.part.run() }
func (t *T) Forwards() error  { return t.part.run() }
func (g *Generic[K]) one()    {}`))
	if want := map[string]int{"core/a.T": 3, "core/a.Generic": 1}; !maps.Equal(counts, want) {
		t.Errorf("counted %v, want %v", counts, want)
	}
	complaints := checkSizes(map[string]int{"new": 81, "grown": 91, "shrunk": 89, "same": 90}, map[string]int{"grown": 90, "shrunk": 90, "same": 90, "gone": 90})
	if len(complaints) != 4 || strings.Contains(strings.Join(complaints, "\n"), "same") {
		t.Errorf("got %q", complaints)
	}
}

func checkSizes(counts, large map[string]int) (complaints []string) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if limit := max(large[name], maxMethods); counts[name] > limit {
			complaints = append(complaints, fmt.Sprintf("%s has %d methods, want at most %d: give the feature a type that receives only what it uses", name, counts[name], limit))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(large)) {
		if counts[name] < large[name] {
			complaints = append(complaints, fmt.Sprintf("%s has only %d methods: lower its number in largeTypes", name, counts[name]))
		}
	}
	return complaints
}

// countMethods leaves out the forwarders that keep released methods.
func countMethods(files []sourceFile) map[string]int {
	counts := map[string]int{}
	for _, f := range files {
		released := !strings.Contains("/"+f.path, "/internal/")
		for _, decl := range f.Decls {
			method, ok := decl.(*ast.FuncDecl)
			if !ok || method.Recv == nil || released && method.Name.IsExported() && onlyForwards(method) {
				continue
			}
			counts[path.Dir(f.path)+"."+receiverType(method)]++
		}
	}
	return counts
}

func receiverType(method *ast.FuncDecl) string {
	for node := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// onlyForwards reports whether the body of a method is one call of a method of one of its fields.
func onlyForwards(method *ast.FuncDecl) bool {
	if method.Body == nil || len(method.Body.List) != 1 {
		return false
	}
	var only ast.Expr
	switch s := method.Body.List[0].(type) {
	case *ast.ExprStmt:
		only = s.X
	case *ast.ReturnStmt:
		if len(s.Results) == 1 {
			only = s.Results[0]
		}
	}
	call, ok := only.(*ast.CallExpr)
	if !ok {
		return false
	}
	called, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	_, ofField := called.X.(*ast.SelectorExpr)
	return ofField
}

// sourceFile is a parsed file, with its path in the module.
type sourceFile struct {
	*ast.File
	path      string
	positions *token.FileSet
}

// parseTree parses the Go files that are not generated, whatever their build tags.
func parseTree(t *testing.T, withTests bool) (files []sourceFile) {
	positions := token.NewFileSet()
	err := filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		switch name := filepath.Base(file); {
		case err != nil:
			return err
		case entry.IsDir() && file != "." && (name == "testdata" || strings.HasPrefix(name, ".")):
			return filepath.SkipDir
		case !strings.HasSuffix(name, ".go") || !withTests && strings.HasSuffix(name, "_test.go"):
			return nil
		}
		parsed, err := parser.ParseFile(positions, file, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err == nil && !ast.IsGenerated(parsed) {
			files = append(files, sourceFile{parsed, filepath.ToSlash(file), positions})
		}
		return err
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("parsed %d files: %v", len(files), err)
	}
	return files
}

func parseText(t *testing.T, file, text string) []sourceFile {
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return []sourceFile{{parsed, file, positions}}
}
