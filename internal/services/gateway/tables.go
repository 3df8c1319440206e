package gateway

import (
	"context"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	errOtherDatabase   = redisError("ERR a transaction or script is atomic for one database, so it cannot SELECT another")
	errWatchedDatabase = redisError("CROSSSLOT a transaction with WATCH is atomic for one database, and this one uses a second")
)

// database is a table as Redis clients know it.
type database struct {
	number  int
	table   string
	outages outages
}

func openDatabases(opts *Options) map[int]*database {
	all := map[int]*database{0: {table: opts.Table}}
	for number, table := range opts.Databases {
		all[number] = &database{number: number, table: table}
	}
	for _, d := range all {
		d.outages.log = opts.Logger.With("table", d.table)
	}
	return all
}

// databaseOf returns nil for a table that is no database.
func (g *Gateway) databaseOf(table string) *database {
	for _, d := range g.databases {
		if d.table == table {
			return d
		}
	}
	return nil
}

// selected returns the database that a SELECT names.
func (c *call) selected() (*database, error) {
	n, ok := parseInteger(c.args[0])
	if !ok {
		return nil, errNotInteger
	}
	d := c.session.gateway.databases[int(n)]
	if n < 0 {
		return nil, errorf("DB index is out of range")
	}
	if d == nil {
		return nil, errorf("DB index is out of range: give the gateway a table for it with --database %d=TABLE", n)
	}
	return d, nil
}

// changesDatabase reports whether the call is a SELECT of another database.
func (c *call) changesDatabase() bool {
	if c.command.name != "select" {
		return false
	}
	d, _ := c.selected()
	return d != nil && d != c.session.database
}

func selectDatabase(_ context.Context, c *call) error {
	d, err := c.selected()
	switch {
	case err != nil:
		return err
	case c.row == nil:
		c.session.database = d
	case d != c.session.database:
		return errOtherDatabase
	}
	c.ok()
	return nil
}

func (s *session) table(ctx context.Context, name string) (*client.Table, error) {
	return tableOf(ctx, s.cluster, name)
}

// tableOf returns the table that has a name now (R6).
func tableOf(ctx context.Context, cluster *client.Client, name string) (*client.Table, error) {
	table, err := cluster.Table(ctx, name)
	if err != nil {
		return nil, err
	}
	return table, table.FollowName(ctx)
}
