package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/linker/changefeed"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
)

// linker is what a node does for links: where it leads, it publishes what tables are to publish, and receives what they are to receive. It
// knows the tables by the node's heartbeats.
type linker struct {
	s           *Server
	tables      atomic.Pointer[[]metaapi.Table]
	firstTables atomic.Pointer[[]metaapi.Table] // the first that this process heard of
	topics      topics                          // that are read
	publishers  *stream.Manager
	archive     *archive.Archive
	feeds       *changefeed.Feeds
	appliers    *applier.Manager
	seeds       *seed.Scheduler
	fetching    *rate.Limiter // bounds what all syncs read of backups; nil = no limit
	tombstones  *collect.Collector
}

func newLinker(s *Server) *linker {
	l := &linker{s: s, topics: topics{log: s.log}}
	l.tables.Store(&[]metaapi.Table{})
	l.firstTables.Store(&[]metaapi.Table{})
	l.archive = archive.New(archive.Options{
		Open: s.lasting(s.openRemote), Reopen: s.lasting(s.reopenRemote), Identity: l.destination,
		Node: uint32(s.cfg.Node.ID), Key: s.backupKey, Logger: s.log.With("part", "archive"),
		File: func(ctx context.Context, table, partition int32, load string, f stream.LoadedFile) (io.ReadCloser, error) {
			return s.loads.OpenStaged(ctx, keys.PartitionID{Table: table, Index: partition}, load, f.XXH64)
		},
		Loads: blob.Meter{WriteLimit: s.backupLimit(), Rest: s.background.Rest},
	})
	topics := kafka.NewFeeds(s.log.With("part", "streams"))
	l.feeds = s.newChangeFeeds(topics)
	l.publishers = stream.NewManager(stream.ManagerOptions{
		Partitions: l.partitions, Wanted: l.wanted, Log: s.log.With("part", "streams"),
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
		Jobs:  func() []applier.Job { return applier.JobsAt(*l.tables.Load(), l.led) },
		Start: l.receive, BytesPerSecond: int64(s.cfg.Limits.LinkBytesPerSecond), Logger: s.log.With("part", "appliers"),
	})
	l.fetching = s.backupLimit()
	l.seeds = &seed.Scheduler{
		Appliers: l.appliers, Table: l.table, Self: s.self("seeds"), Backup: l.backupOf,
		SaveRolledBack: s.saveRolledBack, Logger: s.log.With("part", "seeds"),
	}
	l.tombstones = &collect.Collector{
		Control: s.control, Tables: func() []metaapi.Table { return *l.tables.Load() }, Logger: s.log.With("part", "tombstones"),
	}
	s.registry.MustRegister(metrics.Links(l.reports), metrics.Archives(l.archive.Merges))
	return l
}

// run publishes and receives until ctx ends.
func (l *linker) run(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return l.publishers.Run(ctx) })
	g.Go(func() error { return l.archive.Run(ctx) })
	g.Go(func() error { return l.appliers.Run(ctx) })
	g.Go(func() error {
		if err := os.RemoveAll(l.s.path(seedScratch)); err != nil {
			l.s.log.Warn("cannot remove the backup files that an earlier sync fetched", "error", err)
		}
		return l.seeds.Run(ctx)
	})
	g.Go(func() error { return l.tombstones.Run(ctx) })
}

// setTables takes in what the control plane says of tables.
func (l *linker) setTables(tables []metaapi.Table) {
	if len(*l.firstTables.Load()) == 0 {
		l.firstTables.Store(&tables)
	}
	l.tables.Store(&tables)
	limit, floor := acceptedClock(tables)
	l.s.host.AcceptClock(limit)
	l.s.host.AdvanceClock(floor)
	l.wake()
}

// wake has what runs here looked at anew: tables or leaders have changed.
func (l *linker) wake() {
	l.publishers.Wake()
	l.appliers.Notify()
}

// table finds a table that is not dropped.
func (l *linker) table(id int32) *metaapi.Table {
	if t := l.anyTable(id); t != nil && t.Status != metaapi.TableDropped {
		return t
	}
	return nil
}

