package main

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// cluster is what the verbs need of a running cluster. Tests fake it.
type cluster interface {
	admin.Tables
	admin.Cluster
	admin.Links
	admin.Failover
	admin.Jobs
	admin.Schedules
	admin.Streams
	admin.Unsafe
	// Open opens a table for reading and writing rows.
	Open(ctx context.Context, table string) (kv.Store, error)
	Close() error
}

// withCluster runs a verb's body with a connection that is closed behind it.
func (a *app) withCluster(cmd *cobra.Command, body func(ctx context.Context, c cluster) error) error {
	c, err := a.connect(a.client)
	if err != nil {
		return err
	}
	err = body(cmd.Context(), c)
	if closed := c.Close(); err == nil {
		err = closed
	}
	return classify(err)
}

// dryRunFlag adds --dry-run to a verb that changes something.
func dryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "say what would be done, and do nothing")
}

// yesFlag adds --yes to a verb that asks before it does something that is hard to undo.
func yesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("yes", "y", false, "do not ask")
}

// confirm asks a person to type a word before something is done that is hard to undo. Where there is nobody to ask, --yes must
// have been given. An interrupt is a no.
func (a *app) confirm(ctx context.Context, yes bool, question, word string) error {
	if yes {
		return nil
	}
	if !a.interactive() {
		return preconditionf("%s: add --yes to do it without being asked", question)
	}
	return a.ask(ctx, question, word)
}

// ask lets a person type the word.
func (a *app) ask(ctx context.Context, question, word string) error {
	fmt.Fprintf(a.stderr, "%s. Type %s to go on: ", question, word)
	answer := make(chan string, 1)
	go func() { // ends with the process when nobody answers: a read from a terminal cannot be interrupted
		line, _ := bufio.NewReader(a.stdin).ReadString('\n') // what was typed before an error is not the word, or it is
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(a.stderr)
	case typed := <-answer:
		if typed == word {
			return nil
		}
	}
	return preconditionf("not confirmed, nothing was done")
}
