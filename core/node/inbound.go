package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Receiver is a replica as the streams of other clusters need it. *replica.Group has all of it.
type Receiver interface {
	Receive(r *replica.Received)
	Positions() []stream.Stored
	TryRead(fn func(replica.View) error) error
}

// Delivery is what one partition gets of another cluster's stream: see replica.Received.
type Delivery struct {
	Source   stream.PartitionOf
	From, To stream.Position
	Set      bool
	Closed   hlc.Timestamp
	Batches  []mutation.Batch
	// Split and Partitions are 0 unless a table has been split, and need cluster version 2.
	Split, Partitions int32
	// Timelines are those of the source's log from From to To, and need cluster version 3.
	Timelines stream.Timelines
}

// DeliveryResult is what became of a Delivery. Where Err is set, Stored is not; whether the rows were applied is then not known, unless Err
// wraps an error of which package replica says so.
type DeliveryResult struct {
	Outcome stream.Outcome
	Stored  stream.Position
	Lost    int
	Samples []stream.Conflict
	Err     error
}

// Peers makes calls to other nodes; a *transport.Transport is one.
type Peers interface {
	Caller
	// CallBytes posts body to path at a node-to-node address and returns the answer's body.
	CallBytes(ctx context.Context, addr string, path string, body []byte) ([]byte, error)
}

// Addresses knows where nodes listen; an *AddressBook does.
type Addresses interface {
	PeerAddr(node keys.NodeID) (addr string, known bool)
}

// InboundOptions configure an Inbound. Zero values take the default named behind the field; what has none is required.
type InboundOptions struct {
	Self  keys.NodeID
	Find  func(keys.PartitionID) Receiver // the replica that this node has of a partition, nil (not a nil pointer in the interface) if none
	Peers Peers
	Book  Addresses
	Metas []string // node-to-node addresses of the control plane's members

	CallTimeout   time.Duration // of one call to another node: 10 s
	LookUpPause   time.Duration // between two questions to the control plane about one table: 200 ms
	MaxDeliveries int           // calls of other nodes that are carried out at a time; a further one is answered as busy: 64
	Clock         func() time.Time
}

// Inbound carries what comes from another cluster to the leaders of this cluster's partitions, whichever node they are on, and takes in what
// other nodes carry here. It is safe for concurrent use.
type Inbound struct {
	opts   InboundOptions
	slots  chan struct{} // calls of other nodes that are being carried out
	leader hedge.Memory  // of the control plane

	mu      sync.Mutex // guards what follows
	leaders map[keys.PartitionID]keys.NodeID
	looked  map[int32]time.Time // when the control plane was asked about a table last
}

// NewInbound returns an Inbound.
func NewInbound(opts InboundOptions) *Inbound {
	opts.CallTimeout = cmp.Or(opts.CallTimeout, 10*time.Second)
	opts.LookUpPause = cmp.Or(opts.LookUpPause, 200*time.Millisecond)
	opts.MaxDeliveries = cmp.Or(opts.MaxDeliveries, 64)
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	return &Inbound{
		opts: opts, slots: make(chan struct{}, opts.MaxDeliveries), leaders: map[keys.PartitionID]keys.NodeID{}, looked: map[int32]time.Time{},
	}
}

// ErrNoLeader: nobody is known to lead the partition now. Nothing was done.
var ErrNoLeader = endpoint.ErrNoLeader

// maxHops bounds how often one call follows a leader that has moved.
const maxHops = 3

// Deliver hands a list over to the leader of a partition, in order, and returns one result for each. An error of the way there is the Err of
// every one. Batches may be reused when it returns.
func (in *Inbound) Deliver(ctx context.Context, target keys.PartitionID, list []Delivery) []DeliveryResult {
	var results []DeliveryResult
	err := in.atLeader(ctx, target, func(node keys.NodeID, here Receiver) (err error) {
		if here != nil {
			results, err = receive(ctx, here, list)
		} else {
			results, err = in.send(ctx, node, target, list)
		}
		if err == nil {
			err = moved(results)
		}
		return err
	})
	if err != nil {
		results = make([]DeliveryResult, len(list))
		for i := range results {
			results[i].Err = fmt.Errorf("deliver to partition %s: %w", target, err)
		}
	}
	return results
}

// moved is the refusal of a node that does not lead, if it was met before anything was done.
func moved(results []DeliveryResult) error {
	var not *replica.NotLeaderError
	if len(results) > 0 && errors.As(results[0].Err, &not) {
		return results[0].Err
	}
	return nil
}

