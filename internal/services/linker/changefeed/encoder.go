package changefeed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// encoder converts the records of one table partition to Kafka messages. It is not safe for
// concurrent use.
type encoder struct {
	codec    *Codec
	interval hlc.Timestamp // between resolved timestamps; 0 = none
	names    []byte        // the constant fields of "source"
	now      func() time.Time

	resolved   hlc.Timestamp // the newest one that was emitted
	entry      mutation.Entry
	tail       []byte // what all values of the current record end with
	key, value []byte
}

type emitFunc = func(key, value []byte) error

func newEncoder(c *links.FeedConfig, codec *Codec) *encoder {
	names, _ := json.Marshal(codec.names) // strings cannot fail
	return &encoder{
		codec: codec, interval: hlc.Timestamp(c.ResolvedMS * 1000), names: names[:len(names)-1], now: time.Now,
	}
}

// encode implements kafka.KeyedOptions.Encode.
func (e *encoder) encode(r *stream.Record, emit emitFunc) error {
	switch r.Kind {
	case stream.KindEntry, stream.KindSnapshot, stream.KindLoaded:
	case stream.KindSplit:
		return nil
	default:
		return fmt.Errorf("record %s has kind %d, which a change feed cannot publish", r.Position, r.Kind)
	}
	if err := mutation.Decode(r.Body, &e.entry); err != nil {
		return fmt.Errorf("record %s: %w", r.Position, err)
	}
	e.tail = e.appendTail(e.tail[:0], r)
	for _, b := range e.entry.Batches {
		for i := range b.Mutations {
			if err := e.change(&b.Mutations[i], r.Kind == stream.KindSnapshot, emit); err != nil {
				return err
			}
		}
	}
	return e.resolve(r, emit)
}

// change emits the messages of one row.
func (e *encoder) change(m *mutation.Mutation, snapshot bool, emit emitFunc) error {
	if m.Op == mutation.OpSweep && m.Timetag.Deleted() { // a tombstone is collected; its delete was published
		return nil
	}
	hashKey, sortKey, err := keys.Split(m.Key)
	if err != nil {
		return fmt.Errorf("row %x: %w", m.Key, err)
	}
	var fields []byte
	e.key, fields = e.codec.appendKey(e.key[:0], hashKey, sortKey)
	v := append(e.value[:0], e.codec.valuePrefix...)
	switch put := m.Op == mutation.OpPut; {
	case e.codec.flat && put:
		v = e.codec.appendRow(v, fields, m)
	case e.codec.flat:
		return emit(e.key, nil)
	case put && snapshot:
		v = append(e.codec.appendRow(append(v, `{"before":null,"after":`...), fields, m), `},"op":"r"`...)
	case put:
		v = append(e.codec.appendRow(append(v, `{"before":null,"after":`...), fields, m), `},"op":"c"`...)
	default:
		v = append(append(append(v, `{"before":{`...), fields...), `,"value":null,"expire_at":null},"after":null,"op":"d"`...)
	}
	e.value = append(v, e.tail...)
	if err := emit(e.key, e.value); err != nil || m.Op == mutation.OpPut {
		return err
	}
	return emit(e.key, nil)
}

func (e *encoder) appendTail(dst []byte, r *stream.Record) []byte {
	if e.codec.flat {
		return fmt.Appendf(dst, `,"ts_us":%d,"generation":%d}%s`, uint64(e.entry.HLC), r.Generation, e.codec.suffix)
	}
	return fmt.Appendf(dst, `,"source":%s,"ts_ms":%d,"ts_us":%d,"snapshot":"%t","partition":%d,"generation":%d},"ts_ms":%d}`,
		e.names, e.entry.HLC/1000, uint64(e.entry.HLC), r.Kind == stream.KindSnapshot, r.Partition, r.Generation, e.now().UnixMilli())
}

// resolvedKey begins the key of a resolved timestamp.
const resolvedKey = `{"resolved_partition":`

// isResolved implements kafka.KeyedOptions.Resolves.
func isResolved(key []byte) bool { return bytes.HasPrefix(key, []byte(resolvedKey)) }

// resolve emits the resolved timestamp that a record carries, once per interval.
func (e *encoder) resolve(r *stream.Record, emit emitFunc) error {
	at := e.entry.Closed
	if e.interval == 0 || at/e.interval <= e.resolved/e.interval {
		return nil
	}
	e.key = fmt.Appendf(e.key[:0], resolvedKey+"%d}", r.Partition)
	e.value = fmt.Appendf(e.value[:0], `{"resolved":{"ts_us":%d,"partition":%d,"partitions":%d,"generation":%d}}`,
		uint64(at), r.Partition, r.Partitions, r.Generation)
	e.resolved = at
	return emit(e.key, e.value)
}

// locate implements kafka.KeyedOptions.Locate for a partition of the topic.
func locate(resolved []byte, partition int, end int64) []byte {
	return fmt.Appendf(bytes.TrimSuffix(resolved, []byte("}}")), `,"topic_partition":%d,"end_offset":%d}}`, partition, end)
}
