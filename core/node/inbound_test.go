package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

var (
	inboundSource = stream.PartitionOf{Cluster: 2, Table: 7, Partition: 3}
	inboundTarget = keys.PartitionID{Table: 2, Index: 1}
)

func placeAt(index uint64) stream.Position {
	return stream.Position{Generation: 1, Epoch: 2, Index: index}
}

func someDeliveries() []Delivery {
	row := func(key, value string, tag hlc.Timetag) mutation.Mutation {
		return mutation.Mutation{Op: mutation.OpPut, Timetag: tag, Key: keys.Encode([]byte(key), nil), Value: []byte(value)}
	}
	return []Delivery{
		{Source: inboundSource, From: placeAt(5), To: placeAt(8), Batches: []mutation.Batch{{TS: 9, Mutations: []mutation.Mutation{row("a", "x", 0x902)}}}},
		{Source: inboundSource, From: placeAt(8), To: stream.Position{Generation: 1, Epoch: 2, Index: 9, Part: 1}, Set: true, Closed: 77},
	}
}

// receiver is a replica that has the target's rule and keeps what it was given.
type receiver struct {
	mu      sync.Mutex // guards what follows
	refusal error      // of everything
	holding chan bool  // it never answers, but says here that it was asked
	stored  stream.Position
	rows    map[string]string
}

func (r *receiver) Receive(in *replica.Received) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holding != nil {
		r.holding <- true
		return
	}
	if r.refusal != nil {
		in.Done(replica.ReceivedResult{Err: r.refusal})
		return
	}
	out := replica.ReceivedResult{Outcome: stream.Judge(r.stored, in.From, in.To)}
	if in.Set || out.Outcome == stream.Apply {
		out.Outcome, r.stored = stream.Apply, in.To
		for _, b := range in.Batches {
			for _, m := range b.Mutations {
				r.rows[string(m.Key)] = string(m.Value)
				out.Lost++
				out.Samples = append(out.Samples, stream.Conflict{Key: append([]byte(nil), m.Key...), Stored: 5, Lost: m.Timetag})
			}
		}
	}
	out.Stored = r.stored
	in.Done(out)
}

func (r *receiver) TryRead(fn func(replica.View) error) error {
	r.mu.Lock()
	refusal := r.refusal
	r.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	return fn(nil)
}

func (r *receiver) Positions() []stream.Stored {
	r.mu.Lock()
	defer r.mu.Unlock()
	return []stream.Stored{{Source: inboundSource, Position: r.stored, Closed: 70}}
}

func (r *receiver) refuse(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusal = err
}

// inboundNode is one of the nodes of a test: a real transport, and perhaps a replica.
type inboundNode struct {
	*Inbound
	id       keys.NodeID
	addr     string
	replicas *receiver // nil = none
	routing  *metaapi.LeadersReply
	looked   int
	mu       sync.Mutex // guards routing and looked
}

type inboundBook map[keys.NodeID]string

func (b inboundBook) PeerAddr(node keys.NodeID) (string, bool) {
	addr, ok := b[node]
	return addr, ok
}

