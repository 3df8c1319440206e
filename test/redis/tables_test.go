package redis

import (
	"context"
	"errors"
	"fmt"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/site"
)

// A running gateway moves to the new table that takes its table's name (gateway.R6).
func testRename(t *testing.T, s *site.Site) {
	c := goRedis(t, goredis.Options{Addr: startGateway(t, s, "rn")})
	rig.Must(t, c.Set(t.Context(), "a", "old", 0).Err())
	pegasus(t, s, "table", "rename", "rn", "rn_old")
	pegasus(t, s, "table", "create", "rn", "--partitions", "2")
	rig.Must(t, harness.Eventually(t.Context(), rig.Patience, func(ctx context.Context) error {
		if got := c.Get(ctx, "a"); !errors.Is(got.Err(), goredis.Nil) {
			return fmt.Errorf("got %v, want no such key", got)
		}
		return nil
	}))
	rig.Must(t, c.Set(t.Context(), "b", "new", 0).Err())
	pegasus(t, s, "kv", "get", "rn", "b", "")
}
