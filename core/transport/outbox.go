package transport

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
)

// errFull: the outbox has no room for a message.
var errFull = errors.New("queue full")

// outbox collects messages for one node as frames, ready to be written but for their checksums, which are left to whoever writes:
// he does not hold the lock. It is not safe for concurrent use.
type outbox struct {
	maxBytes   int // bound of buf
	maxMessage int // bound of one message

	buf      []byte
	open     int  // where the frame that is being filled begins in buf; meaningless while buf is empty
	kind     byte // of the open frame
	last     tuple
	messages int
	frames   int
}

// add queues a message, or fails and queues nothing of it: with errFull when there is no room now.
func (o *outbox) add(e Envelope) error {
	if t, ok := tupleOf(e); ok {
		return o.addTuple(t)
	}
	size := proto.Size(e.Msg)
	if size > o.maxMessage {
		return fmt.Errorf("raft message of %d bytes, at most %d: %w", size, o.maxMessage, ErrTooLarge)
	}
	// A single message always fits an empty outbox, whatever its bound: else it could never be sent.
	if len(o.buf) > 0 && !o.fits(messageMaxHeadBytes+size) {
		return errFull
	}
	o.begin(kindMessages)
	buf, err := appendMessage(o.buf, e, size)
	if err != nil {
		return fmt.Errorf("encode raft message: %w", err)
	}
	o.buf = buf
	o.messages++
	return nil
}

func (o *outbox) addTuple(t tuple) error {
	if !o.fits(tupleMaxBytes) {
		return errFull
	}
	o.begin(kindHeartbeats)
	o.buf = appendTuple(o.buf, t, o.last)
	o.last = t
	o.messages++
	return nil
}

func (o *outbox) fits(n int) bool { return len(o.buf)+frameHeaderBytes+n <= o.maxBytes }

// begin makes the open frame one of this kind that still takes a message.
func (o *outbox) begin(kind byte) {
	if len(o.buf) > 0 && o.kind == kind && len(o.buf)-o.open < frameTargetBytes {
		return
	}
	o.close()
	o.open = len(o.buf)
	o.kind = kind
	o.last = tuple{}
	o.buf = append(o.buf, make([]byte, frameHeaderBytes)...)
	o.buf[o.open+4] = kind
	o.frames++
}

// close notes the length of the open frame.
func (o *outbox) close() {
	if len(o.buf) > 0 {
		binary.BigEndian.PutUint32(o.buf[o.open:], uint32(len(o.buf)-o.open-frameHeaderBytes))
	}
}

// batch is what was taken out of an outbox: whole frames.
type batch struct {
	buf              []byte
	messages, frames int
}

// take empties the outbox. It goes on with the buffer that it is given, of which nothing is kept but the space.
func (o *outbox) take(space []byte) batch {
	o.close()
	b := batch{buf: o.buf, messages: o.messages, frames: o.frames}
	o.buf = space[:0]
	o.messages = 0
	o.frames = 0
	return b
}

// seal completes the headers of all frames.
func (b batch) seal() {
	for buf := b.buf; len(buf) > 0; {
		n := frameHeaderBytes + int(binary.BigEndian.Uint32(buf))
		sealFrame(buf[:n], buf[4])
		buf = buf[n:]
	}
}

// space is the batch's buffer for the outbox to use again, nil when it has grown too large to keep.
func (b batch) space() []byte {
	if cap(b.buf) > keepBufferBytes {
		return nil
	}
	return b.buf[:0]
}
