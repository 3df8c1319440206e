package transport

import (
	"encoding/binary"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/keys"
)

// messageMaxHeadBytes is what a message needs in a frame beside its protobuf bytes, at most.
const messageMaxHeadBytes = 4 * binary.MaxVarintLen64

// appendMessage appends a message as it stands in a frame of kindMessages:
//
//	uvarint table | uvarint index | varint stamp | uvarint n | n bytes of raftpb.Message
//
// size is proto.Size of the message, which must not have changed since that was called.
func appendMessage(dst []byte, e Envelope, size int) ([]byte, error) {
	dst = binary.AppendUvarint(dst, uint64(uint32(e.Group.Table)))
	dst = binary.AppendUvarint(dst, uint64(uint32(e.Group.Index)))
	dst = binary.AppendVarint(dst, e.Stamp)
	dst = binary.AppendUvarint(dst, uint64(size))
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(dst, e.Msg)
}

// appendMessages decodes the payload of a frame of kindMessages. What it appends does not alias the payload.
func appendMessages(dst []Envelope, payload []byte) ([]Envelope, error) {
	for len(payload) > 0 {
		e, rest, err := readMessage(payload)
		if err != nil {
			return dst, err
		}
		dst, payload = append(dst, e), rest
	}
	return dst, nil
}

func readMessage(src []byte) (e Envelope, rest []byte, err error) {
	table, src, err := readUvarint(src, math.MaxUint32)
	if err != nil {
		return e, nil, err
	}
	index, src, err := readUvarint(src, math.MaxUint32)
	if err != nil {
		return e, nil, err
	}
	stamp, n := binary.Varint(src)
	if n <= 0 {
		return e, nil, fmt.Errorf("%w: stamp of a message", ErrCorrupt)
	}
	size, src, err := readUvarint(src[n:], math.MaxInt32)
	if err != nil {
		return e, nil, err
	}
	if uint64(len(src)) < size {
		return e, nil, fmt.Errorf("%w: message of %d bytes announced, %d present", ErrCorrupt, size, len(src))
	}
	msg, err := unmarshal(src[:size])
	if err != nil {
		return e, nil, fmt.Errorf("%w: decode raft message of %d bytes: %w", ErrCorrupt, size, err)
	}
	group := keys.PartitionID{Table: int32(uint32(table)), Index: int32(uint32(index))}
	return Envelope{Group: group, Msg: msg, Stamp: stamp}, src[size:], nil
}

func readUvarint(src []byte, limit uint64) (v uint64, rest []byte, err error) {
	v, n := binary.Uvarint(src)
	if n <= 0 || v > limit {
		return 0, nil, fmt.Errorf("%w: number in the head of a message", ErrCorrupt)
	}
	return v, src[n:], nil
}
