package openapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"io/fs"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/goccy/go-yaml"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
)

var update = flag.Bool("update", false, "rewrite docs/reference/openapi.yaml")

const page = root + "/docs/reference/openapi.yaml"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDocs(t *testing.T) {
	raw, err := json.Marshal(generate(t))
	must(t, err)
	var parts map[string]any
	must(t, json.Unmarshal(raw, &parts))
	var ordered yaml.MapSlice
	for _, key := range []string{"openapi", "info", "paths", "components"} {
		ordered = append(ordered, yaml.MapItem{Key: key, Value: parts[key]})
	}
	want, err := yaml.MarshalWithOptions(ordered, yaml.UseLiteralStyleIfMultiline(true))
	must(t, err)
	doc, err := openapi3.NewLoader().LoadFromData(want)
	must(t, err)
	must(t, doc.Validate(t.Context()))
	if *update {
		must(t, os.WriteFile(page, want, 0o644))
	}
	if got, err := os.ReadFile(page); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (%v): run make docs", page, err)
	}
}

// A ServeMux does not list its routes, so they are found in the source: string literals that are
// a pattern below /api/v1. One without a method matches any.
var servedPattern = regexp.MustCompile(`"((?:[A-Z]+ )?/api/v1/[^"]+)"`)

// drift returns the routes that are served and not described, or the other way round.
func drift(t *testing.T, tree fs.FS) (problems []string) {
	var served, described []string
	must(t, fs.WalkDir(tree, ".", func(file string, _ fs.DirEntry, err error) error {
		if file == "test" || file == "deploy" || file == "internal/admin" || file == "spark" { // clients
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(tree, file)
		for _, m := range servedPattern.FindAllSubmatch(text, -1) {
			served = append(served, string(m[1]))
		}
		return err
	}))
	for _, r := range routes {
		method, path, _ := r.split()
		described = append(described, method+" "+path, path)
		if !slices.Contains(served, method+" "+path) && !slices.Contains(served, path) {
			problems = append(problems, method+" "+path+" is described but not served")
		}
	}
	for _, pattern := range served {
		if !slices.Contains(described, pattern) {
			problems = append(problems, pattern+" is served but not described")
		}
	}
	return problems
}

func TestEveryRouteIsDescribed(t *testing.T) {
	for _, problem := range drift(t, os.DirFS(root)) {
		t.Errorf("%s: edit routes_test.go, then run make docs", problem)
	}
}

func TestPlantedRoutesAreFound(t *testing.T) {
	problems := drift(t, fstest.MapFS{"cmd/new.go": {Data: []byte(`
		mux.HandleFunc("GET /api/v1/tables", list)
		mux.HandleFunc("PATCH /api/v1/tables", patch)
		const path = "/api/v1/splits"`)}})
	for problem, want := range map[string]bool{
		"PATCH /api/v1/tables is served but not described": true,
		"/api/v1/splits is served but not described":       true,
		"POST /api/v1/tables is described but not served":  true,
		"GET /api/v1/tables is described but not served":   false,
	} {
		if slices.Contains(problems, problem) != want {
			t.Errorf("reported %q: %t, want %t", problem, !want, want)
		}
	}
}

// The client reads jobs and schedules into types of its own, which the CLI prints.
func TestClientViewsAreSubsets(t *testing.T) {
	for view, sent := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[admin.Job]():      reflect.TypeFor[job.Job](),
		reflect.TypeFor[admin.Schedule](): reflect.TypeFor[admin.ScheduleDetail](),
	} {
		for _, f := range reflect.VisibleFields(view) {
			if s, ok := sent.FieldByName(f.Name); !ok || s.Tag != f.Tag || s.Type.Kind() != f.Type.Kind() {
				t.Errorf("%s.%s is not in %s as it is declared", view, f.Name, sent)
			}
		}
	}
}
