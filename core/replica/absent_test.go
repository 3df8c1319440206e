package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (n *node) restartIn(dirs ...string) {
	n.stop()
	n.opts = func(o *HostOptions) { withTimelines(o); o.Dirs = dirs }
	n.start()
}

func (c *cluster) alone(member uint64) Spec {
	return Spec{ID: keys.ReplicaID{Partition: c.p, Member: member}, Initial: []Member{{Number: member, Node: 1}}, Table: []byte("{}"), Campaign: true}
}

// onOldDisk is a node that has member 5 of a partition in the directory "old".
func onOldDisk(t *testing.T) (*cluster, *node, keys.ReplicaID) {
	c := emptyCluster(t, 1, func(*node) {})
	n := c.nodes[0]
	n.restartIn("old")
	testenv.Must(t, n.host.Create(c.alone(5)))
	c.write()
	return c, n, c.alone(5).ID
}

func touch(t *testing.T, fs vfs.FS, path string) {
	f, err := fs.Create(path)
	testenv.Must(t, err)
	testenv.Must(t, f.Close())
}

func TestAbsentReplicaKeepsItsLogUntilItsDirectoryIsGivenUp(t *testing.T) {
	_, n, id := onOldDisk(t)
	n.restartIn("new")
	testenv.Must(t, errors.Join(n.host.Remove(id), n.fs.RemoveAll("old"), n.fs.MkdirAll("old", 0o700)))
	if got := n.host.AbsentDirs(); !slices.Equal(got, []string{"old"}) {
		t.Errorf("absent are %q", got)
	}
	touch(t, n.fs, "old/"+replacedName)
	if n.restartIn("new"); len(n.host.AbsentDirs())+len(n.host.opts.Log.Replicas()) > 0 {
		t.Errorf("absent are %q, with the logs %v", n.host.AbsentDirs(), n.host.opts.Log.Replicas())
	}
}

func TestAbsentReplicaKeepsItsNumber(t *testing.T) {
	c, n, id := onOldDisk(t)
	n.restartIn("new")
	testenv.Must(t, n.host.Remove(id))
	if err := n.host.Create(c.alone(id.Member)); !errors.Is(err, ErrExists) || n.host.Failed()[id] == "" {
		t.Errorf("%v, failed are %v", err, n.host.Failed())
	}
}

func TestAbsentReplicaYieldsToASuccessorWithALowerNumber(t *testing.T) {
	for how, leave := range map[string]func(*Host, keys.ReplicaID) error{
		"removed": (*Host).Remove,
		"set aside": func(h *Host, id keys.ReplicaID) error {
			return h.Retire(salvage.Retire{Replica: id, Aside: errcode.Ahead})
		},
	} {
		c, n, id := onOldDisk(t)
		n.restartIn("new")
		testenv.Must(t, errors.Join(leave(n.host, id), n.host.Create(c.alone(4))))
		for _, back := range []string{"old", "new"} {
			n.restartIn("old", "new")
			if list := n.host.Stopped(); len(list) != 1 || list[0].ID != id || !list[0].Condition.Retired {
				t.Errorf("%s, and %s is back: %d are stopped, failed are %v", how, back, len(list), n.host.Failed())
			}
			n.restartIn("old")
			testenv.Must(t, n.host.dirs.retireLost())
		}
	}
}

func TestDamagedRegistryWithoutDataDirectories(t *testing.T) {
	_, n, id := onOldDisk(t)
	touch(t, n.fs, registryName)
	n.restartIn()
	if err := n.host.Remove(id); err != nil || !slices.Contains(n.host.opts.Log.Replicas(), id) {
		t.Errorf("%v, with the logs %v", err, n.host.opts.Log.Replicas())
	}
}

func TestDirectoryWithoutItsMarkerGetsNoReplicas(t *testing.T) {
	c := emptyCluster(t, 1, func(n *node) {
		n.opts = func(o *HostOptions) { o.Dirs, o.Damage = []string{"a", "b"}, damagelog.New(time.Now) }
	})
	n, first := c.nodes[0], c.p
	h := n.host
	testenv.Must(t, h.Create(c.alone(1)))
	c.p.Index++
	second := c.alone(1)
	testenv.Must(t, h.Create(second))
	c.p.Index++
	for name, try := range map[string]func() error{
		"create":  func() error { return h.Create(c.alone(1)) },
		"split":   func() error { return h.Create(Spec{ID: c.alone(1).ID, Table: []byte("{}"), Parent: &first}) },
		"receive": func() error { _, err := h.Group(first).beginReceive(1); return err },
		"move": func() error {
			return h.move(t.Context(), moveOrder{id: second.ID, dir: "a"}, func() bool { return true })
		},
	} {
		for _, wrong := range []bool{false, true} {
			testenv.Must(t, n.fs.Rename("a/"+markerName, "kept"))
			if wrong {
				touch(t, n.fs, "a/"+markerName)
			}
			if err := try(); err == nil || len(in(t, n.fs, "a")) != 1 || h.TakesReplicas("a") || h.opts.Damage.Report().Unrepaired == "" {
				t.Fatalf("%s, wrong marker %t: %v, %+v", name, wrong, err, h.opts.Damage.Report())
			}
			testenv.Must(t, errors.Join(n.fs.Rename("kept", "a/"+markerName), h.dirs.checkMarker("a")))
			if !h.TakesReplicas("a") || h.opts.Damage.Report().Unrepaired != "" {
				t.Fatalf("%s: the directory stays unused with its marker", name)
			}
		}
	}
}

func TestUnmountedReplicaKeepsItsLog(t *testing.T) {
	_, n, id := onOldDisk(t)
	testenv.Must(t, n.fs.Remove("old/"+markerName))
	if err := n.host.Remove(id); err == nil || !slices.Contains(n.host.opts.Log.Replicas(), id) {
		t.Errorf("%v, with the logs %v", err, n.host.opts.Log.Replicas())
	}
}
