//go:build release

package install

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

var (
	built    = flag.String("built", "", "directory that keeps the release files and the image between runs")
	isolated = flag.Bool("isolated", false, "internal: this process has its own namespaces")
	root     string // of the repository
)

func TestMain(m *testing.M) {
	flag.Parse()
	root, _ = filepath.Abs("../..")
	// `make release-tools` installs Helm, Compose and the Kubernetes servers there; ip is in /usr/sbin.
	os.Setenv("PATH", root+"/.cache/deploy-tools/bin:"+os.Getenv("PATH")+":/usr/sbin:/sbin")
	if *built == "" {
		dir, err := os.MkdirTemp("", "pegasus-install-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		defer os.RemoveAll(dir)
		*built = dir
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(failure, err)
	}
}

// failure marks the errors that isolate repeats, with their next lines, after all the servers' logs.
const failure = "FAILURE:"

var failures = regexp.MustCompile(`\S+ ` + failure + `.*(\n {8}.*){0,8}`)

// need fails the test if a program is missing.
func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("%s is missing: run make release-tools", program)
		}
	}
}

// run runs a program at the root of the repository, and returns its standard output.
func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := try(args...)
	must(t, err)
	return out
}

func try(args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = root
	out, err := harness.Output(cmd)
	return string(out), err
}

func write(path, text string, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), mode)
}

func wantIn(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

// building lets one artifact be built at a time, because they share most of their compilation.
var building sync.Mutex

// artifact returns the directory of that name in -built, which build fills if it does not exist.
func artifact(t *testing.T, name string, build func(dir string)) string {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	dir := filepath.Join(*built, name)
	if _, err := os.Stat(dir); err != nil {
		must(t, os.RemoveAll(dir+".partial"))
		build(dir + ".partial")
		must(t, os.Rename(dir+".partial", dir))
	}
	return dir
}

// isolate reports whether the test has its own namespaces. If not, it runs the test in a process that
// does, and the caller returns. Nothing can be downloaded in there.
func isolate(t *testing.T) bool {
	t.Helper()
	need(t, "ip", "unshare")
	if *isolated {
		run(t, "ip", "link", "set", "lo", "up")
		run(t, "mount", "-t", "tmpfs", "none", "/run") // hides this machine's sockets
		return true
	}
	// When the first process of a PID namespace ends, so do all the others.
	args := []string{"--net", "--mount", "--pid", "--mount-proc", "--kill-child"}
	if os.Getuid() != 0 {
		args = append(args, "--map-root-user")
	}
	cmd := exec.CommandContext(t.Context(), "unshare", slices.Concat(args,
		[]string{os.Args[0], "-test.v", "-test.timeout=10m", "-test.run=^" + t.Name() + "$", "-isolated", "-built=" + *built})...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	// The bar keeps go test from reading the other process's results as this one's.
	if t.Log("\n| " + strings.ReplaceAll(string(out), "\n", "\n| ")); err != nil {
		t.Fatal(err, strings.Fields(strings.Join(failures.FindAllString(string(out), 3), " ")))
	}
	wantIn(t, string(out), "--- PASS: "+t.Name())
	return false
}

// section returns the steps below a heading of a page, up to the next heading of any level.
func section(t *testing.T, page, heading string) []script.Step {
	t.Helper()
	_, text, _ := strings.Cut(testenv.ReadFile(t, filepath.Join(root, page)), "# "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n##")
	steps, _, err := script.Parse(text)
	if err != nil || len(steps) == 0 {
		t.Fatalf("%s has %d steps under %q: %v", page, len(steps), heading, err)
	}
	return steps
}

func follow(t *testing.T, shell *script.Shell, steps []script.Step) {
	t.Helper()
	for _, step := range steps {
		must(t, shell.Run(step))
	}
}

// sh runs commands of the test's own, which may be annotated like those of a page.
func sh(t *testing.T, shell *script.Shell, lines ...string) {
	t.Helper()
	steps, err := script.Commands(lines, 0)
	must(t, err)
	follow(t, shell, steps)
}
