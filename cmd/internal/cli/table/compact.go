package table

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/compactjob"
)

func newTableCompactCmd(a *app.App) *cobra.Command {
	var spec admin.CompactSpec
	var wait, applyTTL bool
	cmd := &cobra.Command{
		Use:   "compact TABLE",
		Short: "Remove expired rows and compact all replicas now",
		Long: `Start a job that removes the table's expired rows and compacts all its replicas. Nodes do
both by themselves once that frees a tenth of the space; this also frees the rest, and the space
of overwritten rows. The table stays available.

With --apply-default-ttl, every row without an expiry is first rewritten with the table's
default_ttl, counted from now. Those rows will be deleted, in linked clusters too.`,
		Example: `  pegasus table compact users --wait
  pegasus table compact sessions --apply-default-ttl --wait`,
		Args: cobra.ExactArgs(1),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the table is compacted")
	cmd.Flags().BoolVar(&applyTTL, "apply-default-ttl", false, "give existing rows without an expiry the table's default_ttl")
	cmd.Flags().BoolVar(&spec.AllowInbound, "allow-inbound", false,
		"apply the TTL although the table receives a link; concurrent writes at the other cluster may be lost")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		spec.Table = args[0]
		if spec.AllowInbound && !applyTTL {
			return app.Usagef("--allow-inbound needs --apply-default-ttl")
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			what, err := planCompaction(ctx, c, &spec, applyTTL)
			if err != nil {
				return err
			}
			if *dryRun {
				return a.PlanJob(ctx, c, admin.CompactKind, spec, what)
			}
			if err := a.Confirm(ctx, *yes || !applyTTL, what, spec.Table); err != nil {
				return err
			}
			return a.RunJob(ctx, c, admin.CompactKind, spec, wait)
		})
	}
	return cmd
}

// planCompaction completes and checks a spec, and describes its effect.
func planCompaction(ctx context.Context, c app.Cluster, spec *admin.CompactSpec, applyTTL bool) (what string, err error) {
	table, err := app.FindTable(ctx, c, spec.Table)
	if err != nil {
		return "", err
	}
	known := compactjob.Table{Envs: table.Envs, ReadOnly: table.ReadOnly}
	what = "compact table " + table.Name
	if applyTTL {
		settings, _ := env.Parse(table.Envs) // an unreadable default_ttl counts as none
		if spec.ApplyTTLSeconds = settings.DefaultTTLSeconds; spec.ApplyTTLSeconds == 0 {
			return "", app.Preconditionf("table %s has no default_ttl: pegasus table env set %[1]s default_ttl=SECONDS", table.Name)
		}
		links, err := c.Links(ctx)
		if err != nil {
			return "", err
		}
		known.Receives = slices.ContainsFunc(links, func(l admin.Link) bool { return l.Table == table.Name && l.Inbound != nil })
		what += fmt.Sprintf(" and give all its rows without an expiry a TTL: they will be deleted after %s, in linked clusters too",
			time.Duration(spec.ApplyTTLSeconds)*time.Second)
	}
	if err := compactjob.Refusal(*spec, known); err != nil {
		return "", app.Preconditionf("%v", err)
	}
	return what, refuseSecond(ctx, c, table.Name)
}

// refuseSecond fails if a job is compacting the table.
func refuseSecond(ctx context.Context, c app.Cluster, table string) error {
	jobs, err := c.Jobs(ctx)
	for _, j := range jobs {
		var spec admin.CompactSpec
		if j.Kind == admin.CompactKind && !j.Ended() && json.Unmarshal(j.Spec, &spec) == nil && spec.Table == table {
			return app.Preconditionf("job %s is already compacting table %s; follow it with: pegasus job watch %[1]s", j.ID, table)
		}
	}
	return err
}
