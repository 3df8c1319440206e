package replica

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A replica whose pointer is wrong or lost does not run, and what it points to is kept: it may be the only copy.
func TestDamagedPointerCostsNoData(t *testing.T) {
	testenv.Slow(t)
	for _, damage := range []struct {
		name string
		do   func(t *testing.T, fs vfs.FS, dir, engine string)
	}{
		{"it names a directory that is not there", func(t *testing.T, fs vfs.FS, dir, _ string) {
			writeFile(t, fs, filepath.Join(dir, currentName), "db-77\n")
		}},
		{"it is garbled", func(t *testing.T, fs vfs.FS, dir, _ string) {
			writeFile(t, fs, filepath.Join(dir, currentName), "dc-1\n")
		}},
		{"it is empty", func(t *testing.T, fs vfs.FS, dir, _ string) { writeFile(t, fs, filepath.Join(dir, currentName), "") }},
		{"it is lost", func(t *testing.T, fs vfs.FS, dir, _ string) { remove(t, fs, filepath.Join(dir, currentName)) }},
		{"the engine's own is lost", func(t *testing.T, fs vfs.FS, dir, engine string) {
			names, err := fs.List(filepath.Join(dir, engine))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range names {
				if name == currentName || filepath.Ext(name) != ".sst" {
					remove(t, fs, filepath.Join(dir, engine, name))
				}
			}
		}},
	} {
		t.Run(damage.name, func(t *testing.T) {
			c := newCluster(t, 1)
			c.create(1)
			g := c.leader()
			if r := put(g, key(1), "v"); r.Err != nil {
				t.Fatal(r.Err)
			}
			if err := g.eng.current.Flush(); err != nil {
				t.Fatal(err)
			}
			n, id := c.nodes[0], keys.ReplicaID{Partition: c.p, Member: 1}
			n.stop()
			dir := n.host.dirs.replicaDir(id)
			engine, err := n.host.disk.readCurrent(dir)
			if err != nil {
				t.Fatal(err)
			}
			before := n.fs
			damaged := vfs.NewMem()
			for _, top := range []string{"log", "replicas"} {
				if _, err := vfs.Clone(before, damaged, top, top); err != nil {
					t.Fatal(err)
				}
			}
			damage.do(t, damaged, dir, engine)
			files := tables(t, damaged, filepath.Join(dir, engine))

			n.fs = damaged
			n.start()
			if _, failed := n.host.Failed()[id]; !failed || n.host.Group(c.p) != nil {
				t.Errorf("quarantined: %v, running: %v", failed, n.host.Group(c.p) != nil)
			}
			n.stop()
			if kept := tables(t, damaged, filepath.Join(dir, engine)); !slices.Equal(kept, files) || len(files) == 0 {
				t.Errorf("of the tables %v are left: %v", files, kept)
			}

			n.fs = before // mended by an operator
			n.start()
			if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
				t.Errorf("read after the mending: %q, %v", v, err)
			}
		})
	}
}

// A removal that failed can leave a member of a group behind that this node has another one of. One of them runs, and not by chance.
func TestOneMemberOfAGroupRuns(t *testing.T) {
	testenv.Slow(t)
	for range 5 { // they are opened side by side
		c := newCluster(t, 1)
		c.create(1)
		if r := put(c.leader(), key(1), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
		n, id := c.nodes[0], keys.ReplicaID{Partition: c.p, Member: 1}
		n.stop()
		for _, member := range []uint64{2, 3} { // no member of that number is in the configuration
			other := n.host.dirs.replicaDir(keys.ReplicaID{Partition: c.p, Member: member})
			if _, err := vfs.Clone(n.fs, n.fs, n.host.dirs.replicaDir(id), other); err != nil {
				t.Fatal(err)
			}
		}
		n.start()
		if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
			t.Errorf("read: %q, %v", v, err)
		}
		if failed := n.host.Failed(); len(failed) != 2 || failed[id] != "" {
			t.Errorf("quarantined: %v", failed)
		}
	}
}

// A replica without its log has forgotten entries and votes.
func TestReplicaWithoutItsLogDoesNotRun(t *testing.T) {
	c := newCluster(t, 1)
	c.create(1)
	g := c.leader()
	if r := put(g, key(1), "v"); r.Err != nil {
		t.Fatal(r.Err)
	}
	if err := g.eng.current.Flush(); err != nil {
		t.Fatal(err)
	}
	n, id := c.nodes[0], keys.ReplicaID{Partition: c.p, Member: 1}
	n.stop()
	if err := n.fs.RemoveAll("log"); err != nil {
		t.Fatal(err)
	}
	n.start()
	if why := n.host.Failed()[id]; !strings.Contains(why, "there is no log") || n.host.Group(c.p) != nil {
		t.Errorf("quarantined: %q, running: %v", why, n.host.Group(c.p) != nil)
	}
}

