package redis

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/internal/services/gateway"
)

// reindexCommand returns `pegasus redis reindex`.
func reindexCommand(a *app.App) *cobra.Command {
	var table, geoTable string
	cmd := &cobra.Command{
		Use:   "reindex",
		Short: "Build or repair the geo index of a table",
		Long: `Build or repair the geo index of a table. It reads both tables, indexes each row whose value has
a position, and removes stale index rows. Gateways may keep running. Use it after a restore or a bulk
load of the table, or after writers crashed.

It counts first, and asks before it removes more than a tenth of the index. It expects the default
layout: repair an index with another Level, LatField or LngField through the Go SDK.`,
		Example: `  pegasus redis reindex --table places --geo-table places_index`,
		Args:    cobra.NoArgs,
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if table == "" || geoTable == "" {
			return app.Usagef("--table and --geo-table are required: name the table and its index")
		}
		if table == geoTable {
			return errSameTable
		}
		repairs, err := reindex(cmd.Context(), a, table, geoTable, *dryRun, *yes)
		if err != nil {
			return app.Classify(gateway.ExplainMissingTable(err))
		}
		return a.Out.Print(app.Done{DryRun: *dryRun, What: describe(repairs, geoTable)})
	}
	cmd.Flags().StringVar(&table, "table", "", "table with the rows (required)")
	cmd.Flags().StringVar(&geoTable, "geo-table", "", "table with their index (required)")
	return cmd
}

// unconfirmedPercent of an index's rows are removed without a confirmation. Stale rows come from
// failed writers and are few, whereas a wrong --table makes nearly all rows look stale.
const unconfirmedPercent = 10

// reindex counts what is wrong, and repairs it unless this is a dry run.
func reindex(ctx context.Context, a *app.App, table, geoTable string, dryRun, yes bool) (none geo.Repairs, err error) {
	c, err := app.OpenSDK(ctx, a.Rows(a.Client.Timeout, nil))
	if err != nil {
		return none, err
	}
	defer c.Close()
	index, err := openIndex(ctx, c, table, geoTable)
	if err != nil {
		return none, err
	}
	if _, err := checkIndex(ctx, c, index, geoTable); err != nil {
		return none, err
	}
	pass := func(what string, opts geo.RepairOptions) (geo.Repairs, error) {
		defer a.Waiting(what)()
		return index.Repair(ctx, opts)
	}
	if dryRun || !yes {
		found, err := pass("comparing "+geoTable+" with "+table, geo.RepairOptions{DryRun: true})
		if err == nil && dryRun && found.Wrong() > 0 {
			var t *client.Table
			if t, err = c.Table(ctx, geoTable); err == nil {
				err = kv.CheckWrite(ctx, t, nil)
			}
		}
		if err != nil || dryRun || found.Wrong() == 0 {
			return found, err
		}
		if found.Removed*100 > found.Existing()*unconfirmedPercent {
			question := fmt.Sprintf("%s, which has %d; so many stale rows suggest that it is not the index of table %s, "+
				"or was built with another LatField or LngField", describe(found, geoTable), found.Existing(), table)
			if err := a.Confirm(ctx, yes, question, geoTable); err != nil {
				return none, err
			}
		}
	}
	return pass("repairing "+geoTable, geo.RepairOptions{})
}

func describe(r geo.Repairs, geoTable string) string {
	return fmt.Sprintf("add %d, correct %d and remove %d of the rows of geo index %s", r.Added, r.Corrected, r.Removed, geoTable)
}
