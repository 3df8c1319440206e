package cli_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	// manualCommand finds commands in code blocks and in code spans, where "pegasus" may be left out.
	manualCommand = regexp.MustCompile("(?m)^ *pegasus (.*)$|`pegasus ([^`]*)`|" +
		"`((?:archive|backup|bulkload|cluster|config|context|debug|security|job|kv|link|node|partition|restore|site|table|unsafe) [a-z][^`]*)`")
	// shellSyntax begins a comment, a redirection or a second command.
	shellSyntax = regexp.MustCompile(`\s[#>&|].*`)
)

// TestCommandsInTheManual parses every command that a page mentions. test/manual runs those of the guides.
//
//suite:norace
func TestCommandsInTheManual(t *testing.T) {
	seen := 0
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		pages, _ := filepath.Glob("../../../" + pattern) // the patterns are valid
		for _, page := range pages {
			text := testenv.ReadFile(t, page)
			if filepath.Base(page) == "cli.md" { // generated from the command tree, with usage lines
				continue
			}
			for _, m := range manualCommand.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1) {
				seen++
				if err := parseManualCommand(m[1] + m[2] + m[3]); err != nil {
					t.Errorf("%s: %s: %v", page, m[0], err)
				}
			}
		}
	}
	if seen < 200 {
		t.Errorf("found only %d commands", seen)
	}
	for _, wrong := range []string{"nonsense", "link nonsense", "link status --nonsense", "kv get users"} {
		if parseManualCommand(wrong) == nil {
			t.Errorf("the planted mistake %q passes", wrong)
		}
	}
}

// parseManualCommand checks that a command exists, has the flags, and takes that many arguments.
func parseManualCommand(line string) error {
	words, err := shell.Split(shellSyntax.ReplaceAllString(strings.ReplaceAll(line, "\n", " "), ""))
	if err != nil {
		return err
	}
	cmd, rest, err := cli.Root(cli.New(nil, nil, nil)).Find(words)
	if err != nil || slices.Contains(rest, "--help") || slices.Contains(rest, "...") {
		return err
	}
	err = cmd.ParseFlags(rest)
	if err != nil && strings.HasPrefix(err.Error(), "flag needs an argument") {
		return nil // a sentence names a flag without its value
	}
	args := cmd.Flags().Args()
	if err != nil || len(args) == 0 { // or a command without its arguments
		return err
	}
	if cmd.HasSubCommands() {
		return fmt.Errorf("%s has no subcommand %q", cmd.CommandPath(), args[0])
	}
	return cmd.ValidateArgs(args)
}
