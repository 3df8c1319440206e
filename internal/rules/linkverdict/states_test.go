package linkverdict

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// captured returns what a pattern captures in the repository's files that match a glob, tests aside.
func captured(t *testing.T, glob, pattern string) (list []string) {
	t.Helper()
	files, _ := filepath.Glob("../../../" + glob)
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			list = append(list, string(match[1]))
		}
	}
	if len(list) == 0 {
		t.Fatalf("%s has no %s", glob, pattern)
	}
	return list
}

func TestEveryStateHasARow(t *testing.T) {
	declared := slices.Concat(
		captured(t, "duplication/applier/*.go", `\w +State = "(.+?)"`),
		captured(t, "duplication/seed/*.go", `\bstate[A-Z]\w+ += "(.+?)"`),
		captured(t, "core/stream/*.go", `\bState[A-Z]\w+ += "(.+?)"`),
		captured(t, "core/meta/metaapi/links.go", `\t(?:Link|Feed)[A-Z]\w+ += "(.+?)"`),
		captured(t, "internal/admin/linkapi.go", `\tLink[A-Z]\w+ += "(.+?)"`),
	)
	slices.Sort(declared)
	if declared, rows := slices.Compact(declared), slices.Sorted(maps.Keys(States)); !slices.Equal(declared, rows) {
		t.Errorf("nodes report the states\n%v, and the rows are\n%v", declared, rows)
	}
}

func TestAlertSparesTheExpectedStates(t *testing.T) {
	spared := strings.Split(captured(t, "deploy/prometheus/rules.yaml", `pegasus_link_state.*state!~"(.+?)"`)[0], "|")
	for name, row := range States {
		if row.Expected != slices.Contains(spared, name) {
			t.Errorf("PegasusLinkStopped and the row of %s disagree", name)
		}
	}
}

func TestEveryCodeIsDocumented(t *testing.T) {
	documented := captured(t, "docs/reference/findings.md", "`([a-z-]+)`")
	for _, code := range slices.AppendSeq(captured(t, "internal/rules/linkverdict/finding.go", `\t\w+ += "([a-z-]+)"`), maps.Keys(States)) {
		if !slices.Contains(documented, code) {
			t.Errorf("docs/reference/findings.md lacks %s", code)
		}
	}
}
