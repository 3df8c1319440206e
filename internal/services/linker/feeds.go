package linker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/linker/changefeed"
)

// feedStatusTimeout bounds one request for the status of a feed.
const feedStatusTimeout = 5 * time.Second

func (l *Linker) newChangeFeeds(topics *kafka.Feeds) *changefeed.Feeds {
	return changefeed.New(changefeed.Options{
		Topics: topics, ReadBytesPerSecond: l.opts.FeedBytesPerSecond, ClusterVersion: l.opts.ClusterVersion,
		Logger: l.opts.Logger.With("part", "streams"),
		Status: func(ctx context.Context, feed string) (admin.Feed, error) {
			return admin.FeedRoute.At(feed).Call(ctx, l.opts.Control(feedStatusTimeout), nil)
		},
	})
}

func isFeed(stream string) bool { return strings.HasPrefix(stream, admin.FeedStream("")) }

// openFeed opens a change feed for a partition that this node leads.
func (l *Linker) openFeed(w stream.Wanted, source stream.Source) (stream.Feed, error) {
	t, g := l.table(source.Table), l.opts.Host.Group(keys.PartitionID{Table: source.Table, Index: source.Partition})
	if t == nil || g == nil {
		return stream.Feed{}, errors.New("the partition has just left this node")
	}
	i := slices.IndexFunc(t.Streams, func(s metaapi.Stream) bool { return s.Name == w.Name && s.Generation == w.Generation })
	if i < 0 || t.Streams[i].Feed == nil {
		return stream.Feed{}, errors.New("the feed has just been resynced or removed")
	}
	p := changefeed.Partition{
		Source: source, ClusterUUID: l.opts.ClusterUUID(), Original: t.OriginalCount(),
		Unnamed: t.Streams[i].UnnamedGeneration(), Sole: t.Streams[i].Feed.SolePublisher,
	}
	p.Begun = func() bool {
		return slices.ContainsFunc(g.Streams(), func(s stream.State) bool {
			return s.Name == w.Name && s.Generation == w.Generation && s.ChangeFeed != nil && s.ChangeFeed.Begun
		})
	}
	return l.feeds.Open(w, p)
}
