package cli_test

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// hiddenReference is the part of the reference that lists the hidden commands.
func hiddenReference() string {
	var older, rare string
	for _, h := range cli.HiddenCommands {
		if h.Instead != "" {
			older += fmt.Sprintf("| `%s` | `%s` |\n", h.Path, h.Instead)
		} else {
			rare += fmt.Sprintf("| `%s` | %s |\n", h.Path, h.NeededWhen)
		}
	}
	return "\n## Hidden commands\n\nHelp and completion do not offer these commands. They keep their flags, output and exit status, and\n" +
		"`pegasus help COMMAND` describes each.\n" +
		markdownTable("| older spelling | use instead |\n|---|---|\n", older) + markdownTable("| rare command | needed when |\n|---|---|\n", rare)
}

func TestHiddenCommandsAndTheirReplacementsExist(t *testing.T) {
	for _, h := range cli.HiddenCommands {
		cmd, rest, err := cli.Root(cli.New(nil, nil, nil)).Find(strings.Fields(h.Path))
		if err = cmp.Or(err, parseManualCommand(h.Instead)); err != nil || len(rest) > 0 || !cmd.Hidden {
			t.Errorf("%+v: %v", h, err)
		}
	}
}

// Only the examples of a hidden command, comments and the reference may name an older spelling.
//
//suite:norace
func TestNothingSuggestsAnOlderSpelling(t *testing.T) {
	spellings := []string{"link seed"}
	for _, h := range cli.HiddenCommands {
		if h.Instead != "" {
			spellings = append(spellings, h.Path)
		}
	}
	older := regexp.MustCompile("(pegasus\\s|`|command\\(\")(" + strings.ReplaceAll(strings.Join(spellings, "|"), " ", `(\s|", ")`) + `)\b`)
	for _, planted := range []string{"run pegasus link\nfailback x", "see `link why`", `command("link", "why")`} {
		if !older.MatchString(planted) {
			t.Errorf("the planted %q passes", planted)
		}
	}
	exempt, tree := regexp.MustCompile(`(?m)^\s*(// |Example:).*`), os.DirFS("../../..")
	testenv.Must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() && (entry.Name()[0] == '.' || slices.Contains([]string{"test", "testdata", "target", "dist"}, entry.Name())) {
			return fs.SkipDir
		}
		if !slices.Contains([]string{".go", ".md", ".js", ".yaml"}, path.Ext(name)) || strings.HasSuffix(name, "_test.go") ||
			slices.Contains([]string{"CHANGELOG.md", "cli.md", "openapi.yaml"}, entry.Name()) {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if older.Match(text) {
			for _, found := range older.FindAll(exempt.ReplaceAll(text, nil), -1) {
				t.Errorf("%s suggests %q: see hidden.go for its replacement", name, found)
			}
		}
		return err
	}))
}

func TestHelpListsCommonFlagsFirst(t *testing.T) {
	for command, flags := range map[string][]string{"site failover": {"now", "link", "yes"}, "restore start": {"history", "from", "at"}} {
		_, help, _ := strings.Cut(clitest.Run(t, clitest.NewFake(), "", command+" --help").Stdout, "\nFlags:")
		common, others, _ := strings.Cut(help, "Other Flags:")
		if !strings.Contains(others, " --"+flags[0]+" ") || slices.ContainsFunc(flags[1:], func(f string) bool { return !strings.Contains(common, " --"+f+" ") }) {
			t.Errorf("%s:%s", command, help)
		}
	}
}
