package changefeed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const at = hlc.Timestamp(1_700_000_000_123_456)

func testEncoder(encoding links.Encoding) *encoder { return formatEncoder("", encoding) }

func formatEncoder(format links.Format, encoding links.Encoding) *encoder {
	c := &links.FeedConfig{Name: "changes", Cluster: "paris", Table: "users", Format: format, Encoding: encoding, ResolvedMS: 10_000}
	codec, err := NewCodec(c)
	if err != nil {
		panic(err)
	}
	e := newEncoder(c, codec)
	e.now = func() time.Time { return time.UnixMilli(1_700_000_000_170) }
	return e
}

func record(kind stream.Kind, closed hlc.Timestamp, muts ...mutation.Mutation) *stream.Record {
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: at - 9, Mutations: muts})
	h := stream.Header{Kind: kind, Source: stream.Source{Partition: 2, Partitions: 8}, Position: stream.Position{Generation: 7}}
	return &stream.Record{Header: h, Body: b.Seal(mutation.KindData, 1, at, closed)}
}

// lines returns the messages of records as `kcat -f '%k %s\n' -Z` prints them.
func lines(t testing.TB, e *encoder, records ...*stream.Record) (text string) {
	for _, r := range records {
		err := e.encode(r, func(key, value []byte) error {
			if value == nil {
				value = []byte("NULL")
			}
			text += fmt.Sprintf("%s %s\n", key, value)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return text
}

// The examples of the format's page are its golden records.
func TestRecordsAreAsDocumented(t *testing.T) {
	page := testenv.ReadFile(t, "../../../../docs/formats/feed.md")
	key := keys.Encode([]byte("user1"), []byte("name"))
	put := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte("Ada")}
	binary := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte{0xff, 0}, ExpireTS: 300_000_000}
	text := func() *encoder { return testEncoder(links.EncodingText) }
	flat := func() *encoder { return formatEncoder(links.FormatFlat, links.EncodingText) }
	remove := mutation.Mutation{Op: mutation.OpDelete, Key: key}
	binaryKeyed := binary
	binaryKeyed.Key = keys.Encode([]byte{0xff, 0}, nil)
	_, resolved, _ := strings.Cut(strings.TrimSpace(lines(t, flat(), record(stream.KindEntry, at))), " ")
	for _, got := range []string{
		lines(t, flat(), record(stream.KindEntry, 0, put, remove)),
		lines(t, flat(), record(stream.KindSnapshot, 0, binaryKeyed)),
		strings.Replace(lines(t, formatEncoder(links.FormatConnect, links.EncodingText), record(stream.KindEntry, 0, put)), " ", "\n", 1),
		strings.Replace(lines(t, formatEncoder(links.FormatConnect, links.EncodingBase64), record(stream.KindEntry, 0, put)), " ", "\n", 1),
		string(locate([]byte(resolved), 2, 1041)),
		lines(t, testEncoder(links.EncodingBase64), record(stream.KindEntry, 0, put)),
		lines(t, text(), record(stream.KindSnapshot, 0, put)),
		lines(t, text(), record(stream.KindLoaded, 0, binary)),
		lines(t, text(), record(stream.KindEntry, 0, mutation.Mutation{Op: mutation.OpDelete, Key: key})),
		lines(t, text(), record(stream.KindEntry, 0, mutation.Mutation{Op: mutation.OpSweep, Key: key})),
		lines(t, text(), record(stream.KindEntry, at)),
	} {
		if got == "" || !strings.Contains(page, got) {
			t.Errorf("docs/formats/feed.md lacks:\n%s", got)
		}
	}
}

func TestWhatYieldsNoMessage(t *testing.T) {
	e := testEncoder(links.EncodingText)
	tombstone := mutation.Mutation{Op: mutation.OpSweep, Key: keys.Encode([]byte("a"), nil), Timetag: hlc.NewTimetag(at, 1, true)}
	if got := lines(t, e, record(stream.KindEntry, 0, tombstone), &stream.Record{Header: stream.Header{Kind: stream.KindSplit}}); got != "" {
		t.Errorf("a collected tombstone and a split: %s", got)
	}
	var ticks []*stream.Record
	for second := range hlc.Timestamp(25) {
		ticks = append(ticks, record(stream.KindEntry, at+second*1e6))
	}
	if got := lines(t, e, ticks...); strings.Count(got, "\n") != 3 {
		t.Errorf("25 s of ticks at an interval of 10 s:\n%s", got)
	}
	if e.interval, e.resolved = 0, 0; lines(t, e, ticks...) != "" {
		t.Error("resolved timestamps that nobody asked for")
	}
	if err := e.encode(&stream.Record{Header: stream.Header{Kind: stream.KindLoad}}, nil); err == nil {
		t.Error("a record of an unknown kind was skipped")
	}
}

// Any bytes come back from the JSON, in both encodings.
func FuzzBytesSurvive(f *testing.F) {
	for _, seed := range []string{"", "plain", "a\"b\\c\n\r\t", "\x00\x1f", "é\u2028😀\x7f", "\xff\xfe", "\xed\xa0\x80", "\ufffd"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var plain struct{ V []byte }
		var text struct {
			V      *string
			Binary []byte `json:"v_base64"`
		}
		for encoding, into := range map[links.Encoding]any{links.EncodingBase64: &plain, links.EncodingText: &text} {
			object := append(testEncoder(encoding).codec.appendBytes([]byte("{"), "v", data), '}')
			if err := json.Unmarshal(object, into); err != nil {
				t.Fatalf("%s: %v", object, err)
			}
		}
		if text.V != nil {
			text.Binary = []byte(*text.V)
		}
		if !bytes.Equal(plain.V, data) || !bytes.Equal(text.Binary, data) {
			t.Errorf("%q came back as %q and %q", data, plain.V, text.Binary)
		}
	})
}
