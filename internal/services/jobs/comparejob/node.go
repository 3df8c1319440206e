package comparejob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
)

// Path is the call to a node, on the peer listener.
const Path = "/internal/v1/compare"

type step string

const (
	stepVerify  step = "verify" // repeated like stepRead
	stepExpect  step = "expect"
	stepMark    step = "mark"
	stepRead    step = "read" // repeated until the response is Done
	stepOutvote step = "outvote"
)

// Range is the keys in [From, To), where nil is unbounded. It ends early after MaxBytes, unless that is 0.
type Range struct {
	From     []byte `json:"from,omitempty"`
	To       []byte `json:"to,omitempty"`
	MaxBytes int    `json:"max_bytes,omitempty"`
}

// Request is one step for one replica.
type Request struct {
	Step      step             `json:"step"`
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Mark      string           `json:"mark,omitempty"`
	Range     Range            `json:"range,omitzero"`
	Regular   bool             `json:"regular,omitempty"` // nobody waits for the result
	Reason    string           `json:"reason,omitempty"`
}

// Response is the result of reading a range.
type Response struct {
	Done   bool   `json:"done,omitempty"`
	Index  uint64 `json:"index,omitempty"` // the last applied entry
	Digest string `json:"digest,omitempty"`
	Next   []byte `json:"next,omitempty"` // the first unread key, if the range has ended early

	Damaged bool `json:"damaged,omitempty"` // the result of stepVerify
}

const (
	// A snapshot is released after holdFor, and earlier if no request has used it for idleFor.
	holdFor     = 15 * time.Minute
	idleFor     = time.Minute
	markTimeout = 15 * time.Second
	workPerCall = time.Second
	pieceBytes  = 256 << 10 // about a millisecond
	rowBytes    = 64        // what a row costs besides its key and value
)

// Replica is the part of a *replica.Group that a comparison needs.
type Replica interface {
	ExpectMark(id string, reached func(*engine.Snapshot))
	ProposeMark(id string, done func(error))
	Outvote(reason string)
	Verify(wait func(bytes int) error) error
}

// Node does a node's part. It is safe for concurrent use.
type Node struct {
	Find func(keys.ReplicaID) Replica // nil if the node lacks it
	// Background paces all comparisons, and Regular also those that nobody waits for.
	Background, Regular *pace.Share

	readings      sync.Map // keys.ReplicaID to *reading
	verifications sync.Map // verificationID to *verification
}

// reading is a replica's progress through a range.
type reading struct {
	mark    string
	ctx     context.Context // its end releases the snapshot
	end     context.CancelFunc
	idle    *time.Timer
	reached chan struct{} // closed once snap is set
	snap    *engine.Snapshot

	mu    sync.Mutex // guards what follows
	left  Range
	bytes int
	rows  *digest.Hasher
	done  bool
}

var errNoSnapshot = errors.New("the replica has restarted, or its comparison took too long")

func notRunning(id keys.ReplicaID) error { return fmt.Errorf("replica %s is not running", id) }

// Serve answers a request.
func (n *Node) Serve(ctx context.Context, q *Request) (*Response, error) {
	id := keys.ReplicaID{Partition: q.Partition, Member: q.Member}
	if q.Step == stepVerify {
		return n.verify(ctx, verificationID{id, q.Mark})
	}
	g := n.Find(id)
	if g == nil {
		return nil, notRunning(id)
	}
	switch q.Step {
	case stepExpect:
		n.expect(id, g, q)
	case stepMark:
		logged := make(chan error, 1)
		g.ProposeMark(q.Mark, func(err error) { logged <- err })
		select {
		case err := <-logged:
			return &Response{}, err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	case stepRead:
		found, _ := n.readings.Load(id)
		r, ok := found.(*reading)
		if !ok || r.mark != q.Mark {
			return nil, errNoSnapshot
		}
		resp, err := n.read(ctx, r, q.Regular)
		if err != nil || resp.Done {
			r.end()
		}
		return resp, err
	case stepOutvote:
		g.Outvote(q.Reason)
	default:
		return nil, fmt.Errorf("unknown step %q of a comparison: upgrade this node", q.Step)
	}
	return &Response{}, nil
}

func (n *Node) expect(id keys.ReplicaID, g Replica, q *Request) {
	// Expired rows count, so no clock matters: all replicas remove them at the same index.
	// Tombstones do not: a replica that was created after its table was linked may have more of them.
	r := &reading{mark: q.Mark, left: q.Range, reached: make(chan struct{}), rows: digest.NewHasher(digest.Options{})}
	r.ctx, r.end = context.WithTimeout(context.Background(), holdFor)
	r.idle = time.AfterFunc(idleFor, r.end)
	if old, ok := n.readings.Swap(id, r); ok {
		old.(*reading).end()
	}
	context.AfterFunc(r.ctx, func() { n.readings.CompareAndDelete(id, r) })
	g.ExpectMark(q.Mark, func(snap *engine.Snapshot) {
		r.snap = snap
		close(r.reached)
		context.AfterFunc(r.ctx, func() { _ = snap.Close() })
	})
}

func (n *Node) read(ctx context.Context, r *reading, regular bool) (*Response, error) {
	r.idle.Reset(idleFor)
	select {
	case <-r.reached:
	case <-time.After(markTimeout):
		return nil, errors.New("the replica lags behind its leader")
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for start := time.Now(); !r.done; {
		began := time.Now()
		if began.Sub(start) >= workPerCall {
			return &Response{}, nil
		}
		if err := r.piece(); err != nil {
			return nil, err
		}
		worked := time.Since(began)
		err := n.Background.RestWork(ctx, worked)
		if err == nil && regular {
			err = n.Regular.RestWork(ctx, worked)
		}
		if err != nil {
			return nil, err
		}
	}
	applied, err := r.snap.Applied()
	return &Response{Done: true, Index: applied.Index, Digest: r.rows.Digest().String(), Next: r.left.From}, err
}

// piece reads the next rows. Each piece has its own iterator, because an open one keeps the engine from closing.
func (r *reading) piece() error {
	it, err := r.snap.NewIter(engine.IterOptions{Lower: r.left.From, Upper: r.left.To})
	if err != nil {
		return err
	}
	defer it.Close()
	for ok, until := it.First(), r.bytes+pieceBytes; ok && r.bytes < until; ok = it.Next() {
		v, err := it.Value()
		if err == nil {
			err = r.rows.Add(it.Key(), v)
		}
		if err != nil {
			return err
		}
		r.bytes += rowBytes + len(it.Key()) + len(v.Data)
	}
	if err := it.Error(); err != nil {
		return err
	}
	r.left.From = bytes.Clone(it.Key())
	r.done = r.left.From == nil || r.left.MaxBytes > 0 && r.bytes >= r.left.MaxBytes
	return nil
}
