package cli_test

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

// misuses returns command lines that misuse a command, each with a part of its error.
func misuses(cmd *cobra.Command) map[string]string {
	path := strings.Join(strings.Fields(cmd.CommandPath())[1:], " ")
	lines, valid := map[string]string{}, path
	accepts := func(n int) bool { return n >= 0 && cmd.ValidateArgs(slices.Repeat([]string{"1"}, n)) == nil }
	for n := range 6 {
		switch line := path + strings.Repeat(" 1", n); {
		case accepts(n) && !accepts(n-1):
			valid = line
		case !accepts(n) && (accepts(n-1) || accepts(n+1)): // one too many, or one too few
			lines[line] = ""
		}
	}
	if cmd.HasSubCommands() {
		lines[path+" nonsense"] = "unknown command"
	}
	for flag, want := range map[string]string{
		"--nonsense": "unknown flag", "-o xml": "client.output", "--timeout soon": "client.timeout",
	} {
		lines[valid+" "+flag] = want
	}
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[cobra.BashCompOneRequiredFlag] != nil || strings.Contains(f.Usage, "(required)") {
			lines[valid] = ""
		}
		kind := f.Value.Type()
		if f.Name == "raft.tick" || !strings.Contains(f.Name, ".") && !strings.HasPrefix(kind, "string") {
			lines[valid+" --"+f.Name+"=nonsense"] = f.Name
		}
	})
	return lines
}

//suite:norace
func TestEveryUsageErrorExitsWith2(t *testing.T) {
	t.Chdir(t.TempDir())
	tried := 0
	cli.Walk(cli.Root(cli.New(nil, io.Discard, io.Discard)), func(cmd *cobra.Command) {
		for line, want := range misuses(cmd) {
			tried++
			if got := clitest.Run(t, nil, "", line); got.Code != app.ExitUsage || !strings.Contains(got.Stderr, want) || got.Stdout != "" {
				t.Errorf("%s: exit status %d, want 2 with %q: %.200s", line, got.Code, want, got.Stderr)
			}
		}
	})
	if tried < 500 {
		t.Errorf("only %d command lines were tried", tried)
	}
}

// These are found by the commands themselves, or belong to commands that cobra adds.
func TestInvalidValuesExitWith2(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"help nonsense":                                    `unknown command "nonsense"`,
		"help table craete":                                "did you mean pegasus table create?",
		"completion nonsense":                              `unknown command "nonsense"`,
		"doctor --dev --config node.yaml":                  "remove one of the two",
		"config print --dev --config node.yaml":            "remove one of the two",
		"config print --config missing.yaml":               "no such file",
		"backup ls backups":                                "not a storage URL",
		"backup keys backups":                              "not a storage URL",
		"doctor --storage backups":                         "not a storage URL",
		"redis --table t --http-listen nonsense --dry-run": "want HOST:PORT",
		"bulkload verify sets":                             "not a storage URL",
		"backup create --tables users":                     `"to" not set`,
		"backup schedule set nightly --to file:/":          `"cron" not set`,
	} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitUsage || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: exit status %d, want 2 with %q: %s", line, got.Code, want, got.Stderr)
		}
	}
}

func TestUsageErrorsOnRowsNeedNoCluster(t *testing.T) {
	for _, line := range []string{
		"set t a b v --ttl -1s", "set t a b", "mset t a b v c", "del t a", "del t a b --all", "incr t a b x", "incr t a b --ttl 1ms",
		"mset t ∅ b v", "del t ∅ --all", "cas t ∅ b v --if exist", "cas t a b v", "cas t a b v --if bogus", "scan t --limit -1", "scan t --start a", "count t a --hash-prefix a", `get t a \x -e`,
	} {
		if got := clitest.Run(t, nil, "", "kv "+line); got.Code != app.ExitUsage {
			t.Errorf("%s: exit status %d, want 2: %s", line, got.Code, got.Stderr)
		}
	}
}
