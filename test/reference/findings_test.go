package reference_test

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A comment describes the first string constant of the line below it. It has one of these forms:
//
//	Finding: MEANING Remedy: REMEDY Severity: A or B. Can take over: ANSWER.
//	Link state: MEANING
//
// Only findings about links have the last part, and a kind of package protection has its severity in its value.
// linkverdict.States has the other columns of a state. A path such as docs/security.md#roles becomes a link.
var (
	findingComment = regexp.MustCompile(`(?:^| )Finding: (.+?) Remedy: (.+?)(?: Severity: ([a-z -]+)\.)?(?: Can take over: (.+)\.)?$`)
	stateComment   = regexp.MustCompile(`(?:^| )Link state: (.+)`)
	hasFindings    = regexp.MustCompile(`admin\.Finding\{|// Finding: |// Link state: `)
)

type finding struct{ meaning, remedy, severity, takeOver string }

// catalog is what the source says about findings.
type catalog struct {
	findings   map[string]finding
	states     map[string]string   // their meanings
	raised     map[string][]string // the codes that code gives to findings, with the severities that are next to them
	complaints []string
}

func newCatalog() *catalog {
	return &catalog{findings: map[string]finding{}, states: map[string]string{}, raised: map[string][]string{}}
}

func TestDocsOfFindings(t *testing.T) {
	c := newCatalog()
	for _, dir := range dirsWithFindings(t) {
		files, err := tree.parse(path.Join(root, dir))
		testenv.Must(t, err)
		c.read(module+dir, files)
	}
	for _, complaint := range c.check() {
		t.Error(complaint)
	}
	unlisted := maps.Clone(c.findings)
	page := generate(t, "findings", template.FuncMap{
		"findings": func(codes string) (string, error) { return findingTable(unlisted, strings.Fields(codes)) },
		"states":   c.stateTable,
	})
	for code := range unlisted {
		t.Errorf("add %s to a group of testdata/findings.tmpl", code)
	}
	wantCurrent(t, "findings", linkPaths(t, page))
}

func TestPlantedFindings(t *testing.T) {
	file, err := parser.ParseFile(tree.positions, "planted.go", `package planted
import "github.com/pegasuskv/pegasus/internal/admin"
const (
	// Finding: It is described. Remedy: Nothing. Severity: warning.
	described = "described"
	// Finding: It has no remedy.
	incomplete = "incomplete"
)
func add(code string) {}
func f() (f admin.Finding) {
	add("passed")
	f.Code = "assigned"
	_ = admin.Finding{Code: described, Severity: admin.SeverityCritical}
	return admin.Finding{Code: "literal"}
}`, parser.ParseComments)
	testenv.Must(t, err)
	c := newCatalog()
	c.read("planted", []*ast.File{file})
	got := strings.Join(c.check(), "\n")
	for _, want := range []string{"passed needs", "assigned needs", "literal needs", "It has no remedy", "described can be critical"} {
		if !strings.Contains(got, want) {
			t.Errorf("the complaints lack %q:\n%s", want, got)
		}
	}
}

