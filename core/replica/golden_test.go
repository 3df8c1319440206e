package replica

import (
	"encoding/hex"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
)

var goldenTrail = stream.Trail{
	Timelines: stream.NewTimelines(stream.Timeline{ID: 0x9f3c01aa52e7b410, From: 2}, stream.Timeline{ID: 0xff, From: 8124}), Index: 9000,
}

func TestGoldenPositionWithTrail(t *testing.T) {
	const golden = "0106" + "0000000000000005" + // version, flags, closed
		"00000001" + "00000002" + "0000000000002328" + "00000000" + // to
		"00000001" + "00000002" + "0000000000002327" + "00000000" + // from
		"0000000000000003" + "0000000000002328" + // refused, the trail's index
		"9f3c01aa52e7b4100000000000000002" + "00000000000000ff0000000000001fbc"
	want := advance{
		from: stream.Position{Generation: 1, Epoch: 2, Index: 8999}, to: stream.Position{Generation: 1, Epoch: 2, Index: 9000},
		closed: 5, refused: 3, trail: goldenTrail,
	}
	raw, _ := hex.DecodeString(golden)
	if got, err := parseAdvance(raw); err != nil || got != want {
		t.Errorf("read %+v: %v", got, err)
	}
	if got := hex.EncodeToString(appendAdvance(nil, want)); got != golden {
		t.Errorf("written as %s", got)
	}
}

func TestGoldenMetadataWithTimelines(t *testing.T) {
	const timelines = `"timelines":"9f3c01aa52e7b410@2,00000000000000ff@8124"`
	var h history
	err := json.Unmarshal([]byte(`{"term":4,"holes":null,`+timelines+`,"branch":9001}`), &h)
	if err != nil || !reflect.DeepEqual(h, history{Term: 4, Timelines: goldenTrail.Timelines, Branch: 9001}) {
		t.Errorf("history: %+v, %v", h, err)
	}
	var s stream.Seeding
	err = json.Unmarshal([]byte(`{"partitions":8,"trail":{`+timelines+`,"index":9000},"done":true}`), &s)
	if err != nil || !reflect.DeepEqual(s, stream.Seeding{Partitions: 8, Trail: goldenTrail, Done: true}) {
		t.Errorf("seed: %+v, %v", s, err)
	}
}
