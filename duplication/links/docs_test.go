package links_test

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the generated page docs/reference/links-file.md")

// fieldComments returns the comments above the package's fields, by TYPE.FIELD.
func fieldComments(t *testing.T) map[string]string {
	comments := map[string]string{}
	names, err := filepath.Glob("*.go")
	testenv.Must(t, err)
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		testenv.Must(t, err)
		owner := ""
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.TypeSpec:
				owner = node.Name.Name
			case *ast.Field:
				if node.Tag != nil && len(node.Names) == 1 {
					comments[owner+"."+node.Names[0].Name] = strings.Join(strings.Fields(node.Doc.Text()), " ")
				}
			}
		}
	}
	return comments
}

// addStructs adds the struct types that a value of a type can contain, by name.
func addStructs(structs map[string]reflect.Type, of reflect.Type) {
	for field := range of.Fields() {
		inner := field.Type
		if inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		if inner.Kind() == reflect.Struct {
			structs[inner.Name()] = inner
			addStructs(structs, inner)
		}
	}
}

// parsedDefaults returns what the parser makes of entries that have only their required keys, by type.
func parsedDefaults(t *testing.T) map[string]reflect.Value {
	f, err := links.Parse("defaults", []byte(`
clusters: [{name: FROM, id: 1, meta: ["a:1"]}, {name: TO, id: 2, meta: ["b:1"]}]
kafka: [{name: KAFKA, brokers: ["k:1"], at: third-site}]
pairs: [{name: PAIR, from: FROM, to: TO, kafka: KAFKA, exclude: [TABLE, CUT]}]
links:
  - {name: LINK, table: TABLE, from: FROM, to: TO, kafka: KAFKA}
  - {name: CUT, table: CUT, from: FROM, to: TO, kafka: KAFKA, mode: consistent}
feeds: [{name: NAME, table: TABLE, from: FROM, kafka: KAFKA}]
`))
	testenv.Must(t, err)
	paired, err := f.PairLink(&f.Pairs[0], links.Link{Name: "LINK", Table: "TABLE", From: "FROM"})
	testenv.Must(t, err)
	link, pair := f.Links[0], paired.Links[0]
	link.CutEvery, pair.CutEvery = f.Links[1].CutEvery, f.Links[1].CutEvery // only consistent links have one
	return map[string]reflect.Value{"Link": reflect.ValueOf(link), "Pair": reflect.ValueOf(pair), "Feed": reflect.ValueOf(f.Feeds[0])}
}

// defaultOf returns a field of a parsed entry as a user would write it, or "" if it is not set.
func defaultOf(entry reflect.Value, field string) string {
	if !entry.IsValid() {
		return ""
	}
	value := entry.FieldByName(field)
	if !value.IsValid() || value.IsZero() {
		return ""
	}
	return "`" + strings.Replace(fmt.Sprint(value), "h0m0s", "h", 1) + "`"
}

func typeName(of reflect.Type) string {
	switch {
	case of == reflect.TypeFor[time.Duration]():
		return "duration"
	case of == reflect.TypeFor[links.Size]():
		return "size"
	case of.Kind() == reflect.Struct:
		return fmt.Sprintf("[%s](#%[1]s)", strings.ToLower(of.Name()))
	}
	return map[reflect.Kind]string{
		reflect.String: "text", reflect.Bool: "boolean", reflect.Int: "number", reflect.Uint8: "number", reflect.Slice: "list", reflect.Map: "map",
	}[of.Kind()]
}

var statedDefault = regexp.MustCompile(`^(.*?)(?: (Required)\.| Default: (.*)\.)?$`)

// keyTable lists the keys of one type of entry.
func keyTable(t *testing.T, entry reflect.Type, comments map[string]string, defaults reflect.Value) string {
	var table strings.Builder
	table.WriteString("| Key | Type | Default | Description |\n|---|---|---|---|\n")
	for field := range entry.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		comment := comments[entry.Name()+"."+field.Name]
		if entry.Name() == "Pair" || entry.Name() == "Feed" {
			comment = cmp.Or(comment, comments["Link."+field.Name])
		}
		parts := statedDefault.FindStringSubmatch(comment)
		if parts[1] == "" || typeName(field.Type) == "" {
			t.Errorf("%s.%s needs a comment above it that describes the key %s, and a type that typeName knows", entry.Name(), field.Name, key)
		}
		byDefault := cmp.Or(strings.ToLower(parts[2]), parts[3], defaultOf(defaults, field.Name))
		fmt.Fprintf(&table, "| `%s` | %s | %s | %s |\n", key, typeName(field.Type), byDefault, parts[1])
	}
	return table.String()
}

func TestDocsOfTheLinksFile(t *testing.T) {
	const path = "../../docs/reference/links-file.md"
	comments, defaults, unlisted := fieldComments(t), parsedDefaults(t), map[string]reflect.Type{}
	addStructs(unlisted, reflect.TypeFor[links.File]())
	layout, err := template.New("links-file.tmpl").Funcs(template.FuncMap{"keys": func(name string) string {
		defer delete(unlisted, name)
		return keyTable(t, unlisted[name], comments, defaults[name])
	}}).ParseFiles("testdata/links-file.tmpl")
	testenv.Must(t, err)
	var page strings.Builder
	testenv.Must(t, layout.Execute(&page, nil))
	for name := range unlisted {
		t.Errorf("testdata/links-file.tmpl has no section for the keys of %s", name)
	}

	_, example, _ := strings.Cut(page.String(), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	_, err = links.Parse("the example", []byte(example))
	testenv.Must(t, err)

	if *update && !t.Failed() {
		testenv.Must(t, os.WriteFile(path, []byte(page.String()), 0o644))
	}
	if testenv.ReadFile(t, path) != page.String() {
		t.Errorf("%s is stale: run make docs", path)
	}
}
