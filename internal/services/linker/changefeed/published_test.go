package changefeed

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// listedTopic has a row for each name, and a tombstone for each name after a minus.
type listedTopic struct {
	names []string
	err   error
}

func (l *listedTopic) Bounds(context.Context, int) (first, end int64, err error) {
	return 0, int64(len(l.names)), nil
}

func (l *listedTopic) ReadPage(_ context.Context, _ int, from int64, take func(kafka.Message) bool) (kafka.Page, error) {
	page := kafka.Page{Next: from, End: int64(len(l.names))}
	for ; page.Next < page.End && l.err == nil; page.Next++ {
		name, deleted := strings.CutPrefix(l.names[page.Next], "-")
		value := []byte("{}")
		if deleted {
			value = nil
		}
		m := kafka.Message{Offset: page.Next, Key: fmt.Appendf(nil, `{"hash_key":%q,"sort_key":""}`, name), Value: value}
		if name == "foreign" {
			m.Source.Cluster = 2
		}
		if !take(m) {
			break
		}
	}
	return page, l.err
}

func TestPublishedKeysComeInBoundedPages(t *testing.T) {
	topic := &listedTopic{names: strings.Fields("c a a -c other b d -d e")}
	p := &publishedKeys{
		topic: topic, codec: formatEncoder(links.FormatFlat, links.EncodingText).codec, pages: semaphore.NewWeighted(1),
		takes: func(key []byte) bool { return string(key[2:]) != "other" }, log: slog.New(slog.DiscardHandler),
	}
	read := func(cursor []byte, want ...string) []byte {
		t.Helper()
		page, err := p.read(t.Context(), cursor, 9)
		var got []string
		for _, key := range page.Keys {
			got = append(got, string(key[2:]))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("at %x: %q, %v; want %q", cursor, got, err, want)
		}
		return page.Next
	}
	cursor := read(nil, "a", "b")
	if got, stored := fmt.Sprintf("%x", cursor), "0000000000000006"+"0000000000000009"; got != stored {
		t.Errorf("the cursor is %s, want %s", got, stored)
	}
	topic.names = append(topic.names, "later")
	if next := read(cursor, "e"); next != nil {
		t.Errorf("it follows the topic beyond its former end: %x", next)
	}
	topic.names = []string{"foreign", "own"}
	read(nil, "own")
	if _, err := p.read(t.Context(), cursor, 9); err == nil {
		t.Error("a topic that has lost its tail passes for read")
	}
	if topic.err = kafka.ErrDenied; read(nil) != nil {
		t.Error("a feed that may not read its topic never gets to its snapshot")
	}
}

func TestRowsWithoutAnOriginAreListedOnlyForASolePublisher(t *testing.T) {
	codec, err := NewCodec(&links.FeedConfig{Name: "changes", Cluster: "east", Table: "users"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		generation int
		sole, want bool
	}{{100, false, false}, {100, true, true}, {99, true, false}} {
		p := &publishedKeys{codec: codec, identity: Identity{Unnamed: 100}, sole: c.sole}
		m := kafka.Message{Value: fmt.Appendf(nil, `{"source":{"connector":"pegasus","name":"changes","db":"east","table":"users","generation":%d}}`, c.generation)}
		if p.owns(&m) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
