package node

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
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

func TestDeliveriesCarryTimelines(t *testing.T) {
	timelines := stream.NewTimelines(stream.Timeline{ID: 7, From: 2}, stream.Timeline{ID: 8, From: 300})
	sent := []Delivery{{Timelines: timelines}, {}, {Split: 8, Timelines: timelines.Newest(1)}}
	data := appendDeliveries(nil, keys.PartitionID{Table: 2, Index: 1}, sent)
	_, got, err := parseDeliveries(data)
	if err != nil || len(got) != len(sent) {
		t.Fatalf("%d deliveries, %v", len(got), err)
	}
	for i, d := range got {
		if d.Split != sent[i].Split || d.Timelines != sent[i].Timelines {
			t.Errorf("delivery %d: %+v, want %+v", i, d, sent[i])
		}
	}
	for end := range data {
		if _, _, err := parseDeliveries(data[:end]); err == nil {
			t.Errorf("%d of %d bytes are accepted", end, len(data))
		}
	}
}
