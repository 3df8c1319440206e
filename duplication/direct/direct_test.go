package direct_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A partition that elects its leader is waited for, and whoever leads it then is asked.
func TestHeadsWaitForALeader(t *testing.T) {
	cluster, err := clienttest.Start(clienttest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	if err := cluster.CreateTable("users", 1); err != nil {
		t.Fatal(err)
	}
	cluster.MoveLeader("users", 0, -1)
	c, err := direct.Open(t.Context(), direct.Options{Name: "here", Metas: cluster.Metas(), Patience: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	table, err := c.Table(t.Context(), "users")
	if err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "give up without a leader", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		defer cancel()
		_, err := c.Heads(ctx, table, false)
		if err != nil && strings.Contains(err.Error(), "NO_ANSWER") { // a busy machine did not answer in time
			return err
		}
		if err == nil || !strings.Contains(err.Error(), "no leader is known") {
			t.Errorf("without a leader: %v", err)
		}
		return nil
	})
	time.AfterFunc(200*time.Millisecond, func() { cluster.MoveLeader("users", 0, 1) })
	if _, err := c.Heads(t.Context(), table, false); err == nil || !strings.Contains(err.Error(), "positions of node "+cluster.Nodes()[1]) {
		t.Errorf("with a leader that speaks another protocol: %v", err)
	}
}
