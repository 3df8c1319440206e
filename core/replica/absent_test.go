package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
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
			testenv.Must(t, n.host.retireLost())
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
