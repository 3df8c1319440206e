package kafka

import (
	"encoding/binary"
	"fmt"

	"github.com/pegasuskv/pegasus/core/stream"
)

// timelinesHeader names the Kafka header with a stream record's timelines. Readers of earlier
// releases ignore headers, so it needs no agreement between the clusters.
const timelinesHeader = "timelines"

// timelineHeaders encodes that header. Consecutive records mostly share one.
type timelineHeaders struct {
	last    stream.Timelines
	encoded []byte
}

// of returns the header for a record's timelines, nil if it has none.
func (h *timelineHeaders) of(t stream.Timelines) []byte {
	if t.IsZero() {
		return nil
	}
	if t != h.last {
		h.last, h.encoded = t, encodeHeader(timelinesHeader, t.Bytes())
	}
	return h.encoded
}

// encodeHeader returns a message's header, nil if it has no value.
func encodeHeader(name string, value []byte) []byte {
	if value == nil {
		return nil
	}
	key := []byte(name)
	return append(appendLength(append(appendLength(nil, key), key...), value), value...)
}

// findHeader returns the value of a header, nil if the encoded headers of a record have no such one.
func findHeader(headers []byte, name string) (value []byte, ok bool) {
	count, n := binary.Varint(headers)
	if n <= 0 {
		return nil, false
	}
	for headers = headers[n:]; count > 0; count-- {
		var key []byte
		if key, headers, ok = cutBytes(headers); ok {
			value, headers, ok = cutBytes(headers)
		}
		if !ok || string(key) == name {
			return value, ok
		}
	}
	return nil, true
}

func decodeTimelines(value []byte) (stream.Timelines, error) {
	t, err := stream.DecodeTimelines(value)
	if err != nil {
		return t, fmt.Errorf("%w: header %s: %w", stream.ErrCorrupt, timelinesHeader, err)
	}
	return t, nil
}
