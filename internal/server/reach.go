package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/services/reach"
)

// reachability finds out which nodes this one reaches, and tells the control plane.
type reachability struct {
	prober   *reach.Prober
	book     *node.AddressBook
	host     *replica.Host
	logs     *logstore.Store
	member   *metagroup.Member // nil without the meta role; set before run
	hasData  bool
	dataDir  string
	diskFull atomic.Bool // only without the data role
}

func newReachability(s *Server) *reachability {
	r := &reachability{book: s.book, host: s.host, logs: s.logs, hasData: s.cfg.HasRole("data"), dataDir: s.cfg.Node.DataDir}
	opts := reach.Options{
		Self: keys.NodeID(s.cfg.Node.ID), Caller: s.transport, Book: resolver{s}, Members: r.memberPeers, Logger: s.log,
		AllowsPlaintext: func() bool { return s.security.certificates() != nil && s.security.plaintextPeers.Load() },
	}
	if r.hasData { // the book of any other node may be outdated for good
		opts.Nodes = s.book.Nodes()
	}
	r.prober = reach.New(opts)
	r.prober.Serve(s.transport)
	return r
}

// memberPeers includes the members that only this node's own member knows.
func (r *reachability) memberPeers() []metaapi.NodeAddr {
	peers := r.book.Metas()
	if r.member != nil {
		members, _ := r.member.Members()
		for _, m := range members {
			peers = append(peers, metaapi.NodeAddr{Node: m.Node, PeerAddr: m.PeerAddr})
		}
	}
	return peers
}

// memberCondition is what this node tells the other members of the control plane. The heartbeats of a
// data node report its disks.
func (r *reachability) memberCondition() spread.Condition {
	c := spread.Condition{Cut: r.prober.Cut()}
	switch dir := r.host.SlowDir(); {
	case r.hasData:
	case r.diskFull.Load():
		c.Impaired = admin.DiskFull
	case dir != "":
		c.Impaired = fmt.Sprintf("its disk is slow or hangs: check the disk of %s", dir)
	}
	return c
}

// run pings the other nodes. Without the data role, it also stands in for the disk watch of a data node.
func (r *reachability) run(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { r.prober.Run(ctx); return nil })
	if !r.hasData {
		look := func() { r.diskFull.Store(r.logs.Starved() || node.DiskRoom(r.dataDir) == 0) }
		g.Go(func() error { wake.Every(ctx, time.Second, nil, look); return nil })
	}
}

// handOverControl transfers the leadership of the control plane to the member on a node.
func (r *reachability) handOverControl(to keys.NodeID) error {
	g := r.host.Group(metagroup.Partition)
	if g == nil {
		return errors.New("this node has no replica of the control plane")
	}
	if r.host.Impaired(to) { // without the data role, it reports its certificate only to its peers
		return fmt.Errorf("node %d is impaired, and would hand the leadership back", to)
	}
	st := g.Status()
	for _, m := range st.Members {
		if m.Node == to && !slices.Contains(st.Lagging, m.Number) {
			return g.TransferLeader(m.Number)
		}
	}
	return fmt.Errorf("node %d has not caught up", to)
}
