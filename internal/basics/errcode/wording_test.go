package errcode_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// mayReadTexts has the reason for each folder, file or "file:function" that matches against messages.
var mayReadTexts = map[string]string{
	"internal/basics/errcode/older.go":              "older releases send no codes",
	"internal/services/storage/fromredis/server.go": "Redis sends the code of an error as its first word",

	"test/":                "test support",
	"internal/testenv/":    "test support",
	"core/sim/":            "test support",
	"core/blob/blobtest/":  "test support",
	"duplication/linksim/": "test support",

	"core/blob/hdfs/": "errors of Hadoop, its client library and package net",
	"internal/shared/hadoop/exception.go:Exception":      "an error of Hadoop",
	"internal/shared/hadoop/nameservice.go:withPort":     "an error of package net",
	"internal/admin/confirm.go:lacksField":               "an error of encoding/json",
	"internal/admin/http.go:notConnected":                "an error of net/http",
	"cmd/internal/kv/command.go:FlagError":               "an error of pflag",
	"internal/services/storage/s3/errors.go:explainCode": "an error of S3",
	"core/engine/compactions.go:created":                 "an event of Pebble",
	"core/engine/merge.go:created":                       "an event of Pebble",
	"core/logstore/smooth.go:created":                    "an event of Pebble",

	"backup/restore/worker.go:suggest":  "looks for the name of a file",
	"duplication/kafka/login.go:redact": "looks for a secret",
	"core/meta/events.go:noteCondition": "quotes a part of an event",
}

var (
	messageName = regexp.MustCompile(`^([wW]hy|What|[mM]essage|LastError|[rR]eason|Failure|Fix|[hH]int|Problem|Trouble|TurnWhy|ReadOnly|Impaired|Broken|Quarantined)$`)
	matcherName = regexp.MustCompile(`^(Contains|HasPrefix|HasSuffix|Cut|CutPrefix|CutSuffix|Index|LastIndex|EqualFold|MatchString|FindString.*)$`)
)

// wordingMatches returns where a declaration searches a message, or compares one with a literal.
func wordingMatches(decl ast.Decl) (found []token.Pos) {
	copies := map[string]bool{} // variables that were assigned a message
	var isMessage func(ast.Expr) bool
	isMessage = func(e ast.Expr) bool {
		switch e := e.(type) {
		case *ast.Ident:
			return copies[e.Name] || messageName.MatchString(e.Name)
		case *ast.SelectorExpr:
			return messageName.MatchString(e.Sel.Name)
		case *ast.CallExpr:
			f, ok := e.Fun.(*ast.SelectorExpr)
			return ok && (f.Sel.Name == "Error" && len(e.Args) == 0 || fmt.Sprint(f.X) == "strings" && slices.ContainsFunc(e.Args, isMessage))
		}
		return false
	}
	isWords := func(e ast.Expr) bool {
		l, ok := e.(*ast.BasicLit)
		return ok && l.Kind == token.STRING && len(l.Value) > len(`""`)
	}
	isNewline := func(e ast.Expr) bool { return isWords(e) && e.(*ast.BasicLit).Value == `"\n"` }
	ast.Inspect(decl, func(n ast.Node) bool {
		matches := false
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if name, ok := n.Lhs[i].(*ast.Ident); ok && isMessage(value) {
					copies[name.Name] = true
				}
			}
		case *ast.CallExpr:
			f, ok := n.Fun.(*ast.SelectorExpr)
			matches = ok && matcherName.MatchString(f.Sel.Name) && fmt.Sprint(f.X) != "slices" &&
				slices.ContainsFunc(n.Args, isMessage) && !slices.ContainsFunc(n.Args, isNewline)
		case *ast.BinaryExpr:
			matches = (n.Op == token.EQL || n.Op == token.NEQ) && (isMessage(n.X) && isWords(n.Y) || isWords(n.X) && isMessage(n.Y))
		case *ast.SwitchStmt:
			matches = isMessage(n.Tag) && slices.ContainsFunc(n.Body.List, func(c ast.Stmt) bool {
				return slices.ContainsFunc(c.(*ast.CaseClause).List, isWords)
			})
		}
		if matches {
			found = append(found, n.Pos())
		}
		return true
	})
	return found
}

func TestNothingBranchesOnWording(t *testing.T) {
	root, files, unused := os.DirFS("../../.."), token.NewFileSet(), maps.Clone(mayReadTexts)
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != "." && (d.Name()[0] == '.' || d.Name() == "testdata" || d.Name() == "node_modules"):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			place := path
			if f, ok := decl.(*ast.FuncDecl); ok {
				place += ":" + f.Name.Name
			}
			found := wordingMatches(decl)
			for allowed := range mayReadTexts {
				if len(found) > 0 && strings.HasPrefix(place, allowed) {
					found = nil
					delete(unused, allowed)
				}
			}
			for _, at := range found {
				t.Errorf("%s, line %d, matches the wording of a message: use errors.Is, or send a code of package errcode", place, files.Position(at).Line)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for place := range unused {
		if !strings.HasSuffix(place, "/") {
			t.Errorf("%s reads no messages: remove it from mayReadTexts", place)
		}
	}
}

func TestPlantedMatchesAreFound(t *testing.T) {
	for body, want := range map[string]int{
		`_ = strings.Contains(err.Error(), "the token")`:           1,
		`_ = strings.HasPrefix(j.Why, away)`:                       1,
		`_ = strings.Contains(text, ErrFull.Error())`:              1,
		`s := strings.ToLower(err.Error()); _ = re.MatchString(s)`: 1,
		`_ = r.Why == "paused"`:                                    1,
		`switch err.Error() { case "busy": }`:                      1,
		`_ = r.Why != "" && strings.HasPrefix(r.Name, "feed/")`:    0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+body+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(wordingMatches(file.Decls[0])); got != want {
			t.Errorf("%s: %d matches, want %d", body, got, want)
		}
	}
}
