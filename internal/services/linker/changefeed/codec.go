package changefeed

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// Codec converts keys and rows to the JSON of one feed, and back. It appends JSON by hand, because
// it runs for every row on the partition's leader. It is safe for concurrent use.
type Codec struct {
	text bool
	flat bool // a value is a row, not an event
	// With format: connect, these begin a key and a value, and suffix ends both.
	keyPrefix, valuePrefix, suffix string
	names                          names
}

// names are the constant fields of an event's "source".
type names struct {
	Connector string `json:"connector"`
	Name      string `json:"name"`
	DB        string `json:"db"`
	Table     string `json:"table"`
}

// NewCodec returns the codec of a feed. It fails for a format of a later release.
func NewCodec(config *links.FeedConfig) (*Codec, error) {
	c := &Codec{text: config.Encoding == links.EncodingText, flat: config.Format != ""}
	c.names = names{"pegasus", config.Name, config.Cluster, config.Table}
	switch config.Format {
	case "", links.FormatFlat:
	case links.FormatConnect:
		c.keyPrefix, c.valuePrefix = connectPrefixes(c.text)
		c.suffix = "}"
	default:
		return nil, fmt.Errorf("feed %s has the format %q, which this release does not know: upgrade it", config.Name, config.Format)
	}
	return c, nil
}

// connectPrefixes returns what precedes the payloads of a key and a value for Connect's JsonConverter.
// The key's must never change, because compaction tells keys apart by their bytes.
func connectPrefixes(text bool) (key, value string) {
	kind, valueFields := "bytes", `{"field":"value","type":"bytes"}`
	if text {
		kind = "string"
		valueFields = `{"field":"value","type":"string","optional":true},{"field":"value_base64","type":"string","optional":true}`
	}
	keyFields := fmt.Sprintf(`{"field":"hash_key","type":%q},{"field":"sort_key","type":%[1]q}`, kind)
	const (
		rest   = `{"field":"expire_at","type":"int64","optional":true},{"field":"ts_us","type":"int64"},{"field":"generation","type":"int64"}`
		prefix = `{"schema":{"type":"struct","name":%q,"fields":[%s]},"payload":`
	)
	return fmt.Sprintf(prefix, "pegasus.Key", keyFields), fmt.Sprintf(prefix, "pegasus.Row", keyFields+","+valueFields+","+rest)
}

// appendKey appends the key of a row's messages. fields is the part of it that their values repeat.
func (c *Codec) appendKey(dst, hashKey, sortKey []byte) (key, fields []byte) {
	dst = append(append(dst, c.keyPrefix...), '{')
	start := len(dst)
	dst = c.appendKeyField(dst, "hash_key", hashKey)
	dst = c.appendKeyField(append(dst, ','), "sort_key", sortKey)
	return append(append(dst, '}'), c.suffix...), dst[start:]
}

// binaryKey begins a key field in base64, in a feed of rows with encoding: text.
const binaryKey = "base64:"

// appendKeyField is appendBytes, except that the key of a flat row is never null: it becomes a
// primary key in SQL.
func (c *Codec) appendKeyField(dst []byte, name string, data []byte) []byte {
	if c.flat && c.text && (!isText(data) || bytes.HasPrefix(data, []byte(binaryKey))) {
		data = base64.StdEncoding.AppendEncode([]byte(binaryKey), data)
	}
	return c.appendBytes(dst, name, data)
}

// appendRow appends the object of a put, without its closing brace.
func (c *Codec) appendRow(dst, keyFields []byte, m *mutation.Mutation) []byte {
	dst = append(append(append(dst, '{'), keyFields...), ',')
	dst = append(c.appendBytes(dst, "value", m.Value), `,"expire_at":`...)
	if m.ExpireTS == 0 {
		return append(dst, "null"...)
	}
	return strconv.AppendInt(dst, keys.EpochUnixSeconds+int64(m.ExpireTS), 10)
}

// appendBytes appends a field in the feed's encoding. With encoding: text, bytes that are not text
// leave the field null, and go to NAME_base64.
func (c *Codec) appendBytes(dst []byte, name string, data []byte) []byte {
	dst = append(append(append(dst, '"'), name...), `":`...)
	switch {
	case !c.text:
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
