//go:build release

// Package examples_test runs the commands of docs/examples/README.md.
package examples_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

const (
	root     = "../.."
	failover = "docs/examples/failover-service/run"
	features = "docs/examples/feature-store/run"
	node     = "docs/examples/node-client/run"
)

// printed has what each command must print, in this order.
var printed = map[string][]string{
	failover: {
		"The standby could take over now: yes",
		"PUT /orders/1001: 200 stored\nGET /orders/1001: 200 Book\nGET /orders/1001: 200 Book (from the cache)\n",
		"order 1002 may or may not be stored",
		"has moved from paris to rome: dropped the cache",
		"GET /orders/1001: 200 Book\nGET /orders/1002: 200 Lamp\n",
	},
	features: {
		"user 7: {'orders': 10, 'spent': 450}\nuser 42: {'orders': 10, 'spent': 509}\nuser 5000: {'orders': 0, 'spent': 0}\n",
	},
	node: {
		"name of alice: Alice\nname of bob: null\n",
		"page: order/1001=Book order/1002=Lamp\npage: order/1003=Pen order/1004=Mug\npage: order/1005=Hat\n",
		"is refused, and the name stays Alice Smith\n",
		`["new","reader","vip"]`,
	},
}

func TestMain(m *testing.M) { rig.Main(m) }

func TestExamples(t *testing.T) {
	page := testenv.ReadFile(t, root+"/docs/examples/README.md")
	blocks := regexp.MustCompile("(?s)\n\n```sh\n(.*?)\n```").FindAllStringSubmatch(page, -1) // without a comment above
	if len(blocks) != len(printed) {
		t.Fatalf("the page has %d commands to run, want %d", len(blocks), len(printed))
	}
	for _, block := range blocks {
		line := block[1]
		t.Run(filepath.Base(filepath.Dir(line)), func(t *testing.T) {
			t.Parallel()
			if printed[line] == nil {
				t.Fatalf("the test does not know the command %q", line)
			}
			cmd := command(t, line)
			// One example builds the binary itself, unless this machine has another on its PATH.
			if _, err := exec.LookPath("pegasus"); err == nil || line != node {
				addBinary(t, cmd)
			}
			start := time.Now()
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v:\n%s", err, out)
			}
			t.Logf("report: %s took %s", line, time.Since(start).Round(time.Second))
			rest := string(out)
			for _, want := range printed[line] {
				var found bool
				if _, rest, found = strings.Cut(rest, want); !found {
					t.Fatalf("the output lacks %q:\n%s", want, out)
				}
			}
		})
	}
}

func TestInterruptedExampleLeavesNothing(t *testing.T) {
	cmd, home := command(t, failover), t.TempDir()
	addBinary(t, cmd)
	cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME="+home, "PEGASUS_CLIENT_CONFIG="+filepath.Join(home, "absent.yaml"))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "== Pair") {
			testenv.Must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
		}
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 130 {
		t.Errorf("it ended with %v, want status 130:\n%s", err, &stderr)
	}
	wantEmpty(t, home)
}

// command returns a command line that runs at the root of the checkout. It must leave no process and no temporary file.
func command(t *testing.T, line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // for the first download of PySpark
	temp := t.TempDir()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "TMPDIR="+temp)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = 10 * time.Second
	t.Cleanup(func() {
		cancel()
		if cmd.Process == nil {
			return
		}
		err := testenv.Retry(context.Background(), 10*time.Second, func(context.Context) error {
			if syscall.Kill(-cmd.Process.Pid, 0) == nil {
				return errors.New("the example has left a process running")
			}
			return nil
		})
		if err != nil {
			t.Error(err, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
		}
		wantEmpty(t, temp)
	})
	return cmd
}

func addBinary(t *testing.T, cmd *exec.Cmd) {
	cmd.Env = append(cmd.Env, "PATH="+filepath.Dir(rig.Binary(t))+":"+os.Getenv("PATH"))
}

func wantEmpty(t *testing.T, dir string) {
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the example has left %v in %s (%v)", left, dir, err)
	}
}
