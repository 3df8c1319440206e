package linker

import (
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestLoadWaitsForNoLostCluster(t *testing.T) {
	var l Linker
	l.tables.Store(&[]metaapi.Table{{ID: 1, Inbound: []metaapi.Inbound{{Link: "l", Follows: 7}}}})
	if _, err := l.RemoteLoad(t.Context(), &intake.Followed{Link: "l"}, intake.Want{Table: 1}); !errors.Is(err, load.ErrRefused) {
		t.Errorf("got %v, which is retried", err)
	}
}
