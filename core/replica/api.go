package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Outcomes of reads and writes that a caller branches on.
var (
	// ErrBusy: a bounded queue is full; nothing was done.
	ErrBusy = errors.New("busy")
	// ErrClosed: the replica is closing or quarantined; nothing was done.
	ErrClosed = errors.New("replica closed")
	// ErrNoLease: this is the leader, but no lease is valid now. Read, which asks the quorum, may still answer.
	ErrNoLease = errors.New("no lease")
	// ErrNotReady: this is the leader, but it has not applied an entry of its own term yet. Nothing was done.
	ErrNotReady = errors.New("leader not ready")
	// ErrTooLarge: the write exceeds the limit of one request; nothing was done.
	ErrTooLarge = errors.New("write too large")
	// ErrAborted: the write was not and will never be applied.
	ErrAborted = errors.New("aborted by a change of leader")
	// ErrUnknownOutcome: the write was in flight when leadership was lost; it may or may not take effect.
	ErrUnknownOutcome = errors.New("outcome unknown after a change of leader")
	// ErrDiskFull: the node refuses writes until space returns; nothing was done.
	ErrDiskFull = errors.New("disk full")
	// ErrReadOnly: the table takes no writes of clients, as of an entry of the log; nothing was done.
	ErrReadOnly = errors.New("the table is read-only")
)

// NotLeaderError: another member leads the group. Nothing was done.
type NotLeaderError struct {
	Member uint64      // of the leader, 0 = unknown
	Node   keys.NodeID // of the leader, 0 = unknown
}

func (e *NotLeaderError) Error() string {
	if e.Member == 0 {
		return "not the leader, and no leader is known"
	}
	return fmt.Sprintf("not the leader, member %d on node %d is", e.Member, e.Node)
}

// Reader reads rows. Within an evaluation it also sees what was proposed and is not applied yet.
type Reader interface {
	// Get returns the stored row, tombstones and expired rows included. Data is the caller's to keep.
	Get(key []byte) (v mutation.Value, found bool, err error)
}

// Now is the time of an evaluation.
type Now struct {
	Wall    hlc.Timestamp
	Seconds uint32 // since keys.EpochUnixSeconds
}

// Write is one write request. Exactly one of Mutations and Evaluate is set.
type Write struct {
	// RouteKey is the hash key of every row that the request touches, also where that is empty: a latch on it spans evaluation and append.
	RouteKey []byte
	// Mutations of a blind write: at most one per key, Op OpPut or OpDelete (or own records); timetags are stamped by the group.
	// They are encoded before Propose returns, so their bytes may be reused then.
	Mutations []mutation.Mutation
	// Evaluate resolves a write that depends on what is stored. It runs at most once, must not block except for r.Get, and may return
	// no mutations: then the request is a read, and Done is called once what it read is applied, under the lease.
	// An error is handed to Done as it is, at the same moment as for a read.
	Evaluate func(r Reader, now Now) ([]mutation.Mutation, error)
	// YieldToLoads fails the mutations of Evaluate with ErrLoading between the start of a bulk load and
	// its ingest. It is for rewrites of stored rows, which would be newer than the load's and hide them.
	YieldToLoads bool
	// Done is called exactly once, on any goroutine, possibly before Propose returns. It must not block and not call the group.
	Done func(Result)
}

// Result of a write. Index is the raft index that holds it (of the applied state, for a write that proposed nothing).
type Result struct {
	Index uint64
	Err   error
	Times Times
}

// Times are the moments of a write on the monotonic clock of the host, in ns; zero where a write did not get so far.
type Times struct {
	Start  int64 // appended to the open entry, after its evaluation
	Queue  int64 // handed to raft
	Commit int64 // known to be synced by a quorum
	Apply  int64 // visible in the engine
}

// View is what a linearizable read sees. It is valid inside the callback only, unless a Snapshot is taken from it.
type View interface {
	Reader
	// Applied is the index of the newest applied entry that the view may show.
	Applied() uint64
	// Engine gives range reads; see engine.Engine.
	Engine() *engine.Engine
}

// Status of a group, for reports and tools.
type Status struct {
	ID          keys.ReplicaID
	Role        string // leader, follower, candidate, learner
	Term        uint64
	Leader      uint64 // member, 0 = unknown
	Commit      uint64
	Applied     uint64
	FirstIndex  uint64
	LastIndex   uint64
	Serving     bool // a leader that has applied an entry of its own term and holds a lease
	Members     []Member
	ConfIndex   uint64
	Epoch       uint64        // grows when the group was recovered by force
	LastTerm    uint64        // of the entry at LastIndex, 0 = unknown
	Newest      hlc.Timestamp // of the newest applied entry
	Lagging     []uint64
	Quarantined string
	SizeBytes   uint64
	LogBytes    uint64
	// ReceivedBytes counts the snapshot data that has arrived since the replica was opened.
	ReceivedBytes uint64
	// MovedBytes is how much the running attempt to move the replica to another disk has copied.
	MovedBytes uint64
	// Timelines are Group.LiveTimelines while the replica is serving.
	Timelines stream.Timelines
	// RefusedBytes is the size of a snapshot that was just refused for lack of disk space, 0 = none.
	RefusedBytes uint64
	// SplitCount is the applied partition count, 0 if the partition has never been part of a split.
	SplitCount int32
	HoldsChild bool // the child of the last split has not been released
	Foreign    bool // rows of other partitions are still to be purged
	Unborn     bool // see Group.Unborn
}

// Member of a group.
type Member struct {
	Number  uint64
	Node    keys.NodeID
	Learner bool
}

// Doer is the part of Group that serves clients; tests of callers fake it.
type Doer interface {
	// Propose starts a write. It never blocks for long: queues are bounded and answer ErrBusy.
	Propose(w *Write)
	// TryRead runs fn under the lease and checks the lease again afterwards; ErrNoLease, ErrNotReady, *NotLeaderError or ErrClosed if
	// that is not possible. fn runs on the caller's goroutine, at most once.
	TryRead(fn func(View) error) error
	// Read is TryRead with a fall-back to ReadIndex; it blocks until the quorum answered or ctx ends.
	Read(ctx context.Context, fn func(View) error) error
}
