package link

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

func TestFailoverNamesLossesThatItCannotCount(t *testing.T) {
	for want, v := range map[string]FailoverView{
		"hash_key_prefixes":   {Filtered: true},
		"failed over before":  {Repeated: true},
		"is not ingested":     {Partitions: []handover.Origin{{Loading: true}}},
		"has a gap":           {Kafka: &handover.KafkaBacklog{Partitions: []export.Backlog{{Gap: true}}}},
		"NO CONSISTENT POINT": {DryRun: true, Point: time.Unix(1, 0), Kafka: &handover.KafkaBacklog{Loads: 1}},
	} {
		for _, said := range []string{v.Table().Note, v.question()} {
			if !strings.Contains(said, want) {
				t.Errorf("want %q in: %s", want, said)
			}
		}
	}
	if said := (FailoverView{Kafka: new(handover.KafkaBacklog)}).otherLosses(true); said != nil {
		t.Error(said)
	}
}

func TestForcedSwitchoverNamesTheRowsThatStay(t *testing.T) {
	for _, v := range []SwitchView{{DryRun: true}, {Report: handover.Report{Gap: time.Second}}, {}} {
		v.Filtered = true
		if said := fmt.Sprint(v.Table().Rows); !strings.Contains(said, "MISSING") || strings.Contains(said, "No write") {
			t.Error(said)
		}
	}
}

func TestFailoverResultQualifiesItsCount(t *testing.T) {
	counted := &handover.KafkaBacklog{Rows: 1, Partitions: []export.Backlog{{Rows: 1}}}
	for want, v := range map[string]FailoverView{
		"(rolled back). They are LOST":        {Kafka: &handover.KafkaBacklog{Unknown: "rolled back"}},
		"after the consistent point are LOST": {Kafka: counted, Point: time.Unix(1, 0)},
		"MISSING until you restore them":      {Kafka: &handover.KafkaBacklog{Unknown: "no broker", SavedBy: "j"}},
		"not applied. They are LOST":          {Kafka: counted},
	} {
		if said := v.Table().Note; !strings.Contains(said, want) {
			t.Errorf("want %q in: %s", want, said)
		}
	}
}