// dirsWithFindings returns the product's packages that make findings, or describe some.
func dirsWithFindings(t *testing.T) (dirs []string) {
	for _, top := range []string{"backup", "bulkload", "cmd", "core", "duplication", "internal"} {
		testenv.Must(t, fs.WalkDir(os.DirFS(root), top, func(name string, _ fs.DirEntry, err error) error {
			isCode := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") && !strings.Contains(name, "test/")
			if isCode && hasFindings.MatchString(testenv.ReadFile(t, path.Join(root, name))) {
				dirs = append(dirs, path.Dir(name))
			}
			return err
		}))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

func (c *catalog) complain(format string, args ...any) {
	c.complaints = append(c.complaints, fmt.Sprintf(format, args...))
}

// read adds the descriptions and the codes of one package.
func (c *catalog) read(importPath string, files []*ast.File) {
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	tree.check(importPath, files, info)
	for _, file := range files {
		byLine := map[int][]string{}
		for node := range ast.Preorder(file) {
			if e, ok := node.(ast.Expr); ok && text(info, e) != "" {
				line := tree.positions.Position(e.Pos()).Line
				byLine[line] = append(byLine[line], text(info, e))
			}
			c.readCodes(info, node)
		}
		for _, comment := range file.Comments {
			values := byLine[tree.positions.Position(comment.End()).Line+1]
			if len(values) > 0 && file.Name.Name == "readiness" { // see its Kinds
				values = []string{"standby-" + values[0]}
			}
			c.describe(strings.Join(strings.Fields(comment.Text()), " "), values)
		}
	}
}

// text returns the value of a string constant, or "".
func text(info *types.Info, e ast.Expr) string {
	if value := info.Types[e].Value; value != nil && value.Kind() == constant.String {
		return constant.StringVal(value)
	}
	return ""
}

// describe takes a comment, and the string constants of the line below it.
func (c *catalog) describe(comment string, values []string) {
	state, f := stateComment.FindStringSubmatch(comment), findingComment.FindStringSubmatch(comment)
	switch {
	case state == nil && f == nil && !strings.HasPrefix(comment, "Finding: "):
	case len(values) == 0 || state == nil && f == nil:
		c.complain("the comment %q needs a meaning, a remedy, and a code on the next line", comment)
	case state != nil && c.states[values[0]] == "":
		c.states[values[0]] = state[1]
	case f != nil && c.findings[values[0]] == finding{}:
		c.findings[values[0]] = finding{meaning: f[1], remedy: f[2], severity: cmp.Or(f[3], values[len(values)-1]), takeOver: f[4]}
	default:
		c.complain("%s is described twice", values[0])
	}
}

// readCodes notes the constants that a node gives to the code of a finding, or to a parameter named code.
func (c *catalog) readCodes(info *types.Info, node ast.Node) {
	switch n := node.(type) {
	case *ast.CompositeLit:
		if !isFinding(info.TypeOf(n)) {
			return
		}
		fields := map[string]ast.Expr{}
		for i, element := range n.Elts {
			if pair, keyed := element.(*ast.KeyValueExpr); keyed {
				fields[types.ExprString(pair.Key)] = pair.Value
			} else if i < 2 { // of a kind
				fields[[]string{"Code", "Severity"}[i]] = element
			}
		}
		c.raise(text(info, fields["Code"]), severityOf(info, fields["Severity"]))
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			if field, ok := target.(*ast.SelectorExpr); ok && field.Sel.Name == "Code" && isFinding(info.TypeOf(field.X)) && i < len(n.Rhs) {
				c.raise(text(info, n.Rhs[i]), "")
			}
		}
	case *ast.CallExpr:
		called, ok := info.TypeOf(n.Fun).(*types.Signature)
		if !ok || called.Params().Len() == 0 || called.Params().At(0).String() != "var code string" {
			return
		}
		severity := map[string]string{"h.degrade": admin.SeverityDegraded, "h.warn": admin.SeverityWarning}[types.ExprString(n.Fun)]
		c.raise(text(info, n.Args[0]), severity)
	case *ast.ValueSpec:
		for i, value := range n.Values {
			if isCodeName.MatchString(n.Names[i].Name) {
				c.raise(text(info, value), "")
			}
		}
	}
}

var isCodeName = regexp.MustCompile(`^code[A-Z]`)

func isFinding(of types.Type) bool {
	return of != nil && slices.Contains([]string{"admin.Finding", "linkverdict.Finding", "protection.kind"}, path.Base(of.String()))
}

func severityOf(info *types.Info, e ast.Expr) string {
	if value := info.Types[e].Value; value != nil && value.Kind() == constant.Int {
		n, _ := constant.Int64Val(value)
		return linkverdict.Severity(n).String()
	}
	return text(info, e)
}

func (c *catalog) raise(code, severity string) {
	if code != "" {
		c.raised[code] = append(c.raised[code], severity)
	}
}

// check compares the descriptions with the code.
func (c *catalog) check() []string {
	for code, severities := range c.raised {
		f, described := c.findings[code]
		if !described {
			c.complain(`%s needs a comment above its constant: "Finding: MEANING Remedy: REMEDY Severity: SEVERITY."`, code)
			continue
		}
		for _, severity := range severities {
			if !strings.Contains(f.severity, severity) {
				c.complain("%s can be %s, and its comment says %s", code, severity, f.severity)
			}
		}
	}
	for code, f := range c.findings {
		for severity := range strings.SplitSeq(f.severity, " or ") {
			if !slices.Contains(admin.Severities, severity) {
				c.complain("the comment of %s needs a severity, and has %q", code, severity)
			}
		}
	}
	return c.complaints
}

// findingTable takes its rows out of unlisted.
func findingTable(unlisted map[string]finding, codes []string) (string, error) {
	table := "| Code | Severity | Meaning | Remedy |\n|---|---|---|---|"
	ofLinks := unlisted[codes[0]].takeOver != ""
	if ofLinks {
		table = "| Code | Severity | Can take over | Meaning | Remedy |\n|---|---|---|---|---|"
	}
	for _, code := range codes {
		f, ok := unlisted[code]
		if !ok || ofLinks != (f.takeOver != "") {
			return "", fmt.Errorf("%s is no code, is listed twice, or does not have the columns of its group", code)
		}
		delete(unlisted, code)
		if ofLinks {
			f.severity += " | " + f.takeOver
		}
		table += fmt.Sprintf("\n| `%s` | %s | %s | %s |", code, f.severity, f.meaning, f.remedy)
	}
	return table, nil
}

func (c *catalog) stateTable() (string, error) {
	table := "| Code | Severity | Can take over | Meaning | Remedy |\n|---|---|---|---|---|"
	for _, name := range slices.Sorted(maps.Keys(linkverdict.States)) {
		row := linkverdict.States[name]
		if row.Severity == 0 {
			continue
		}
		if c.states[name] == "" || row.Fix == "" {
			return "", fmt.Errorf(`the state %s needs a Fix, and a comment above its constant: "Link state: MEANING"`, name)
		}
		table += fmt.Sprintf("\n| `%s` | %s | %s | %s | %s |", name, row.Severity, row.TakeOver, c.states[name], remedyOfState(row.Fix))
	}
	return table, nil
}

var (
	commandInFix = regexp.MustCompile(`pegasus [^\n]*`)
	keyInFix     = regexp.MustCompile(`\b[a-z.]+_[a-z_]+`)
	placeholders = strings.NewReplacer("{link}", "LINK", "{source}", "--context SOURCE", "{target}", "--context TARGET")
)

// remedyOfState turns the lines that a command prints into sentences.
func remedyOfState(fix string) string {
	var sentences []string
	for line := range strings.SplitSeq(placeholders.Replace(fix), "\n") {
		line = commandInFix.ReplaceAllString(keyInFix.ReplaceAllString(line, "`$0`"), "`$0`")
		if line[0] == '`' {
			line = "run " + line
		}
		sentences = append(sentences, strings.ToUpper(line[:1])+line[1:]+".")
	}
	return strings.Join(sentences, " ")
}

var (
	pathOfPage  = regexp.MustCompile(`docs/[a-z/-]+\.md(#[a-z0-9-]+)?`)
	heading     = regexp.MustCompile(`(?m)^#+ (?:Runbook: )?(.*)`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// linkPaths replaces each path of a page with a link that has the text of its heading.
func linkPaths(t *testing.T, page string) string {
	return pathOfPage.ReplaceAllStringFunc(page, func(target string) string {
		file, anchor, _ := strings.Cut(target, "#")
		for _, found := range heading.FindAllStringSubmatch(testenv.ReadFile(t, path.Join(root, file)), -1) {
			title := found[1]
			if anchor == "" || anchor == strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-") {
				relative := strings.NewReplacer("docs/reference/", "", "docs/", "../").Replace(target)
				return fmt.Sprintf("[%s](%s)", strings.ToUpper(title[:1])+title[1:], relative)
			}
		}
		t.Errorf("a comment cites %s, which has no such heading", target)
		return target
	})
}
