package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
)

func TestFollowName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, net := threeMetas(t, 0)
		c := openWith(t, net, cluster.Metas())
		table, err := c.Table(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		// follow calls FollowName for ten seconds, and returns how long it waited in all.
		follow := func(when string, want error) (waited time.Duration) {
			t.Helper()
			for range 1000 {
				began := time.Now()
				if err := table.FollowName(t.Context()); !errors.Is(err, want) {
					t.Fatalf("%s: got %v, want %v", when, err, want)
				}
				waited += time.Since(began)
				time.Sleep(10 * time.Millisecond)
			}
			return waited
		}
		var queries atomic.Int32
		cluster.SetFault(func(clienttest.Request) clienttest.Action {
			queries.Add(1)
			return clienttest.Action{Delay: 20 * time.Millisecond}
		})
		if waited := follow("in steady use", nil); waited > 0 || queries.Load() > 20 {
			t.Errorf("in steady use: waited %s, for %d queries", waited, queries.Load())
		}
		cluster.SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Ignore })
		if waited := follow("without a control plane", nil); waited > refreshPatience {
			t.Errorf("without a control plane: waited %s", waited)
		}
		cluster.SetFault(nil)
		time.Sleep(refreshTimeout)

		if err := c.RenameTable(t.Context(), "t", "old"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(nameLease)
		if err := table.Set(t.Context(), []byte("a"), nil, nil); err != nil || cluster.Rows("old") != 1 {
			t.Errorf("a handle that does not follow its name must stay with its table: %v", err)
		}
		follow("after a rename and a pause", ErrTableNotFound)
		if err := cluster.CreateTable("t", 2); err != nil {
			t.Fatal(err)
		}
		follow("with a new table", nil)
		if err := table.Set(t.Context(), []byte("b"), nil, nil); err != nil || cluster.Rows("t") != 1 {
			t.Errorf("the write missed the new table: %v", err)
		}
	})
}
