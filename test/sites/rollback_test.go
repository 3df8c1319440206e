package sites

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// rolledBack returns a site that was put back to a disk image together with its clock, and its peer.
// Both have the rows 0 to 9. The site has lost 10 to 19, and has written 20 to 29 at the same times.
func rolledBack(t *testing.T, sync func(a, b *site)) (a, b *site) {
	t.Parallel()
	disk, image := vfs.NewMem(), vfs.NewMem()
	a, b = newSiteOn(t, 1, 1, disk, "."), newSite(t, 2, 1)
	a.load(0, 10, value)
	a.closed()
	b.closed()
	sync(a, b)
	a.stop()
	_, err := vfs.Clone(disk, image, "", "", vfs.CloneSync)
	must(t, err)
	taken := time.Now()

	a.start(disk, ".", time.Now)
	a.closed()
	a.load(10, 20, value)
	a.closed()
	sync(a, b)
	a.stop()

	var stopped atomic.Bool
	stopped.Store(true)
	a.start(image, ".", func() time.Time {
		if stopped.Load() {
			return taken
		}
		return time.Now()
	})
	a.load(20, 30, value)
	stopped.Store(false)
	a.closed()
	b.closed()
	return a, b
}

// The holes of the source's log do not cover the lost writes, so only the timelines show the loss.
func TestRollbackWithTheClockDiverges(t *testing.T) {
	testenv.Slow(t)
	a, b := rolledBack(t, func(a, b *site) { seedAll(t, a, b, oneWay) })
	wantDiverged(t, a, b, oneWay)
	seedAll(t, a, b, resolved(metaapi.ResolveKeep))
	seedAll(t, a, b, oneWay)
	if got := b.digest().Rows; got != 30 {
		t.Errorf("the target has %d of 30 rows", got)
	}
}

func TestRollbackWithTheClockLosesNothingBothWays(t *testing.T) {
	merge := func(o *seed.Options) { o.Existing = seed.Merge }
	for name, survivorFirst := range map[string]bool{"the survivor resyncs first": true, "the rolled-back site does": false} {
		t.Run(name, func(t *testing.T) {
			a, b := rolledBack(t, func(a, b *site) { seedBothWays(t, a, b, true, merge) })
			for range 2 { // later resyncs must remember it
				seedBothWays(t, a, b, survivorFirst, merge)
			}
			if x, y := a.digest(), b.digest(); x != y || x.Rows != 30 {
				t.Errorf("%v at the rolled-back site, %v at the survivor", x, y)
			}
		})
	}
}
