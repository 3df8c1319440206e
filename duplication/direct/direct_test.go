package direct_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/duplication/direct"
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
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := c.Heads(ctx, table, false); err == nil || !strings.Contains(err.Error(), "no leader is known") {
		t.Errorf("without a leader: %v", err)
	}
	time.AfterFunc(200*time.Millisecond, func() { cluster.MoveLeader("users", 0, 1) })
	if _, err := c.Heads(t.Context(), table, false); err == nil || !strings.Contains(err.Error(), "positions of node "+cluster.Nodes()[1]) {
		t.Errorf("with a leader that speaks another protocol: %v", err)
	}
}
