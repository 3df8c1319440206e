package cli_test

import (
	"bytes"
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestExitCodesBeforeAVerb(t *testing.T) {
	for line, want := range map[string]string{
		"nonsense":                     `unknown command "nonsense"`,
		"table nonsense":               `unknown command "nonsense" for "pegasus table"`,
		"version --nonsense":           "unknown flag: --nonsense",
		"version extra":                "version takes no arguments, but got extra",
		"put a b":                      "did you mean pegasus kv set?",
		"kv delete a b c":              "did you mean pegasus kv del?",
		"cluster helth":                "did you mean pegasus cluster health?",
		"table delete users":           "did you mean pegasus table drop?",
		"table ls --meta=":             "client.meta: is not set",
		"version -o xml":               `client.output: "xml" is not one of table, json, yaml`,
		"version --timeout 5":          `client.timeout: "5" is not a duration`,
		"version --meta nowhere":       `client.meta: "nowhere" is not HOST:PORT`,
		"config explain raft.tik":      "did you mean raft.tick?",
		"server":                       "configuration, without a --config FILE:\n  cluster.name: is not set",
		"server --config /no/file.yml": "no such file",
	} {
		got := clitest.Run(t, clitest.NewFake(), "", line)
		if got.Code != app.ExitUsage || !strings.Contains(got.Stderr, want) || got.Stdout != "" {
			t.Errorf("%s: code %d, stderr %q, stdout %q, want %q", line, got.Code, got.Stderr, got.Stdout, want)
		}
	}
}

func TestHelpIsNoMistake(t *testing.T) {
	for _, line := range []string{"", "--help", "help", "table", "kv --help", "kv get --help"} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitOK || !strings.Contains(got.Stdout, "Usage:") {
			t.Errorf("%q: code %d, %q", line, got.Code, got.Stderr)
		}
	}
}

func TestClientFile(t *testing.T) {
	path := testenv.TempFile(t, "client.yaml", "client:\n  output: json\n")
	t.Setenv("PEGASUS_CLIENT_CONFIG", path)
	if got := clitest.Run(t, clitest.NewFake(), "", "table ls"); !strings.HasPrefix(got.Stdout, "[") {
		t.Errorf("not JSON: %s%s", got.Stdout, got.Stderr)
	}
	if got := clitest.Run(t, clitest.NewFake(), "", "table ls -o table"); !strings.HasPrefix(got.Stdout, "ID") {
		t.Errorf("the flag must go before the file: %s", got.Stdout)
	}
}

func TestLintShippedFiles(t *testing.T) {
	files, err := filepath.Glob("../../../deploy/local/*.yaml")
	if err != nil || len(files) != 3 {
		t.Fatalf("%v, %v", files, err)
	}
	if got := clitest.Run(t, clitest.NewFake(), "", "config lint "+strings.Join(files, " ")); got.Code != app.ExitOK {
		t.Errorf("code %d: %s%s", got.Code, got.Stdout, got.Stderr)
	}
}

func TestLint(t *testing.T) {
	path := testenv.TempFile(t, "bad.yaml", "cluster: {name: X}\nnode: {id: 1}\n")
	got := clitest.Run(t, clitest.NewFake(), "", "config lint "+path)
	if got.Code != app.ExitFailed || !strings.Contains(got.Stderr, "3 problems in 1 file") {
		t.Errorf("code %d: %s", got.Code, got.Stderr)
	}
	for _, key := range []string{"cluster.name", "node.data_dir", "meta.members"} {
		if !strings.Contains(got.Stdout, key) {
			t.Errorf("no complaint about %s in:\n%s", key, got.Stdout)
		}
	}
}

// What is unknown does not hide what cannot be read.
func TestLintSaysEverything(t *testing.T) {
	path := testenv.TempFile(t, "bad.yaml", "cluster: {idd: 1}\nnode: {id: a}\nraft: {tick: 5}\n")
	got := clitest.Run(t, clitest.NewFake(), "", "config lint "+path)
	for _, want := range []string{"did you mean cluster.id?", `node.id: "a" is not a number`, "raft.tick"} {
		if !strings.Contains(got.Stdout, want) {
			t.Errorf("no %q in:\n%s", want, got.Stdout)
		}
	}
}