// anyTable also finds a dropped table, whose streams may still drain.
func (l *linker) anyTable(id int32) *metaapi.Table {
	list := *l.tables.Load()
	if i := slices.IndexFunc(list, func(t metaapi.Table) bool { return t.ID == id }); i >= 0 {
		return &list[i]
	}
	return nil
}

// collectable returns the timestamp up to which a partition may remove tombstones of an origin.
func (l *linker) collectable(id keys.PartitionID, origin uint8) hlc.Timestamp {
	t, g := l.table(id.Table), l.s.host.Group(id)
	if t == nil || g == nil {
		return 0
	}
	return l.tombstones.Collectable(t, id.Index, g, origin)
}

// led returns the seed records of a partition, if this node leads it.
func (l *linker) led(p keys.PartitionID) ([]stream.Seeding, bool) {
	g := l.s.host.Group(p)
	if g == nil {
		return nil, false
	}
	if _, serving := g.Serving(); !serving {
		return nil, false
	}
	return g.Seeds(), true
}

// partitions are the replicas of this node, each a log that may be published.
func (l *linker) partitions() (list []stream.Partition) {
	l.s.host.Each(func(g *replica.Group) {
		id := g.ID().Partition
		if id == metagroup.Partition {
			return
		}
		if t := l.anyTable(id.Table); t != nil && id.Index < t.PartitionCount {
			list = append(list, stream.Partition{
				Source: stream.Source{Cluster: uint8(l.s.cfg.Cluster.ID), Table: id.Table, Partition: id.Index, Partitions: t.PartitionCount}, Log: g,
			})
		}
	})
	return list
}

