package topologies

import (
	"errors"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestSwitchoverWaitsForResyncsWithoutTheLostLink(t *testing.T) {
	for _, removedAt := range [][]uint8{nil, {2}, {2, 3}} {
		for _, syncing := range []bool{true, false} {
			w := newWorld(usual[0])
			w.lost = 1
			testenv.Must(t, w.failOver(2, "l12"))
			w.pass(cut{}, lease)
			for _, id := range removedAt {
				testenv.Must(t, w.edit(cut{at: id}, true, []string{"l1" + string('0'+id)}))
			}
			c := command{at: 3, kind: handover.KindSwitchover, links: []string{"l23"}, spec: handover.Spec{To: "3"}}
			err := (&attempt{command: c, w: w, syncing: syncing}).run()
			if errors.Is(err, handover.ErrBehind) != syncing || w.plane(3).Writer() == syncing ||
				err != nil && strings.Contains(err.Error(), "version") {
				t.Errorf("removed at %v, syncing %t: cluster 3 is %s: %v", removedAt, syncing, w.plane(3).Role(), err)
			}
		}
	}
}
