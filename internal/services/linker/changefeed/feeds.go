package changefeed

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Options are what the feeds of a node share.
type Options struct {
	Topics *kafka.Feeds
	// Status asks the control plane for the reports of a feed's partitions. It must time out.
	Status func(ctx context.Context, feed string) (admin.Feed, error)
	// ReadBytesPerSecond bounds what snapshots, bulk loads and resyncs read together.
	ReadBytesPerSecond int
	ClusterVersion     func() metaapi.ClusterVersion
	Logger             *slog.Logger
}

// Partition is a table partition that this node leads.
type Partition struct {
	stream.Source
	ClusterUUID string
	// Original is the partition count that its table was created with.
	Original int32
	Unnamed  uint32 // metaapi.Stream.UnnamedGeneration
	Sole     bool   // metaapi.Feed.SolePublisher
	// Begun returns stream.ChangeFeed.Begun, as applied.
	Begun func() bool
}

// Feeds opens the change feeds of a node. It is safe for concurrent use.
type Feeds struct {
	opts    Options
	parents *parents
	reads   *rate.Limiter
	pages   *semaphore.Weighted // see pagesAtOnce
}

// New returns a Feeds that has connected to nothing.
func New(opts Options) *Feeds {
	return &Feeds{
		opts: opts, parents: newParents(opts.Status), reads: rate.NewLimiter(rate.Limit(opts.ReadBytesPerSecond), readBurst),
		pages: semaphore.NewWeighted(pagesAtOnce),
	}
}

// readBurst is how many bytes may be read without a pause.
const readBurst = 4 << 20

// SetReadRate changes Options.ReadBytesPerSecond.
func (f *Feeds) SetReadRate(bytesPerSecond int) { f.reads.SetLimit(rate.Limit(bytesPerSecond)) }

// Open is stream.ManagerOptions.Open for a stream whose Config is a links.FeedConfig.
func (f *Feeds) Open(w stream.Wanted, p Partition) (stream.Feed, error) {
	c, err := links.ParseFeedConfig(w.Config)
	if err != nil {
		return stream.Feed{}, err
	}
	if c.Partitions <= 0 || p.Partitions%c.Partitions != 0 {
		return stream.Feed{}, fmt.Errorf("the feed's %d partitions do not divide the table's %d: remove it, and add it with a new topic",
			c.Partitions, p.Partitions)
	}
	if c.NeedsVersion3() && f.opts.ClusterVersion() < metaapi.Version3 {
		return stream.Feed{}, fmt.Errorf("the feed's format or resolved_topic needs cluster version %d: run pegasus cluster upgrade finalize", metaapi.Version3)
	}
	codec, err := NewCodec(c)
	if err != nil {
		return stream.Feed{}, err
	}
	partition := int(p.Partition % c.Partitions)
	sink, send, err := f.opts.Topics.OpenKeyed(c, kafka.KeyedOptions{
		Partition:       partition,
		TransactionalID: fmt.Sprintf("%s%d", c.TransactionalPrefix(), p.Partition),
		Encode:          newEncoder(c, codec).encode,
		ClusterUUID:     p.ClusterUUID,
		Named:           w.Generation != p.Unnamed,
		Resolves:        isResolved,
		Locate:          func(value []byte, end int64) []byte { return locate(value, partition, end) },
		MayCreate:       func() bool { return p.Partition < p.Original && !p.Begun() },
	})
	if err != nil {
		return stream.Feed{}, err
	}
	gate := newGate(c.Name, w.Generation, p)
	published := &publishedKeys{
		topic: sink.(interface{ Client() *kafka.Client }).Client(), partition: partition, codec: codec, pages: f.pages,
		identity: Identity{Cluster: p.Cluster, ClusterUUID: p.ClusterUUID, Table: p.Table, Unnamed: p.Unnamed},
		sole:     p.Sole,
		takes: func(key []byte) bool {
			return keys.PartitionOf(keys.RouteHash(key), p.Original) == p.Partition%p.Original
		},
		log: f.opts.Logger.With("feed", c.Name, "partition", p.Partition),
	}
	return stream.Feed{
		Sink: sink, RateBytes: c.RateBytes, Gather: c.Linger(), Options: stream.Options{Take: c.Filter(), Removals: true},
		ChangeFeed: &stream.FeedOptions{AwaitParent: gate.reason, ReadLimit: f.reads, PublishedKeys: published.read},
		Run: func(ctx context.Context) error {
			var waiting sync.WaitGroup
			defer waiting.Wait()
			waiting.Go(func() { gate.run(ctx, f.parents) })
			return send(ctx)
		},
	}, nil
}
