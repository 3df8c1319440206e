package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

const root = "../.."

// Every mutant fits the tree as it is: code that moves takes its planted faults along.
func TestMutantsApply(t *testing.T) {
	mutants, err := load(filepath.Join(root, mutantsDir))
	if err != nil {
		t.Fatal(err)
	}
	if len(mutants) < 12 {
		t.Errorf("%d mutants, want at least 12", len(mutants))
	}
	for _, m := range mutants {
		texts := map[string]string{}
		for _, e := range m.Edits {
			if texts[e.file] == "" {
				data := testenv.ReadFile(t, filepath.Join(root, e.file))
				texts[e.file] = data
			}
			if texts[e.file], err = e.in(texts[e.file]); err != nil {
				t.Errorf("%s: %s: %v", m.Name, e.file, err)
			}
		}
	}
}

func TestTheTableIsPublished(t *testing.T) {
	mutants, err := load(filepath.Join(root, mutantsDir))
	if err != nil {
		t.Fatal(err)
	}
	page := testenv.ReadFile(t, filepath.Join(root, "docs/testing.md"))
	if !strings.Contains(page, tableOf(mutants)) {
		t.Errorf("docs/testing.md lacks this table (go run ./test/mutants -table):\n%s", tableOf(mutants))
	}
}

func TestParse(t *testing.T) {
	const good = "what: w\ncaught by: a, b\nwith: sim 5\n@@ file f\n@@ old\nx\n@@ new\ny\n@@ end\n"
	m, err := parse("m", good)
	if err != nil || m.Seeds != 5 || len(m.CaughtBy) != 2 || m.Edits[0] != (edit{"f", "x\n", "y\n"}) {
		t.Fatalf("%+v %v", m, err)
	}
	for _, bad := range []string{
		"", "what: w", "nonsense", strings.Replace(good, "sim 5", "luck", 1), strings.Replace(good, "sim 5", "sim five", 1),
		strings.Replace(good, "y\n", "x\n", 1), strings.Replace(good, "@@ file f\n", "", 1),
	} {
		if _, err := parse("m", bad); err == nil {
			t.Errorf("accepted: %q", bad)
		}
	}
	for text, want := range map[string]string{"x\n": "y\n", "axb\n": "ayb\n", "xx": "", "b": ""} {
		got, err := m.Edits[0].in(text)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q became %q, %v", text, got, err)
		}
	}
}

func TestApplyAndRestore(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	if err := os.WriteFile(path, []byte("a\nx\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	content := func() string {
		return testenv.ReadFile(t, path)
	}
	m := mutant{Edits: []edit{{"f", "x\n", "y\n"}, {"f", "a\n", "b\n"}}}
	restore, err := m.apply(dir)
	if err != nil || content() != "b\ny\n" {
		t.Fatalf("%q %v", content(), err)
	}
	if err := restore(); err != nil || content() != "a\nx\n" {
		t.Fatalf("%q %v", content(), err)
	}
	m.Edits = append(m.Edits, edit{"f", "x\n", "z\n"}) // it is gone by then
	if _, err := m.apply(dir); err == nil || content() != "a\nx\n" {
		t.Fatalf("%q %v", content(), err)
	}
}
