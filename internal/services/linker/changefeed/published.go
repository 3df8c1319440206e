package changefeed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka"
)

// pagesAtOnce bounds the pages of topics that a node holds while it decodes them. Others wait.
const pagesAtOnce = 4

// Topic is the topic of a feed's changes. A *kafka.Client is one.
type Topic interface {
	Bounds(ctx context.Context, partition int) (first, end int64, err error)
	ReadPage(ctx context.Context, partition int, from int64, take func(kafka.Message) bool) (kafka.Page, error)
}

// publishedKeys lists the keys that a table partition's consumers may hold (stream.F9). It remembers
// nothing between pages, so a key is listed for each page that ends with a row for it.
type publishedKeys struct {
	topic     Topic
	partition int // of the topic
	codec     *Codec
	identity  Identity
	sole      bool                  // metaapi.Feed.SolePublisher
	takes     func(key []byte) bool // false for the keys of partitions that no split relates to this one
	pages     *semaphore.Weighted
	log       *slog.Logger
}

// span is the offsets that remain to be read. Its encoding is stored: see docs/formats/engine.md.
type span struct{ from, end int64 }

const spanBytes = 16

func (s span) cursor() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(s.from)), uint64(s.end))
}

// remaining decodes a cursor. Without one, it returns all that the topic has now.
func (p *publishedKeys) remaining(ctx context.Context, cursor []byte) (s span, err error) {
	switch len(cursor) {
	case 0:
		s.from, s.end, err = p.topic.Bounds(ctx, p.partition)
		return s, err
	case spanBytes:
		return span{int64(binary.BigEndian.Uint64(cursor)), int64(binary.BigEndian.Uint64(cursor[8:]))}, nil
	}
	return s, fmt.Errorf("the cursor %x has %d bytes, want %d: resync the feed", cursor, len(cursor), spanBytes)
}

func (p *publishedKeys) owns(m *kafka.Message) bool {
	publisher := p.codec.Publisher(m, &p.identity)
	return publisher == ThisFeed || publisher == Unattributed && p.sole
}

// read implements stream.FeedOptions.PublishedKeys.
func (p *publishedKeys) read(ctx context.Context, cursor []byte, maxBytes int) (out stream.KeyPage, _ error) {
	if err := p.pages.Acquire(ctx, 1); err != nil {
		return out, err
	}
	defer p.pages.Release(1)
	left, err := p.remaining(ctx, cursor)
	if err != nil || left.from >= left.end {
		return out, err
	}
	held, size := map[string]bool{}, 0
	page, err := p.topic.ReadPage(ctx, p.partition, left.from, func(m kafka.Message) bool {
		if m.Offset >= left.end || size >= maxBytes {
			return false
		}
		out.ReadBytes += len(m.Key) + len(m.Value)
		switch key, err := p.codec.Key(m.Key); {
		case err != nil || !p.takes(key):
		case len(m.Value) == 0, !p.owns(&m):
			delete(held, string(key))
		case !held[string(key)]:
			held[string(key)], size = true, size+len(key)
		}
		return true
	})
	if errors.Is(err, kafka.ErrDenied) { // reading is optional, and the feed's status names the ACL
		p.log.Warn("a resync cannot publish deletes for the rows that are gone", "error", err)
		return stream.KeyPage{}, nil
	} else if err != nil {
		return out, err
	}
	if page.Next <= left.from {
		return out, fmt.Errorf("partition %d of the topic ends at offset %d after it had reached %d: resync the feed", p.partition, page.End, left.end)
	}
	for _, key := range slices.Sorted(maps.Keys(held)) {
		out.Keys = append(out.Keys, []byte(key))
	}
	if left.from = page.Next; left.from < left.end {
		out.Next = left.cursor()
	}
	return out, nil
}
