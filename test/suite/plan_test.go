//suite:norace
package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"unicode"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// runs returns the jobs that run each test, by folder and name.
func runs(packages []pkg) map[string][]job {
	found := map[string][]job{}
	for _, j := range jobsOf(plan(packages)) {
		for _, name := range j.tests {
			key := path.Clean(j.pkg.dir) + " " + name
			found[key] = append(found[key], j)
		}
	}
	return found
}

// A pattern, and not the suite's own parser, says which tests there are.
func TestEveryTestRunsOnce(t *testing.T) {
	packages, err := readPackages("../..")
	testenv.Must(t, err)
	planned := runs(slices.Concat(tier(packages, false), tier(packages, true)))
	list := exec.Command("go", "list", "-find", "-tags", releaseTag, "-f", `{{range .TestGoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}}
{{end}}`, "./...")
	list.Dir, err = filepath.Abs("../..")
	testenv.Must(t, err)
	files, err := list.Output()
	testenv.Must(t, err)
	function, tests := regexp.MustCompile(`(?m)^func (\w+)\(\w+ \*testing\.[TF]\) \{`), 0
	for file := range strings.Lines(string(files)) {
		if file = strings.TrimSpace(file); file == "" {
			continue
		}
		code := testenv.ReadFile(t, file)
		dir, err := filepath.Rel(list.Dir, filepath.Dir(file))
		testenv.Must(t, err)
		for _, m := range function.FindAllStringSubmatch(code, -1) {
			if unicode.IsUpper(rune(m[1][0])) {
				if tests++; len(planned[dir+" "+m[1]]) != 1 {
					t.Errorf("%s %s does not run exactly once", dir, m[1])
				}
			}
		}
	}
	if tests < 1000 {
		t.Errorf("only %d tests were found", tests)
	}
}

func readFiles(t *testing.T, files map[string]string) ([]pkg, error) {
	root := t.TempDir()
	files["go.mod"] = "module m"
	for name, text := range files {
		testenv.Must(t, os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o755))
		testenv.Must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
	return readPackages(root)
}

func TestTestsChooseHowTheyRun(t *testing.T) {
	packages, err := readFiles(t, map[string]string{
		"a/a_test.go":       "package a\nfunc TestPlain() {}\n// Why.\n" + noRace + "\nfunc TestStepped() {}\nfunc TestMain() {}",
		"a/release_test.go": "//go:build release\n\npackage a\nfunc TestUpgrade() {}",
		"a/doc_test.go":     "package a\nfunc ExampleCompiled() {}\nfunc ExampleRun() {\n// Output: 1\n}",
		"b/a_test.go":       "package b\nimport _ \"m/harness\"\nfunc TestStepped() {}",
		"harness/h.go":      "package harness",
		"b/b_test.go":       noRace + "\npackage b",
		"c/go.mod":          "module c",
		"c/c_test.go":       "package c\nfunc TestElsewhere() {}",
		"d/d_test.go":       "package d\n" + alone + "\nfunc TestLatency() {}",
	})
	testenv.Must(t, err)
	got := map[string]string{}
	for name, jobs := range runs(packages) {
		got[name] = fmt.Sprint(jobs[0].mode, " ", jobs[0].pkg.waits)
	}
	want := map[string]string{
		"a TestPlain": "-race false", "a ExampleRun": "-race false", "a TestStepped": "-race=false false",
		"a TestUpgrade": "-tags=release false", "b TestStepped": "-race=false true", "d TestLatency": "-race false",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
	if last := plan(packages)[2]; last.width != 1 || len(last.jobs) != 1 || last.jobs[0].pkg.dir != "./d" {
		t.Errorf("the last stage is %v, want only ./d", last)
	}
}

func TestMarkedTestsAreLeftToTheSoak(t *testing.T) {
	packages, err := readFiles(t, map[string]string{
		"a/a_test.go": "package a\nfunc TestShort() {}\n" + soak + "\nfunc TestLong() {}",
		"b/b_test.go": soak + "\npackage b\nfunc TestLong() {}",
	})
	testenv.Must(t, err)
	for marked, want := range map[bool][]string{false: {"a TestShort"}, true: {"a TestLong", "b TestLong"}} {
		if got := slices.Sorted(maps.Keys(runs(tier(packages, marked)))); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestJobsThatWaitShareAStageWithOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := stage{width: 4, jobs: append(slices.Repeat([]job{{pkg: pkg{waits: true}}}, 6), job{}, job{})}
		started, proceed := make(chan bool, len(s.jobs)), make(chan struct{})
		go s.run(func(j job) {
			started <- j.pkg.waits
			<-proceed
		})
		synctest.Wait()
		first := map[bool]int{}
		for len(started) > 0 {
			first[<-started]++
		}
		close(proceed)
		synctest.Wait()
		if first[true] != 2 || first[false] != 2 || len(started) != 4 {
			t.Errorf("%v jobs ran first, and %d later; want 2 of each kind, and 4", first, len(started))
		}
	})
}

func TestMisplacedDirectivesAreRefused(t *testing.T) {
	for _, code := range []string{directive + "fast\nfunc TestA() {}", noRace + "\n\nfunc TestA() {}", noRace + "\nfunc helper() {}"} {
		if _, err := readFiles(t, map[string]string{"a_test.go": "package a\n" + code}); err == nil || !strings.Contains(err.Error(), "a_test.go") {
			t.Errorf("%q: got %v", code, err)
		}
	}
}
