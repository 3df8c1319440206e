// Package linker is a node's side of links, change feeds and log archives. It connects the replicas
// of package core/replica to the publishers, appliers and syncs of duplication and backup/archive.
//
// A [Linker] runs on each data node. [Remotes] and [Refusals] serve the control plane, which makes
// requests to linked clusters directly.
package linker

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/linker/changefeed"
)

// Options are the parts of a node that a Linker uses.
type Options struct {
	Cluster        string
	ClusterID      uint8
	ClusterUUID    func() string
	ClusterVersion func() metaapi.ClusterVersion
	Host           *replica.Host
	Inbound        *node.Inbound // delivers received rows to the leaders of their partitions
	// Control returns a client of this cluster's control plane, with the current credentials.
	Control func(timeout time.Duration) *admin.HTTP
	// Self says how syncs reach the nodes of this cluster.
	Self func() direct.Options
	// Archive configures the log archives. New sets its Identity and Writers.
	Archive archive.Options
	// Writers asks the control plane's leader about the other writers of some tables. It waits while an answer is pending.
	Writers func(context.Context, writers.Query) (map[int32]writers.Live, error)
	// Backups are read by the syncs of links that have seed_from.
	Backups Backups
	// Loads and Pace are for the initial syncs that make files, see seed.Scheduler.
	Node  keys.NodeID
	Loads load.Nodes
	Pace  func(ctx context.Context, bytes int, took time.Duration) error
	// SaveRolledBack is seed.Scheduler.SaveRolledBack.
	SaveRolledBack func(name string, rows []export.Row) (string, error)
	// The initial rates, see SetRates.
	FeedBytesPerSecond  int
	ApplyBytesPerSecond int64
	Logger              *slog.Logger
}

// Linker publishes the streams and applies the links of the partitions that its node leads. It
// learns about tables from the replies to the node's heartbeats.
type Linker struct {
	streamed map[int32]int32 // partition counts by table; belongs to the publishers' manager

	opts        Options
	tables      atomic.Pointer[[]metaapi.Table]
	firstTables atomic.Pointer[[]metaapi.Table] // the first list that this process received
	topics      topics                          // connections of the appliers
	publishers  *stream.Manager
	archive     *archive.Archive
	feeds       *changefeed.Feeds
	appliers    *applier.Manager
	seeds       *seed.Scheduler
	tombstones  *collect.Collector
}

// New returns a Linker, which does nothing before Run.
func New(opts Options) *Linker {
	l := &Linker{opts: opts, topics: topics{log: opts.Logger}}
	l.tables.Store(&[]metaapi.Table{})
	l.firstTables.Store(&[]metaapi.Table{})
	opts.Archive.Identity, opts.Archive.Writers = l.destination, l.liveWriters
	l.archive = archive.New(opts.Archive)
	topics := kafka.NewFeeds(opts.Logger.With("part", "streams"))
	topics.ClusterVersion, l.topics.feeds = opts.ClusterVersion, topics
	l.feeds = l.newChangeFeeds(topics)
	l.publishers = stream.NewManager(stream.ManagerOptions{
		Partitions: l.partitions, Wanted: l.wanted, Log: opts.Logger.With("part", "streams"),
		Open: func(w stream.Wanted, source stream.Source) (stream.Feed, error) {
			if strings.HasPrefix(w.Name, archive.StreamPrefix) {
				return l.archive.Open(w, source)
			}
			open := topics.Open
			if isFeed(w.Name) {
				open = l.openFeed
			}
			feed, err := open(w, source)
			feed.Archives = func() []stream.Archive { return l.archives(w.Name, source) }
			return feed, err
		},
	})
	l.appliers = applier.NewManager(applier.ManagerOptions{
		Jobs:  func() []applier.Job { return applier.JobsAt(l.Tables(), l.led) },
		Start: l.receive, BytesPerSecond: opts.ApplyBytesPerSecond, Logger: opts.Logger.With("part", "appliers"),
	})
	l.seeds = &seed.Scheduler{
		Appliers: l.appliers, Table: l.table, Applied: l.applied, Self: opts.Self, Backup: l.backupOf,
		SaveRolledBack: opts.SaveRolledBack, Logger: opts.Logger.With("part", "seeds"), Pace: opts.Pace,
		Loads: func() (keys.NodeID, load.Nodes) {
			if opts.ClusterVersion() < metaapi.Version5 {
				return 0, nil
			}
			return opts.Node, opts.Loads
		},
	}
	l.tombstones = &collect.Collector{Node: opts.Self().Node, Control: opts.Control, Tables: l.Tables, Logger: opts.Logger.With("part", "tombstones")}
	return l
}

// Run publishes and applies until ctx ends or a part fails.
func (l *Linker) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return l.publishers.Run(ctx) })
	g.Go(func() error { return l.archive.Run(ctx) })
	g.Go(func() error { return l.appliers.Run(ctx) })
	g.Go(func() error {
		if err := os.RemoveAll(l.opts.Backups.ScratchDir); err != nil {
			l.opts.Logger.Warn("cannot remove the backup files that an earlier sync fetched", "error", err)
		}
		return l.seeds.Run(ctx)
	})
	g.Go(func() error { return l.tombstones.Run(ctx) })
	return g.Wait()
}

