package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// BenchmarkInitialSync reports the CPU time that one source node and three target nodes together
// spend on the initial sync of a link. An iteration is a row: run it with -benchtime 200000x.
func BenchmarkInitialSync(b *testing.B) {
	const valueBytes, host = 1000, "127.0.0.1"
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(b, err)
	b.Cleanup(func() { testenv.Must(b, kafka.Close()) })
	source, target := inprocess.Configure(b, "east", host), inprocess.Configure(b, "west", host, host, host)
	for id, nodes := range [][]config.Server{source, target} {
		for i := range nodes {
			nodes[i].Cluster.ID = id + 1
			inprocess.Start(b, nodes[i])
		}
		operate(b, nodes[0], "cluster health --wait 1m")
		operate(b, nodes[0], "table create users --partitions 4")
	}
	east, west := source[0], target[0]
	operate(b, east, fmt.Sprintf("bench read --table users --keys %d --value-bytes %d --clients 256 --warm-up 0s --duration 100ms", b.N, valueBytes))
	operate(b, east, "table compact users --wait")
	links := filepath.Join(b.TempDir(), "links.yaml")
	testenv.Must(b, usersLink(kafka, east, west).Write(links))
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()

	b.ResetTimer()
	began := testenv.CPUTime()
	operate(b, east, "link apply --all -f "+links)
	testenv.Must(b, harness.Poll(ctx, 500*time.Millisecond, func() error {
		if code, out := pegasus(b, "link", "status", "--meta", west.Listen.Meta); code != app.ExitOK {
			return fmt.Errorf("the link is not running: %s", out)
		}
		return nil
	}))
	b.ReportMetric((testenv.CPUTime()-began).Seconds()*(1<<30)/float64(b.N*valueBytes), "cpu-s/GiB")
	b.StopTimer()
	operate(b, west, "link verify users")
}