// What the operating system denies says nothing about a replica: a host that takes it for damage has all of its replicas thrown away.
func TestReplicasAreNotBlamedForTheSystem(t *testing.T) {
	testenv.Slow(t)
	for _, code := range []syscall.Errno{syscall.EMFILE, syscall.EACCES, syscall.ENOSPC} {
		c := newCluster(t, 1)
		c.create(1)
		if r := put(c.leader(), key(1), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
		n := c.nodes[0]
		n.stop()
		denied := errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if (op == errorfs.OpOpen || op == errorfs.OpCreate) && strings.Contains(path, "db-") { // what Pebble opens
				return &fs.PathError{Op: "open", Path: path, Err: code}
			}
			return nil
		}))
		shared := engine.NewShared(engine.SharedOptions{CacheBytes: 8 << 20})
		log, err := logstore.Open("log", logstore.Options{FS: n.fs})
		if err != nil {
			t.Fatal(err)
		}
		host, err := OpenHost(HostOptions{Dir: "replicas", Node: n.id, Shared: shared, Log: log, FS: denied, Transport: wire{net: n.net, from: n.id}})
		if !errors.Is(err, code) || !strings.Contains(err.Error(), "replica 1.0/1") {
			t.Errorf("%v: OpenHost says %v", code, err)
		}
		if host != nil {
			t.Errorf("%v: quarantined %v", code, host.Failed())
			err = host.Close()
			if err != nil {
				t.Error(err)
			}
		}
		if err := errors.Join(log.Close(), shared.Close()); err != nil {
			t.Error(err)
		}
		n.start()
		if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
			t.Errorf("read afterwards: %q, %v", v, err)
		}
	}
}

func writeFile(t *testing.T, fs vfs.FS, name, content string) {
	t.Helper()
	f, err := fs.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte(content)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func remove(t *testing.T, fs vfs.FS, name string) {
	t.Helper()
	if err := fs.Remove(name); err != nil {
		t.Fatal(err)
	}
}

// tables lists the table files of a directory, none if it is not there.
func tables(t *testing.T, fs vfs.FS, dir string) (list []string) {
	names, err := fs.List(dir)
	if err != nil {
		return nil
	}
	for _, name := range names {
		if filepath.Ext(name) == ".sst" {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// Two replicas that start from old disks elect a leader without the third one's committed entries.
func TestReplicaWithAnotherHistoryIsQuarantined(t *testing.T) {
	t.Run("by entries", func(t *testing.T) { testAnotherHistory(t, false) })
	t.Run("by a snapshot", func(t *testing.T) { testAnotherHistory(t, true) })
}

func testAnotherHistory(t *testing.T, snapshot bool) {
	c := newCluster(t, 3)
	for _, n := range c.nodes {
		n.stop()
		n.opts = func(o *HostOptions) {
			if o.Timelines = func() bool { return snapshot }; snapshot {
				o.TruncateEntries, o.LogKeepBytes = 1, 1
			}
		}
		n.start()
	}
	c.create(3)
	write := func(value string) {
		for i := range 5 {
			testenv.Await(t, "a write", func() bool { return put(c.leader(), key(i), value).Err == nil })
		}
	}
	caughtUp := func() bool {
		last := c.leader().Status().LastIndex
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.host.Group(c.p).applied.Load() < last })
	}
	write("first")
	testenv.Await(t, "all to apply", caughtUp)
	old := []vfs.FS{vfs.NewMem(), vfs.NewMem()}
	for i, n := range c.nodes[1:] {
		n.stop()
		for _, top := range []string{"log", "replicas"} {
			if _, err := vfs.Clone(n.fs, old[i], top, top); err != nil {
				t.Fatal(err)
			}
		}
		n.start()
	}
	write("lost")
	testenv.Await(t, "all to apply", caughtUp)
	term, lost := c.leader().Status().Term, c.leader().Status().LastIndex
	for _, n := range c.nodes {
		n.stop()
	}
	for restarts := uint64(0); restarts == 0 || c.leader().Status().Term <= term; restarts++ { // else the third one might lead
		for i, n := range c.nodes[1:] {
			if n.stop != nil {
				n.stop()
			}
			n.fs = old[i]
			n.start()
		}
	}
	write("other")
	testenv.Await(t, "the log to be truncated", func() bool {
		write("other")
		flush(t, c.leader())
		c.leader().maintain()
		return !snapshot || c.leader().Status().FirstIndex > lost+1
	})
	c.nodes[0].start()
	g := c.nodes[0].host.Group(c.p)
	testenv.Await(t, "the quarantine", func() bool { return errors.Is(g.Failure(), errDiverged) })
}
