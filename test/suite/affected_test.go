package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestAffectedPackages(t *testing.T) {
	const aTest = "\nfunc TestIt() {}"
	packages, err := readFiles(t, map[string]string{
		"layers_test.go":                "package m" + aTest,
		"low/low.go":                    "package low",
		"low/low_test.go":               "package low" + aTest,
		"mid/mid.go":                    "package mid\nimport _ \"m/low\"",
		"high/high_test.go":             "package high\nimport _ \"m/mid\"" + aTest,
		"apart/apart.go":                "package apart",
		"apart/apart_test.go":           "package apart" + aTest,
		"cmd/pegasus/main.go":           "package main\nimport _ \"m/mid\"",
		"internal/testenv/harness/h.go": "package harness",
		"process/process_test.go":       "package process\nimport _ \"m/internal/testenv/harness\"" + aTest,
		"manual/manual_test.go":         "package manual\nconst pages = \"../docs\"" + aTest,
	})
	testenv.Must(t, err)
	for changed, want := range map[string]string{
		"":                    "",
		"low/low_test.go":     ". ./low",
		"low/low.go":          ". ./high ./low ./manual ./process",
		"low/static/page.js":  ". ./high ./low ./manual ./process",
		"cmd/pegasus/main.go": ". ./manual ./process",
		"apart/apart.go":      ". ./apart ./manual",
		"docs/guide.md":       ". ./manual",
		"go.sum":              ". ./apart ./high ./low ./manual ./process",
	} {
		var got []string
		for _, p := range affected(packages, strings.Fields(changed)) {
			got = append(got, p.dir)
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%q affects %q, want %q", changed, got, want)
		}
	}
}

func TestChangedFilesIncludeUncommittedOnes(t *testing.T) {
	testenv.Slow(t)
	root := t.TempDir()
	git := func(line string) {
		_, err := output(root, "git", strings.Fields("-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false "+line)...)
		testenv.Must(t, err)
	}
	write := func(text string, names ...string) {
		for _, name := range names {
			testenv.Must(t, os.WriteFile(filepath.Join(root, name), []byte(name+text), 0o644))
		}
	}
	write("", "same", "edited", "old name")
	git("init -q -b main")
	git("add .")
	git("commit -qm first")
	git("checkout -qb work")
	testenv.Must(t, os.Rename(filepath.Join(root, "old name"), filepath.Join(root, "renamed")))
	git("add .")
	git("commit -qm second")
	write("again", "edited", "untracked")
	got, err := changedFiles(root, "main")
	if want := []string{"edited", "old name", "renamed", "untracked"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
