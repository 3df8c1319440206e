package server

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/jobs/compactjob"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

const compactCall endpoint.Endpoint[compactjob.Request, compactjob.Response] = compactjob.Path

// compactions connects manual compactions to the cluster. It implements compactjob.Cluster.
type compactions struct {
	meta  *controlPlane
	data  *atomic.Pointer[node.Node]
	share *pace.Share
	log   *slog.Logger
	ask   endpoint.Ask[compactjob.Request, compactjob.Response]
}

// openCompactions has this node do its part of manual compactions.
func (s *Server) openCompactions() {
	s.compactions = &compactions{meta: s.plane, data: &s.data, share: s.pacing.background, log: s.log}
	s.compactions.ask = connect(s, compactCall, s.compactions.compact)
}

func (c *compactions) compact(ctx context.Context, q *compactjob.Request) (*compactjob.Response, error) {
	n := c.data.Load()
	if n == nil {
		return nil, errors.New("this node has no data role")
	}
	return compactjob.Serve(ctx, n, c.share, q)
}

// jobs is the runner of manual compactions, on the control plane's leader.
func (c *compactions) jobs() *job.BackgroundRunner {
	return job.Background(compactjob.Worker{Cluster: c})
}

// triggerEvery is the pause between two looks at the manual_compact envs.
const triggerEvery = 2 * time.Second

// runTriggers starts the compactions that table envs ask for, while this member leads.
func (c *compactions) runTriggers(ctx context.Context) error {
	for retry.Sleep(ctx, triggerEvery) == nil {
		if c.meta.CanCompact() != nil {
			continue
		}
		now := time.Now()
		for _, t := range c.meta.TablesWithEnv("manual_compact.") {
			id := compactjob.Triggered(now, t.ID, t.Name, t.Envs, c.meta.Jobs().List())
			if id == "" {
				continue
			}
			spec, err := json.Marshal(admin.CompactSpec{Table: t.Name})
			if err != nil {
				return err
			}
			c.meta.Jobs().Create(now, id, admin.CompactKind, spec, func(_ *job.Job, err error) {
				if err != nil {
					c.log.Warn("cannot start a compaction; retrying", "table", t.Name, "error", err)
				}
			})
		}
	}
	return nil
}

func (c *compactions) Tables() ([]meta.InventoryTable, error) {
	inv, err := c.meta.Inventory(nil)
	if err != nil {
		return nil, err
	}
	return inv.Tables, nil
}

func (c *compactions) Leaders(table int32) ([]keys.NodeID, error) { return c.meta.leaders(table) }

func (c *compactions) Jobs() []*job.Job { return c.meta.Jobs().List() }

func (c *compactions) Call(ctx context.Context, node keys.NodeID, q *compactjob.Request) (*compactjob.Response, error) {
	return c.ask(ctx, node, q)
}
