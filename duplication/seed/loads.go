package seed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/internal/syncfiles"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// descriptorWithin is how long a sync waits for a replica to store what its node knows of the table.
const descriptorWithin = 10 * time.Second

// awaitDescriptor waits while the node's descriptor of the table admits a load for an initial sync, and the descriptor
// that the local replica has applied does not yet. Otherwise the sync would send single rows to a replica that could
// take a load a moment later.
func (s *Scheduler) awaitDescriptor(ctx context.Context, p keys.PartitionID) {
	ctx, cancel := context.WithTimeout(ctx, descriptorWithin)
	defer cancel()
	admitsLoad := func(t *metaapi.Table) bool { return t != nil && fill.Partition{Table: t}.Open() }
	for admitsLoad(s.Table(p.Table)) && !admitsLoad(s.Applied(p)) {
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

// troubleShownAfter hides what is normal at the start of a load, such as a follower that has not heard of it yet.
const troubleShownAfter = 2 * time.Second

// localLoads implements fill.Loads, and load.Nodes, for one partition that this node leads.
type localLoads struct {
	load.Nodes
	node      keys.NodeID
	partition int32
	stalled   func(error) // shows an error in the sync's status
}

// Leaders implements load.Nodes. It returns the leaders by partition index, and names only this node for its partition.
func (l localLoads) Leaders(int32) ([]keys.NodeID, error) {
	return append(make([]keys.NodeID, l.partition), l.node), nil
}

// Stage implements fill.Loads: it has the load's files made and copied to the partition's replicas, and shows trouble that
// lasts as a stall of the sync. The result encodes the snapshot that the load has read of each source partition
// (fill.Decode), from which the sync learns where the streams must continue.
func (l localLoads) Stage(ctx context.Context, p keys.PartitionID, id string, o *fill.Order, progress func(int64)) (string, error) {
	spec, err := json.Marshal(o)
	if err != nil {
		return "", err
	}
	driver, lastHealthy := load.Driver{Nodes: l, Load: id, Table: p.Table}, time.Now()
	staged, err := driver.StageSync(ctx, p.Index, fill.Kind, spec, func(completed, _ int64, trouble string) {
		if trouble == "" {
			lastHealthy = time.Now()
			progress(completed)
		} else if time.Since(lastHealthy) > troubleShownAfter {
			l.stalled(errors.New(trouble))
		}
	})
	return staged.Sum, err
}

// Ingest implements fill.Loads: it makes the staged rows visible.
func (l localLoads) Ingest(ctx context.Context, p keys.PartitionID, id string) error {
	return (&load.Driver{Nodes: l, Load: id, Table: p.Table}).IngestSync(ctx, p.Index)
}

// MakeFiles is the load.Maker of an initial sync: it reads the rows from the link's source, and writes them as the
// load's files. An error of the source becomes load.ErrRefused, which ends the sync's attempt: another replica would
// meet that error too, and would have to start from the first row.
func (s *Scheduler) MakeFiles(ctx context.Context, stage load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
	order := new(fill.Order)
	if err := json.Unmarshal(o.Spec, order); err != nil {
		return load.Files{}, fmt.Errorf("%w: %w", load.ErrRefused, err)
	}
	t, i := s.Table(o.Partition.Table), -1
	if t != nil {
		i = slices.IndexFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == order.Link })
	}
	if i < 0 {
		return load.Files{}, fmt.Errorf("this node does not know link %s yet", order.Link)
	}
	c, err := links.ParseInboundConfig(t.Inbound[i].Config)
	if err != nil {
		return load.Files{}, err
	}
	source, _, err := s.Source(ctx, c)
	if err != nil {
		return load.Files{}, err
	}
	m := syncfiles.Maker{Rows: source.Rows, Stage: stage, Load: o, Order: order, Pace: s.Pace, Progress: func(bytes int64) { progress(bytes, 0) }}
	files, err := m.Make(ctx)
	if errors.Is(err, syncfiles.ErrSource) && ctx.Err() == nil {
		err = errtext.Reword(err.Error(), load.ErrRefused)
	}
	return files, err
}
