package transport

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/keys"
)

// PeerStats counts, since start, what passed between this node and another. All of it is for observation only.
type PeerStats struct {
	Node      keys.NodeID
	Connected bool  // a raft stream to the node is open
	LastError error // why the last dial or stream failed; nil after a successful dial

	QueuedBytes     int
	SentBytes       uint64 // of raft frames, as were the writes
	SentFrames      uint64
	SentMessages    uint64
	Writes          uint64
	DroppedMessages uint64 // queue full, no connection, or in a write that failed
	Dials           uint64
	FailedDials     uint64
	Broken          uint64 // streams that were open and ended

	ReceivedBytes    uint64 // of raft frames
	ReceivedFrames   uint64
	ReceivedMessages uint64
	Streams          uint64 // raft streams accepted from the node

	SentSnapshotBytes uint64 // of the chunks of snapshots, also of failed ones
}

// counters are the parts of PeerStats that change.
type counters struct {
	connected                                   atomic.Bool
	lastError                                   atomic.Pointer[error]
	sentBytes, sentFrames, sentMessages, writes atomic.Uint64
	dropped, dials, failedDials, broken         atomic.Uint64
	receivedBytes, receivedFrames               atomic.Uint64
	receivedMessages, streams                   atomic.Uint64
	sentSnapshotBytes                           atomic.Uint64
}

func (c *counters) setError(err error) {
	if err == nil {
		c.lastError.Store(nil)
		return
	}
	c.lastError.Store(&err)
}

// Stats returns the counters of every node that was sent to or heard of, ordered by node.
func (t *Transport) Stats() []PeerStats {
	t.mu.RLock()
	defer t.mu.RUnlock()
	stats := make([]PeerStats, 0, len(t.peers))
	for _, p := range t.peers {
		stats = append(stats, p.stats())
	}
	slices.SortFunc(stats, func(a, b PeerStats) int { return cmp.Compare(a.Node, b.Node) })
	return stats
}

func (p *peer) stats() PeerStats {
	s := PeerStats{
		Node: p.node, Connected: p.connected.Load(),
		SentBytes: p.sentBytes.Load(), SentFrames: p.sentFrames.Load(), SentMessages: p.sentMessages.Load(), Writes: p.writes.Load(),
		DroppedMessages: p.dropped.Load(), Dials: p.dials.Load(), FailedDials: p.failedDials.Load(), Broken: p.broken.Load(),
		ReceivedBytes: p.receivedBytes.Load(), ReceivedFrames: p.receivedFrames.Load(),
		ReceivedMessages: p.receivedMessages.Load(), Streams: p.streams.Load(), SentSnapshotBytes: p.sentSnapshotBytes.Load(),
	}
	if err := p.lastError.Load(); err != nil {
		s.LastError = *err
	}
	p.mu.Lock()
	s.QueuedBytes = len(p.out.buf)
	p.mu.Unlock()
	return s
}
