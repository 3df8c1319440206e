package linker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
)

// Backlog is node.ExportOptions.Backlog. It reads the topic with the credentials of the appliers,
// which the CLI and the control plane need not have.
func (l *Linker) Backlog(ctx context.Context, q *export.BacklogQuery) *export.Backlog {
	return l.readBacklog(ctx, q, nil)
}

// SaveBacklog returns node.ExportOptions.SaveBacklog.
func (l *Linker) SaveBacklog(to *saved.Store) func(context.Context, *export.BacklogQuery) *export.Backlog {
	return func(ctx context.Context, q *export.BacklogQuery) *export.Backlog {
		return l.readBacklog(ctx, q, func(rows []export.Row) error { return to.SaveAsOf(q.Table, rows, q.FailedOver, q.Replaces) })
	}
}

func (l *Linker) readBacklog(ctx context.Context, q *export.BacklogQuery, save func([]export.Row) error) *export.Backlog {
	unknown := func(err error) *export.Backlog {
		return &export.Backlog{Partition: q.Source.Partition, Unknown: err.Error()}
	}
	config, err := l.inbound(q.Table, q.Link)
	if save != nil && errors.Is(err, load.ErrRefused) {
		config, err = l.removedInbound(ctx, q.Table, q.Source.Cluster)
	}
	if err != nil {
		return unknown(err)
	}
	topic, opts := config.Topic, kafka.SourceOptions{Of: q.Source, Group: links.ConsumerGroup(l.opts.Cluster, q.Link)}
	opts.Foreign = foreignIf(func(generation uint32) bool { return outlasted(generation, q.Closed) })
	if save != nil {
		// The link and its group's offsets may be a rebuilt source's by now. A generation is the time at
		// which its stream began. Brokers and secrets never come from a request.
		topic = cmp.Or(q.Topic, topic)
		opts.Group = ""
		opts.LastGeneration = uint32(max(0, q.FailedOver.Unix()))
		held, err := Target{In: l.opts.Inbound, Table: q.Table}.Positions(ctx, q.Source, []int32{q.Partition.Partition})
		if err != nil {
			return unknown(err)
		}
		stored := held[q.Partition.Partition] // a failback may have moved it to the source's next generation
		opts.Foreign = foreignIf(func(generation uint32) bool {
			return generation != stored.Generation && outlasted(generation, stored.Closed)
		})
	}
	t, err := l.topics.use(config.Kafka, topic)
	if err != nil {
		return unknown(err)
	}
	defer t.close()
	return handover.MeasureAndSave(ctx, q, save, func(after stream.Position) handover.Topic {
		opts.After = after
		return t.client.Source(opts)
	})
}

// removedInbound returns how a table received the rows of a cluster until its link was removed.
func (l *Linker) removedInbound(ctx context.Context, table int32, source uint8) (*links.InboundConfig, error) {
	removed, err := l.opts.Control(followTimeout).RemovedLinks(ctx)
	for _, r := range slices.Backward(removed) {
		if r.TableID != table {
			continue
		}
		if config, err := links.ParseInboundConfig(r.Config); err == nil && config.Source.ID == source {
			return config, nil
		}
	}
	return nil, cmp.Or(err, errors.New("the cluster no longer knows the brokers of the removed link"))
}

// foreignIf is a kafka.SourceOptions.Foreign that asks no cluster.
type foreignIf func(generation uint32) bool

func (f foreignIf) IsForeign(_ context.Context, generation uint32) bool { return f(generation) }
