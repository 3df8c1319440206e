package handover

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestResumingOverALoadIsAdvisedWithItsCost(t *testing.T) {
	f := &failover{target: &Site{Link: admin.Link{Paused: "by hand", Point: new(admin.Point)}}}
	for loads := range int64(2) {
		said, err := f.describeUnapplied(t.Context(), &KafkaBacklog{Loads: loads}, true)
		if err != nil || strings.Contains(said, "gives up the consistent point") != (loads > 0) {
			t.Errorf("with %d loads: %s, %v", loads, said, err)
		}
	}
}
