package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
)

// splitStages are the stages of a split at which a node is crashed, as a node sees them.
var splitStages = [...]string{"created", "published", "proposed", "applied", "born", "released", "purging"}

// splitRun is a split in progress.
type splitRun struct {
	table   *Table
	from    int32
	crashAt string // a stage; "" once the crash has happened
}

// Split doubles the partitions of a table through the control plane, as the split job does, and
// crashes nodes at one of splitStages. t.Partitions follows the published count. done is called
// when all replicas have purged.
func (c *Cluster) Split(t *Table, done func()) {
	w := c.W
	run := &splitRun{table: t, from: t.Partitions, crashAt: splitStages[w.Rand.IntN(len(splitStages))]}
	c.splits = append(c.splits, run)
	w.Trace.Printf("split of table %s from %d partitions, with a crash at %q", t.Name, run.from, run.crashAt)
	var look func()
	look = func() {
		if !c.stepSplit(run) {
			w.After(w.Between(20*time.Millisecond, 200*time.Millisecond), look)
			return
		}
		c.splits = slices.DeleteFunc(c.splits, func(other *splitRun) bool { return other == run })
		c.Stats.Splits++
		w.Trace.Printf("table %s has %d partitions", t.Name, t.Partitions)
		done()
	}
	look()
}

// stepSplit asks the control plane's leader how far a split is, and begins it if need be.
func (c *Cluster) stepSplit(run *splitRun) (ended bool) {
	for _, n := range c.All() {
		if !n.Meta || !running(n) {
			continue
		}
		p := n.Process
		now, err := p.meta.SplitProgress(run.table.ID)
		if err != nil {
			continue
		}
		run.table.Partitions = max(run.table.Partitions, now.Table.PartitionCount) // a deposed leader may answer
		switch {
		case now.Table.Split != nil:
		case now.Table.PartitionCount > run.from:
			return true
		default:
			p.Do(func() { p.meta.BeginSplit(run.table.ID, metaapi.TableSplit{From: run.from}, func(error) {}) })
		}
	}
	return false
}

// watchSplits lets children be filled soon, and crashes nodes when this one reaches a stage.
func (p *Process) watchSplits() {
	for _, run := range p.c.splits {
		if !p.filling && p.atStage(run, "applied") {
			p.filling = true
			p.Later(p.c.W.Between(0, 50*time.Millisecond), func() { p.filling = false; p.wakeJobs() })
		}
		if run.crashAt == "" || p.c.calm || !p.atStage(run, run.crashAt) {
			continue
		}
		p.c.Stats.SplitCrashes[slices.Index(splitStages[:], run.crashAt)]++
		run.crashAt = ""
		w, victim := p.c.W, p.c.W.Rand.IntN(4)
		w.After(w.Between(0, 3*time.Millisecond), func() {
			var end func()
			switch victim {
			case 0:
				end, _ = crashAll(p.c)
			case 1:
				end, _ = crashMetaLeader(p.c)
			default:
				end, _ = crash(p.node)
			}
			if end != nil {
				w.After(w.Between(0, 5*time.Second), end)
			}
		})
	}
}

func (p *Process) atStage(run *splitRun, stage string) bool {
	for i := range run.from {
		parent := p.host.Group(keys.PartitionID{Table: run.table.ID, Index: i})
		child := p.host.Group(keys.PartitionID{Table: run.table.ID, Index: i + run.from})
		if parent != nil && child != nil && stageOf(run, parent, child) == stage {
			return true
		}
	}
	return false
}

func stageOf(run *splitRun, parent, child *replica.Group) string {
	owner := parent.Owner()
	switch {
	case run.table.Partitions == run.from:
		return "created"
	case owner.Count == run.from && parent.SplitCount() <= run.from:
		return "published"
	case owner.Count == run.from:
		return "proposed"
	case child.Unborn():
		return "applied"
	case !owner.Foreign:
		return ""
	case owner.PurgeFrom != nil:
		return "purging"
	case holdsChild(parent):
		return "born"
	}
	return "released"
}

// holdsChild is cheaper than Group.Status.
func holdsChild(g *replica.Group) (holds bool) {
	_ = g.ReadApplied(func(v replica.View) (err error) { // a replica that is closed holds nothing
		_, holds, err = v.Engine().Own("birth")
		return err
	})
	return holds
}

// purge does a small step of each replica's purge, so that crashes and snapshots interrupt it.
func (p *Process) purge() {
	p.host.Each(func(g *replica.Group) {
		rows := 8
		if g.Owner().PurgeFrom != nil {
			rows = 400
		}
		if _, _, err := g.Purge(rows); err != nil && !p.c.rotting {
			p.c.W.Fail(CheckInvariants, "purge of replica %s on node %d: %v", g.ID(), p.node.ID, err)
		}
	})
}

// serverFor is the replica that answers for a partition on this node: its parent, until that splits.
func (p *Process) serverFor(id keys.PartitionID) *replica.Group {
	g := p.host.Group(id)
	if g == nil || !g.Unborn() {
		return g
	}
	count := g.Newborn()
	if parent := p.host.Group(keys.PartitionID{Table: id.Table, Index: keys.ParentOf(id.Index, count)}); parent != nil && parent.SplitCount() < count {
		return parent
	}
	return g
}

// checkOwned is the check that a node makes after a read.
func checkOwned(g *replica.Group, row []byte, err error) error {
	if count := g.SplitCount(); err == nil && count != 0 && keys.PartitionOf(keys.RouteHash(row), count) != g.ID().Partition.Index {
		return replica.ErrMoved
	}
	return err
}

// purged says whether every replica of a table has purged, and fails if one still stores foreign rows.
func (c *Cluster) purged(t *Table) (why string, ok bool) {
	for _, id := range c.groupsOf(t) {
		for _, n := range c.All() {
			g := n.Group(id)
			if g == nil || g.SplitCount() == 0 {
				continue
			}
			if g.Owner().Foreign {
				return fmt.Sprintf("replica %s on node %d has not purged", g.ID(), n.ID), false
			}
			_ = g.ReadApplied(func(v replica.View) error { // a replica that is closed has nothing to show
				if rows, err := v.Engine().ScanForeign(g.Owner(), 1<<30, 1<<30); err != nil || len(rows.Keys) > 0 {
					c.W.Fail(CheckInvariants, "replica %s on node %d stores %d foreign rows after its purge: %v", g.ID(), n.ID, len(rows.Keys), err)
				}
				return nil
			})
		}
	}
	return "", true
}

// splitStatus is what the control plane says about a table's split, for failures.
func (c *Cluster) splitStatus(t *Table) string {
	for _, n := range c.All() {
		if n.Meta && running(n) {
			if now, err := n.Process.meta.SplitProgress(t.ID); err == nil {
				return fmt.Sprintf("%d partitions, split %+v, pending %v %s", now.Table.PartitionCount, now.Table.Split, now.Pending, now.Blocked)
			}
		}
	}
	return "the control plane has no leader"
}
