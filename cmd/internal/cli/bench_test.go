package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestBenchWorkloads(t *testing.T) {
	testenv.Slow(t)
	cluster, err := clienttest.Start(clienttest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	for _, workload := range bench.Workloads() {
		var stdout, stderr bytes.Buffer
		args := "bench " + workload + " --clients 4 --keys 50 --duration 300ms --warm-up 0s --value-bytes 10 --scan-rows 5 --connections 2 -o json --meta " +
			strings.Join(cluster.Metas(), ",")
		if code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(context.Background(), strings.Fields(args)); code != app.ExitOK {
			t.Fatalf("%s: code %d: %s", workload, code, &stderr)
		}
		var result bench.Result
		if err := json.Unmarshal(stdout.Bytes(), &result); err != nil {
			t.Fatalf("%s: %v in %s", workload, err, &stdout)
		}
		if result.Total.Ops == 0 || len(result.Total.Errors) > 0 || result.Total.Misses > 0 {
			t.Errorf("%s: %+v", workload, result.Total)
		}
	}
	var stdout, stderr bytes.Buffer
	stopped, stop := context.WithCancel(context.Background())
	stop()
	args := "bench --meta " + strings.Join(cluster.Metas(), ",")
	if code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(stopped, strings.Fields(args)); code == app.ExitOK {
		t.Errorf("a table that cannot be opened: code %d: %s", code, &stderr)
	}
}

func TestBenchOptions(t *testing.T) {
	for line, want := range map[string]string{
		"bench nonsense":      `workload "nonsense"`,
		"bench --clients -1":  "clients -1",
		"bench --keys -5":     "key_space -5",
		"bench --clients 0":   "--clients 0: want more",
		"bench -d 0s":         "--duration 0s: want more",
		"bench write further": "bench needs the arguments [WORKLOAD], but got 2",
	} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitUsage || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: code %d, %q", line, got.Code, got.Stderr)
		}
	}
}

func TestBenchOnOneNode(t *testing.T) {
	testenv.Slow(t)
	pegasus, _ := clitest.OnANode(t)
	pegasus("bench mixed --dry-run -c 7", app.ExitOK, "would: run workload mixed on table bench: 7 clients")
	pegasus("bench --table odd --partitions 3 --dry-run", app.ExitPrecondition, "want a power of two")
	pegasus("bench --duration 2s --warm-up 0s --partitions 2", app.ExitOK, "write") // on a busy machine, a write can take 500 ms
	pegasus("bench --table odd --partitions 3", app.ExitPrecondition, "want a power of two")
	pegasus("bench read --keys 10 --duration 1us --warm-up 0s", app.ExitOK, "") // only fills
	pegasus("table create denied --partitions 2 --env replica.deny_client_request=reconfig*write", app.ExitOK, "")
	pegasus("bench --table denied --duration 1s --warm-up 0s --timeout 100ms", app.ExitFailed, "no operation")
}
