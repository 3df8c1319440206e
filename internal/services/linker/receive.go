package linker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
)

// pollWait exceeds the time between the records of an idle source, so that each takes one fetch.
const pollWait = closing.StandbyEvery + time.Second

// receive connects an applier to its topic and its table.
func (l *Linker) receive(job applier.Job) (opts applier.Options, end func(), err error) {
	t, err := l.topics.use(job.Config.Kafka, job.Config.Topic)
	if err != nil {
		return applier.Options{}, nil, err
	}
	to := Target{In: l.opts.Inbound, Table: job.Table, Version: l.opts.ClusterVersion}
	if table := l.anyTable(job.Table); table != nil && table.OriginalCount() != job.Shape.Targets {
		to.Partitions = job.Shape.Targets
	}
	group := links.ConsumerGroup(l.opts.Cluster, job.Link) // for Kafka's own tools
	return applier.Options{
		Open: func(after stream.Position) (applier.Source, error) {
			judge := &foreignJudge{
				continues: func(ctx context.Context) (bool, error) { return l.seeds.Publishes(ctx, job, after.Generation) },
				closed:    func(ctx context.Context) hlc.Timestamp { return to.closed(ctx, &job) },
				log:       l.opts.Logger.With("link", job.Link, "topic", job.Config.Topic, "partition", job.Source.Partition),
			}
			return t.client.Source(kafka.SourceOptions{
				Of: job.Source, After: after, Foreign: judge, Group: group, CommitInBackground: true, MaxWait: pollWait,
			}), nil
		},
		StateOf: stateOf, Target: to, Load: l.follow(job), Head: l.seeds.SourceHead(job),
	}, t.close, nil
}

// stateOf maps an error from reading a topic to the applier's state.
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

// Target is a table of this cluster, wherever its partitions are led: an applier.Target.
type Target struct {
	In    *node.Inbound
	Table int32
	// Partitions is the count that rows are routed by, 0 = the table's original one.
	Partitions int32
	Version    func() metaapi.ClusterVersion
}

// Positions implements applier.Target.
func (t Target) Positions(ctx context.Context, source stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	held := map[int32]stream.Stored{}
	for _, q := range targets {
		list, err := t.In.Positions(ctx, keys.PartitionID{Table: t.Table, Index: q})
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

// closed returns the newest closed timestamp that a partition has of a job's source, 0 if that cannot be read.
func (t Target) closed(ctx context.Context, job *applier.Job) (newest hlc.Timestamp) {
	held, _ := t.Positions(ctx, job.Source, job.Shape.Holders(job.Source.Partition))
	for _, stored := range held {
		newest = max(newest, stored.Closed)
	}
	return newest
}

// Apply implements applier.Target.
func (t Target) Apply(ctx context.Context, source stream.PartitionOf, q int32, advances []applier.Advance) []applier.Result {
	list := make([]node.Delivery, len(advances))
	timelines := t.Version() >= metaapi.Version3
	for i, a := range advances {
		list[i] = node.Delivery{Source: source, From: a.From, To: a.To, Closed: a.Closed, Batches: a.Batches, Split: a.Split, Partitions: t.Partitions}
		if timelines {
			list[i].Timelines = a.Timelines
		}
	}
	results := make([]applier.Result, len(list))
	for i, r := range t.In.Deliver(ctx, keys.PartitionID{Table: t.Table, Index: q}, list) {
		results[i] = applier.Result{Outcome: r.Outcome, Stored: r.Stored, Lost: r.Lost, Samples: r.Samples, Err: applierError(r.Err)}
	}
	return results
}

// applierError wraps a replica's error in the applier's equivalent.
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