func TestExplain(t *testing.T) {
	for line, want := range map[string]string{
		"config explain raft.tick": "PEGASUS_RAFT_TICK",
		"config explain raft":      "raft.election_ticks",
		"config explain":           "protocol.host_ports",
		"config explain tick":      "did you mean raft.tick?",
		"config explain nonsense":  "docs/reference/config.md lists all keys",
	} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); !strings.Contains(got.Stdout+got.Stderr, want) {
			t.Errorf("%s: no %q in:\n%s%s", line, want, got.Stdout, got.Stderr)
		}
	}
}

func TestConfigPrintNamesOrigins(t *testing.T) {
	t.Setenv("PEGASUS_RAFT_TICK", "50ms")
	got := clitest.Run(t, clitest.NewFake(), "", "config print --config ../../../deploy/local/node1.yaml --log.level=debug")
	for _, want := range []string{"env PEGASUS_RAFT_TICK", "flag --log.level", "node1.yaml:5", "default"} {
		if !strings.Contains(got.Stdout, want) {
			t.Errorf("no %q in:\n%s%s", want, got.Stdout, got.Stderr)
		}
	}
}

func TestServerDryRun(t *testing.T) {
	got := clitest.Run(t, clitest.NewFake(), "", "server --dry-run --config ../../../deploy/local/node1.yaml")
	if got.Code != app.ExitOK || !strings.Contains(got.Stdout, ".run/node1") {
		t.Errorf("code %d: %s%s", got.Code, got.Stdout, got.Stderr)
	}
}

// The completion scripts of the shells ask these.
func TestCompletion(t *testing.T) {
	for line, want := range map[string]string{
		"kv get ":            "users",
		"table drop ":        "users",
		"table rename ":      "users",
		"partition ls ":      "users",
		"table env set ":     "users",
		"table ls -o ":       "yaml",
		"kv cas a b c --if ": "int_less",
		"link status ":       "users-to-rome",
	} {
		var stdout, stderr bytes.Buffer
		a := cli.New(strings.NewReader(""), &stdout, &stderr)
		a.Connect = func(config.ClientKeys) (app.Cluster, error) {
			f := clitest.NewFake()
			f.LinkList = []admin.Link{{LinkPart: admin.LinkPart{Name: "users-to-rome"}}}
			return f, nil
		}
		args := append([]string{"__complete"}, strings.Split(line, " ")...)
		if code := a.Run(context.Background(), args); code != app.ExitOK || !slices.Contains(strings.Split(stdout.String(), "\n"), want) {
			t.Errorf("%s: code %d, no %s in %q, %s", line, code, want, &stdout, &stderr)
		}
	}
}

// Nobody waits for an answer after an interrupt, and it is a no.
func TestInterruptedQuestion(t *testing.T) {
	never, write := io.Pipe()
	defer write.Close()
	a := cli.New(never, io.Discard, io.Discard)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := a.Ask(ctx, "drop it", "users"); app.ExitCode(err) != app.ExitPrecondition {
		t.Errorf("%v", err)
	}
}

func TestNoCurrentContextIsNamed(t *testing.T) {
	path := testenv.TempFile(t, "contexts.yaml", "current: ''\ncontexts: {rome: {meta: ['127.0.0.1:1']}}\n")
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", path)
	for flags, warns := range map[string]bool{"": true, "--context rome": false, "--meta 127.0.0.1:2": false} {
		if got := clitest.Run(t, clitest.NewFake(), "", "table ls "+flags); got.Code != app.ExitOK || strings.Contains(got.Stderr, "no context is current") != warns {
			t.Errorf("%q: %+v", flags, got)
		}
	}
}

func TestMistakesStartNothing(t *testing.T) {
	for _, line := range []string{
		"restore start --table a/b --from file:///b", "site failover --yes --link ∅", "site failover --yes --link a --group b",
	} {
		f := clitest.NewFake()
		if got := clitest.Run(t, f, "", line); got.Code != app.ExitUsage || len(f.Calls) > 0 {
			t.Errorf("%s: %+v, calls %q", line, got, f.Calls)
		}
	}
}

func TestFinishedJobsHaveNoCurrentState(t *testing.T) {
	if out := clitest.Run(t, clitest.NewFake(), "", "job ls").Stdout; strings.Count(out, "upload") != 1 || !strings.Contains(out, "was check") {
		t.Error(out)
	}
}
