package main

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/admin"
)

func TestHasBacklog(t *testing.T) {
	for name, c := range map[string]struct {
		report         admin.LinkReport
		arriving, want bool
	}{
		"all is stored":      {admin.LinkReport{State: "running", ReachedMicros: 5}, false, false},
		"storing is slow":    {admin.LinkReport{State: "running", ReachedMicros: 5, QueuedBytes: 1}, false, true},
		"fetching is slow":   {admin.LinkReport{State: "running", ReachedMicros: 5}, true, true},
		"the source goes on": {admin.LinkReport{State: "running", ReachedMicros: 15, QueuedBytes: 1}, true, false},
		"it has stopped":     {admin.LinkReport{State: "gap", ReachedMicros: 5}, true, false},
	} {
		k := &admin.Link{In: &admin.LinkSide{Reports: []admin.LinkReport{c.report}}}
		if got := hasBacklog(k, time.UnixMicro(10), c.arriving); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
