package cli_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

var update = flag.Bool("update", false, "rewrite docs/reference/cli.md and testdata/verdicts.txt")

const referenceHead = `# Command-line reference

<!-- Generated from the command tree in cmd/internal/cli by "make docs". Do not edit. -->

'pegasus help COMMAND' prints the same text. 'pegasus completion SHELL' prints a completion script for
bash, fish, powershell or zsh.

## Exit status

| status | meaning |
|---|---|
| %d | Success. |
| %d | The command failed, or the job that it waited for failed or was cancelled. |
| %d | Usage error: an unknown command or flag, a missing one, or an invalid value. |
| %d | A precondition does not hold, such as a missing table or an unconfirmed prompt, or the cluster refused the request. |
| %d | A check found a problem, or '--wait-timeout' expired. |
| %d | A revocation is in effect, and still pending at the other site of a pair. |

## Conventions

- 'ls' and 'list', 'show' and 'describe', and 'rm' and 'remove' are interchangeable. So are '--table'
  and '--tables', but only commands that describe a list of tables accept more than one. '--why' is the
  older name of '--reason'.
- '--dry-run' shows what a command would change, without changing it.
- A destructive command asks for confirmation. '-y' ('--yes') skips the prompt, and is required when there
  is no terminal.
- A command that starts a job returns at once. With '--wait' it follows the job, with no time limit.
- '--wait-timeout DURATION' implies '--wait' and bounds it. When it expires, the command exits with status
  10 and the work continues. Interrupting a wait does not cancel the work either.
- On 'table create', 'cluster health', 'cluster member add', 'cluster member remove' and 'node
  safe-to-stop', '--wait' itself takes a duration. When that expires, the two checks exit with status 10
  and the others with status 1.
- An empty flag value is a usage error, except for free text, keys and optional paths.
- A leading '~' in a local path is the home directory, also in '--flag=~/path'.

## Addresses

A command takes the addresses of the control plane from '--meta', from a [context](#pegasus-context), from
the variable 'PEGASUS_CLIENT_META', or from the key 'client.meta' in the [configuration
file](config.md#client). A command fails after a second if no member is reachable, and waits up to '--timeout' for
the members to elect a leader. The [OpenAPI description](openapi.yaml) has the HTTP API behind the commands.

## Dry runs

A dry run exits with the status that its command would have with '--yes'. The control plane checks the
change with the code that would make it, and a dry run of 'kv' evaluates its condition. These
dry runs differ from their commands:

| dry run of | difference |
|---|---|
| a job, with '--wait' | It does not foresee a failure during the job, and only warns if it cannot read the folder that the nodes use. |
| 'backup rehearse', 'restore' | It fails for an unusable folder, even where the command would start a job that fails later. |
| 'link verify --repair' | It exits with 10 while rows differ, because it has not repaired them. |
| 'redis', 'router', 'witness' | It checks the address but takes no port or lock, so it can run beside the process that it checks. |
| 'server' | It checks only the configuration, which may be for another machine. |
| 'kv set', 'kv mset', 'kv del' | If the caller lacks the role 'read', it checks only the grants. |
`

// reference renders the command tree as one Markdown page.
func reference(root *cobra.Command) string {
	var page strings.Builder
	write := func(format string, args ...any) { fmt.Fprintf(&page, format, args...) }
	write(strings.ReplaceAll(referenceHead, "'", "`"),
		app.ExitOK, app.ExitFailed, app.ExitUsage, app.ExitPrecondition, app.ExitUnhealthy, app.ExitPending)
	write("\n## Global flags\n%s", flagTable(root.PersistentFlags()))
	write("\n## Commands\n%s", commandTable(root)+hiddenReference())
	cli.Walk(root, func(cmd *cobra.Command) {
		if cmd == root || cmd.Hidden {
			return
		}
		level := "###"
		if cmd.Parent() == root {
			level = "##"
		}
		write("\n%s %s\n\n", level, cmd.CommandPath())
		if cmd.Long == "" {
			write("%s.\n", cell(cmd.Short))
		} else {
			write("%s\n", prose(cmd.Long))
		}
		if !cmd.HasSubCommands() || cmd.LocalFlags().HasAvailableFlags() {
			write("\nUsage: `%s`\n", cmd.UseLine())
		}
		if len(cmd.Aliases) > 0 {
			write("\nAliases: `%s`\n", strings.Join(cmd.Aliases, "`, `"))
		}
		write("%s%s", commandTable(cmd), flagTable(cmd.LocalFlags()))
		if cmd.Example != "" {
			write("\n```sh%s\n```\n", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n"))
		}
	})
	return page.String()
}

var (
	escape = strings.NewReplacer("*", `\*`, "<", `\<`).Replace
	cell   = strings.NewReplacer("*", `\*`, "<", `\<`, "|", `\|`, "\n", " ").Replace
)

// prose turns a help text into Markdown. Indented lines become code blocks.
func prose(help string) string {
	var lines []string
	code := false
	for line := range strings.SplitSeq(help, "\n") {
		if indented := strings.HasPrefix(line, " "); indented != code {
			lines, code = append(lines, "```"), indented
		}
		if !code {
			line = escape(line)
		}
		lines = append(lines, line)
	}
	if code {
		lines = append(lines, "```")
	}
	return strings.Join(lines, "\n")
}

func commandTable(cmd *cobra.Command) string {
	var rows string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			rows += fmt.Sprintf("| [`%s`](#%s) | %s |\n", sub.Name(), strings.ReplaceAll(sub.CommandPath(), " ", "-"), cell(sub.Short))
		}
	}
	return markdownTable("| command | description |\n|---|---|\n", rows)
}

func flagTable(flags *pflag.FlagSet) string {
	var rows string
	configKeys := false
	flags.VisitAll(func(f *pflag.Flag) {
		if strings.Contains(f.Name, ".") {
			configKeys = true
			return
		}
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		preset := "`" + f.DefValue + "`"
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
			preset = ""
		}
		if len(f.Annotations[cobra.BashCompOneRequiredFlag]) > 0 {
			preset = "required"
		}
		rows += fmt.Sprintf("| `%s` | %s | %s |\n", strings.ReplaceAll(name, "|", `\|`), preset, cell(usage))
	})
	if configKeys {
		rows += "| `--SECTION.KEY VALUE` | | set a [configuration key](config.md) |\n"
	}
	return markdownTable("| flag | default | description |\n|---|---|---|\n", rows)
}

func markdownTable(head, rows string) string {
	if rows == "" {
		return ""
	}
	return "\n" + head + rows
}

func TestDocsAreUpToDate(t *testing.T) {
	const path = "../../../docs/reference/cli.md"
	want := reference(cli.Root(cli.New(nil, nil, nil)))
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if page, _ := os.ReadFile(path); string(page) != want {
		t.Errorf("%s is missing, or differs from the command tree: run make docs", path)
	}
}
