package redis

import (
	"context"
	"errors"
	"fmt"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// A running gateway moves to the new table that takes its table's name (gateway.R6).
func testRename(t *testing.T, s *harness.Cluster) {
	c := goRedis(t, goredis.Options{Addr: startGateway(t, s, "rn")})
	testenv.Must(t, c.Set(t.Context(), "a", "old", 0).Err())
	pegasus(t, s, "table", "rename", "rn", "rn_old")
	pegasus(t, s, "table", "create", "rn", "--partitions", "2")
	testenv.Must(t, testenv.Retry(t.Context(), testenv.Patience, func(ctx context.Context) error {
		if got := c.Get(ctx, "a"); !errors.Is(got.Err(), goredis.Nil) {
			return fmt.Errorf("got %v, want no such key", got)
		}
		return nil
	}))
	testenv.Must(t, c.Set(t.Context(), "b", "new", 0).Err())
	pegasus(t, s, "kv", "get", "rn", "b", "")
}
