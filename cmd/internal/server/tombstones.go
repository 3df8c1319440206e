package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/linkplan"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// collector knows which tombstones of linked tables may go (S3). It asks the clusters that tables are shipped to what they have.
type collector struct {
	s     *Server
	log   *slog.Logger
	table func(id int32) *metaapi.Table

	mu      sync.Mutex                          // guards targets
	targets map[int32]map[string]collect.Target // by table and link; nil = asked in vain so far

	reached map[string]*direct.Cluster // of run alone
}

// collectEvery is the pause between two questions. Tombstones are in no hurry.
const collectEvery = 30 * time.Second

func newCollector(s *Server, table func(id int32) *metaapi.Table) *collector {
	return &collector{s: s, log: s.log.With("part", "tombstones"), table: table, targets: map[int32]map[string]collect.Target{}, reached: map[string]*direct.Cluster{}}
}

// run asks until ctx ends.
func (c *collector) run(ctx context.Context) error {
	for {
		if c.needed() {
			if err := c.ask(ctx); err != nil {
				c.log.Debug("what other clusters have is not known: tombstones are kept", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			var errs []error
			for _, r := range c.reached {
				errs = append(errs, r.Close())
			}
			return errors.Join(errs...)
		case <-time.After(collectEvery):
		}
	}
}

var errAway = errors.New("its cluster has not answered")

// needed says whether this node has a linked table.
func (c *collector) needed() bool {
	for _, t := range *c.s.links.tables.Load() {
		if t.Linked && t.Status == metaapi.TableAvailable {
			return true
		}
	}
	return false
}

// ask learns from the control plane who gets which table, and from these what they have.
func (c *collector) ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, collectEvery)
	defer cancel()
	control := c.s.control(collectEvery)
	list, err := control.Links(ctx)
	if err != nil {
		return err
	}
	remotes, err := control.Remotes(ctx)
	if err != nil {
		return err
	}
	by := map[string]admin.Remote{}
	for _, r := range remotes {
		by[r.Name] = r
	}
	next := map[int32]map[string]collect.Target{}
	var errs []error
	away := map[string]bool{} // clusters that did not answer: the others are asked all the same
	for _, k := range list {
		if next[k.TableID] == nil {
			next[k.TableID] = map[string]collect.Target{}
		}
		if k.Stream == nil {
			continue
		}
		heads, err := collect.Target(nil), errAway
		if !away[k.Remote] {
			heads, err = c.askOne(ctx, &k, by[k.Remote])
		}
		if err != nil {
			away[k.Remote] = true
			errs = append(errs, fmt.Errorf("link %s: %w", k.Name, err))
			heads = c.known(k.TableID, k.Name)
		}
		next[k.TableID][k.Name] = heads
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.targets = next
	return errors.Join(errs...)
}

func (c *collector) known(table int32, link string) collect.Target {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.targets[table][link]
}

func (c *collector) askOne(ctx context.Context, k *admin.Link, r admin.Remote) (collect.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := fmt.Sprintf("%v %s", r.Meta, r.Config)
	far := c.reached[key]
	if far == nil {
		o, err := linkplan.Reach(r, linkplan.Access{})
		if err != nil {
			return nil, err
		}
		o.Logger = c.log
		if far, err = direct.Open(ctx, o); err != nil {
			return nil, err
		}
		c.reached[key] = far
	}
	name := cmp.Or(k.RemoteTable, k.Table)
	if k.Inbound != nil {
		name = k.Inbound.Source
	}
	t, err := far.Table(ctx, name)
	if err != nil {
		return nil, err
	}
	return far.Heads(ctx, t, false)
}

// collectable is the timestamp up to which tombstones of an origin may go in a partition that this node leads.
func (c *collector) collectable(id keys.PartitionID, origin uint8) hlc.Timestamp {
	t, g := c.table(id.Table), c.s.host.Group(id)
	if t == nil || g == nil || len(t.Streams) == 0 && len(t.Inbound) == 0 {
		return 0 // without links it keeps them all, for one that is added again
	}
	c.mu.Lock()
	by, asked := c.targets[id.Table]
	c.mu.Unlock()
	if !asked {
		return 0
	}
	p, err := collect.Of(t, id.Index, g.Positions(), g.Seeds(), time.Now())
	if err != nil {
		return 0 // the link says so itself
	}
	targets := make([]collect.Target, 0, len(by))
	for _, heads := range by {
		targets = append(targets, heads)
	}
	return collect.Bound(p, targets, origin)
}
