package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestWhatMakesSlowTestsRun(t *testing.T) {
	for r, want := range map[request]bool{
		{}:                          false,
		{tests: "all"}:              true,
		{soak: true}:                true,
		{releaseTag: true}:          true,
		{run: "TestOne"}:            true,
		{bench: "."}:                true,
		{tests: "all", short: true}: false,
	} {
		if got, err := r.full(); got != want || err != nil {
			t.Errorf("%+v: got %t, %v", r, got, err)
		}
	}
	if _, err := (request{tests: "1"}).full(); err == nil {
		t.Error("a mistyped PEGASUS_TESTS would skip the slow tests silently")
	}
}

// module is a copy of this package's rules, with tests of a server that a child process compiles.
type module struct {
	t   *testing.T
	dir string
}

func newModule(t *testing.T) module {
	Slow(t)
	m := module{t, t.TempDir()}
	for _, name := range []string{"tiers.go", "tree.go"} {
		text, err := os.ReadFile(name)
		Must(t, err)
		m.write("env/"+name, string(text))
	}
	m.write("go.mod", "module m\ngo 1.26")
	m.write("env/must.go", "package testenv\nimport \"testing\"\nfunc Must(tb testing.TB, err error) { if err != nil { tb.Fatal(err) } }")
	m.write("server/main.go", "package main\nfunc main() {}")
	return m
}

func (m module) write(name, text string) {
	name = filepath.Join(m.dir, name)
	Must(m.t, os.MkdirAll(filepath.Dir(name), 0o755))
	Must(m.t, os.WriteFile(name, []byte(text), 0o644))
}

// writeTest adds a package whose test runs the server after the statement first.
func (m module) writeTest(pkg, first, declarations string) {
	test := `func TestServer(t *testing.T) { ` + first + `; testenv.Must(t, exec.Command("go", "run", "m/server").Run()) }`
	m.write(pkg+"/a_test.go", `package a; import ("os/exec"; "testing"; testenv "m/env"); `+test+"\n"+declarations)
}

func (m module) expect(pkg, tests, want string) {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "go", "test", "-vet=off", "-v", "./"+pkg)
	cmd.Dir, cmd.Env = m.dir, append(os.Environ(), "PEGASUS_TESTS="+tests)
	if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
		m.t.Errorf("go test ./%s does not say %q:\n%s", pkg, want, out)
	}
}

func TestCacheSeesABrokenServer(t *testing.T) {
	m := newModule(t)
	m.writeTest("careful", "testenv.Must(t, testenv.DependOnTree())", "")
	m.writeTest("blind", "", "") // the planted fault
	m.writeTest("early", "", "func TestMain(m *testing.M) { if err := testenv.DependOnTree(); err != nil { panic(err) }; m.Run() }")
	m.expect("early", "", "not in TestMain")
	m.expect("blind", "", "PASS")
	m.expect("careful", "", "PASS")
	m.expect("careful", "", "(cached)")
	m.write("server/main.go", "package main\nimport \"os\"\nfunc main() { os.Exit(1) }")
	m.expect("blind", "", "(cached)")
	m.expect("careful", "", "FAIL")
}

func TestCacheKeepsTheTiersApart(t *testing.T) {
	m := newModule(t)
	m.writeTest("slow", "testenv.Slow(t)", "")
	m.expect("slow", "", "make test-all runs it")
	m.expect("slow", "all", "--- PASS")
}
