package gateway

import (
	"context"

	"github.com/pegasuskv/pegasus/core/client"
)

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
