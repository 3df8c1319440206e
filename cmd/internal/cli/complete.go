package cli

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
)

// completePatience is how long a person waits at a line that is being completed.
const completePatience = time.Second

// completeArguments completes a first argument that is a table or a link, and the values of --if.
func completeArguments(a *app.App, cmd *cobra.Command) {
	_, args, _ := strings.Cut(cmd.Use, " ")
	first, _, _ := strings.Cut(strings.Trim(args, "[]"), " ")
	ofTable := (first == "NAME" || first == "OLD") && cmd.Parent().Name() == "table" && cmd.Name() != "create"
	if first == "TABLE" || ofTable {
		cmd.ValidArgsFunction = completeFirst(a, tableNames)
	}
	if first == "LINK" {
		cmd.ValidArgsFunction = completeFirst(a, linkNames)
	}
	if cmd.Flags().Lookup("if") != nil {
		_ = cmd.RegisterFlagCompletionFunc("if", cobra.FixedCompletions(kv.Conditions, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	}
}

func tableNames(ctx context.Context, c app.Cluster) ([]string, error) { return app.TableNames(ctx, c) }

func linkNames(ctx context.Context, c app.Cluster) (names []string, err error) {
	list, err := c.Links(ctx)
	for _, k := range list {
		names = append(names, k.Name)
	}
	if err != nil {
		return nil, err
	}
	feeds, err := c.Feeds(ctx)
	for _, f := range feeds {
		names = append(names, f.Name)
	}
	return names, err
}

// completeFirst completes the first argument from list. It stays silent when the cluster does not
// answer, because an error message would garble the line being typed.
func completeFirst(a *app.App, list func(context.Context, app.Cluster) ([]string, error)) cobra.CompletionFunc {
	const nothingElse = cobra.ShellCompDirectiveNoFileComp
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || a.Begin(cmd) != nil {
			return nil, nothingElse
		}
		c, err := a.Connect(a.Client)
		if err != nil {
			return nil, nothingElse
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmp.Or(cmd.Context(), context.Background()), completePatience)
		defer cancel()
		names, err := list(ctx, c)
		if err != nil {
			return nil, nothingElse
		}
		return names, nothingElse
	}
}
