package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func newKVCmd(a *app) *cobra.Command {
	cmd := family("kv", "Read and write rows, one by one or in an interactive shell", newKVShellCmd(a))
	for _, command := range kv.Commands() {
		cmd.AddCommand(newKVVerb(a, command))
	}
	return cmd
}

// newKVVerb makes the one-shot form of a command: its arguments with the table in front.
func newKVVerb(a *app, command *kv.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   command.Name + " TABLE " + command.Args,
		Short: command.Short,
		Long:  command.Long,
		// What others call it.
		SuggestFor: command.Others,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("%s wants TABLE %s", command.Name, command.Args)
			}
			if command.CheckArgs(args[1:]) != nil {
				return usagef("%s wants TABLE %s, and got %d of them", command.Name, command.Args, len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withCluster(cmd, func(ctx context.Context, c cluster) error {
				store, err := c.Open(ctx, args[0])
				if err != nil {
					return err
				}
				if command.Name == "count" { // the others print as they go, or are answered at once
					defer a.waiting("counting")()
				}
				return command.Execute(ctx, &kv.Env{Store: store, Out: a.out, In: a.stdin}, args[1:], cmd.Flags())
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

func newKVShellCmd(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "shell [TABLE]",
		Short: "Read and write rows interactively, with history and completion",
		Long: `Read and write rows interactively, with history and completion: help lists the commands. Fed from a file or a pipe it runs
the lines one by one, and stops at the first that fails.`,
		Example: `  pegasus kv shell users
  echo 'set alice name "Alice A."' | pegasus kv shell users`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withCluster(cmd, func(ctx context.Context, c cluster) error { return a.shell(ctx, c, args) })
		},
	}
}

func (a *app) shell(ctx context.Context, c cluster, table []string) (err error) {
	session := &kv.Session{Out: a.out, Open: c.Open, Tables: func(ctx context.Context) ([]string, error) { return tableNames(ctx, c) }}
	for _, name := range table {
		if err := session.Use(ctx, name); err != nil {
			return err
		}
	}
	loop := &shell.Loop{Prompt: session.Prompt, Run: session.Run, Errors: a.stderr}
	if !a.interactive() {
		loop.Editor = shell.NewLines(a.stdin)
		return loop.Go(ctx)
	}
	terminal := shell.OpenTerminal("kv_history", session.Complete)
	defer func() { err = errors.Join(err, terminal.Close()) }()
	loop.Editor, loop.Interactive, loop.Run = terminal, true, interruptible(session.Run)
	fmt.Fprintln(a.stderr, "help lists the commands, Ctrl-D ends the session.")
	return loop.Go(context.WithoutCancel(ctx)) // an interrupt ends the line that runs, not the session
}

// interruptible lets an interrupt end one line.
func interruptible(run func(context.Context, []string) error) func(context.Context, []string) error {
	return func(ctx context.Context, words []string) error {
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
		defer stop()
		err := run(ctx, words)
		if err != nil && ctx.Err() != nil {
			return errors.New(interrupted)
		}
		return err
	}
}

func tableNames(ctx context.Context, c admin.Tables) ([]string, error) {
	tables, err := c.Tables(ctx, false)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.Name
	}
	return names, nil
}
