package table

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/server/envs"
)

func newTableEnvCmd(a *app.App) *cobra.Command {
	return app.Group("env", "Show and change table settings (envs), which docs/reference/envs.md lists",
		newEnvGetCmd(a), newEnvSetCmd(a), newEnvUnsetCmd(a))
}

// envList are the settings of a table.
type envList map[string]string

func (e envList) Table() render.Table {
	t := render.Table{Columns: []string{"ENV", "VALUE"}, Empty: "no settings"}
	for _, name := range slices.Sorted(maps.Keys(e)) {
		t.Rows = append(t.Rows, []string{name, e[name]})
	}
	return t
}

func newEnvGetCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "get TABLE [NAME...]",
		Aliases: []string{"ls"},
		Short:   "Print all or some settings of a table",
		Example: "  pegasus table env get users\n  pegasus table env get users default_ttl",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
			table, err := app.FindTable(ctx, c, args[0])
			if err != nil {
				return err
			}
			found := envList{}
			maps.Copy(found, table.Envs)
			for _, name := range args[1:] {
				if _, set := table.Envs[name]; !set {
					return fmt.Errorf("%s is not set on table %s%s", name, table.Name, envs.DidYouMean(name))
				}
			}
			if len(args) > 1 {
				maps.DeleteFunc(found, func(name, _ string) bool { return !slices.Contains(args[1:], name) })
			}
			return a.Out.Print(found)
		}),
	}
}

func newEnvSetCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set TABLE NAME=VALUE...",
		Short: "Change settings of a table atomically",
		Example: `  pegasus table env set users default_ttl=86400
  pegasus table env set users replica.write_throttling=20K*reject*0`,
		Args: cobra.MinimumNArgs(2),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		set, err := app.ParseEnvs(args[1:])
		if err != nil {
			return err
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			table, err := app.FindTable(ctx, c, args[0])
			if err != nil {
				return err
			}
			envs.WarnNoEffect(a.Stderr, set)
			what := fmt.Sprintf("set %s on table %s", strings.Join(args[1:], " "), table.Name)
			return editEnvs(ctx, a, c, table, admin.EditEnvs{Set: set}, *dryRun, what)
		})
	}
	return cmd
}

// editEnvs waits for the other site of a pair if the change may end someone's access.
func editEnvs(ctx context.Context, a *app.App, c app.Cluster, table admin.Table, edit admin.EditEnvs, dryRun bool, what string) error {
	change := func() error {
		return a.Request(ctx, c, dryRun, what, func(ctx context.Context) error { return admin.EditEnvsRoute.At(table.Name).Do(ctx, c, edit) })
	}
	users, set := edit.Set[access.AllowedUsersEnv]
	if (set || slices.Contains(edit.Unset, access.AllowedUsersEnv)) && shutsOut(table.Envs[access.AllowedUsersEnv], users) {
		return a.Revoke(ctx, c, dryRun, change)
	}
	return change()
}

// shutsOut reports whether a new list of allowed users replaces the table's grants, or lacks a former user.
func shutsOut(before, after string) bool {
	old, listed := access.AllowedUsers(before), access.AllowedUsers(after)
	return len(old) == 0 && len(listed) > 0 || slices.ContainsFunc(old, func(user string) bool { return !slices.Contains(listed, user) })
}

func newEnvUnsetCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "unset TABLE NAME...",
		Short:   "Remove settings from a table, ignoring those that are not set",
		Example: "  pegasus table env unset users default_ttl",
		Args:    cobra.MinimumNArgs(2),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		table, err := app.FindTable(ctx, c, args[0])
		if err != nil {
			return err
		}
		for _, name := range args[1:] {
			if _, set := table.Envs[name]; !set && envs.DidYouMean(name) != "" {
				a.Warn(fmt.Sprintf("%s is not set on table %s%s", name, table.Name, envs.DidYouMean(name)))
			}
		}
		what := fmt.Sprintf("unset %s on table %s", strings.Join(args[1:], " "), table.Name)
		return editEnvs(ctx, a, c, table, admin.EditEnvs{Unset: args[1:]}, *dryRun, what)
	})
	return cmd
}
