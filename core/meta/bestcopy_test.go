package meta

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Every group of up to four voters, whose logs had one of three lengths, and each of which has since met
// one of six fates.
func TestPlanKeepsTheBestCopy(t *testing.T) {
	const running, damaged, logDamaged, rolledBack, heldButWhole, gone, fates, lengths = 0, 1, 2, 3, 4, 5, 6, 3
	proofs := 0
	for voters, cases := 1, fates*lengths; voters <= 4; voters, cases = voters+1, cases*fates*lengths {
		for n := range cases {
			p, copies, had, longest := &partition{}, []replicaCopy(nil), []uint64(nil), uint64(0)
			for i, rest := 0, n; i < voters; i, rest = i+1, rest/fates/lengths {
				c := replicaCopy{member: true, ReplicaReport: &metaapi.ReplicaReport{Member: uint64(i + 1), Applied: 1, LastTerm: 1, LastIndex: uint64(2 + rest%lengths)}}
				p.Members, had = append(p.Members, member{Member: metaapi.Member{Number: c.Member}}), append(had, c.LastIndex)
				switch fate := rest / lengths % fates; fate {
				case running:
				case gone:
					continue
				case damaged, logDamaged:
					c.Quarantined, c.Condition = "damaged", salvage.Condition{Code: errcode.Damaged, LogUnsure: fate == logDamaged}
				case rolledBack, heldButWhole:
					c.Quarantined, c.Condition.Code, c.lost = "held", errcode.Held, true
				}
				if fate := rest / lengths % fates; fate == rolledBack || fate == logDamaged {
					c.LastIndex = 1
				}
				copies, longest = append(copies, c), max(longest, c.LastIndex)
			}
			slices.Sort(had)
			switch plan, committed := planRecovery(p, copies, true), had[(voters-1)/2]; {
			case plan.lossless && plan.best.LastIndex >= committed:
				proofs++
			case plan.lossless:
				t.Fatalf("case %d of %d voters: member %d lacks entry %d", n, voters, plan.best.Member, committed)
			case len(copies) > 0 && (plan.best.LastIndex != longest || !plan.best.usable() && len(plan.sources) != len(copies)):
				t.Fatalf("case %d of %d voters: the plan keeps member %d and %d sources", n, voters, plan.best.Member, len(plan.sources))
			}
		}
	}
	if proofs == 0 {
		t.Error("no plan is lossless")
	}
}

func TestLossIsUnknownIfMostLogsAreCutShort(t *testing.T) {
	for cut, want := range []bool{false, false, true, true} {
		p, copies := &partition{}, []replicaCopy(nil)
		for i := range 3 {
			c := replicaCopy{member: true, lost: i < cut, ReplicaReport: &metaapi.ReplicaReport{Member: uint64(i + 1), LastTerm: 1, LastIndex: 9}}
			p.Members, copies = append(p.Members, member{Member: metaapi.Member{Number: c.Member}}), append(copies, c)
		}
		if got := planRecovery(p, copies, true).logsDamaged(p); got != want {
			t.Errorf("with %d logs cut short: %t", cut, got)
		}
	}
}

func TestGoldenPartitionWithLosses(t *testing.T) {
	const row = `{"id":{"Table":1,"Index":0},"members":null,"next_member":5,"epoch":2,"recover":4,"lossless":true,"sources":[{"node":1,"member":1,"epoch":1}],` +
		`"abandoned":[{"member":2,"kept":{"index":9,"term":3}}],"merged":4,"merged_from":[1],"merged_to":{"index":9,"term":3},` +
		`"aside":[{"member":2,"node":2,"code":"ahead","discarded":true}],` +
		`"holes":{"member":4,"partitions":2,"ranges":[{"from":"AAFh","to":"//8="}],"merges":[[{"node":1,"member":1}]]}}`
	var p partition
	err := json.Unmarshal([]byte(row), &p)
	if again, _ := json.Marshal(&p); err != nil || string(again) != row {
		t.Errorf("%v\n%s", err, again)
	}
}
