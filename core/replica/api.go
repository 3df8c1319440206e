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
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Outcomes of reads and writes that a caller branches on.
var (
	// ErrBusy: a bounded queue is full; nothing was done.
	ErrBusy = errors.New("busy")
	// ErrClosed: the replica is closing or quarantined; nothing was done.
	ErrClosed = errors.New("replica closed")
	// ErrNoLease: this member leads, but has no valid lease. Read may still succeed through the quorum.
	ErrNoLease = errors.New("no lease")
	// ErrNotReady: this member leads, but has not applied an entry of its term yet; nothing was done.
	ErrNotReady = errors.New("leader not ready")
	// ErrTooLarge: the write exceeds the limit of one request; nothing was done.
	ErrTooLarge = errors.New("write too large")
	// ErrAborted: the write was not and will never be applied.
	ErrAborted = errors.New("aborted by a change of leader")
	// ErrUnknownOutcome: leadership was lost with the write in flight; it may or may not take effect.
	ErrUnknownOutcome = errors.New("outcome unknown after a change of leader")
	// ErrDiskFull: the node refuses writes until disk space is freed; nothing was done.
	ErrDiskFull = errors.New("disk full")
	// ErrReadOnly: a log entry has made the table read-only for clients; nothing was done.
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
	return fmt.Sprintf("not the leader: the leader is member %d on node %d", e.Member, e.Node)
}

// Reader reads rows. Within an evaluation it also sees proposed writes that are not applied yet.
type Reader interface {
	// Get returns the stored row, including tombstones and expired rows. The caller owns Data.
	Get(key []byte) (v mutation.Value, found bool, err error)
}

// Now is the time of an evaluation.
type Now struct {
	Wall    hlc.Timestamp
	Seconds uint32 // since keys.EpochUnixSeconds
}

// Write is one write request. Exactly one of Mutations and Evaluate is set.
type Write struct {
	// RouteKey is the hash key, possibly empty, of every row that the request touches. Its latch is
	// held from the evaluation to the append.
	RouteKey []byte
	// Mutations are those of a blind write: at most one per key, each an OpPut, an OpDelete or a
	// change of a metadata key. The group assigns the timetags. The caller may reuse their bytes
	// once Propose returns.
	Mutations []mutation.Mutation
	// Evaluate resolves a write that depends on stored rows. It runs at most once and must not
	// block except in r.Get. If it returns no mutations, the request is a read: Done is called
	// under the lease, once the rows that it read are applied. An error is passed to Done
	// unchanged, under the same conditions.
	Evaluate func(r Reader, now Now) ([]mutation.Mutation, error)
	// YieldToLoads fails the mutations of Evaluate with ErrLoading between the start of a bulk load and
	// its ingest. It is for rewrites of stored rows, which would be newer than the load's and hide them.
	YieldToLoads bool
	// Done is called exactly once, on any goroutine, possibly before Propose returns. It must
	// neither block nor call the group.
	Done func(Result)
}

// Result is the outcome of a write. Index is the raft index of its entry, or the applied index if
// the write proposed nothing.
type Result struct {
	Index uint64
	Err   error
	Times Times
}

// Times records when a write reached each stage, in ns on the host's monotonic clock; 0 = never.
type Times struct {
	Start  int64 // appended to the open entry, after its evaluation
	Queue  int64 // handed to raft
	Commit int64 // known to be synced by a quorum
	Apply  int64 // visible in the engine
}

// View is the state that a linearizable read sees. It is valid only inside the callback; take an
// engine snapshot to read later.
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
	Epoch       uint64        // increases with each forced recovery
	LastTerm    uint64        // of the entry at LastIndex, 0 = unknown
	Newest      hlc.Timestamp // of the newest applied entry; without a leader, of the newest one in the log
	Lagging     []uint64
	Quarantined string
	SizeBytes   uint64
	LogBytes    uint64
	// ReceivedBytes counts the snapshot data that has arrived since the replica was opened.
	ReceivedBytes uint64
	// MovedBytes counts the bytes copied by the current attempt to move the replica to another disk.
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
	// History has the applied timelines of a replica that does not serve.
	History stream.Timelines
	// Follows is metaapi.ReplicaReport.Follows.
	Follows map[uint8]int64
	// Trail identifies the applied entries, apart from those whose timeline has no id yet. Only
	// reserved partitions report it.
	Trail stream.Trail
	// Condition says why the replica has stopped, and what it can still vouch for.
	Condition salvage.Condition
}

// Member of a group.
type Member struct {
	Number  uint64
	Node    keys.NodeID
	Learner bool
}

// Doer is the part of Group that serves clients; tests of callers fake it.
type Doer interface {
	// Propose starts a write. It never blocks for long: a full queue fails the write with ErrBusy.
	Propose(w *Write)
	// TryRead runs fn at most once, on the caller's goroutine, and checks the lease before and
	// after. A failed check returns ErrNoLease, ErrNotReady, *NotLeaderError or ErrClosed.
	TryRead(fn func(View) error) error
	// Read is TryRead with a fallback to ReadIndex. It blocks until a quorum responds or ctx ends.
	Read(ctx context.Context, fn func(View) error) error
}
