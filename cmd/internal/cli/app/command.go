package app

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// DryRunFlag adds --dry-run to a command that changes something.
func DryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "show what would change, without changing anything")
}

// YesFlag adds --yes to a command that asks before it does something that is hard to undo.
func YesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("yes", "y", false, "skip the confirmation prompt")
}

// Confirm asks a person to type a word before something is done that is hard to undo. Where there is nobody to ask, --yes must
// have been given. An interrupt is a no.
func (a *App) Confirm(ctx context.Context, yes bool, question, word string) error {
	if yes || admin.InDryRun(ctx) {
		return nil
	}
	if !a.Interactive() {
		return Preconditionf("%s: add --yes to confirm without a prompt", question)
	}
	return a.Ask(ctx, question, word)
}

// Ask lets a person type the word.
func (a *App) Ask(ctx context.Context, question, word string) error {
	fmt.Fprintf(a.Stderr, "%s. Type %s to confirm: ", question, word)
	answer := make(chan string, 1)
	go func() { // ends with the process when nobody answers: a read from a terminal cannot be interrupted
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n') // what was typed before an error is not the word, or it is
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(a.Stderr)
	case typed := <-answer:
		if typed == word {
			return nil
		}
	}
	return Preconditionf("not confirmed, nothing was changed")
}

// Group is a command that only holds others: called alone it prints its help, called with an unknown one it says so.
func Group(use, short string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:                        use,
		Short:                      short,
		SuggestionsMinimumDistance: 2,
		Args:                       NoSuchCommand,
		RunE:                       func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(verbs...)
	return cmd
}

// NoSuchCommand refuses arguments of a command that only holds others: the first is one that does not exist.
func NoSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	meant := ""
	if near := verbsLike(cmd, args[0]); len(near) > 0 {
		meant = ", did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usagef("unknown command %q for %q%s", args[0], cmd.CommandPath(), meant)
}

// addBuiltins adds cobra's commands help and completion, and makes them refuse unknown commands as a Group does.
func addBuiltins(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "completion":
			cmd.Args, cmd.RunE = NoSuchCommand, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		case "help":
			cmd.Args = func(_ *cobra.Command, args []string) error {
				if topic, rest, err := root.Find(args); err == nil && topic.HasSubCommands() {
					return NoSuchCommand(topic, rest)
				}
				return nil
			}
		}
	}
}

// verbsLike finds the commands that a word may mean: those that others call so, one level below as well, or else those with a similar name.
func verbsLike(cmd *cobra.Command, word string) []string {
	var paths []string
	known := func(verb *cobra.Command) {
		if !verb.Hidden && (verb.Name() == word || slices.Contains(verb.SuggestFor, word)) {
			paths = append(paths, verb.CommandPath())
		}
	}
	for _, verb := range cmd.Commands() {
		known(verb)
		for _, below := range verb.Commands() {
			known(below)
		}
	}
	if len(paths) > 0 {
		return paths
	}
	for _, name := range cmd.SuggestionsFor(word) {
		paths = append(paths, cmd.CommandPath()+" "+name)
	}
	return paths
}

// Done is what a command prints that changed something, or would have.
type Done struct {
	DryRun bool         `json:"dry_run,omitempty"`
	What   string       `json:"what"`
	Made   *admin.Table `json:"table,omitempty"`
}

func (d Done) Table() render.Table {
	verb := "done"
	if d.DryRun {
		verb = "dry run, would"
	}
	return render.Table{Rows: [][]string{{verb + ": " + d.What}}}
}

// Change does something, or says what it would do. The caller first makes every check that do would
// fail; Request does that for a change to a cluster.
func (a *App) Change(dryRun bool, what string, do func() error) error {
	if !dryRun {
		if err := do(); err != nil {
			return err
		}
	}
	return a.Out.Print(Done{DryRun: dryRun, What: what})
}

// Warn prints warnings beside a command's result.
func (a *App) Warn(warnings ...string) {
	for _, text := range warnings {
		fmt.Fprintln(a.Stderr, "warning:", text)
	}
}
