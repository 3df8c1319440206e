package replica

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine/space/spacetest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// emptyCluster is a cluster whose nodes do not run yet, so that their disks and options can be chosen.
func emptyCluster(t *testing.T, size int, prepare func(*node)) *cluster {
	c := &cluster{t: t, p: keys.PartitionID{Table: 1}, net: &network{hosts: map[keys.NodeID]*nodeRun{}, cut: map[[2]keys.NodeID]bool{}}}
	for i := range size {
		n := &node{t: t, id: keys.NodeID(i + 1), fs: vfs.NewMem(), net: c.net}
		prepare(n)
		n.start()
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.stop != nil {
				n.stop()
			}
		}
	})
	return c
}

// TestFullLogQueueIsWaitedFor: a queue that is full costs time, and nothing else.
func TestFullLogQueueIsWaitedFor(t *testing.T) {
	var hold atomic.Pointer[chan struct{}]
	c := emptyCluster(t, 3, func(n *node) {
		n.logs = func(o *logstore.Options) {
			o.QueueBytes = 1 // room for one write
			o.OnBatch = func(logstore.BatchInfo) {
				if ch := hold.Load(); ch != nil {
					<-*ch
				}
			}
		}
	})
	var groups []*Group
	for i := range int32(6) {
		c.p.Index = i
		c.create(3)
		groups = append(groups, c.leader())
	}
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { hold.Store(nil); close(gate) })
	defer open()
	hold.Store(&gate)
	var wg sync.WaitGroup
	for i := range 120 {
		wg.Go(func() {
			if r := put(groups[i%len(groups)], key(i), "v"); r.Err != nil {
				t.Errorf("write %d: %v", i, r.Err)
			}
		})
	}
	testenv.Await(t, "a full queue", func() bool {
		busy := uint64(0)
		for _, n := range c.nodes {
			busy += n.log.Stats().Busy
		}
		return busy > 0
	})
	open()
	wg.Wait()
	for _, n := range c.nodes {
		for _, g := range n.host.all() {
			if err := g.Failure(); err != nil {
				t.Errorf("node %d: %v", n.id, err)
			}
		}
	}
}

// TestUnreadableLogQuarantinesItsReplica, by the name of the error, while others go on.
func TestUnreadableLogQuarantinesItsReplica(t *testing.T) {
	var broken atomic.Bool
	c := emptyCluster(t, 1, func(n *node) {
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if broken.Load() && op == errorfs.OpFileReadAt && strings.HasPrefix(path, "log/") && strings.HasSuffix(path, ".sst") {
				return errorfs.ErrInjected
			}
			return nil
		}))
		n.logs = func(o *logstore.Options) { o.EntryCacheBytes, o.BlockCacheBytes, o.MemTableBytes = -1, 1, 64<<10 }
		n.opts = func(o *HostOptions) { o.MemTableBytes = 32 << 20 }
	})
	c.create(1)
	other := c.p
	c.p.Index = 1
	c.create(1)
	g := c.leader()                                                                        // of the second partition: it stays whole
	if err := errors.Join(put(g, key(1), "kept").Err, g.eng.current.Flush()); err != nil { // flushed: nothing of its log has to be read again
		t.Fatal(err)
	}
	c.p = other
	n := c.nodes[0]
	big := strings.Repeat("x", 4000)
	var wg sync.WaitGroup
	for i := range 500 {
		wg.Go(func() {
			if r := put(c.leader(), key(i), big); r.Err != nil {
				t.Errorf("write %d: %v", i, r.Err)
			}
		})
	}
	wg.Wait()
	n.stop() // the engine has not flushed: at the next start the log is applied again
	n.opts = func(o *HostOptions) {
		o.MemTableBytes = 32 << 20
		broken.Store(true) // after the log store has read everything
	}
	n.start()
	testenv.Await(t, "the replica to be quarantined", func() bool { return n.host.Group(c.p).Failure() != nil })
	err := n.host.Group(c.p).Failure()
	if !errors.Is(err, errorfs.ErrInjected) || strings.Contains(err.Error(), "goroutine") {
		t.Errorf("quarantined because of: %v", err)
	}
	c.p.Index = 1
	if v, err := get(c.leader(), key(1)); v != "kept" || err != nil {
		t.Errorf("the other replica has %q, %v", v, err)
	}
}

