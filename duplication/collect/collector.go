package collect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Collector polls the targets of a node's linked tables for what they have applied, and derives
// which tombstones may be removed (S3). Set all exported fields before Run.
type Collector struct {
	// Control returns a client of this cluster's control plane.
	Control func(timeout time.Duration) *admin.HTTP
	// Tables returns the tables that this node knows.
	Tables func() []metaapi.Table
	Logger *slog.Logger
	// Node reaches the linked clusters. It may be nil.
	Node *pki.Node

	clusters direct.Pool

	mu      sync.Mutex                // guards targets
	targets map[int32]map[string]peer // by table and link
}

// peer is the other end of a link.
type peer struct {
	heads  Target // that collection relies on; nil = none yet
	newest Target // nil = it has never answered
	target bool   // else it is only a source
	seed   int64  // the newest sync of the link that the control plane has requested
}

// next returns the peer after a poll. heads is nil if it did not answer. heard says that the control plane
// knows of every failback that the peer had made by the previous poll.
//
// After a failback, the peer's vector jumps over the deletes that were rolled back. The resync that restores
// their rows here needs the tombstones, and is requested when the control plane hears the peer (linkrole.R4).
func (p peer) next(k *admin.Link, heads Target, heard bool) peer {
	p.target, p.seed = k.Stream != nil, k.Seed
	if heard {
		p.heads = p.newest
	}
	if heads != nil {
		p.newest = heads
	}
	if !sharesSource(k, p.newest) {
		p.heads = p.newest
	}
	return p
}

// sharesSource reports whether both ends of a link receive the rows of a third cluster.
func sharesSource(k *admin.Link, heads Target) bool {
	return slices.ContainsFunc(k.Roles().Sources, func(s admin.ThirdSource) bool {
		return slices.ContainsFunc(heads, func(h export.Header) bool { return h.Receives(s.RemoteID) != 0 })
	})
}

const (
	pollEvery   = 30 * time.Second // far above the age of admin.TableRole.Peer
	pollTimeout = 5 * time.Second  // of one target
	// Each node polls all links, so it pauses before each one after the first pollsAtOnce.
	pollsAtOnce, pollApart = 8, time.Second
)

// Run polls until ctx ends.
func (c *Collector) Run(ctx context.Context) error {
	linked := func(t metaapi.Table) bool { return t.Linked && t.Status == metaapi.TableAvailable }
	for {
		if slices.ContainsFunc(c.Tables(), linked) {
			if err := c.poll(ctx); err != nil {
				c.Logger.Debug("keeping tombstones: cannot read the progress of other clusters", "error", err)
			}
		}
		if retry.Sleep(ctx, pollEvery) != nil {
			return c.clusters.Close()
		}
	}
}

var errUnreachable = errors.New("the remote cluster did not answer")

// poll reads the links from the control plane, and the progress of each from its target.
func (c *Collector) poll(ctx context.Context) error {
	control := c.Control(pollEvery)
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
	next := map[int32]map[string]peer{}
	var errs []error
	down := map[string]bool{} // clusters that did not answer are tried once per poll
	for i, k := range list {
		if next[k.TableID] == nil {
			next[k.TableID] = map[string]peer{}
		}
		if k.Stream == nil && !k.Roles().ThirdSite {
			continue
		}
		heads, err := Target(nil), errUnreachable
		if !down[k.Remote] {
			if i >= pollsAtOnce && retry.Sleep(ctx, pollApart) != nil {
				return ctx.Err()
			}
			heads, err = c.pollTarget(ctx, &k, by[k.Remote])
		}
		if err != nil {
			down[k.Remote] = !errors.Is(err, client.ErrTableNotFound) // which says nothing of the other links
			errs = append(errs, fmt.Errorf("link %s: %w", k.Name, err))
			heads = nil
		}
		heard := k.Roles().Peer != "" || sharesSource(&k, heads) && c.reportsNoFailbacks(ctx, &k, by[k.Remote])
		next[k.TableID][k.Name] = c.known(k.TableID)[k.Name].next(&k, heads, heard)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.targets = next
	return errors.Join(errs...)
}

// reportsNoFailbacks reports whether a peer is known to run an earlier release, or to lack the link.
func (c *Collector) reportsNoFailbacks(ctx context.Context, k *admin.Link, r admin.Remote) bool {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	opts, err := direct.Reach(r, direct.Access{Node: c.Node})
	if err != nil {
		return false
	}
	there, err := opts.Control(pollTimeout).Link(ctx, k.Name)
	return err == nil && there.TableRole == nil || admin.Refused(err, http.StatusNotFound)
}

// known returns the targets of a table by link, nil before the first poll that saw the table.
func (c *Collector) known(table int32) map[string]peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.targets[table]
}

func (c *Collector) pollTarget(ctx context.Context, k *admin.Link, r admin.Remote) (Target, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	opts, err := direct.Reach(r, direct.Access{Node: c.Node})
	if err != nil {
		return nil, err
	}
	opts.Logger = c.Logger
	far, err := c.clusters.Get(ctx, fmt.Sprintf("%v %s", r.Meta, r.Config), opts)
	if err != nil {
		return nil, err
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

// Replica is the leader of a partition, as the collector needs it.
type Replica interface {
	Positions() []stream.Stored
	Seeds() []stream.Seeding
}

// Collectable returns the timestamp up to which a partition may remove tombstones of an origin.
func (c *Collector) Collectable(t *metaapi.Table, partition int32, r Replica, origin uint8) hlc.Timestamp {
	peers := c.known(t.ID)
	if peers == nil || len(t.Streams) == 0 && len(t.Inbound) == 0 {
		return 0 // a table without links keeps them all, in case a link is added again
	}
	if slices.ContainsFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Seed < peers[in.Link].seed }) {
		return 0 // this node has yet to learn of a resync
	}
	p, err := Of(t, partition, r.Positions(), r.Seeds(), time.Now())
	if err != nil {
		return 0 // the link's status reports the error
	}
	if o, ok := r.(interface{ Owner() keys.Owner }); ok {
		p.Partitions = o.Owner().Count
	} else if t.Dividing() {
		return 0
	}
	var targets, sources []Target
	for _, peer := range peers {
		if peer.target {
			targets = append(targets, peer.heads)
		} else {
			sources = append(sources, peer.heads)
		}
	}
	return min(Bound(p, targets, origin), Relayed(p, sources, origin))
}
