package replica

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestStatusDoesNotWaitForAManifest(t *testing.T) {
	var hanging, hung atomic.Bool
	c := emptyCluster(t, 1, func(n *node) {
		n.fs = vfs.WithLogging(n.fs, func(format string, args ...any) {
			if name, _ := args[0].(string); hanging.Load() && strings.HasPrefix(format, "sync") && strings.Contains(name, "MANIFEST") {
				hung.Store(true)
				<-t.Context().Done()
			}
		})
	})
	c.table = `{"id":1}`
	c.create(1)
	g := c.leader()
	mustWrite(t, g)
	g.Status()
	testenv.Must(t, g.eng.flush())
	mustWrite(t, g)
	hanging.Store(true)
	go g.eng.flush()
	testenv.Await(t, "a hanging manifest", hung.Load)
	size := make(chan uint64, 1)
	go func() { size <- g.Status().SizeBytes }()
	testenv.Await(t, "the status", func() bool { return len(size) > 0 })
	if <-size == 0 {
		t.Error("the last size was forgotten")
	}
}
