package replica

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// twoDisks is a node with two data directories beside the home directory, and six partitions that it holds alone.
func twoDisks(t *testing.T) (c *cluster, n *node) {
	t.Helper()
	c = emptyCluster(t, 1, func(n *node) {
		n.opts = func(o *HostOptions) {
			o.Dirs = []string{"disk1", "disk2"}
			o.Reserved = func(p keys.PartitionID) bool { return p.Index == 100 }
		}
	})
	for i := range int32(6) {
		c.p.Index = i
		c.create(1)
		if r := put(c.leader(), key(1), "v"); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	c.p.Index = 100
	c.create(1)
	return c, c.nodes[0]
}

// in lists the partitions whose replicas are in a directory.
func in(t *testing.T, fs vfs.FS, dir string) (indexes []int32) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		return nil
	}
	for _, name := range names {
		if id, err := parseReplicaDir(name); err == nil {
			indexes = append(indexes, id.Partition.Index)
		}
	}
	return indexes
}

// TestReplicasSpreadOverDataDirectories evenly, but for those that stay at home; after a restart they are found again.
func TestReplicasSpreadOverDataDirectories(t *testing.T) {
	c, n := twoDisks(t)
	for round := range 2 {
		if a, b, home := in(t, n.fs, "disk1"), in(t, n.fs, "disk2"), in(t, n.fs, "replicas"); len(a) != 3 || len(b) != 3 || len(home) != 1 || home[0] != 100 {
			t.Fatalf("round %d: %v, %v and at home %v", round, a, b, home)
		}
		for i := range int32(6) {
			c.p.Index = i
			if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
				t.Fatalf("round %d, partition %d: %q %v", round, i, v, err)
			}
		}
		if round == 0 {
			n.stop()
			n.start()
		}
	}
}

// TestLostDataDirectory costs its own replicas and no others. Those that were given up return with it, but only to be read.
func TestLostDataDirectory(t *testing.T) {
	c, n := twoDisks(t)
	lost, kept := in(t, n.fs, "disk2"), in(t, n.fs, "disk1")
	n.stop()
	old := vfs.NewMem()
	if _, err := vfs.Clone(n.fs, old, "disk2", "disk2"); err != nil {
		t.Fatal(err)
	}
	emptied := func() {
		if err := n.fs.RemoveAll("disk2"); err != nil {
			t.Fatal(err)
		}
		if err := n.fs.MkdirAll("disk2", 0o755); err != nil {
			t.Fatal(err)
		}
	}
	emptied()
	n.start()
	failed := n.host.Failed()
	if len(failed) != len(lost) {
		t.Fatalf("lost are %v, failed %v", lost, failed)
	}
	for _, i := range kept {
		c.p.Index = i
		if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
			t.Fatalf("partition %d: %q %v", i, v, err)
		}
	}
	for id, why := range failed {
		if !strings.Contains(why, "disk2") {
			t.Errorf("%s failed because of %q", id, why)
		}
		if err := n.host.Remove(id); err != nil { // the control plane orders it, and a new member
			t.Fatal(err)
		}
		c.p = id.Partition
		err := n.host.Create(Spec{ID: keys.ReplicaID{Partition: c.p, Member: 9}, Initial: []Member{{Number: 9, Node: 1}}, Table: []byte("{}"), Campaign: true})
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := in(t, n.fs, "disk1"); len(got) != 6 || len(in(t, n.fs, "disk2")) != 0 {
		t.Fatalf("in the directory that is left are %v", got)
	}
	n.stop()

	for _, step := range []struct {
		what string
		do   func()
		used bool
	}{
		{"the old disk comes back", func() {
			if _, err := vfs.Clone(old, n.fs, "disk2", "disk2"); err != nil {
				t.Fatal(err)
			}
		}, true},
		{"it is restarted with the old disk", func() {}, true},
		{"it is empty again", emptied, false},
		{"it is said to be another one", func() {
			f, err := n.fs.Create(filepath.Join("disk2", replacedName))
			if err != nil {
				t.Fatal(err)
			}
			_ = f.Close()
		}, true},
		{"it is restarted", func() {}, true},
	} {
		step.do()
		n.start()
		if used := len(n.host.Dirs()) == 3; used != step.used || used && len(n.host.Failed()) != 0 {
			t.Errorf("%s: in use are %v, failed %v", step.what, n.host.Dirs(), n.host.Failed())
		}
		for id := range failed {
			if kept := slices.Contains(n.host.opts.Log.Replicas(), id); kept != (!step.used || len(in(t, n.fs, "disk2")) > 0) {
				t.Errorf("%s: the log of %s is kept: %t", step.what, id, kept)
			}
			a, err := n.host.Readable(&salvage.Query{Replica: id, Rows: &salvage.Range{From: keys.Own(ownTable), To: keys.Own(ownTable + "\x00")}})
			if read := err == nil && len(a.Page.Rows) > 0; read != (len(in(t, n.fs, "disk2")) > 0) {
				t.Errorf("%s: replica %s is readable: %v, %v", step.what, id, read, err)
			}
		}
		for i := range int32(6) { // never one that has forgotten its votes
			g := n.host.Group(keys.PartitionID{Table: 1, Index: i})
			if g == nil || (g.id.Member == 9) != slices.Contains(lost, i) {
				t.Errorf("%s: partition %d is %v", step.what, i, g)
			}
		}
		n.stop()
	}
}

