package metrics

import (
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the generated page docs/reference/metrics.md")

const root = "../../.."

// described finds the description of a metric in the source: its name and help, one after the other.
var described = regexp.MustCompile(`(?s)"(pegasus_[a-z0-9_]+)",\s*(?:Help:\s*)?"((?:[^"\\]|\\.)*)"`)

// known are the metrics that the source describes, with their helps.
func known(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	for _, dir := range []string{"core", "cmd", "internal"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			raw, err := os.ReadFile(path)
			for _, match := range described.FindAllStringSubmatch(string(raw), -1) {
				found[match[1]] = match[2]
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(found) < 30 {
		t.Fatalf("only %d metrics found", len(found))
	}
	return found
}

var used = regexp.MustCompile(`pegasus_[a-z0-9_]+`)

// checkExpression complains about metrics in a PromQL expression that no node has.
func checkExpression(known map[string]string, expr string) error {
	for _, name := range used.FindAllString(expr, -1) {
		base := name
		for _, suffix := range []string{"_bucket", "_count", "_sum"} {
			base = strings.TrimSuffix(base, suffix)
		}
		if known[name] == "" && known[base] == "" {
			return fmt.Errorf("no node has the metric %s", name)
		}
	}
	return nil
}

func TestRulesNameMetricsThatExist(t *testing.T) {
	names := known(t)
	raw, err := os.ReadFile(filepath.Join(root, "deploy", "prometheus", "rules.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				For                 string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal(raw, &file); err != nil {
		t.Fatal(err)
	}
	rules := file.Groups[0].Rules
	for _, group := range file.Groups[1:] {
		rules = append(rules, group.Rules...)
	}
	if len(rules) < 5 {
		t.Fatalf("%d rules", len(rules))
	}
	for _, rule := range rules {
		if err := checkExpression(names, rule.Expr); err != nil {
			t.Errorf("%s: %v", rule.Alert, err)
		}
		if rule.Annotations["summary"] == "" || rule.Annotations["action"] == "" || rule.Labels["severity"] == "" {
			t.Errorf("%s does not say what happened, what to do, and how urgent it is", rule.Alert)
		}
	}
}

func TestDashboardNamesMetricsThatExist(t *testing.T) {
	names := known(t)
	raw, err := os.ReadFile(filepath.Join(root, "deploy", "grafana", "pegasus.json"))
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(raw, &board); err != nil {
		t.Fatal(err)
	}
	if len(board.Panels) < 8 {
		t.Fatalf("%d panels", len(board.Panels))
	}
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			if err := checkExpression(names, target.Expr); err != nil {
				t.Errorf("%s: %v", panel.Title, err)
			}
		}
	}
}

// The checker itself.
func TestUnknownMetricIsFound(t *testing.T) {
	names := known(t)
	for expr, good := range map[string]bool{
		"rate(pegasus_log_batch_seconds_bucket[1m])": true,
		"pegasus_replicas == 0":                      true,
		"pegasus_replica == 0":                       false,
		"up and pegasus_invented_total":              false,
	} {
		if err := checkExpression(names, expr); (err == nil) != good {
			t.Errorf("%s: %v", expr, err)
		}
	}
}

const docsHead = `# Metrics

<!-- Generated from the source by "make docs". Do not edit. -->

Every node serves ` + "`GET /metrics`" + ` in the Prometheus text format, on its data port (or on its meta port if
it has no data role). A request with a query parameter of Apache Pegasus's JSON format gets that format.
The standard Go runtime and process metrics are exported too. Alerts are in
` + "`deploy/prometheus/rules.yaml`" + `, and a dashboard is in ` + "`deploy/grafana/pegasus.json`" + `.
A witness serves the metrics that are named after it.

| metric | description |
|---|---|
`

func TestDocsAreUpToDate(t *testing.T) {
	names := known(t)
	var page strings.Builder
	page.WriteString(docsHead)
	var order []string
	for name := range names {
		order = append(order, name)
	}
	slices.Sort(order)
	for _, name := range order {
		fmt.Fprintf(&page, "| `%s` | %s |\n", name, names[name])
	}
	path := filepath.Join(root, "docs", "reference", "metrics.md")
	if *update {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	raw := testenv.ReadFile(t, path)
	if raw != page.String() {
		t.Errorf("%s differs from the source: make docs", path)
	}
}