// inboundNodes are nodes 1 to n; node 1 answers for the control plane.
func inboundNodes(t *testing.T, n int, change func(*InboundOptions)) []*inboundNode {
	t.Helper()
	book, nodes := inboundBook{}, make([]*inboundNode, n)
	listeners := make([]net.Listener, n)
	for i := range nodes {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners[i] = ln
		book[keys.NodeID(i+1)] = ln.Addr().String()
	}
	for i := range nodes {
		node := &inboundNode{id: keys.NodeID(i + 1), addr: book[keys.NodeID(i+1)]}
		nodes[i] = node
		tr := transport.New(transport.Options{Self: node.id, ClusterName: "test", Handler: deafHandler{}, Resolver: book, MaxCallBytes: 1 << 20})
		opts := InboundOptions{
			Self: node.id, Peers: tr, Book: book, Metas: []string{book[1]}, LookUpPause: time.Nanosecond,
			Find: func(p keys.PartitionID) Receiver {
				if p == inboundTarget && node.replicas != nil {
					return node.replicas
				}
				return nil
			},
		}
		if change != nil {
			change(&opts)
		}
		node.Inbound = NewInbound(opts)
		for path, h := range node.Handlers() {
			tr.Handle(path, h)
		}
		tr.Handle(metaapi.PathLeaders, transport.HandleCall(func(_ context.Context, _ keys.NodeID, q *metaapi.LeadersQuery) (*metaapi.LeadersReply, error) {
			node.mu.Lock()
			defer node.mu.Unlock()
			node.looked++
			if node.routing == nil || q.Table != inboundTarget.Table {
				return nil, fmt.Errorf("there is no table with id %d", q.Table)
			}
			return node.routing, nil
		}))
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- tr.Serve(ctx, listeners[i]) }()
		t.Cleanup(func() {
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
	return nodes
}

type deafHandler struct{ transport.Handler }

func newReceiver(stored uint64) *receiver {
	return &receiver{stored: placeAt(stored), rows: map[string]string{}}
}

// What is delivered at the leader, and what another node carries there, come to the same.
func TestDeliver(t *testing.T) {
	for from := range 3 {
		t.Run(fmt.Sprint("from node ", from+1), func(t *testing.T) {
			nodes := inboundNodes(t, 3, nil)
			leader, follower := newReceiver(5), newReceiver(5)
			follower.refuse(&replica.NotLeaderError{Member: 9, Node: 3})
			nodes[2].replicas, nodes[1].replicas = leader, follower
			nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{0, 2}} // out of date: node 2 names the leader

			at, err := nodes[from].Positions(t.Context(), inboundTarget)
			if want := []stream.Stored{{Source: inboundSource, Position: placeAt(5), Closed: 70}}; err != nil || !reflect.DeepEqual(at, want) {
				t.Fatalf("%+v %v", at, err)
			}
			list := someDeliveries()
			got := nodes[from].Deliver(t.Context(), inboundTarget, list)
			want := []DeliveryResult{
				{Outcome: stream.Apply, Stored: placeAt(8), Lost: 1, Samples: []stream.Conflict{{Key: list[0].Batches[0].Mutations[0].Key, Stored: 5, Lost: 0x902}}},
				{Outcome: stream.Apply, Stored: list[1].To},
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%+v, want %+v", got, want)
			}
			if leader.rows[string(list[0].Batches[0].Mutations[0].Key)] != "x" {
				t.Errorf("rows: %v", leader.rows)
			}
			// Once more: the first was applied, the second is stored whatever was.
			got = nodes[from].Deliver(t.Context(), inboundTarget, list)
			if got[0].Outcome != stream.Drop || got[0].Stored != list[1].To || got[1].Outcome != stream.Apply {
				t.Errorf("%+v", got)
			}
			if nodes[0].looked > 1 {
				t.Errorf("the control plane was asked %d times", nodes[0].looked)
			}
		})
	}
}

// A leader that has moved is followed, also when the first answer comes from a node that has no replica any more.
func TestDeliverFollowsTheLeader(t *testing.T) {
	nodes := inboundNodes(t, 3, nil)
	nodes[1].replicas = newReceiver(5)
	nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{0, 2}}
	list := someDeliveries()[:1]
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); got[0].Err != nil {
		t.Fatal(got[0].Err)
	}
	nodes[1].replicas, nodes[2].replicas = nil, newReceiver(5)
	nodes[0].mu.Lock()
	nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{0, 3}}
	nodes[0].mu.Unlock()
	var not *replica.NotLeaderError
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); !errors.As(got[0].Err, &not) {
		t.Errorf("%+v", got)
	}
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); got[0].Err != nil || got[0].Outcome != stream.Apply {
		t.Errorf("%+v", got)
	}
}

