package meta

import (
	"cmp"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// splits restores the split of a table from any sign of it: a descriptor, a child or a parent. The
// descriptor that most nodes have may be older than those.
func (r *rebuilder) splits() {
	for _, hb := range r.hbs {
		for i := range hb.Tables {
			if t, told := r.state.tables[hb.Tables[i].ID], &hb.Tables[i]; t != nil {
				resumeSplit(t, told.PartitionCount)
			}
		}
		for i := range hb.Replicas {
			rep := &hb.Replicas[i]
			if t := r.state.tables[rep.Partition.Table]; t != nil {
				resumeSplit(t, rep.Split.Count)
				if rep.Split.Unborn && rep.Partition.Index >= t.PartitionCount {
					resumeSplit(t, 2*t.PartitionCount)
				}
			}
		}
	}
	for _, hb := range r.hbs {
		for i := range hb.Tables {
			if t, told := r.state.tables[hb.Tables[i].ID], hb.Tables[i].Split; t != nil && t.Split != nil && told != nil && told.From == t.Split.From {
				t.Split.Lineage = max(t.Split.Lineage, told.Lineage)
			}
		}
	}
}

// orphans finds the replicas that must not shape a row: those of an earlier split than another replica of
// their partition, and those that are set aside and beyond their table's count.
func (r *rebuilder) orphans() func(*metaapi.ReplicaReport) bool {
	newest := map[keys.PartitionID]uint64{}
	for _, hb := range r.hbs {
		for i := range hb.Replicas {
			if rep := &hb.Replicas[i]; !rep.Condition.Code.SetsAside() {
				newest[rep.Partition] = max(newest[rep.Partition], lineageOf(rep.Member))
			}
		}
	}
	return func(rep *metaapi.ReplicaReport) bool {
		if lineage, ok := newest[rep.Partition]; ok {
			return lineageOf(rep.Member) != lineage
		}
		t := r.state.tables[rep.Partition.Table]
		return t != nil && rep.Partition.Index >= t.SettledCount()
	}
}

func resumeSplit(t *metaapi.Table, count int32) {
	if count > t.PartitionCount {
		t.OriginalPartitionCount, t.PartitionCount = t.OriginalCount(), count
		t.Split = &metaapi.TableSplit{From: count / 2, Phase: metaapi.SplitDividing, ScanRefusalSeconds: admin.DefaultScanRefusalSeconds}
	}
}

// unbornChild gives a child that has no configuration on any node the members of its parent.
func (r *rebuilder) unbornChild(p *partition) bool {
	t := r.state.tables[p.ID.Table]
	if !t.Dividing() || p.ID.Index < t.Split.From {
		return false
	}
	parent, lineage := r.state.parentOf(p), cmp.Or(lineageOf(p.NextMember), t.Split.Lineage)
	for _, m := range parent.Members {
		if !m.Learner {
			m.Number = inLineage(lineage, m.Number)
			confirmed := r.has(m.Node, keys.ReplicaID{Partition: p.ID, Member: m.Number})
			p.Members = append(p.Members, member{Member: m.Member, Generation: 1, Confirmed: confirmed})
		}
	}
	p.NextMember, p.Unborn = max(p.NextMember, inLineage(lineage, parent.NextMember)), true
	return true
}