func (l *linker) wanted(table int32) (list []stream.Wanted) {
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

// archives are those that a partition's log goes to, for another stream.
func (l *linker) archives(other string, source stream.Source) (list []stream.Archive) {
	for _, w := range l.wanted(source.Table) {
		if strings.HasPrefix(w.Name, archive.StreamPrefix) {
			list = append(list, l.archive.Past(other, w, source))
		}
	}
	return list
}

// receive gives an applier its side of the topic and of the table.
func (l *linker) receive(job applier.Job) (opts applier.Options, end func(), err error) {
	t, err := l.topics.use(job.Config.Kafka, job.Config.Topic)
	if err != nil {
		return applier.Options{}, nil, err
	}
	to := target{in: l.s.inbound, table: job.Table, version: l.s.identity.ClusterVersion}
	if table := l.anyTable(job.Table); table != nil && table.OriginalCount() != job.Shape.Targets {
		to.partitions = job.Shape.Targets
	}
	group := links.ConsumerGroup(l.s.cfg.Cluster.Name, job.Link) // for Kafka's own tools
	return applier.Options{
		Open: func(after stream.Position) (applier.Source, error) {
			return t.client.Source(kafka.SourceOptions{Of: job.Source, After: after, Group: group, CommitInBackground: true}), nil
		},
		StateOf: stateOf, Target: to, Load: l.follow(job), Head: l.seeds.SourceHead(job),
	}, t.close, nil
}

// stateOf says what an error of a topic means for who reads it.
func stateOf(err error) applier.State {
	switch {
	case errors.Is(err, kafka.ErrDeleted):
		return applier.NoTopic
	case errors.Is(err, kafka.ErrTruncated):
		return applier.Gap
	case errors.Is(err, kafka.ErrRecreated):
		return applier.Recreated
	case errors.Is(err, stream.ErrCorrupt):
		return applier.Unreadable
	}
	return applier.SourceUnreachable
}

// target is a table of this cluster, wherever its partitions are led: an applier.Target.
type target struct {
	in    *node.Inbound
	table int32
	// partitions is the count that rows are routed by, 0 = the table's original one.
	partitions int32
	version    func() metaapi.ClusterVersion
}

// Positions implements applier.Target.
func (t target) Positions(ctx context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	held := map[int32]stream.Stored{}
	for _, q := range targets {
		list, err := t.in.Positions(ctx, keys.PartitionID{Table: t.table, Index: q})
		if err != nil {
			return nil, err
		}
		for _, s := range list {
			if s.Source == source {
				held[q] = s
			}
		}
	}
	return held, nil
}

// Apply implements applier.Target.
func (t target) Apply(ctx context.Context, source stream.PartitionOf, q int32, advances []applier.Advance) []applier.Result {
	list := make([]node.Delivery, len(advances))
	timelines := t.version() >= metaapi.Version3
	for i, a := range advances {
		list[i] = node.Delivery{Source: source, From: a.From, To: a.To, Closed: a.Closed, Batches: a.Batches, Split: a.Split, Partitions: t.partitions}
		if timelines {
			list[i].Timelines = a.Timelines
		}
	}
	results := make([]applier.Result, len(list))
	for i, r := range t.in.Deliver(ctx, keys.PartitionID{Table: t.table, Index: q}, list) {
		results[i] = applier.Result{Outcome: r.Outcome, Stored: r.Stored, Lost: r.Lost, Samples: r.Samples, Err: applierError(r.Err)}
	}
	return results
}

// applierError has an error say what it is to an applier.
func applierError(err error) error {
	if err == nil {
		return nil
	}
	for is, as := range map[error]error{
		replica.ErrBusy: applier.ErrBusy, replica.ErrClockSkew: applier.ErrClockSkew, replica.ErrNotLinked: applier.ErrNotLinked,
		replica.ErrUnseeded: applier.ErrUnseeded, replica.ErrMoved: applier.ErrSplitting, replica.ErrSplitting: applier.ErrSplitting,
	} {
		if errors.Is(err, is) {
			return fmt.Errorf("%w: %w", as, err)
		}
	}
	return err
}

// reports are what the control plane is told.
func (l *linker) reports() []metaapi.LinkReport {
	list := l.appliers.Reports()
	for i := range list {
		l.seeds.Report(&list[i])
		l.loading(&list[i])
	}
	for _, st := range l.publishers.Status() {
		list = append(list, l.published(&st))
	}
	return list
}

func (l *linker) published(st *stream.Status) metaapi.LinkReport {
	r := metaapi.LinkReport{
		Side: metaapi.SideOut, Name: st.Name, Partition: keys.PartitionID{Table: st.Source.Table, Index: st.Source.Partition}, Partitions: st.Source.Partitions,
		State: st.State, Why: st.Why, Index: st.Confirmed.Scanned, ReadIndex: st.Read, ReachedMicros: uint64(st.Reached), LagMS: st.Lag.Milliseconds(),
		Bytes: st.Bytes, Records: st.Records, Throttled: st.Throttled,
	}
	if at, err := l.archive.LastError(st.Source.Table, st.Name); err != nil {
		r.LastError, r.LastErrorUnixMS = err.Error(), at.UnixMilli()
	}
	if st.State == stream.StateGap { // it is the target that has to do something about it
		r.State, r.Why = metaapi.LinkRunning, ""
		r.LastError, r.LastErrorUnixMS = st.Why, st.Since.UnixMilli()
		if strings.HasPrefix(st.Name, archive.StreamPrefix) {
			r.LastError = "the log has a gap: " + st.Gap.Reason + "; run pegasus backup create, unless a backup was made since"
		}
	}
	if isFeed(st.Name) {
		r.Generation, r.Settled = st.Generation, st.Settled
	}
	if st.State == stream.StateFailing {
		r.LastError, r.LastErrorUnixMS = st.Why, st.Since.UnixMilli()
	}
	g := l.s.host.Group(r.Partition)
	if g == nil || st.State == stream.StateStopped { // which retains no log
		return r
	}
	if s := g.Status(); s.Applied > st.Confirmed.Scanned && st.Confirmed.Scanned > 0 {
		held := stream.State{Progress: st.Confirmed, Archived: st.Archived}
		r.BehindEntries, r.HeldBytes = s.Applied-st.Confirmed.Scanned, g.LogBytesBehind(held.Released())
	}
	return r
}
