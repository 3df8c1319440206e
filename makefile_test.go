package pegasus_test

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// `make test` leaves the tests of STEPPED out of one stage, in every package, and runs those of the packages STEPPEDIN in another one. A test that is
// elsewhere, or has another name by now, would never run, or run with the race detector for minutes.
func TestSteppedTestsAreRun(t *testing.T) {
	text, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	names := regexp.MustCompile(`(?m)^STEPPED +:= \^\((.*)\)\$\$$`).FindSubmatch(text)
	folders := regexp.MustCompile(`(?m)^STEPPEDIN +:= (.*)$`).FindSubmatch(text)
	if names == nil || folders == nil {
		t.Fatal("the Makefile has no STEPPED and STEPPEDIN")
	}
	found := map[string]string{}
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	err = filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		code, err := os.ReadFile(path)
		for _, f := range function.FindAllSubmatch(code, -1) {
			found[string(f[1])] += "./" + filepath.ToSlash(filepath.Dir(path)) + " "
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq(string(names[1]), "|") {
		if in := strings.Fields(found[name]); len(in) != 1 || !slices.Contains(strings.Fields(string(folders[1])), in[0]) {
			t.Errorf("%s is in %q: want one of %s", name, in, folders[1])
		}
	}
}

// A go command that dies without reporting a failed test, for instance out of memory, fails `make test`.
func TestSilentFailureFailsMakeTest(t *testing.T) {
	// The stand-in for go logs its calls and fails the one numbered $FAIL. Its report always passes.
	const fakeGo = `#!/bin/sh
[ "$1" = run ] && exec cat
echo "$1" | tee -a "$0.calls"
n=1
until mkdir "$0.$n" 2>/dev/null; do n=$((n + 1)); done # calls overlap
[ "$n" -ne "$FAIL" ]
`
	makeTest := func(fail int) (calls int, err error) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "go"), []byte(fakeGo), 0o755); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("make", "--old-file=tools", "--old-file=check", "--old-file=lint-python",
			"--old-file=lint-shell", "--old-file=lint-js", "test")
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), fmt.Sprint("FAIL=", fail)}
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		log, _ := os.ReadFile(filepath.Join(dir, "go.calls"))
		return len(strings.Fields(string(log))), err
	}
	calls, err := makeTest(0)
	if err != nil || calls < 2 {
		t.Fatalf("without a failure: %d calls of go, %v", calls, err)
	}
	for fail := 1; fail <= calls; fail++ {
		if _, err := makeTest(fail); err == nil {
			t.Errorf("make test passed although call %d of go failed", fail)
		}
	}
}
