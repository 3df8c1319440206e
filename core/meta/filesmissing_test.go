package meta

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

func TestSourceWithoutFilesIsNamedAndKeptAsUnmerged(t *testing.T) {
	m, checked := newSplitModel(t, 3), false
	m.leader().decide(func(tx *tx) outcome {
		pt, p := tx.l.parts, tx.state().partitions[keys.PartitionID{Table: 1}].clone()
		copies := pt.copiesOf(p)
		for i, c := range copies {
			c.Quarantined, c.Condition.Code, c.Applied, c.LastIndex, c.SizeBytes = "damaged", errcode.Damaged, 0, 9, uint64(i)
		}
		if plan := pt.recovery(tx.state().tables[1], p); !slices.Equal(plan.FilesMissing, []uint32{uint32(copies[0].node)}) {
			t.Errorf("plan %+v", plan)
		}
		p.Sources = p.sourcesOf(pt.planRecovery(p))
		tx.noteSalvaged(p, &metaapi.ReplicaReport{Member: p.NextMember, Condition: salvage.Condition{Holes: salvage.Ranges{{}}}})
		for i, want := range []errcode.Code{errcode.Ahead, errcode.Salvaged} {
			if order, kept := pt.judgeLeftover(p, copies[i].ReplicaReport, leftover{}); !kept || order.Aside != want {
				t.Errorf("copy %d: kept %v as %q, want %q", i, kept, order.Aside, want)
			}
		}
		return done
	}, func(out outcome) { checked = out.ok() })
	if m.step(time.Second); !checked {
		t.Fatal("the checks did not run")
	}
}
