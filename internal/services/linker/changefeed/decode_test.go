package changefeed

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
)

func allEncoders() (list []*encoder) {
	for _, format := range []links.Format{"", links.FormatFlat, links.FormatConnect} {
		list = append(list, formatEncoder(format, links.EncodingBase64), formatEncoder(format, links.EncodingText))
	}
	return list
}

// Any row and its delete come back from every format and encoding. The decoders survive any input.
func FuzzRowsSurvive(f *testing.F) {
	for _, seed := range []string{"", "plain", "a\"b\\c\n", "\x00\xff", "base64:", "base64:AP8=", "é😀", `{"after":{}}`, "null"} {
		f.Add([]byte(seed), []byte("s"), []byte(seed), uint32(0))
		f.Add([]byte("h"), []byte(seed), []byte("v"), uint32(len(seed)))
	}
	f.Fuzz(func(t *testing.T, hashKey, sortKey, value []byte, expireTS uint32) {
		if keys.CheckHashKey(hashKey) != nil {
			return
		}
		put := mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode(hashKey, sortKey), Value: value, ExpireTS: expireTS}
		for _, e := range allEncoders() {
			_, _ = e.codec.Key(value)
			_, _ = e.codec.Row(value)
			var rows []*mutation.Value
			err := e.encode(record(stream.KindEntry, 0, put, mutation.Mutation{Op: mutation.OpDelete, Key: put.Key}), func(k, v []byte) error {
				key, keyErr := e.codec.Key(k)
				if !bytes.Equal(key, put.Key) || e.codec.flat && bytes.Contains(k, []byte(`_key":null`)) {
					t.Errorf("the key %q is %s, and came back as %q", put.Key, k, key)
				}
				row, err := e.codec.Row(v)
				rows = append(rows, row)
				return errors.Join(keyErr, err)
			})
			if err != nil || rows[0] == nil || !bytes.Equal(rows[0].Data, value) || rows[0].ExpireTS != expireTS || rows[1] != nil {
				t.Errorf("%+v: %q until %d came back as %+v, %v", e.codec, value, expireTS, rows, err)
			}
		}
	})
}

func TestKeysOfOthersAreRefused(t *testing.T) {
	codec := formatEncoder(links.FormatFlat, links.EncodingText).codec
	for _, key := range []string{
		"", "user1", "{}", `{"hash_key":"a"}`, `{"sort_key":"b","hash_key":"a"}`, `{"hash_key":"base64:YQ==","sort_key":"b"}`,
		`{"hash_key":null,"hash_key_base64":"/w==","sort_key":"b"}`, `{"hash_key":"` + strings.Repeat("a", 1<<16) + `","sort_key":""}`,
	} {
		if got, err := codec.Key([]byte(key)); !errors.Is(err, ErrForeign) {
			t.Errorf("%.50s is taken for %.50q, %v", key, got, err)
		}
	}
	if _, err := codec.Key([]byte(`{"resolved_partition":2}`)); !errors.Is(err, ErrResolved) {
		t.Errorf("a resolved timestamp: %v", err)
	}
	if _, err := NewCodec(&links.FeedConfig{Format: "avro"}); err == nil {
		t.Error("a format of a later release is written as another")
	}
}
