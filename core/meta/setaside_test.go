package meta

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

func TestReplicaStaysSetAsideWithoutItsDirectory(t *testing.T) {
	c, p := withHistories(t, packed(1, 1), packed(1, 1))
	pt, a := c.leader().lead.parts, setAside{Member: 9, Node: 2, Code: errcode.Ahead}
	for _, absent := range [][]string{nil, {"/disk"}} {
		pt.nodes.last(2).hb.Copies = &salvage.Report{AbsentDirs: absent}
		if gone := pt.asideIsGone(p.ID, a); gone != (absent == nil) {
			t.Errorf("without %q, it is gone: %t", absent, gone)
		}
	}
	p = p.clone()
	for _, a.Discarded = range []bool{false, true} {
		p.Aside = []setAside{a}
		if _, wanted := pt.judgeLeftover(p, stoppedAt(9, 50, nil).ReplicaReport, leftover{}); wanted == a.Discarded {
			t.Errorf("%+v is kept: %t", a, wanted)
		}
	}
}
