package changefeed

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// encoder converts the records of one table partition to Kafka messages. It appends JSON by hand,
// because it runs for every row on the partition's leader. It is not safe for concurrent use.
type encoder struct {
	text     bool
	interval hlc.Timestamp // between resolved timestamps; 0 = none
	names    []byte        // the constant fields of "source"
	now      func() time.Time

	resolved   hlc.Timestamp // the newest one that was emitted
	entry      mutation.Entry
	tail       []byte // what all events of the current record end with
	key, value []byte
}

type emitFunc = func(key, value []byte) error

func newEncoder(c *links.FeedConfig) *encoder {
	names, _ := json.Marshal(struct { // strings cannot fail
		Connector string `json:"connector"`
		Name      string `json:"name"`
		DB        string `json:"db"`
		Table     string `json:"table"`
	}{"pegasus", c.Name, c.Cluster, c.Table})
	return &encoder{
		text: c.Encoding == links.EncodingText, interval: hlc.Timestamp(c.ResolvedMS * 1000), names: names[:len(names)-1], now: time.Now,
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
	e.key = e.appendBytes(append(e.key[:0], '{'), "hash_key", hashKey)
	e.key = e.appendBytes(append(e.key, ','), "sort_key", sortKey)
	row := e.key
	e.key = append(e.key, '}')

	if m.Op != mutation.OpPut {
		v := append(append(e.value[:0], `{"before":`...), row...)
		e.value = append(append(v, `,"value":null,"expire_at":null},"after":null,"op":"d"`...), e.tail...)
		if err := emit(e.key, e.value); err != nil {
			return err
		}
		return emit(e.key, nil)
	}
	v := append(append(e.value[:0], `{"before":null,"after":`...), row...)
	v = append(e.appendBytes(append(v, ','), "value", m.Value), `,"expire_at":`...)
	if m.ExpireTS == 0 {
		v = append(v, "null"...)
	} else {
		v = strconv.AppendInt(v, keys.EpochUnixSeconds+int64(m.ExpireTS), 10)
	}
	if snapshot {
		v = append(v, `},"op":"r"`...)
	} else {
		v = append(v, `},"op":"c"`...)
	}
	e.value = append(v, e.tail...)
	return emit(e.key, e.value)
}

func (e *encoder) appendTail(dst []byte, r *stream.Record) []byte {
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

// appendBytes appends a field in the feed's encoding. With encoding: text, bytes that are not text
// leave the field null, and go to NAME_base64.
func (e *encoder) appendBytes(dst []byte, name string, data []byte) []byte {
	dst = append(append(append(dst, '"'), name...), `":`...)
	switch {
	case !e.text:
	case isText(data):
		return appendText(dst, data)
	default:
		dst = append(append(append(dst, `null,"`...), name...), `_base64":`...)
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"')
}

// escapes are the characters of text that JSON must escape, and the letters that stand for them.
var escapes = [256]byte{'"': '"', '\\': '\\', '\n': 'n', '\r': 'r', '\t': 't'}

// isText reports whether data is UTF-8 without other control characters than tabs and line ends.
// Those would take six bytes each, and mark a value as binary anyway.
func isText(data []byte) bool {
	for _, c := range data {
		if c < ' ' && escapes[c] == 0 {
			return false
		}
	}
	return utf8.Valid(data)
}

func appendText(dst, text []byte) []byte {
	dst = append(dst, '"')
	start := 0
	for i, c := range text {
		if escaped := escapes[c]; escaped != 0 {
			dst, start = append(append(dst, text[start:i]...), '\\', escaped), i+1
		}
	}
	return append(append(dst, text[start:]...), '"')
}
