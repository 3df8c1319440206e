package export

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// PathBacklog has a node of a link's target compare a Kafka partition with what the table holds.
const PathBacklog = "/replica/backlog" // BacklogQuery -> Backlog

// PathSaveBacklog is PathBacklog, and has the node save the rows that it counts.
const PathSaveBacklog = "/replica/save-backlog"

// BacklogQuery asks what Kafka has of a source partition that the target has not applied.
type BacklogQuery struct {
	// Partition is one of the target table. Its leader reads the topic.
	Partition
	Link   string             `json:"link"`
	Source stream.PartitionOf `json:"source"`
	// Held has the position of each target partition that gets rows of Source, out of Targets.
	Held    map[int32]stream.Position `json:"held"`
	Targets int32                     `json:"targets"`
	// Trails identify the source's history at those positions, as far as it is known.
	Trails []stream.Trail `json:"trails,omitempty"`
	// Closed is the newest closed timestamp there, 0 if a bulk load or a resync holds that back.
	Closed hlc.Timestamp `json:"closed,omitempty"`
	// End is the offset before which records count. nil = the topic's end offset, read now.
	End *int64 `json:"end,omitempty"`
	// From is the offset at which an earlier query has stopped. It needs cluster version 4.
	From *int64 `json:"from,omitempty"`
	// FailedOver is the time of removal that saved rows get. It needs cluster version 4.
	FailedOver time.Time `json:"failed_over,omitzero"`
	// Topic is the link's topic at the failover, "" = its current one. Only PathSaveBacklog heeds it.
	Topic string `json:"topic,omitempty"`
	// Replaces is stored with saved rows: by cluster, the newest of its timestamps that they may replace.
	Replaces map[uint8]hlc.Timestamp `json:"replaces,omitempty"`
	// Resumed is where a resync has resumed the stream since the failover, if one has. The table applies
	// the rows that are after both its Position and its Closed, so they do not count.
	Resumed *Inbound `json:"resumed,omitempty"`
	// CountBytes is how much is read on after the first record that the target lacks.
	CountBytes int64 `json:"count_bytes,omitempty"`
	// Cuts asks for the next consistent cuts, which are looked for beyond CountBytes too.
	Cuts bool `json:"cuts,omitempty"`
	// WithinMS bounds the reading.
	WithinMS int64 `json:"within_ms"`
}

// Backlog is what Kafka has of a source partition, before an end offset, that the target lacks.
type Backlog struct {
	Partition int32 `json:"partition"` // of the source
	// Unknown says why the topic could not be read. The other fields mean nothing then.
	Unknown string `json:"unknown,omitempty"`
	End     int64  `json:"end_offset"`
	// Entries of the source's log, the row writes and deletes in them, and bulk loads.
	Entries int64 `json:"entries"`
	Rows    int64 `json:"rows"`
	Loads   int64 `json:"loads,omitempty"`
	// Uncounted is how many offsets before End were not read. They may have rows that it lacks.
	Uncounted int64 `json:"uncounted_offsets,omitempty"`
	// Gap says that the topic does not continue the target's positions: records may be gone for good.
	Gap bool `json:"gap,omitempty"`
	// Forked says that the topic has records of two histories, or ends with one from before all that
	// the target knows. Records that reuse a position are not counted.
	Forked bool `json:"forked,omitempty"`
	// Last is the position of the last record that the target lacks or that was not counted. It is
	// zero if there was no time to read the last record.
	Last stream.Position `json:"last,omitzero"`
	// Newest is the highest timestamp that was seen, by the source's clock.
	Newest hlc.Timestamp `json:"newest,omitempty"`
	// Splits has the new partition count of each split that the target has not applied.
	Splits []int32 `json:"splits,omitempty"`
	// Cuts are the first consistent cuts after the lowest position of BacklogQuery.Held, in order.
	Cuts []BacklogCut `json:"cuts,omitempty"`
}

// BacklogCut is the barrier of a consistent cut in a stream.
type BacklogCut struct {
	ID         string        `json:"id"`
	At         hlc.Timestamp `json:"at"`
	Valid      bool          `json:"valid,omitempty"` // this partition's stream says so
	Partitions int32         `json:"partitions"`      // of the source, at the barrier
}

// Empty reports whether the target is known to have every row before End.
func (b *Backlog) Empty() bool {
	return b.Unknown == "" && b.Rows == 0 && b.Loads == 0 && b.Uncounted == 0 && len(b.Splits) == 0
}

// Backlog asks the leader of q.Partition. A node of an older release refuses with status 404.
func (c *Client) Backlog(ctx context.Context, q BacklogQuery) (*Backlog, error) {
	return c.backlog(ctx, PathBacklog, q)
}

// SaveBacklog is Backlog at PathSaveBacklog.
func (c *Client) SaveBacklog(ctx context.Context, q BacklogQuery) (*Backlog, error) {
	return c.backlog(ctx, PathSaveBacklog, q)
}

func (c *Client) backlog(ctx context.Context, path string, q BacklogQuery) (*Backlog, error) {
	body, err := json.Marshal(&q)
	if err != nil {
		return nil, err
	}
	return ask[Backlog](ctx, c, q.Partition, path, nil, body)
}
