package replica

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/cursor"
)

// The messages of a set are a raft heartbeat and its response for a group that no node has, so an
// older release ignores them. Their context is a list of uvarints:
//
//	heartbeat  version, set, after; per change the seat to remove, or 0, table, index, leader, follower, term
//	answer     version, set, number, 1 if the set is unknown; the seats that were given up
var setsGroup = keys.PartitionID{Table: -1}

const setsVersion = 1

// seatChange removes a seat, or adds one.
type seatChange struct {
	remove                 uint64
	partition              keys.PartitionID
	leader, follower, term uint64
}

// setBeat is the heartbeat of a set.
type setBeat struct {
	set     uint64
	after   uint64 // the number before that of the first change
	changes []seatChange
}

// setAnswer answers a setBeat.
type setAnswer struct {
	set     uint64
	number  uint64
	unknown bool
	givenUp []uint64
}

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func (beat *setBeat) envelope(now int64) transport.Envelope {
	m := message(raftpb.MsgHeartbeat, 0, 0, 0)
	m.Context = appendUvarints(nil, setsVersion, beat.set, beat.after)
	for _, c := range beat.changes {
		m.Context = appendUvarints(m.Context, c.remove)
		if c.remove == 0 {
			m.Context = appendUvarints(m.Context, uint64(c.partition.Table), uint64(c.partition.Index), c.leader, c.follower, c.term)
		}
	}
	return transport.Envelope{Group: setsGroup, Msg: m, Stamp: now}
}

func (a *setAnswer) message() *raftpb.Message {
	m, unknown := message(raftpb.MsgHeartbeatResp, 0, 0, 0), uint64(0)
	if a.unknown {
		unknown = 1
	}
	m.Context = appendUvarints(appendUvarints(nil, setsVersion, a.set, a.number, unknown), a.givenUp...)
	return m
}

func readBeat(c *cursor.Cursor) (beat setBeat) {
	beat.set, beat.after = c.Uvarint(), c.Uvarint()
	for len(c.Rest) > 0 && c.Err == nil {
		change := seatChange{remove: c.Uvarint()}
		if change.remove == 0 {
			change.partition = keys.PartitionID{Table: int32(c.Uvarint()), Index: int32(c.Uvarint())}
			change.leader = c.Uvarint()
			change.follower = c.Uvarint()
			change.term = c.Uvarint()
		}
		beat.changes = append(beat.changes, change)
	}
	return beat
}

func readAnswer(c *cursor.Cursor) (a setAnswer) {
	a.set = c.Uvarint()
	a.number = c.Uvarint()
	a.unknown = c.Uvarint() != 0
	for len(c.Rest) > 0 && c.Err == nil {
		a.givenUp = append(a.givenUp, c.Uvarint())
	}
	return a
}

// receive handles a message of a set, and returns the reply, if there is one. One that it cannot read
// is ignored, which leaves the groups to ordinary heartbeats.
func (b *beatSets) receive(from keys.NodeID, e *transport.Envelope) (reply *raftpb.Message) {
	c := &cursor.Cursor{Rest: e.Msg.GetContext()}
	switch kind := e.Msg.GetType(); {
	case c.Uvarint() != setsVersion:
	case kind == raftpb.MsgHeartbeatResp:
		if a := readAnswer(c); c.Err == nil {
			b.answered(from, &a, e.Stamp, b.host.promises.granted(e.Msg))
		}
	case kind == raftpb.MsgHeartbeat:
		if beat := readBeat(c); c.Err == nil {
			if a, ok := b.answer(from, &beat); ok {
				reply = a.message()
				b.host.promises.state(reply)
			}
		}
	}
	return reply
}
