package loads

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/replica"
)

// prepareLoad starts a cluster with one partition, and seals a load of 60 rows.
func prepareLoad(t *testing.T, replicas int) (*cluster, *load.Driver) {
	c := &cluster{t: t, partitions: 1, id: 1, archived: true}
	c.makers = map[string]load.Maker{"numbers": c.numbers}
	startCluster(c, replicas)
	return c, c.sealLoad("l1")
}

func (c *cluster) sealLoad(id string) *load.Driver {
	t := c.t
	d := &load.Driver{Nodes: c.control(), Load: id, Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond}
	_, err := d.Start(t.Context(), false, 1<<20)
	must(t, err)
	_, err = d.Make(t.Context(), "numbers", json.RawMessage("60"), func(int64, int64, string) {})
	must(t, err)
	must(t, d.Seal(t.Context()))
	return d
}

// order repeats a step at the leader until it is accepted, as the control plane does.
func (c *cluster) order(what string, step func(leader *replica.Group, confIndex uint64) error) {
	c.t.Helper()
	c.eventually(what, func() bool { g := c.leading(0); return g != nil && step(g, g.Status().ConfIndex) == nil })
}

// addLeader adds a node, and makes it a voter and then the leader. It cannot copy staged files yet.
func (c *cluster) addLeader() *machine {
	c.noCopies.Store(true)
	m := c.addMachine()
	member := replica.Member{Number: uint64(m.id), Node: m.id}
	must(c.t, m.host.Create(replica.Spec{ID: keys.ReplicaID{Partition: keys.PartitionID{Table: tableID}, Member: member.Number}, Table: c.descriptor()}))
	c.order("a learner", func(g *replica.Group, conf uint64) error { return g.AddLearner(member, conf) })
	c.order("a voter", func(g *replica.Group, conf uint64) error { return g.Promote(member.Number, conf) })
	c.order("a transfer", func(g *replica.Group, _ uint64) error { return g.TransferLeader(member.Number) })
	c.eventually("the new leader", func() bool { return c.leader(0) == m })
	return m
}

// (load.L2) A snapshot has no staged files, so the new replica copies them from the old one.
func TestOnlyReplicaMovesDuringTheIngest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := prepareLoad(t, 1)
		c.write(10, "during")
		old, next := c.machines[1], c.addLeader()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		ingested := make(chan error, 1)
		go func() { ingested <- d.Ingest(ctx, 0) }()

		slowUntil := time.Now().Add(5 * time.Second)
		c.order("the removal", func(g *replica.Group, conf uint64) error {
			c.noCopies.Store(time.Now().Before(slowUntil))
			return g.RemoveMember(1, conf)
		})
		c.eventually("one member", func() bool { return len(next.group(0).Status().Members) == 1 })
		must(t, old.host.Remove(old.group(0).ID()))
		c.noCopies.Store(false)

		must(t, <-ingested)
		if got := c.rows(); len(got) != 60 || got[string(rowKey(10))] != "during" {
			t.Errorf("%d rows, and the concurrent write is %q", len(got), got[string(rowKey(10))])
		}
	})
}

// A log archive that is behind needs the files of every load that it has yet to reach.
func TestOnlyReplicaMovesBeforeItsLoadsAreArchived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := prepareLoad(t, 1)
		must(t, d.Ingest(t.Context(), 0))
		must(t, c.sealLoad("l2").Ingest(t.Context(), 0))
		old, next := c.machines[1], c.addLeader()
		slowUntil := time.Now().Add(5 * time.Second)
		c.order("the removal", func(g *replica.Group, conf uint64) error {
			c.noCopies.Store(time.Now().Before(slowUntil))
			return g.RemoveMember(1, conf)
		})
		c.eventually("one member", func() bool { return len(next.group(0).Status().Members) == 1 })
		old.halt()

		for _, id := range []string{"l1", "l2"} {
			s, _ := next.group(0).Load(id)
			if !next.group(0).AwaitsFiles(id) || len(s.Files) == 0 {
				t.Fatalf("the archive does not wait for %+v", s)
			}
			for _, f := range s.Files {
				r, err := next.loads.OpenStaged(t.Context(), next.group(0).ID().Partition, id, f.XXH64)
				must(t, err)
				must(t, r.Close())
			}
		}
	})
}

// Nothing drives this load, so nothing builds its files again or cancels it.
func TestMoveDoesNotWaitForFilesThatNoMemberHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := prepareLoad(t, 1)
		old, leader := c.machines[1], c.addLeader().group(0)
		_, scratch, err := old.group(0).Scratch("l1")
		must(t, err)
		must(t, old.disk.RemoveAll(filepath.Dir(scratch)))
		c.noCopies.Store(false)
		c.order("the removal", func(g *replica.Group, conf uint64) error { return g.RemoveMember(1, conf) })
		s, _ := leader.ActiveLoad()
		if missing, err := leader.Missing(s.ID, s.Files); len(missing) == 0 {
			t.Fatalf("the leader has the files after all: %v", err)
		}
	})
}

// A repair must not wait for files that a lost member cannot give.
func TestLeaderWithoutFilesRemovesOnlySilentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := prepareLoad(t, 2)
		leader := c.addLeader().group(0)
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if err := leader.RemoveMember(1, leader.Status().ConfIndex); !errors.Is(err, load.ErrMissing) {
				t.Fatalf("the removal of a member that answers: %v", err)
			}
		}
		c.machines[1].halt()
		c.order("the removal", func(g *replica.Group, conf uint64) error { return g.RemoveMember(1, conf) })
	})
}
