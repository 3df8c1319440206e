package kafka

import (
	"bytes"
	"encoding/hex"
	"testing"
	"time"

	"github.com/segmentio/kafka-go/protocol"

	"github.com/pegasuskv/pegasus/core/stream"
)

// The header is an ordinary one: the library writes the same bytes, and a mirror may add others.
func TestTimelinesHeader(t *testing.T) {
	now := time.UnixMilli(1700000000123)
	timelines := stream.NewTimelines(stream.Timeline{ID: 7, From: 2}, stream.Timeline{ID: 8, From: 300})
	golden, _ := hex.DecodeString("00000000000000070000000000000002" + "0000000000000008000000000000012c")
	ours := protocol.Header{Key: "timelines", Value: golden}
	batch := func(headers ...protocol.Header) []byte {
		var out bytes.Buffer
		records := protocol.NewRecordReader(protocol.Record{Time: now, Value: protocol.NewBytes([]byte("v")), Headers: headers})
		if _, err := (&protocol.RecordSet{Version: 2, Records: records}).WriteTo(&out); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	got, err := encode([]message{{value: []byte("v"), header: new(timelineHeaders).of(timelines)}}, 0, now)
	if err != nil || !bytes.Equal(got, batch(ours)) {
		t.Errorf("%v\n%x, want\n%x", err, got, batch(ours))
	}
	mirror := protocol.Header{Key: "from", Value: []byte("a mirror")}
	for want, data := range map[stream.Timelines][]byte{timelines: batch(mirror, ours, mirror), {}: batch(mirror)} {
		var read []byte
		err := eachRecord(data[sizeBytes:], func(r fetchedRecord) bool { read = r.timelines; return true })
		if err != nil || !bytes.Equal(read, want.Bytes()) {
			t.Errorf("read %x, want %s: %v", read, want, err)
		}
	}
}
