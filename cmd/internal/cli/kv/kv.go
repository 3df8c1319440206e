// Package kv implements `pegasus kv` on top of the row commands in cmd/internal/kv.
package kv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
)

// Command returns `pegasus kv`.
func Command(a *app.App) *cobra.Command {
	cmd := app.Group("kv", "Read and write rows, with single commands or in a shell", newKVShellCmd(a))
	cmd.Annotations = map[string]string{app.FollowsSites: "rows"}
	for _, command := range kv.Commands() {
		cmd.AddCommand(newKVVerb(a, command))
	}
	return cmd
}

// newKVVerb makes the one-shot form of a command: its arguments with the table in front.
func newKVVerb(a *app.App, command *kv.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   command.Name + " TABLE " + command.Args,
		Short: command.Short,
		Long:  command.Long,
		// What others call it.
		SuggestFor: command.Others,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return app.Usagef("%s needs the arguments TABLE %s", command.Name, command.Args)
			}
			if command.CheckArgs(args[1:]) != nil {
				return app.Usagef("%s needs the arguments TABLE %s, but got %d", command.Name, command.Args, len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := command.Check(args[1:], cmd.Flags()); err != nil {
				return app.Usagef("%w", err)
			}
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				store, err := c.Open(ctx, args[0])
				if err != nil {
					return err
				}
				if command.Name == "count" { // the others print as they go, or are answered at once
					defer a.Waiting("counting")()
				}
				return command.Execute(ctx, &kv.Env{Table: store, Out: a.Out, In: a.Stdin, WhoAmI: c.WhoAmI}, args[1:], cmd.Flags())
			})
		},
	}
	for _, example := range command.Example {
		name, rest, _ := strings.Cut(example, " ")
		cmd.Example += "\n  pegasus kv " + name + " users " + rest
	}
	cmd.Example = strings.TrimPrefix(cmd.Example, "\n")
	command.AddFlags(cmd.Flags())
	return cmd
}

func newKVShellCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "shell [TABLE]",
		Short: "Read and write rows interactively, with history and completion",
		Long: `Read and write rows interactively, with history and completion. Type help for the
commands. With input from a file or a pipe, the shell runs each line and stops at the first failure.`,
		Example: `  pegasus kv shell users
  echo 'set alice name "Alice A."' | pegasus kv shell users`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return runShell(ctx, a, c, args) })
		},
	}
}

func runShell(ctx context.Context, a *app.App, c app.Cluster, table []string) (err error) {
	session := &kv.Session{Out: a.Out, Open: c.Open, WhoAmI: c.WhoAmI, Tables: func(ctx context.Context) ([]string, error) { return app.TableNames(ctx, c) }}
	for _, name := range table {
		if err := session.Use(ctx, name); err != nil {
			return err
		}
	}
	loop := &shell.Loop{Prompt: session.Prompt, Run: session.Run, Errors: a.Stderr}
	if !a.Interactive() {
		loop.Editor = shell.NewLines(a.Stdin)
		return loop.Go(ctx)
	}
	terminal := shell.OpenTerminal("kv_history", session.Complete)
	defer func() { err = errors.Join(err, terminal.Close()) }()
	loop.Editor = terminal
	loop.Interactive = true
	loop.Run = interruptible(func(ctx context.Context, words []string) error {
		return app.ExplainUnopened(ctx, c, session.Run(ctx, words))
	})
	fmt.Fprintln(a.Stderr, "Type help for the commands, or Ctrl-D to exit.")
	return loop.Go(context.WithoutCancel(ctx)) // an interrupt ends the line that runs, not the session
}

// interruptible lets an interrupt end one line.
func interruptible(run func(context.Context, []string) error) func(context.Context, []string) error {
	return func(ctx context.Context, words []string) error {
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
		defer stop()
		err := run(ctx, words)
		if err != nil && ctx.Err() != nil {
			return errors.New(app.Interrupted)
		}
		return err
	}
}
