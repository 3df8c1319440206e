package app

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A row can be small enough for a write, and too large for one that also carries a condition.
func TestPutRowWithoutRoomForTheCondition(t *testing.T) {
	cluster, err := clienttest.Start(clienttest.Options{Nodes: 1})
	testenv.Must(t, err)
	defer cluster.Close()
	testenv.Must(t, cluster.CreateTable("users", 2))
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas()})
	testenv.Must(t, err)
	defer c.Close()
	table, err := c.Table(t.Context(), "users")
	testenv.Must(t, err)
	// The condition repeats the sort key, which takes the request past the limit of 1 MiB.
	row := client.Row{HashKey: []byte("alice"), SortKey: make([]byte, 700<<10), Value: []byte("v")}
	for _, want := range []bool{true, false} {
		if written, err := PutRow(t.Context(), table, row, 0, false, false); written != want || err != nil {
			t.Errorf("written: %t, want %t: %v", written, want, err)
		}
	}
}