// TestDamagedLogQuarantinesItsReplica: what a read finds in the log is told within a second.
func TestDamagedLogQuarantinesItsReplica(t *testing.T) {
	c := emptyCluster(t, 1, func(n *node) {
		n.logs = func(o *logstore.Options) { o.EntryCacheBytes, o.BlockCacheBytes, o.MemTableBytes = -1, 1, 64<<10 }
	})
	c.create(1)
	big := strings.Repeat("x", 4000)
	for i := range 100 {
		if r := put(c.leader(), key(i), big); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	n := c.nodes[0]
	g := n.host.Group(c.p)
	flipTables(t, n.fs, "log")
	deadline := time.Now().Add(patience)
	for g.log.Check() == nil {
		if time.Now().After(deadline) {
			t.Fatal("the damage is not found by reading everything")
		}
		first, _ := g.log.FirstIndex()
		_, _ = g.log.Entries(first, first+50, 1<<30)
	}
	testenv.Await(t, "the replica to be quarantined", func() bool { return errors.Is(g.Failure(), logstore.ErrCorrupt) })
	if st := g.Status(); st.Quarantined == "" || st.Serving {
		t.Errorf("reported as %+v", st)
	}
}

// flipTables damages a byte every so often of all tables in a directory, where they stand.
func flipTables(t *testing.T, fs vfs.FS, dir string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		path := fs.PathJoin(dir, name)
		f, err := fs.OpenReadWrite(path)
		if err != nil {
			t.Fatal(err)
		}
		info, err := f.Stat()
		for off := int64(50); err == nil && off < info.Size()-1000; off += 5_000 {
			var b [1]byte
			if _, err = f.ReadAt(b[:], off); err == nil {
				_, err = f.WriteAt([]byte{b[0] ^ 0x40}, off)
			}
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFullDisk fills the leader's disk. Writes under way wait, new ones are refused, reads go on, the leadership can be handed over, and the
// replica catches up by itself when there is room. What was acknowledged is there.
func TestFullDisk(t *testing.T) {
	disks := map[keys.NodeID]*spacetest.FS{}
	c := emptyCluster(t, 3, func(n *node) {
		disks[n.id] = spacetest.New(n.fs, 1<<40)
		n.fs = disks[n.id]
		n.logs = func(o *logstore.Options) { o.MemTableBytes = 64 << 10 }
		n.opts = func(o *HostOptions) { o.MemTableBytes = 64 << 10 }
	})
	c.create(3)
	g := c.leader()
	full := c.nodeOf(g)
	if r := put(g, key(1000), "before"); r.Err != nil {
		t.Fatal(r.Err)
	}
	disks[full.id].SetRoom(10_000)
	var acked sync.Map
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			switch r := put(g, key(i), strings.Repeat("v", 1000)); {
			case r.Err == nil:
				acked.Store(i, true)
			case errors.Is(r.Err, ErrBusy): // it came while the leadership was being handed over
			case !errors.Is(r.Err, ErrUnknownOutcome) && !errors.Is(r.Err, ErrDiskFull) && !errors.Is(r.Err, ErrAborted):
				var not *NotLeaderError
				if !errors.As(r.Err, &not) {
					t.Errorf("write %d: %v", i, r.Err)
				}
			}
		})
	}
	testenv.Await(t, "the log store to have no room", full.log.Starved)
	if v, err := get(g, key(1000)); v != "before" || err != nil {
		t.Fatalf("a read on a full disk got %q, %v", v, err)
	}
	full.host.SetDiskFull(true)
	if r := put(g, key(1), "refused"); !errors.Is(r.Err, ErrDiskFull) {
		t.Fatalf("a write on a full disk got %v", r.Err)
	}
	if _, err := g.beginReceive(0); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("a snapshot for a full disk got %v", err)
	}
	heir := g.id.Member%3 + 1
	if err := g.TransferLeader(heir); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "another leader", func() bool { l := c.leader(); return l != g })
	for i := range 50 {
		if r := put(c.leader(), key(100+i), strings.Repeat("w", 1000)); r.Err != nil {
			t.Fatalf("write %d to the next leader: %v", i, r.Err)
		}
	}
	wg.Wait()
	disks[full.id].SetRoom(1 << 40)
	full.host.SetDiskFull(false)
	want := c.leader().Status().Applied
	testenv.Await(t, "the full replica to catch up", func() bool { return g.Status().Applied >= want && !full.log.Starved() })
	for _, n := range c.nodes {
		if err := errors.Join(n.host.Group(c.p).Failure(), n.log.Err()); err != nil {
			t.Errorf("node %d: %v", n.id, err)
		}
	}
	full.stop()
	full.start()
	if err := full.host.Group(c.p).Failure(); err != nil {
		t.Errorf("after a restart: %v", err)
	}
	acked.Range(func(i, _ any) bool {
		if v, err := get(c.leader(), key(i.(int))); len(v) != 1000 || err != nil {
			t.Errorf("acknowledged write %d: %d bytes, %v", i, len(v), err)
		}
		return true
	})
}

