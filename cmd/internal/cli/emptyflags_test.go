package cli_test

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Every flag of every command refuses an empty value, unless it is a listed exception. The commands
// are only parsed, so none runs if the check is missing.
//
//suite:norace
func TestEmptyFlagValues(t *testing.T) {
	parse := func(path []string, flag string) error {
		cmd, _, err := cli.Root(cli.New(nil, io.Discard, io.Discard)).Find(path)
		testenv.Must(t, err)
		if err := cmd.ParseFlags([]string{flag + "="}); err != nil {
			return err
		}
		return cmd.ValidateArgs(nil)
	}
	exists := map[string]bool{}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			flag := "--" + f.Name
			exists[flag], exists[strings.Join(path, " ")+" "+flag] = true, true
			if cli.AcceptsEmpty(cmd, f) {
				return
			}
			if err := parse(path, flag); err == nil || !strings.Contains(err.Error(), flag) {
				t.Errorf("%s %s=: %v", cmd.CommandPath(), flag, err)
			}
		})
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(cli.Root(cli.New(nil, io.Discard, io.Discard)))
	for _, exception := range cli.MayBeEmpty {
		if !exists[exception] {
			t.Errorf("%q is listed as an exception, but there is no such flag", exception)
		}
	}

	folder := "file://" + t.TempDir()
	for _, line := range []string{
		"restore rows --at ∅ --overwrite --yes --prefix u --into users --from " + folder,
		"backup create --tables users, --to " + folder,
		"archive stop users --to ∅",
	} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitUsage || !strings.Contains(got.Stderr, "empty value") {
			t.Errorf("%s: code %d: %s", line, got.Code, got.Stderr)
		}
	}
}