func TestDeliverErrors(t *testing.T) {
	nodes := inboundNodes(t, 2, func(o *InboundOptions) { o.MaxDeliveries = 1 })
	far := newReceiver(5)
	nodes[1].replicas = far
	nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{0, 2}}
	list := someDeliveries()[:1]
	for code, is := range refusals {
		far.refuse(fmt.Errorf("because of %s: %w", code, is))
		got := nodes[0].Deliver(t.Context(), inboundTarget, list)
		if !errors.Is(got[0].Err, is) || !strings.Contains(got[0].Err.Error(), "because of "+code) {
			t.Errorf("%s: %v", code, got[0].Err)
		}
		if _, err := nodes[0].Positions(t.Context(), inboundTarget); !errors.Is(err, is) {
			t.Errorf("%s: %v", code, err)
		}
	}
	far.refuse(errors.New("something else"))
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); got[0].Err == nil || !strings.Contains(got[0].Err.Error(), "something else") {
		t.Error(got[0].Err)
	}
	far.refuse(nil)

	// One that does not answer holds up its own caller only, and no more are taken in than there is room for.
	far.holding = make(chan bool)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan []DeliveryResult)
	go func() { ended <- nodes[0].Deliver(ctx, inboundTarget, list) }()
	<-far.holding
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); !errors.Is(got[0].Err, replica.ErrBusy) {
		t.Error(got[0].Err)
	}
	cancel()
	if got := <-ended; !errors.Is(got[0].Err, context.Canceled) {
		t.Error(got[0].Err)
	}

	none := keys.PartitionID{Table: 99}
	if got := nodes[1].Deliver(t.Context(), none, list); got[0].Err == nil || !strings.Contains(got[0].Err.Error(), "table with id 99") {
		t.Error(got[0].Err)
	}
}

// More than a call may hold is an error here, and nothing of it arrives.
func TestDeliverTooMuch(t *testing.T) {
	nodes := inboundNodes(t, 2, nil)
	nodes[1].replicas = newReceiver(5)
	nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{0, 2}}
	list := someDeliveries()[:1]
	list[0].Batches[0].Mutations[0].Value = make([]byte, 1<<20)
	if got := nodes[0].Deliver(t.Context(), inboundTarget, list); !errors.Is(got[0].Err, transport.ErrTooLarge) || nodes[1].replicas.stored != placeAt(5) {
		t.Error(got[0].Err)
	}
}

// The bytes are those of docs/formats/inbound.md, and come back as they were.
func TestDeliveriesAreDrawn(t *testing.T) {
	list := someDeliveries()
	data := appendDeliveries(nil, inboundTarget, list)
	target, got, err := parseDeliveries(data)
	if err != nil || target != inboundTarget || !reflect.DeepEqual(got[0].Batches[0].Mutations, list[0].Batches[0].Mutations) {
		t.Fatalf("%v %+v %v", target, got, err)
	}
	if got[1].Batches = nil; !reflect.DeepEqual(got[1], list[1]) || got[0].From != list[0].From || got[0].To != list[0].To || got[0].Source != inboundSource {
		t.Errorf("%+v", got)
	}
	page := testenv.ReadFile(t, filepath.Join("..", "..", "docs", "formats", "inbound.md"))
	if drawn := strings.ReplaceAll(page, "\n", ""); !strings.Contains(drawn, hex.EncodeToString(data)) {
		t.Errorf("docs/formats/inbound.md lacks %x", data)
	}
	for n := range data {
		if _, _, err := parseDeliveries(data[:n]); err == nil {
			t.Fatalf("cut at %d: accepted", n)
		}
	}
	for _, at := range []int{0, 1, 13, deliveriesHead} {
		bad := append([]byte(nil), data...)
		bad[at] ^= 0x40
		if _, _, err := parseDeliveries(bad); err == nil {
			t.Errorf("byte %d changed: accepted", at)
		}
	}
}

func FuzzDeliveries(f *testing.F) {
	f.Add(appendDeliveries(nil, inboundTarget, someDeliveries()))
	f.Fuzz(func(t *testing.T, data []byte) {
		target, list, err := parseDeliveries(data)
		if err != nil {
			return
		}
		again, relist, err := parseDeliveries(appendDeliveries(nil, target, list))
		if err != nil || again != target || len(relist) != len(list) {
			t.Fatal(err)
		}
	})
}

func TestLookUpPassesASilentMember(t *testing.T) {
	for kind, silent := range tcpproxy.Silent {
		nodes := inboundNodes(t, 1, func(o *InboundOptions) {
			o.Metas, o.CallTimeout = append([]string{silent(t)}, o.Metas...), time.Hour
		})
		nodes[0].routing = &metaapi.LeadersReply{Nodes: []keys.NodeID{1}}
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		if _, err := nodes[0].askMeta(ctx, inboundTarget.Table); err != nil {
			t.Errorf("after a %s member: %v", kind, err)
		}
		if _, err := nodes[0].askMeta(ctx, inboundTarget.Table+1); err == nil || ctx.Err() != nil {
			t.Errorf("after a %s member, the leader's refusal: %v", kind, err)
		}
		cancel()
	}
}
