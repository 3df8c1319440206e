package meta

import (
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
	parent := r.state.parentOf(p)
	for _, m := range parent.Members {
		if !m.Learner {
			confirmed := r.has(m.Node, keys.ReplicaID{Partition: p.ID, Member: m.Number})
			p.Members = append(p.Members, member{Member: m.Member, Generation: 1, Confirmed: confirmed})
		}
	}
	p.NextMember, p.Unborn = max(p.NextMember, parent.NextMember), true
	return true
}
