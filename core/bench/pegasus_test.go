package bench

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestEveryWorkloadOnPegasus(t *testing.T) {
	testenv.Slow(t)
	cluster, err := clienttest.Start(clienttest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	if err := cluster.CreateTable("bench", 8); err != nil {
		t.Fatal(err)
	}
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	table, err := c.Table(t.Context(), "bench")
	if err != nil {
		t.Fatal(err)
	}
	for _, workload := range Workloads() {
		opts := Options{Workload: workload, Clients: 16, KeySpace: 200, Duration: time.Second, ReadPercent: 80, ScanRows: 20}
		if _, err := Fill(t.Context(), Pegasus(table), opts); err != nil {
			t.Fatal(err)
		}
		res, err := Run(t.Context(), Pegasus(table), opts)
		if err != nil {
			t.Fatal(err)
		}
		if res.Total.Ops == 0 || res.Total.failures() > 0 || res.Total.Misses > 0 {
			t.Fatalf("%s: %+v", workload, res.Total)
		}
		if perOp := res.Total.Rows / res.Total.Ops; workload == "scan" && perOp != 20 || workload == "multi_put" && perOp != 10 {
			t.Errorf("%s: %d rows per operation", workload, perOp)
		}
	}
	cluster.SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrDiskInsufficient) })
	res, err := Fill(t.Context(), Pegasus(table), Options{KeySpace: 50, Clients: 2})
	if err != nil || res.Total.Errors["disk_full"] != 50 || res.Total.Ops != 0 {
		t.Errorf("%v, %+v", err, res.Total)
	}
}

func TestErrorKinds(t *testing.T) {
	for _, k := range errorKinds {
		if got := (&pegasus{}).ErrorKind(fmt.Errorf("op: %w", k.outcome)); got != k.name {
			t.Errorf("%v: %s, want %s", k.outcome, got, k.name)
		}
	}
	if got := (&pegasus{}).ErrorKind(errors.New("x")); got != "other" {
		t.Errorf("unknown error: %s", got)
	}
}
