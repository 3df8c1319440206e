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

// completeArguments gives every verb below cmd whose first argument is a table or a link the names of the cluster's, and the flags with few
// values these.
func completeArguments(a *app.App, cmd *cobra.Command) {
	for _, verb := range cmd.Commands() {
		completeArguments(a, verb)
		_, args, _ := strings.Cut(verb.Use, " ")
		first, _, _ := strings.Cut(strings.Trim(args, "[]"), " ")
		ofTable := cmd.Name() == "table" && (first == "NAME" || first == "OLD") && verb.Name() != "create"
		if first == "TABLE" || ofTable {
			verb.ValidArgsFunction = completeFirst(a, tableNames)
		}
		if first == "LINK" {
			verb.ValidArgsFunction = completeFirst(a, linkNames)
		}
		if verb.Flags().Lookup("if") != nil {
			_ = verb.RegisterFlagCompletionFunc("if", cobra.FixedCompletions(kv.Conditions, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
		}
	}
}

func tableNames(ctx context.Context, c app.Cluster) ([]string, error) { return app.TableNames(ctx, c) }

func linkNames(ctx context.Context, c app.Cluster) (names []string, err error) {
	list, err := c.Links(ctx)
	for _, k := range list {
		names = append(names, k.Name)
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
