package gateway

import (
	"context"

	"github.com/pegasuskv/pegasus/core/client"
)

// table returns the table that has a name now (R6).
func (s *session) table(ctx context.Context, name string) (*client.Table, error) {
	table, err := s.cluster.Table(ctx, name)
	if err != nil {
		return nil, err
	}
	return table, table.FollowName(ctx)
}
