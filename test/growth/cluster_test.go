//suite:norace
package growth

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

var must, eventually = testenv.Must, testenv.Eventually

func TestMain(m *testing.M) { rig.Main(m) }

type cluster struct{ *rig.Cluster }

func startCluster(tb testing.TB, nodes int, settings string) *cluster {
	return &cluster{rig.Start(tb, nodes, settings)}
}
