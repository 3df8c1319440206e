package transport

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// tuple is a heartbeat, or the response to one, without a context: all that there is to say about an idle group. A node with a
// thousand of them sends a thousand tuples of about ten bytes in one frame.
type tuple struct {
	response bool
	group    keys.PartitionID
	from, to uint64 // member numbers
	term     uint64
	commit   uint64
	stamp    int64
}

const (
	tupleMaxBytes = 1 + 7*binary.MaxVarintLen64
	// tupleMinBytes bounds how many tuples a payload can hold.
	tupleMinBytes = 1 + 7

	tupleResponse byte = 1 // flag

	// tupleSlab is how many decoded tuples share an allocation.
	tupleSlab = 128
)

// tupleOf says whether the message can travel as a tuple, and as which.
func tupleOf(e Envelope) (tuple, bool) {
	m := e.Msg
	response := m.GetType() == raftpb.MsgHeartbeatResp
	if !response && m.GetType() != raftpb.MsgHeartbeat {
		return tuple{}, false
	}
	if len(m.Context) > 0 || len(m.Entries) > 0 || len(m.Responses) > 0 || m.Snapshot != nil || m.GetReject() {
		return tuple{}, false
	}
	if m.GetLogTerm()|m.GetIndex()|m.GetVote()|m.GetRejectHint() != 0 {
		return tuple{}, false
	}
	return tuple{
		response: response, group: e.Group, stamp: e.Stamp,
		from: m.GetFrom(), to: m.GetTo(), term: m.GetTerm(), commit: m.GetCommit(),
	}, true
}

// appendTuple appends t as differences to the tuple before it in the same frame, the zero tuple for the first.
func appendTuple(dst []byte, t, prev tuple) []byte {
	var flags byte
	if t.response {
		flags = tupleResponse
	}
	dst = append(dst, flags)
	dst = binary.AppendVarint(dst, int64(t.group.Table)-int64(prev.group.Table))
	dst = binary.AppendVarint(dst, int64(t.group.Index)-int64(prev.group.Index))
	dst = binary.AppendVarint(dst, int64(t.from-prev.from))
	dst = binary.AppendVarint(dst, int64(t.to-prev.to))
	dst = binary.AppendVarint(dst, int64(t.term-prev.term))
	dst = binary.AppendVarint(dst, int64(t.commit-prev.commit))
	return binary.AppendVarint(dst, t.stamp-prev.stamp)
}

// readTuple is the reverse of appendTuple.
func readTuple(src []byte, prev tuple) (t tuple, rest []byte, err error) {
	if len(src) == 0 || src[0]&^tupleResponse != 0 {
		return tuple{}, nil, fmt.Errorf("%w: flags of a heartbeat", ErrCorrupt)
	}
	t.response = src[0]&tupleResponse != 0
	src = src[1:]
	var delta [7]int64
	for i := range delta {
		d, n := binary.Varint(src)
		if n <= 0 {
			return tuple{}, nil, fmt.Errorf("%w: truncated heartbeat", ErrCorrupt)
		}
		delta[i], src = d, src[n:]
	}
	t.group.Table = prev.group.Table + int32(delta[0])
	t.group.Index = prev.group.Index + int32(delta[1])
	t.from = prev.from + uint64(delta[2])
	t.to = prev.to + uint64(delta[3])
	t.term = prev.term + uint64(delta[4])
	t.commit = prev.commit + uint64(delta[5])
	t.stamp = prev.stamp + delta[6]
	return t, src, nil
}

// beat is a heartbeat message together with the fields that it points to: one allocation serves many of them.
type beat struct {
	msg                    raftpb.Message
	kind                   raftpb.MessageType
	from, to, term, commit uint64
}

// envelope builds the message in b.
func (t tuple) envelope(b *beat) Envelope {
	b.from = t.from
	b.to = t.to
	b.term = t.term
	b.commit = t.commit
	m := &b.msg
	m.Type = &b.kind
	m.From = &b.from
	m.To = &b.to
	m.Term = &b.term
	b.kind = raftpb.MsgHeartbeat
	if t.response {
		b.kind = raftpb.MsgHeartbeatResp
	}
	if !t.response || t.commit != 0 {
		m.Commit = &b.commit
	}
	return Envelope{Group: t.group, Msg: m, Stamp: t.stamp}
}

// appendHeartbeats decodes the payload of a frame of kindHeartbeats.
func appendHeartbeats(dst []Envelope, payload []byte) ([]Envelope, error) {
	dst = slices.Grow(dst, len(payload)/tupleMinBytes)
	var slab []beat
	var prev tuple
	for len(payload) > 0 {
		t, rest, err := readTuple(payload, prev)
		if err != nil {
			return dst, err
		}
		if len(slab) == 0 {
			slab = make([]beat, min(tupleSlab, len(payload)/tupleMinBytes+1))
		}
		dst = append(dst, t.envelope(&slab[0]))
		slab = slab[1:]
		payload = rest
		prev = t
	}
	return dst, nil
}
