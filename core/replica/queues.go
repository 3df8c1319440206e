package replica

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
)

// inMessage waits for the worker of a group: a message from the network, or raft's own replies
// after a storage write.
type inMessage struct {
	msg   *raftpb.Message
	stamp int64 // of the heartbeat, see lease.go
	from  keys.NodeID
	local bool
	// dir holds the files of a received snapshot (msg is its MsgSnap).
	dir string
}

// inbox holds the messages that wait for a group's raft worker.
type inbox struct {
	mu    sync.Mutex // guards msgs
	msgs  []inMessage
	spare []inMessage // the worker's; swapped with msgs
}

// maxInbox bounds the inbox. Network messages beyond it are dropped, and raft sends them again.
// A snapshot is kept: its files are on the disk already, and only the worker removes them.
const maxInbox = 4096

func (b *inbox) add(msgs ...inMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.msgs)+len(msgs) <= maxInbox || msgs[0].local || msgs[0].dir != "" {
		b.msgs = append(b.msgs, msgs...)
	}
}

// drain calls fn for each waiting message, without the lock. Only the raft worker calls it.
func (b *inbox) drain(fn func(*inMessage)) {
	b.mu.Lock()
	msgs := b.msgs
	b.msgs = b.spare[:0]
	b.mu.Unlock()
	for i := range msgs {
		fn(&msgs[i])
		msgs[i] = inMessage{}
	}
	b.spare = msgs
}

func (b *inbox) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.msgs)
}

// applyQueue holds the tasks that wait for the applier, in log order.
type applyQueue struct {
	mu    sync.Mutex // guards all
	tasks []applyTask
	bytes int // of the entries in tasks
}

// push appends a task and returns how many bytes wait.
func (q *applyQueue) push(t applyTask) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tasks = append(q.tasks, t.split()...)
	q.bytes += t.bytes()
	return q.bytes
}

func (q *applyQueue) take() []applyTask {
	q.mu.Lock()
	defer q.mu.Unlock()
	tasks := q.tasks
	q.tasks, q.bytes = nil, 0
	return tasks
}

// putBack returns tasks to the head of the queue.
func (q *applyQueue) putBack(tasks []applyTask) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tasks = slices.Concat(tasks, q.tasks)
	for i := range tasks {
		q.bytes += tasks[i].bytes()
	}
}

func (q *applyQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.tasks) == 0
}

// appendQueue holds log writes, in order, that wait for a snapshot to be installed or for capacity
// in the log store. It is bounded because a leader proposes nothing while it is not empty, and raft
// limits what is in flight to a follower. Group.mu guards it.
type appendQueue struct {
	try      func(logstore.Write) bool // hands a write to the log store if that has capacity
	writes   []heldAppend
	installs uint64 // number of the newest snapshot
}

type heldAppend struct {
	logstore.Write
	install uint64 // number of the snapshot that this write waits for; 0 = none
}

func (q *appendQueue) empty() bool { return len(q.writes) == 0 }

// installing reports whether the log has yet to be reset to a snapshot.
func (q *appendQueue) installing() bool {
	return slices.ContainsFunc(q.writes, func(h heldAppend) bool { return h.install != 0 })
}

func (q *appendQueue) push(w logstore.Write) {
	q.writes = append(q.writes, heldAppend{Write: w})
	q.flush()
}

// pushInstall queues the write that resets the log to a snapshot, and returns the snapshot's number.
// It and all later writes wait for endInstall.
func (q *appendQueue) pushInstall(w logstore.Write) uint64 {
	q.installs++
	q.writes = append(q.writes, heldAppend{Write: w, install: q.installs})
	return q.installs
}

// beginInstall drops the writes that a snapshot supersedes, and returns the snapshot's own write. It
// returns nil if a newer snapshot has superseded this one.
func (q *appendQueue) beginInstall(number uint64) *heldAppend {
	i := slices.IndexFunc(q.writes, func(h heldAppend) bool { return h.install == number })
	if i < 0 {
		return nil
	}
	q.writes = slices.Delete(q.writes, 0, i)
	return &q.writes[0]
}

// endInstall releases the writes that waited for a snapshot. restored says that the log was already
// restored from the snapshot, and must not be reset.
func (q *appendQueue) endInstall(number uint64, restored bool) {
	w := q.beginInstall(number)
	if w == nil {
		return
	}
	w.install = 0
	if restored {
		w.Reset = nil
	}
	q.flush()
}

// flush hands on as many writes as the log store takes. Every raft round calls it.
func (q *appendQueue) flush() {
	n := 0
	for n < len(q.writes) && q.writes[n].install == 0 && q.try(q.writes[n].Write) {
		n++
	}
	q.writes = slices.Delete(q.writes, 0, n)
}
