package redis

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/gateway"
	"github.com/pegasuskv/pegasus/core/client/geo"
)

// reindexCommand returns `pegasus redis reindex`.
func reindexCommand(a *app.App) *cobra.Command {
	var table, geoTable string
	cmd := &cobra.Command{
		Use:   "reindex",
		Short: "Build or repair the geo index of a table",
		Long: `Build or repair the geo index of a table. It reads both tables, indexes each row whose value has
a position, and removes stale index rows. Gateways may keep running. Use it after a restore or a bulk
load of the table, or after writers crashed.`,
		Example: `  pegasus redis reindex --table places --geo-table places_index`,
		Args:    cobra.NoArgs,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if table == "" || geoTable == "" {
			return app.Usagef("--table and --geo-table are required: name the table and its index")
		}
		if table == geoTable {
			return errSameTable
		}
		wrong, err := reindex(cmd.Context(), a, table, geoTable, *dryRun)
		if err != nil {
			return app.Classify(gateway.ExplainMissingTable(err))
		}
		what := fmt.Sprintf("repair %d rows of geo index %s", wrong, geoTable)
		return a.Out.Print(app.Done{DryRun: *dryRun, What: what})
	}
	cmd.Flags().StringVar(&table, "table", "", "table with the rows (required)")
	cmd.Flags().StringVar(&geoTable, "geo-table", "", "table with their index (required)")
	return cmd
}

func reindex(ctx context.Context, a *app.App, table, geoTable string, dryRun bool) (wrong int64, err error) {
	c, err := app.OpenSDK(ctx, app.SDK(a.Client, a.Client.Timeout))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	data, err := c.Table(ctx, table)
	if err != nil {
		return 0, err
	}
	cells, err := c.Table(ctx, geoTable)
	if err != nil {
		return 0, err
	}
	index, err := geo.New(data, cells, geo.Options{})
	if err != nil {
		return 0, err
	}
	defer a.Waiting("comparing " + geoTable + " with " + table)()
	return index.Repair(ctx, geo.RepairOptions{DryRun: dryRun})
}