func TestDisksInOtherPlaces(t *testing.T) {
	c, n := twoDisks(t)
	for _, step := range []struct {
		what    string
		renames []string
		dirs    int
	}{
		{"swapped", []string{"disk1", "x", "disk2", "disk1", "x", "disk2"}, 3},
		{"one in the place of the other", []string{"disk1", "x", "disk2", "disk1"}, 2},
		{"put right after a removal", []string{"x", "disk2"}, 3},
	} {
		n.stop()
		for pair := range slices.Chunk(step.renames, 2) {
			if _, err := vfs.Clone(n.fs, n.fs, pair[0], pair[1]); errors.Join(err, n.fs.RemoveAll(pair[0])) != nil {
				t.Fatalf("cannot move %v: %v", pair, err)
			}
		}
		n.start()
		if len(n.host.Dirs()) != step.dirs {
			t.Fatalf("%s: in use are %v", step.what, n.host.Dirs())
		}
		if err := n.host.Remove(keys.ReplicaID{Partition: c.p, Member: 1}); err != nil {
			t.Fatal(err)
		}
	}
	for c.p.Index = range int32(6) {
		if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
			t.Fatalf("partition %s: %q %v", c.p, v, err)
		}
	}
	n.stop()
	if _, err := vfs.Clone(n.fs, n.fs, "disk2", "disk1"); err != nil {
		t.Fatal(err)
	}
	if n.start(); !slices.Equal(n.host.Dirs(), []string{"replicas", "disk2"}) {
		t.Errorf("with one disk in two places, in use are %v", n.host.Dirs())
	}
}

// TestFailedCreationCostsNoReplica that is in the same directory, also when others are removed later. Where the directory is to blame, new replicas
// are made in another one until the node is restarted.
func TestFailedCreationCostsNoReplica(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []struct {
		code    syscall.Errno
		avoided bool
	}{{syscall.EIO, true}, {syscall.EROFS, true}, {syscall.EMFILE, false}, {syscall.ENOSPC, false}} {
		c, n := twoDisks(t)
		n.stop()
		var broken atomic.Bool
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op, path string) error {
			if broken.Load() && op == errorfs.OpMkdirAll && strings.HasPrefix(path, "disk1") {
				return x.code
			}
			return nil
		}))
		n.start()
		spec := Spec{ID: keys.ReplicaID{Partition: keys.PartitionID{Table: 1, Index: 6}, Member: 1}, Initial: []Member{{Number: 1, Node: 1}}, Table: []byte("{}")}
		broken.Store(true)
		if err := n.host.Create(spec); !errors.Is(err, x.code) {
			t.Fatalf("%v: a replica is made with %v", x.code, err)
		}
		broken.Store(false)
		if err := n.host.Create(spec); err != nil {
			t.Fatal(err)
		}
		if avoided := slices.Contains(in(t, n.fs, "disk2"), 6); avoided != x.avoided {
			t.Errorf("%v: the next replica is made in another directory: %v", x.code, avoided)
		}
		if err := n.host.Remove(spec.ID); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n.start()
		if len(n.host.Dirs()) != 3 || len(n.host.Failed()) != 0 {
			t.Fatalf("%v: after a restart in use are %v, failed %v", x.code, n.host.Dirs(), n.host.Failed())
		}
		for i := range int32(6) {
			c.p.Index = i
			if v, err := get(c.leader(), key(1)); v != "v" || err != nil {
				t.Errorf("%v: partition %d: %q %v", x.code, i, v, err)
			}
		}
	}
}

// TestDataDirectoryOfAnotherNode is not touched.
func TestDataDirectoryOfAnotherNode(t *testing.T) {
	c, n := twoDisks(t)
	n.stop()
	if err := n.fs.RemoveAll("data_dirs.json"); err != nil { // as a node that was made anew
		t.Fatal(err)
	}
	before := in(t, n.fs, "disk1")
	n.start()
	if dirs := n.host.Dirs(); len(dirs) != 1 || n.host.HasPlace() {
		t.Errorf("in use are %v, there is a place for new replicas: %v", dirs, n.host.HasPlace())
	}
	c.p.Index = 50
	err := n.host.Create(Spec{ID: keys.ReplicaID{Partition: c.p, Member: 1}, Initial: []Member{{Number: 1, Node: 1}}, Table: []byte("{}")})
	if err == nil || len(in(t, n.fs, "disk1")) != len(before) {
		t.Errorf("a replica was made: %v", err)
	}
}

// The rows are only in the log, and every node may have the same mistake in its configuration.
func TestUnlistedDirectoryKeepsItsLogs(t *testing.T) {
	for _, mistake := range [][]string{nil, {"disk1"}, {"disk1", "typo"}} {
		c, n := twoDisks(t)
		right, absent := n.opts, in(t, n.fs, "disk2")
		n.stop()
		n.opts = func(o *HostOptions) { right(o); o.Dirs = mistake }
		if n.start(); len(n.host.Failed()) < len(absent) {
			t.Fatalf("with %q, the logs of %v are gone: %v", mistake, absent, n.host.Failed())
		}
		n.stop()
		n.opts = right
		n.start()
		for _, c.p.Index = range absent {
			c.expect(c.leader(), 1, "v")
		}
	}
}
