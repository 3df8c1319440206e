package openapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/goccy/go-yaml"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite docs/reference/openapi.yaml")

const page = root + "/docs/reference/openapi.yaml"

var must = testenv.Must

func TestDocs(t *testing.T) {
	raw, err := json.Marshal(generate(t))
	must(t, err)
	var parts map[string]any
	must(t, json.Unmarshal(raw, &parts))
	var ordered yaml.MapSlice
	for _, key := range []string{"openapi", "info", "security", "paths", "components"} {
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
	if got, _ := os.ReadFile(page); !bytes.Equal(got, want) {
		t.Errorf("%s is missing or out of date: run make docs", page)
	}
}

func TestPlantedDeclarations(t *testing.T) {
	g := &generator{t: t, doc: generate(t)}
	g.add(&routes.Declaration{Pattern: "GET /api/v1/planted", Response: reflect.TypeFor[struct {
		Untagged int
		Camel    int `json:"camelCase"`
		Right    int `json:"snake_case"`
	}]()})
	if got := strings.Join(g.problems, "\n"); len(g.problems) != 3 || !strings.Contains(got, "needs a summary") ||
		!strings.Contains(got, ".Untagged needs") || !strings.Contains(got, ".Camel needs") {
		t.Errorf("got:\n%s", got)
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
