//go:build release

package install

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestAlerts(t *testing.T) {
	testenv.Slow(t)
	need(t, "promtool")
	run(t, "promtool", "test", "rules", "test/install/testdata/alerts.yaml")
}
