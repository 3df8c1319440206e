package replica

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// watched is a group of one with rows, whose findings are recorded.
func watched(t *testing.T, inject errorfs.InjectorFunc) (*node, *Group, *damagelog.Log) {
	found := damagelog.New(time.Now)
	c := emptyCluster(t, 1, func(n *node) {
		if inject != nil {
			n.fs = errorfs.Wrap(n.fs, inject)
		}
		n.opts = func(o *HostOptions) { o.Damage, o.DisableAutomaticCompaction, o.Dirs = found, true, []string{"disk"} }
	})
	c.table = `{"id":1}`
	c.create(1)
	fillBlocks(t, c.leader())
	return c.nodes[0], c.leader(), found
}

func TestUnreadableTableIsDamage(t *testing.T) {
	var errno atomic.Uintptr
	_, g, found := watched(t, func(op errorfs.Op, path string) error {
		if errno.Load() != 0 && op == errorfs.OpFileReadAt && damage.IsTable(path) {
			return syscall.Errno(errno.Load())
		}
		return nil
	})
	for want, cause := range []syscall.Errno{syscall.ENOMEM, syscall.EIO} {
		errno.Store(uintptr(cause))
		if err := g.Verify(damage.Unpaced); err == nil || errors.Is(g.Failure(), engine.ErrCorrupt) != (want == 1) {
			t.Errorf("%v: %v, %v", cause, err, g.Failure())
		}
		testenv.Await(t, "the finding", func() bool { return found.Count("disk") == uint64(want) })
	}
}

// Only the log shows that a MANIFEST has lost its end.
func TestShortManifestCostsNoTable(t *testing.T) {
	n, g, found := watched(t, nil)
	n.log.Truncate(g.log, g.applied.Load())
	dir := g.eng.opened.Load().Dir()
	n.stop()
	before, _ := n.fs.List(dir)
	for _, name := range before {
		if path := filepath.Join(dir, name); strings.HasPrefix(name, "MANIFEST") {
			text, _ := g.host.disk.readSmall(path)
			f, _ := n.fs.Create(path)
			_, err := io.WriteString(f, text[:len(text)-1])
			testenv.Must(t, errors.Join(err, f.Close()))
		}
	}
	n.start()
	after, _ := n.fs.List(dir)
	slices.Sort(before)
	if slices.Sort(after); !slices.Equal(before, after) || found.Count("disk") != 1 {
		t.Errorf("%v became %v: %+v", before, after, found.Report())
	}
}

func TestDamagedStagedFileIsNotServed(t *testing.T) {
	n, g, found := watched(t, nil)
	tag := startLoad(t, g, "l1")
	for i, meet := range []func(load.File) bool{
		func(load.File) bool { return g.Verify(damage.Unpaced) == nil },
		func(f load.File) bool {
			_, err := g.ReadStaged("l1", f.XXH64, 0, make([]byte, 1<<20))
			return errors.Is(err, load.ErrMissing)
		},
	} {
		f := makeFile(t, g, "l1", tag, 100)
		spoil(t, n.fs, g.loads.staging.loadDir("l1"), stagedSuffix)
		ok := meet(f)
		if missing, _ := g.Missing("l1", []load.File{f}); !ok || len(missing) != 1 || found.Count("disk") != uint64(i+1) || g.Failure() != nil {
			t.Errorf("%d: %v, %v, %+v", i, ok, missing, found.Report())
		}
	}
}

func TestDamageDoesNotMoveToAnotherDisk(t *testing.T) {
	c, n := movable(t, func(errorfs.Op, string) error { return nil })
	g := n.host.Group(c.p)
	fillBlocks(t, c.leader())
	testenv.Await(t, "the rows", func() bool { return g.applied.Load() >= c.leader().applied.Load() })
	flush(t, g)
	testenv.Must(t, g.Verify(damage.Unpaced))
	spoil(t, n.fs, g.eng.opened.Load().Dir(), ".sst")
	if err := c.moveNow(n, "disk2"); !errors.Is(err, damage.ErrTable) {
		t.Fatal(err)
	}
	c.wantOnlyIn(n, "disk1")
	n.host.verifySuspects(t.Context())
	testenv.Await(t, "the quarantine", func() bool { return n.host.Group(c.p).Failure() != nil })
}