// Positions are what the leader of a partition has stored of other clusters' streams, ordered by cluster, table and partition.
func (in *Inbound) Positions(ctx context.Context, target keys.PartitionID) (list []stream.Stored, err error) {
	err = in.atLeader(ctx, target, func(node keys.NodeID, here Receiver) (err error) {
		if here != nil {
			list, err = positionsOf(here)
		} else {
			list, err = in.askPositions(ctx, node, target)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("positions of partition %s: %w", target, err)
	}
	return list, nil
}

// positionsOf reads under the lease: nobody has stored more by then.
func positionsOf(r Receiver) (list []stream.Stored, err error) {
	err = r.TryRead(func(replica.View) error {
		list = r.Positions()
		return nil
	})
	return list, err
}

// atLeader has fn called with the node that leads a partition, or with the replica if it is this node; while fn is told that another one
// does, it follows.
func (in *Inbound) atLeader(ctx context.Context, p keys.PartitionID, fn func(keys.NodeID, Receiver) error) (err error) {
	for range maxHops {
		node, here, lookErr := in.leaderOf(ctx, p)
		if lookErr != nil {
			return errors.Join(lookErr, err)
		}
		if err = fn(node, here); err == nil {
			return nil
		}
		if !in.learn(p, node, err) {
			return err
		}
	}
	return err
}

// leaderOf is whom to ask: who was found or named last, else the replica here, which knows, else whom the control plane names.
func (in *Inbound) leaderOf(ctx context.Context, p keys.PartitionID) (keys.NodeID, Receiver, error) {
	in.mu.Lock()
	node := in.leaders[p]
	in.mu.Unlock()
	here := in.opts.Find(p)
	switch {
	case node == in.opts.Self && here != nil, node == 0 && here != nil:
		return in.opts.Self, here, nil
	case node != 0 && node != in.opts.Self:
		return node, nil, nil
	}
	node, err := in.lookUp(ctx, p)
	return node, nil, err
}

// learn takes in why a node did not do what it was asked. It says whether another one is known now.
func (in *Inbound) learn(p keys.PartitionID, asked keys.NodeID, err error) bool {
	var not *replica.NotLeaderError
	in.mu.Lock()
	defer in.mu.Unlock()
	if errors.As(err, &not) && not.Node != 0 && not.Node != asked {
		in.leaders[p] = not.Node
		return true
	}
	// Asked anew by the next call, of the replica here or of the control plane: who is not known now will not be in this moment.
	delete(in.leaders, p)
	return false
}

// lookUp asks the control plane where a table is led.
func (in *Inbound) lookUp(ctx context.Context, p keys.PartitionID) (keys.NodeID, error) {
	if err := in.mayLookUp(p.Table); err != nil {
		return 0, err
	}
	reply, err := in.askMeta(ctx, p.Table)
	if err != nil {
		return 0, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for i, node := range reply.Nodes {
		if node != 0 && (node != in.opts.Self || int32(i) == p.Index) {
			in.leaders[keys.PartitionID{Table: p.Table, Index: int32(i)}] = node
		}
	}
	node := in.leaders[p]
	if node == 0 || node == in.opts.Self { // asked because there is no replica here
		delete(in.leaders, p)
		return 0, ErrNoLeader
	}
	return node, nil
}

func (in *Inbound) mayLookUp(table int32) error {
	now := in.opts.Clock()
	in.mu.Lock()
	defer in.mu.Unlock()
	if last, ok := in.looked[table]; ok && now.Sub(last) < in.opts.LookUpPause && !now.Before(last) {
		return ErrNoLeader
	}
	in.looked[table] = now
	return nil
}

// askMeta asks the leader of the control plane.
func (in *Inbound) askMeta(ctx context.Context, table int32) (*metaapi.LeadersReply, error) {
	list := hedge.List{Addrs: in.metas(), Memory: &in.leader, Repeat: true}
	type answer struct {
		reply   *metaapi.LeadersReply
		refusal error // of the leader
	}
	got, err := hedge.First(ctx, list, func(ctx context.Context, addr string) (answer, error) {
		reply, err := callFrom(ctx, in, endpoint.Leaders, addr, &metaapi.LeadersQuery{Table: table})
		if call, ok := errors.AsType[*transport.CallError](err); ok && call.Status == http.StatusInternalServerError {
			return answer{refusal: err}, nil
		}
		if leader := leaderIn(err); leader != "" {
			err = &hedge.Redirect{To: leader, Err: err}
		}
		return answer{reply: reply}, err
	})
	if err = cmp.Or(err, got.refusal); err != nil {
		return nil, fmt.Errorf("ask the control plane for the leaders of table %d: %w", table, err)
	}
	return got.reply, nil
}

func callFrom[Q, A any](ctx context.Context, in *Inbound, e endpoint.Endpoint[Q, A], addr string, q *Q) (*A, error) {
	ctx, cancel := context.WithTimeout(ctx, in.opts.CallTimeout)
	defer cancel()
	return e.Call(ctx, in.opts.Peers, addr, q)
}

// metas includes members that joined the control plane later, if the book tracks them.
func (in *Inbound) metas() []string {
	if book, ok := in.opts.Book.(*AddressBook); ok {
		return book.metaPeers(in.opts.Metas)
	}
	return in.opts.Metas
}

// addrOf is where a node listens.
func (in *Inbound) addrOf(node keys.NodeID) (string, error) {
	addr, known := in.opts.Book.PeerAddr(node)
	if !known {
		return "", fmt.Errorf("the address of node %d is not known", node)
	}
	return addr, nil
}

// send has another node deliver a list to its replica.
func (in *Inbound) send(ctx context.Context, node keys.NodeID, target keys.PartitionID, list []Delivery) ([]DeliveryResult, error) {
	addr, err := in.addrOf(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, in.opts.CallTimeout)
	defer cancel()
	answer, err := in.opts.Peers.CallBytes(ctx, addr, PathReceive, appendDeliveries(nil, target, list))
	if err != nil {
		return nil, err
	}
	return parseResults(answer, len(list))
}

func (in *Inbound) askPositions(ctx context.Context, node keys.NodeID, target keys.PartitionID) ([]stream.Stored, error) {
	addr, err := in.addrOf(node)
	if err != nil {
		return nil, err
	}
	reply, err := callFrom(ctx, in, positionsCall, addr, &positionsQuery{Targets: []keys.PartitionID{target}})
	if err != nil {
		return nil, err
	}
	if len(reply.Partitions) != 1 {
		return nil, fmt.Errorf("node %d answered for %d partitions, want one", node, len(reply.Partitions))
	}
	p := &reply.Partitions[0]
	return p.Stored, p.Refusal.err()
}
