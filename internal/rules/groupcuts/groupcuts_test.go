package groupcuts

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func cuts(ids string, partitions int32) (list []metaapi.LinkCut) {
	for _, id := range ids {
		list = append(list, metaapi.LinkCut{ID: string(id), Micros: uint64(id), Counts: true, Partitions: partitions})
	}
	return list
}

func TestCutAfterASplitWaitsForTheChild(t *testing.T) {
	split := [][]metaapi.LinkCut{append(cuts("a", 1), cuts("cde", 2)...), nil}
	tables := []Table{{Partitions: split}, {Partitions: [][]metaapi.LinkCut{cuts("bcde", 1)}}}
	if next, earliest := Next(tables), Earliest(tables); next != nil || earliest.ID != "c" {
		t.Errorf("without the child: %v, and cuts are skipped up to %q", next, earliest.ID)
	}
	split[1] = cuts("cd", 2)
	if next := Next(tables); len(next) != 2 || next[0].ID != "d" || len(next[0].Places) != 2 || len(next[1].Places) != 1 {
		t.Errorf("with the child: %v", next)
	}
}
