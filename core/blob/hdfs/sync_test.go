package hdfs

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
)

// DataNodes sync every block, without dfs.datanode.synconclose.
func TestBlocksAreSynced(t *testing.T) {
	const blocks = 3
	ready(t)
	syncs := func() int {
		time.Sleep(services.MetricsPeriod + 100*time.Millisecond) // until cached counters have expired
		n, err := cluster.Syncs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	opts := options(t)
	opts.Replication = len(cluster.DataNodes)
	s, before := open(t, opts), syncs()
	data := blobtest.Pattern(1, blocks<<20-1)
	if _, err := s.Create(t.Context(), "file", blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	whole(t, s, "file", data)
	if got := syncs() - before; got < blocks {
		t.Errorf("the DataNodes synced %d times for %d blocks", got, blocks)
	} else {
		t.Logf("%d syncs for %d blocks on %d DataNodes", got, blocks, opts.Replication)
	}
}