// TestEndOnAFullDisk: what waits for room holds up neither the removal of a replica, which may be what makes room, nor the end of the node.
func TestEndOnAFullDisk(t *testing.T) {
	for what, end := range map[string]func(*node, *Group) error{
		"removal": func(n *node, g *Group) error { return n.host.Remove(g.id) },
		"stop":    func(n *node, _ *Group) error { n.stop(); return nil },
	} {
		t.Run(what, func(t *testing.T) {
			var disk *spacetest.FS
			c := emptyCluster(t, 1, func(n *node) {
				logs := n.fs
				n.logs = func(o *logstore.Options) { o.FS = logs } // has room
				disk = spacetest.New(n.fs, 1<<40)
				n.fs = disk
				n.opts = func(o *HostOptions) { o.MemTableBytes = 64 << 10 }
				n.stopped = true // an engine may say that there was no room
			})
			c.create(1)
			g := c.leader()
			disk.SetRoom(0)
			var writes sync.WaitGroup
			defer writes.Wait()
			for i := range 100 {
				writes.Go(func() { put(g, key(i), strings.Repeat("v", 10_000)) })
			}
			testenv.Await(t, "writes to wait for room", func() bool { return g.eng.current.Starved() && g.log.Bytes() > 900_000 })
			ended := make(chan error, 1)
			go func() { ended <- end(c.nodes[0], g) }()
			select {
			case err := <-ended:
				if err != nil {
					t.Error(err)
				}
			case <-time.After(20 * time.Second):
				t.Error("it waits for room")
				disk.SetRoom(1 << 40)
				<-ended
			}
			if err := g.Failure(); err != nil {
				t.Errorf("the replica is quarantined: %v", err)
			}
		})
	}
}

// failingFS lets the syncs of files below a directory fail once armed.
type failingFS struct {
	vfs.FS
	dir   string
	armed *atomic.Bool
}

type failingFile struct {
	vfs.File
	fails func() bool
}

func (f failingFS) wrap(name string, file vfs.File, err error) (vfs.File, error) {
	if err != nil || !strings.Contains(name, f.dir) {
		return file, err
	}
	return failingFile{file, f.armed.Load}, nil
}

func (f failingFS) Create(name string) (vfs.File, error) {
	file, err := f.FS.Create(name)
	return f.wrap(name, file, err)
}

func (f failingFS) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(oldname, newname)
	return f.wrap(newname, file, err)
}

func (f failingFile) Sync() error {
	if f.fails() {
		return errorfs.ErrInjected
	}
	return f.File.Sync()
}

func (f failingFile) SyncData() error { return f.Sync() }

func (f failingFile) SyncTo(int64) (bool, error) { return true, f.Sync() }

func failingSyncs(n *node, dir string, armed *atomic.Bool) {
	n.fs = failingFS{FS: n.fs, dir: dir, armed: armed}
}

// TestFailedSyncOfAReplica costs that replica. The others of the node go on, and so does its group.
func TestFailedSyncOfAReplica(t *testing.T) {
	var armed atomic.Bool
	c := emptyCluster(t, 3, func(n *node) {
		if n.id == 1 {
			failingSyncs(n, "replicas/1.0.", &armed)
		}
	})
	c.create(3)
	first := c.leader()
	c.p.Index = 1
	c.create(3)
	c.p.Index = 0
	if r := put(first, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	n := c.nodes[0]
	g := n.host.Group(c.p)
	testenv.Await(t, "the write on node 1", func() bool { return g.Status().Applied >= first.Status().Applied })
	armed.Store(true)
	if err := g.eng.current.Flush(); !errors.Is(err, errorfs.ErrInjected) {
		t.Fatalf("the flush got %v", err)
	}
	testenv.Await(t, "the replica to be quarantined", func() bool { return errors.Is(g.Failure(), errorfs.ErrInjected) })
	if st := g.Status(); st.Quarantined == "" || st.Serving {
		t.Errorf("reported as %+v", st)
	}
	testenv.Await(t, "another leader", func() bool { return c.leader() != g })
	if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
		t.Errorf("the group has %q, %v", v, err)
	}
	c.p.Index = 1
	if err := errors.Join(n.host.Group(c.p).Failure(), n.log.Err(), put(c.leader(), key(1), "w").Err); err != nil {
		t.Error(err)
	}
	armed.Store(false)
}

// TestFailedSyncOfTheLog stops the store and with it all replicas of the node, typed; the process goes on, and so do the groups elsewhere.
func TestFailedSyncOfTheLog(t *testing.T) {
	var armed atomic.Bool
	fatal := make(chan error, 2)
	c := emptyCluster(t, 3, func(n *node) {
		if n.id == 1 {
			failingSyncs(n, "log/", &armed)
			n.logs = func(o *logstore.Options) { o.OnFatal = func(err error) { fatal <- err } }
		}
	})
	for i := range int32(2) {
		c.p.Index = i
		c.create(3)
		if r := put(c.leader(), key(1), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	n := c.nodes[0]
	armed.Store(true)
	for i := range int32(2) {
		c.p.Index = i
		testenv.Await(t, "the replica on node 1 to stop", func() bool {
			put(c.leader(), key(2), "w") // what becomes of it is not known while the leader stops
			return errors.Is(n.host.Group(c.p).Failure(), errorfs.ErrInjected)
		})
		if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
			t.Errorf("partition %d has %q, %v", i, v, err)
		}
	}
	if err := <-fatal; !errors.Is(err, errorfs.ErrInjected) || len(fatal) != 0 {
		t.Errorf("OnFatal got %v, and %d more", err, len(fatal))
	}
	armed.Store(false)
	n.stopped = true
}
