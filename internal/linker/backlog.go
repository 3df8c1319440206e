package server

import (
	"context"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// backlog is node.ExportOptions.Backlog. It reads the topic with the credentials of the appliers,
// which the CLI and the control plane need not have.
func (s *Server) backlog(ctx context.Context, q *export.BacklogQuery) *export.Backlog {
	unknown := func(err error) *export.Backlog {
		return &export.Backlog{Partition: q.Source.Partition, Unknown: err.Error()}
	}
	config, err := s.links.inbound(q.Table, q.Link)
	if err != nil {
		return unknown(err)
	}
	t, err := s.links.topics.use(config.Kafka, config.Topic)
	if err != nil {
		return unknown(err)
	}
	defer t.close()
	return handover.Measure(ctx, q, func(after stream.Position) handover.Topic {
		return t.client.Source(kafka.SourceOptions{Of: q.Source, After: after, Group: links.ConsumerGroup(s.cfg.Cluster.Name, q.Link)})
	})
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
