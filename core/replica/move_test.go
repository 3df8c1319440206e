package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// movable is a group of three with flushed and unflushed rows, and the node of a follower on disk1.
func movable(t *testing.T, inject func(errorfs.Op, string) error) (*cluster, *node) {
	c := emptyCluster(t, 3, func(n *node) {
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(inject))
		n.opts = func(o *HostOptions) { o.Dirs = []string{"disk1", "disk2"} }
	})
	c.table = `{"id":1}`
	c.create(3)
	n := c.nodes[(slices.Index(c.nodes, c.nodeOf(c.leader()))+1)%3]
	for i := range 20 {
		c.putEventually(i)
		if i == 10 {
			c.awaitRows(n, i)
			if err := n.host.Group(c.p).eng.opened.Load().Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	return c, n
}

func (c *cluster) putEventually(i int) {
	testenv.Await(c.t, "a write", func() bool { return put(c.leader(), key(i), fmt.Sprint(i)).Err == nil })
}

// awaitRows waits until a node's replica has the rows 0 to last.
func (c *cluster) awaitRows(n *node, last int) {
	c.t.Helper()
	testenv.Await(c.t, "the rows", func() bool {
		g := n.host.Group(c.p)
		return g != nil && g.ReadApplied(func(v View) error {
			for i := range last + 1 {
				if row, _, err := v.Get(key(i)); err != nil || string(row.Data) != fmt.Sprint(i) {
					return errors.New("missing")
				}
			}
			return nil
		}) == nil
	})
}

// moveNow runs one attempt, and returns its error.
func (c *cluster) moveNow(n *node, dir string) error {
	order := moveOrder{n.host.Group(c.p).id, dir}
	return n.host.move(c.t.Context(), order, func() bool { return true })
}

func (c *cluster) wantOnlyIn(n *node, dir string) {
	c.t.Helper()
	if id := n.host.Group(c.p).id; n.host.DirOf(id) != dir || len(in(c.t, n.fs, "disk1"))+len(in(c.t, n.fs, "disk2")) != 1 {
		c.t.Fatalf("the replica is in %s, want only %s: %v and %v", n.host.DirOf(id), dir, in(c.t, n.fs, "disk1"), in(c.t, n.fs, "disk2"))
	}
}

func TestMoveToAnotherDisk(t *testing.T) {
	testenv.Slow(t)
	c, n := movable(t, func(errorfs.Op, string) error { return nil })
	id, last := n.host.Group(c.p).id, 19
	for _, dir := range []string{"disk2", "disk1"} {
		n.host.WantMove(id, dir)
		testenv.Await(t, "the move", func() bool {
			last++
			c.putEventually(last)
			return n.host.DirOf(id) == dir && len(in(t, n.fs, "disk1"))+len(in(t, n.fs, "disk2")) == 1
		})
		last++
		c.putEventually(last)
		c.awaitRows(n, last)
		if got := n.host.Group(c.p).Status().ReceivedBytes; got != 0 {
			t.Fatalf("the moved replica needed a snapshot of %d bytes", got)
		}
	}
	g := n.host.Group(c.p)
	stopAfterCopying := func() bool { return g.Status().MovedBytes == 0 }
	if err := n.host.move(t.Context(), moveOrder{id, "disk2"}, stopAfterCopying); !errors.Is(err, errMoveCancelled) || g.Status().MovedBytes != 0 {
		t.Fatalf("a move must report progress while it runs: %v, then %d bytes", err, g.Status().MovedBytes)
	}
	if err := c.moveNow(c.nodeOf(c.leader()), "disk2"); !errors.Is(err, errMoveBusy) {
		t.Fatalf("moving a leader: %v", err)
	}
}

// Whichever write to the new disk fails, the replica goes on where it was.
func TestMoveSurvivesErrors(t *testing.T) {
	var left atomic.Int64
	c, n := movable(t, func(op errorfs.Op, path string) error {
		if strings.HasPrefix(path, "disk2/") && op.OpKind() == errorfs.OpKindWrite && !strings.Contains(path, "db-") ||
			strings.HasPrefix(path, "disk2/") && op == errorfs.OpCreate && strings.Contains(path, ".sst") {
			if left.Add(-1) == 0 {
				return syscall.EIO
			}
		}
		return nil
	})
	for i := int64(1); ; i++ {
		left.Store(i)
		err := c.moveNow(n, "disk2")
		left.Store(0)
		c.putEventually(19 + int(i))
		c.awaitRows(n, 19+int(i))
		if err == nil && i > 5 {
			c.wantOnlyIn(n, "disk2")
			return
		}
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("write %d: %v", i, err)
		}
		c.wantOnlyIn(n, "disk1")
	}
}

// A process that is killed at any step of the swap finds one whole replica.
func TestMoveSurvivesKill(t *testing.T) {
	var mu sync.Mutex // guards images
	var images []vfs.FS
	var source atomic.Pointer[vfs.FS]
	c, n := movable(t, func(op errorfs.Op, path string) error {
		step := strings.Count(path, "/") <= 2 && !strings.Contains(path, "db-") && op.OpKind() == errorfs.OpKindWrite
		if fs := source.Load(); fs != nil && step && strings.HasPrefix(path, "disk") {
			image := vfs.NewMem()
			if _, err := vfs.Clone(*fs, image, "/", "/"); err == nil { // or a file went away meanwhile
				mu.Lock()
				images = append(images, image)
				mu.Unlock()
			}
		}
		return nil
	})
	c.awaitRows(n, 19)
	source.Store(new(n.fs.(*errorfs.FS).Unwrap()))
	if err := c.moveNow(n, "disk2"); err != nil {
		t.Fatal(err)
	}
	source.Store(nil)
	found := map[string]int{}
	for _, image := range images {
		n.stop()
		n.fs = image
		n.start()
		c.awaitRows(n, 19)
		dir := n.host.DirOf(n.host.Group(c.p).id)
		c.wantOnlyIn(n, dir)
		found[dir]++
	}
	if found["disk1"] < 3 || found["disk2"] < 2 {
		t.Fatalf("the images cover too few steps: %v", found)
	}
}
