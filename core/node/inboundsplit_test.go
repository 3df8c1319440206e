package node

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
)

func TestDeliveriesCarryPartitionCounts(t *testing.T) {
	sent := []Delivery{{Split: 8}, {}, {Set: true, Partitions: 16}}
	data := appendDeliveries(nil, keys.PartitionID{Table: 2, Index: 1}, sent)
	_, got, err := parseDeliveries(data)
	if err != nil || len(got) != len(sent) {
		t.Fatalf("%d deliveries, %v", len(got), err)
	}
	for i, d := range got {
		if d.Split != sent[i].Split || d.Partitions != sent[i].Partitions || d.Set != sent[i].Set {
			t.Errorf("delivery %d: %+v, want %+v", i, d, sent[i])
		}
	}
	if _, _, err := parseDeliveries(data[:len(data)-1]); err == nil {
		t.Error("truncated counts are accepted")
	}
}
