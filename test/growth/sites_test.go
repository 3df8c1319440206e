package growth

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// bytesBetweenSites sums the metric over all nodes.
func (c *cluster) bytesBetweenSites(kind string) (sum float64) {
	series := regexp.MustCompile(`pegasus_cross_site_sent_bytes_total{kind="` + kind + `".* (.+)`)
	for _, n := range c.Nodes {
		text, err := harness.Get(c.TB.Context(), "http://"+n.Data+"/metrics")
		must(c.TB, err)
		for _, match := range series.FindAllStringSubmatch(string(text), -1) {
			bytes, err := strconv.ParseFloat(match[1], 64)
			must(c.TB, err)
			sum += bytes
		}
	}
	return sum
}

// arrange moves partition 0 of table t to three nodes, the first of which leads.
func (c *cluster) arrange(nodes ...uint32) {
	eventually(c.TB, "move the partition", func(ctx context.Context) error {
		list, err := admin.PartitionsView.With("table", "t").Call(ctx, c.Admin, nil)
		if err != nil {
			return err
		}
		p, missing, op := list.Partitions[0], slices.Clone(nodes), admin.Operate{}
		for _, r := range p.Replicas {
			missing = slices.DeleteFunc(missing, func(node uint32) bool { return node == r.Node })
			if !slices.Contains(nodes, r.Node) {
				op.Remove = r.Node
			} else if r.Node == nodes[0] && r.Role != "leader" {
				op.Lead = r.Node
			}
		}
		switch {
		case p.Operator != "":
			return fmt.Errorf("waiting for %s", p.Operator)
		case len(missing) > 0:
			op.Add, op.Lead = missing[0], 0
		case op == admin.Operate{}:
			return nil
		}
		return fmt.Errorf("requested %+v: %v", op, admin.OperateRoute.At(fmt.Sprintf("%d.0", p.TableID)).Do(ctx, c.Admin, op))
	})
}

func TestReplicaIsCopiedWithinItsSite(t *testing.T) {
	testenv.Slow(t)
	c := startCluster(t, 5, "")
	c.Kill()
	for i, n := range c.Nodes {
		n.Label = "site=" + []string{"a", "b", "c", "c", "d"}[i]
		must(t, c.Configure(n))
		must(t, n.Start())
	}
	for _, n := range c.Nodes {
		eventually(t, "restart with a site", n.AwaitReady)
	}
	table := c.CreateTable("t", 2)
	must(t, admin.SetLevelRoute.Do(t.Context(), c.Admin, admin.SetLevel{Level: "steady"})) // no balancing
	c.arrange(1, 2, 3)
	const size = 512 << 10
	key, value := harness.KeysOf("h", 0, 2, 1)[0], make([]byte, size)
	rand.Read(value)
	eventually(t, "write a row", func(ctx context.Context) error { return table.Set(ctx, key, nil, value) })
	c.arrange(1, 2, 4)
	if raft, copied := c.bytesBetweenSites("raft"), c.bytesBetweenSites("snapshot"); raft < size || copied >= size {
		t.Errorf("after a move within a site: %.0f bytes of raft messages, and %.0f of snapshots", raft, copied)
	}
	c.arrange(1, 2, 5)
	if copied := c.bytesBetweenSites("snapshot"); copied < size {
		t.Errorf("after a move to another site: %.0f bytes of snapshots", copied)
	}
}
