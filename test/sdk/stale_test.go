package sdk

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// checkBound overwrites the rows while the near node is cut off. Stale reads must return the new
// value after five seconds.
func (c *nearFollower) checkBound(table *client.Table) {
	c.write("new")
	written := time.Now()
	if value, err := table.Get(c.t.Context(), hashKeys[0], nil); string(value) != "new" {
		c.t.Errorf("a default read returned %q, %v", value, err)
	}
	testenv.Await(c.t, "the bound", func() bool {
		c.read(table, "old", "new")
		return time.Since(written) >= 5*time.Second
	})
	c.read(table, "new")
}

func TestStaleReadsLeaveAFollowerThatIsCutOff(t *testing.T) {
	c := startNearFollower(t)
	table := c.create(3)
	c.awaitNear(table, "old")
	c.raft.Set(tcpproxy.PassNothing)
	c.checkBound(table)
}

// The near node hears of the split from the control plane long before its replicas apply the split.
func TestStaleReadsAcrossASplit(t *testing.T) {
	c := startNearFollower(t)
	table, id := c.create(3), c.info("t").ID
	c.awaitNear(table, "old")
	readByBothCounts := func(value string) {
		c.read(table, value)
		for i, key := range hashKeys {
			c.askNear(id, int32(i%2), key)
			c.askNear(id, int32(i), key)
		}
	}
	done := c.startJob(admin.SplitKind, admin.SplitSpec{Table: "t", Partitions: 4})
	testenv.Await(t, "an empty child", func() bool { return c.askNear(id, 2, hashKeys[2]) != wire.ErrObjectNotFound })
	c.raft.Set(tcpproxy.PassNothing)
	testenv.Await(t, "the new count", func() bool { readByBothCounts("old"); return c.info("t").Partitions == 4 })
	c.checkBound(table)
	readByBothCounts("new")

	c.raft.Set(tcpproxy.PassAll)
	testenv.Await(t, "the purge", func() bool { readByBothCounts("new"); return done() })
	c.awaitNear(table, "new")
	if code := c.askNear(id, 0, hashKeys[2]); code != wire.ErrParentPartitionMisused {
		t.Errorf("the parent answers a purged row with %s", code)
	}
}

func TestStaleReadsOfATableThatRefusesReads(t *testing.T) {
	for name, test := range map[string]struct {
		refuse func(context.Context, *nearFollower) error
		code   wire.ErrorCode
		want   error
	}{
		"denied": {func(ctx context.Context, c *nearFollower) error {
			return c.direct.SetTableEnvs(ctx, "t", map[string]string{"replica.deny_client_request": "reconfig*read"})
		}, wire.ErrInvalidState, client.ErrUnavailable},
		"fenced": {func(ctx context.Context, c *nearFollower) error {
			_, err := c.admin.ApplyLinks(ctx, admin.LinkSet{
				Remotes: []admin.Remote{{Name: "west", ID: 9, Meta: []string{c.near}}}, // a data port grants no lease
				Links:   []admin.LinkPart{{Name: "t", Table: "t", Remote: "west", Stream: &admin.LinkStream{Name: "k"}, RoleMS: 1}},
			})
			return err
		}, wire.ErrOperationDisabled, client.ErrDisabled},
		"dropped": {func(ctx context.Context, c *nearFollower) error {
			return c.direct.DropTable(ctx, "t", client.DropOptions{})
		}, wire.ErrObjectNotFound, client.ErrTableNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			c := startNearFollower(t)
			table, id := c.create(3), c.info("t").ID
			c.awaitNear(table, "old")
			testenv.Must(t, test.refuse(t.Context(), c))
			c.awaitAnswer(id, test.code)
			testenv.Await(t, "the leader's refusal", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := table.Stale().Get(ctx, hashKeys[0], nil)
				if err == client.ErrNotFound || err == nil && c.servedNear.Load() {
					t.Fatalf("a stale read returned %v", err)
				}
				return errors.Is(err, test.want)
			})
		})
	}
}

func TestStaleReadsAvoidAnEmptyReplica(t *testing.T) {
	c := startNearFollower(t)
	testenv.Eventually(t, "keep the table off the near node", func(ctx context.Context) error {
		return admin.DrainRoute.At(3).Do(ctx, c.admin, admin.Drain{Draining: true})
	})
	table, id := c.create(2), c.info("t").ID
	c.raft.Set(tcpproxy.PassNothing)
	testenv.Must(t, admin.DrainRoute.At(3).Do(t.Context(), c.admin, admin.Drain{}))
	testenv.Must(t, admin.SetReplicasRoute.At("t").Do(t.Context(), c.admin, admin.SetReplicas{Replicas: 3}))
	c.awaitAnswer(id, wire.ErrInvalidState)
	c.checkBound(table)
	if code := c.askNear(id, 0, hashKeys[0]); code == wire.ErrOK {
		t.Error("the replica was filled although it is cut off")
	}
	c.raft.Set(tcpproxy.PassAll)
	c.awaitAnswer(id, wire.ErrOK)
}

// The near node is cut off, so the restore opens the table while that node's replicas are empty.
func TestStaleReadsDuringARestore(t *testing.T) {
	c := startNearFollower(t)
	c.create(3)
	folder := "file://" + t.TempDir()
	testenv.Await(t, "the backup", c.startJob("backup", map[string]any{"to": folder, "tables": []string{"t"}}))
	c.raft.Set(tcpproxy.PassNothing)
	done := c.startJob(restore.Kind, restore.Spec{From: folder, Source: "t", Table: "restored"})
	var table *client.Table
	testenv.Eventually(t, "open the table", func(ctx context.Context) (err error) {
		table, err = c.reader.Table(ctx, "restored")
		return err
	})
	id, opened := c.info("restored").ID, time.Now()
	testenv.Await(t, "several surveys", func() bool {
		c.read(table, "old")
		c.askNear(id, 0, hashKeys[0])
		return time.Since(opened) >= 5*time.Second
	})
	c.raft.Set(tcpproxy.PassAll)
	testenv.Await(t, "the restore", func() bool { c.read(table, "old"); return done() })
	c.awaitNear(table, "old")
}
