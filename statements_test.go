package pegasus_test

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func TestStatementsArePlain(t *testing.T) {
	for _, complaint := range packedStatements(parseTree(t, false)) {
		t.Error(complaint)
	}
}

func TestPlantedPackedStatements(t *testing.T) {
	for statement, packed := range map[string]bool{
		"if *n++; len(list) < max {}":       true,
		"if run(); done {}":                 true,
		"switch s.a = 1; {case s.b:}":       true,
		"if a, b = 1, 2; a > 0 {}":          true,
		"s.a, s.b, s.c = 1, 2, 3":           true,
		"a, b, c := 1, 2, 3":                true,
		"if err = run(); err != nil {}":     false,
		"if n := len(list); n > 0 {}":       false,
		"switch s.a = f(); {case s.a > 0:}": false,
		"a, b, c = b, c, a":                 false,
		"a, b, err := f()":                  false,
	} {
		if found := packedStatements(parseText(t, "a.go", "package a; func f() {"+statement+"}")); len(found) > 0 != packed {
			t.Errorf("%s: got %q", statement, found)
		}
	}
}

func packedStatements(files []sourceFile) (complaints []string) {
	for _, f := range files {
		for node := range ast.Preorder(f.File) {
			if why := whyPacked(node); why != "" {
				complaints = append(complaints, fmt.Sprintf("%s: %s", f.positions.Position(node.Pos()), why))
			}
		}
	}
	return complaints
}

func whyPacked(node ast.Node) string {
	const ownLine = "give the statement before the semicolon its own line"
	switch s := node.(type) {
	case *ast.IfStmt:
		if !preparesCondition(s.Init, s.Cond) {
			return ownLine
		}
	case *ast.SwitchStmt:
		conditions := []ast.Expr{s.Tag}
		for _, clause := range s.Body.List {
			conditions = append(conditions, clause.(*ast.CaseClause).List...)
		}
		if !preparesCondition(s.Init, conditions...) {
			return ownLine
		}
	case *ast.AssignStmt:
		if len(s.Rhs) >= 3 && !isParallel(s) {
			return "assign three or more values in separate statements"
		}
	}
	return ""
}

// preparesCondition reports whether the init statement of an if or switch is absent, declares variables, or
// assigns one result that the conditions test.
func preparesCondition(init ast.Stmt, conditions ...ast.Expr) bool {
	s, assigns := init.(*ast.AssignStmt)
	if !assigns || s.Tok == token.DEFINE {
		return assigns || init == nil
	}
	return s.Tok == token.ASSIGN && len(s.Rhs) == 1 && slices.ContainsFunc(s.Lhs, func(target ast.Expr) bool { return mentions(conditions, target) })
}

// isParallel reports whether a value reads a variable that the statement assigns before it, as in a swap.
func isParallel(s *ast.AssignStmt) bool {
	for i, target := range s.Lhs {
		if mentions(s.Rhs[i+1:], target) {
			return true
		}
	}
	return false
}

func mentions(list []ast.Expr, wanted ast.Expr) bool {
	for _, e := range list {
		if e == nil {
			continue
		}
		for node := range ast.Preorder(e) {
			if part, ok := node.(ast.Expr); ok && types.ExprString(part) == types.ExprString(wanted) {
				return true
			}
		}
	}
	return false
}

// The fields Turn, GivenUp and AwaitsFailback are released JSON. These files serve it, in routes or in released
// Go types, or turn it into predicates.
var servesLinkJSON = []string{
	"internal/admin/", "internal/rules/linkrole/", "internal/rules/tablemode/",
	"core/meta/linkstatus.go", "core/meta/internal/links/peers.go", "core/meta/internal/links/transitions.go", "core/meta/inventory.go",
	"duplication/handover/site.go", "internal/services/linker/remotes.go",
}

func TestLinkStateIsReadThroughPredicates(t *testing.T) {
	for _, place := range readsOfLinkFields(parseTree(t, false)) {
		t.Errorf("%s reads a released field of a link: use a method of admin.Link, or package tablemode", place)
	}
	planted := parseText(t, "a.go", `package a; func f() { site.Turn(ctx); t.Turn = ""; _ = admin.GivenUp{}; _ = k.GivenUp != "" }`)
	if found := readsOfLinkFields(planted); len(found) != 1 {
		t.Errorf("one read was planted, and %q found", found)
	}
}

func readsOfLinkFields(files []sourceFile) (places []string) {
	for _, f := range files {
		if slices.ContainsFunc(servesLinkJSON, func(prefix string) bool { return strings.HasPrefix(f.path, prefix) }) {
			continue
		}
		noReads := map[ast.Expr]bool{} // methods that are called, and fields that are assigned
		for node := range ast.Preorder(f.File) {
			switch n := node.(type) {
			case *ast.CallExpr:
				noReads[n.Fun] = true
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					noReads[target] = true
				}
			case *ast.SelectorExpr:
				isType := slices.Contains([]string{"admin", "metaapi", "meta"}, types.ExprString(n.X))
				if slices.Contains([]string{"Turn", "GivenUp", "AwaitsFailback"}, n.Sel.Name) && !isType && !noReads[n] {
					places = append(places, f.positions.Position(n.Pos()).String())
				}
			}
		}
	}
	return places
}

// blob.Store.Create also reports fs.ErrExist for a name below a stray file, which a caller would count as stored.
func TestBackupFoldersAreWrittenThroughLayout(t *testing.T) {
	for _, place := range directCreates(parseTree(t, false)) {
		t.Errorf("%s creates a file of a backup folder: use layout.Create", place)
	}
	planted := parseText(t, "backup/a.go", `package a; func f() { os.Create(a); layout.Create(ctx, s, a, b); s.Files().Create(ctx, a, b) }`)
	if found := directCreates(planted); len(found) != 1 {
		t.Errorf("one call was planted, and %q found", found)
	}
}

func directCreates(files []sourceFile) (places []string) {
	for _, f := range files {
		if !strings.HasPrefix(f.path, "backup/") || slices.Contains([]string{"layout", "export"}, f.Name.Name) {
			continue
		}
		for node := range ast.Preorder(f.File) {
			if n, ok := node.(*ast.SelectorExpr); ok && n.Sel.Name == "Create" && !slices.Contains([]string{"layout", "store", "os"}, types.ExprString(n.X)) {
				places = append(places, f.positions.Position(n.Pos()).String())
			}
		}
	}
	return places
}