// MakeSyncFiles is the load.Maker of initial syncs.
func (l *Linker) MakeSyncFiles(ctx context.Context, s load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
	return l.seeds.MakeFiles(ctx, s, o, progress)
}

// Archive returns the writer of the node's log archives.
func (l *Linker) Archive() *archive.Archive { return l.archive }

// Appliers returns the manager of the node's appliers.
func (l *Linker) Appliers() *applier.Manager { return l.appliers }

// SetRates limits the rows that feeds read for their snapshots, and the rows that links apply.
func (l *Linker) SetRates(feedBytesPerSecond int, applyBytesPerSecond int64) {
	l.feeds.SetReadRate(feedBytesPerSecond)
	l.appliers.SetRate(applyBytesPerSecond)
}

// Tables returns the list of the last SetTables. The caller must not change it.
func (l *Linker) Tables() []metaapi.Table { return *l.tables.Load() }

// SetTables stores the control plane's current list of tables.
func (l *Linker) SetTables(tables []metaapi.Table) {
	if len(*l.firstTables.Load()) == 0 {
		l.firstTables.Store(&tables)
	}
	l.tables.Store(&tables)
	limit, floor := acceptedClock(tables)
	l.opts.Host.AcceptClock(limit)
	l.opts.Host.AdvanceClock(floor)
	l.Wake()
}

// acceptedClock returns the highest timestamp that the cluster was told to accept for any table, and
// the highest that it was told to advance to.
func acceptedClock(tables []metaapi.Table) (limit, floor hlc.Timestamp) {
	for i := range tables {
		limit = max(limit, hlc.Timestamp(tables[i].ClockAcceptedMicros))
		floor = max(floor, hlc.Timestamp(tables[i].ClockFloorMicros))
	}
	return limit, floor
}

// Wake starts and stops publishers and appliers after a change of tables or leaders.
func (l *Linker) Wake() {
	l.publishers.Wake()
	l.appliers.Notify()
}

// table finds a table that is not dropped.
func (l *Linker) table(id int32) *metaapi.Table {
	if t := l.anyTable(id); t != nil && t.Status != metaapi.TableDropped {
		return t
	}
	return nil
}

// anyTable also finds a dropped table, whose streams may still drain.
func (l *Linker) anyTable(id int32) *metaapi.Table {
	list := l.Tables()
	for i := range list { // without copying the descriptors
		if list[i].ID == id {
			return &list[i]
		}
	}
	return nil
}

// Collectable returns the timestamp up to which a partition may remove tombstones of an origin.
func (l *Linker) Collectable(id keys.PartitionID, origin uint8) hlc.Timestamp {
	t, g := l.table(id.Table), l.opts.Host.Group(id)
	if t == nil || g == nil {
		return 0
	}
	return l.tombstones.Collectable(t, id.Index, g, origin)
}

// led returns the seed records of a partition, if this node leads it.
func (l *Linker) led(p keys.PartitionID) ([]stream.Seeding, bool) {
	g := l.opts.Host.Group(p)
	if g == nil {
		return nil, false
	}
	if _, serving := g.Serving(); !serving {
		return nil, false
	}
	return g.Seeds(), true
}

// applied is seed.Scheduler.Applied.
func (l *Linker) applied(p keys.PartitionID) *metaapi.Table {
	t := new(metaapi.Table)
	if g := l.opts.Host.Group(p); g == nil || json.Unmarshal(g.Table(), t) != nil {
		return nil
	}
	return t
}

// partitions lists the node's replicas, whose logs may be published.
func (l *Linker) partitions() (list []stream.Partition) {
	counts := map[int32]int32{}
	for _, t := range l.Tables() {
		// A table stays listed after its last stream, so that its logs keep their one listener.
		if len(t.Streams) > 0 || l.streamed[t.ID] != 0 {
			counts[t.ID] = t.PartitionCount
		}
	}
	l.streamed = counts
	if len(counts) == 0 {
		return nil
	}
	l.opts.Host.Each(func(g *replica.Group) {
		if id := g.ID().Partition; id.Index < counts[id.Table] {
			list = append(list, stream.Partition{
				Source: stream.Source{Cluster: l.opts.ClusterID, Table: id.Table, Partition: id.Index, Partitions: counts[id.Table]}, Log: g,
			})
		}
	})
	return list
}

func (l *Linker) wanted(table int32) (list []stream.Wanted) {
	t := l.anyTable(table)
	if t == nil {
		return nil
	}
	for _, s := range t.Streams {
		if t.Status == metaapi.TableDropped && !s.Draining {
			continue
		}
		list = append(list, stream.Wanted{Name: s.Name, Generation: s.Generation, Paused: s.Paused, Config: s.Config, Cuts: s.CutEveryMS > 0})
	}
	return list
}
