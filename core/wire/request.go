package wire

import (
	"encoding/binary"
	"fmt"
	"sync"
)

// Magic starts every request, except those with MagicRDSN.
const Magic = "THFT"

// DefaultMaxFrameBytes is a bound for a whole frame that leaves room for what clients legitimately send and get.
const DefaultMaxFrameBytes = 64 << 20

const (
	headerBytesV0  = 48
	headerBytesV1  = 16
	maxMetaBytesV1 = 4096
	metaLeased     = 100 // a field of our own, far from those of Apache Pegasus

	strictVersion   = 0x80010000
	messageCall     = 1
	messageReply    = 2
	messageOneway   = 4
	threadHashPrime = 7919
)

// Request is a request frame, taken apart down to its arguments.
type Request struct {
	Version        int // of the header, 0 or 1
	AppID          int32
	PartitionIndex int32
	// TimeoutMS is what the client says; some clients send garbage or 0.
	TimeoutMS     int32
	PartitionHash uint64
	Backup        bool // not in version 0: any replica may answer
	Leased        bool // not in version 0: a writer whose write lease has expired must refuse the read
	Name          string
	Seq           int32
	// Body is the args struct; see DecodeArgs. After ParseRequest it aliases the frame.
	Body []byte
	// FrameBytes is the length of the frame.
	FrameBytes int

	rdsn *[rdsnHeaderBytes]byte // the header of an RDSN frame, which it aliases
}

// RequestBytes returns how long the request frame is whose first bytes are b, or 0 when b is too short to tell. It fails when b cannot
// be the start of a request, and when the frame is longer than maxBytes: then the connection is of no more use.
func RequestBytes(b []byte, maxBytes int) (int, error) {
	if len(b) < 12 || string(b[:len(Magic)]) != Magic {
		return 0, checkMagic(b, Magic)
	}
	switch version := binary.BigEndian.Uint32(b[4:]); version {
	case 0:
		return requestBytesV0(b, maxBytes)
	case 1:
		return requestBytesV1(b, maxBytes)
	default:
		return 0, fmt.Errorf("%w: header version %d, only 0 and 1 are known", ErrMalformed, version)
	}
}

func checkMagic(b []byte, magic string) error {
	n := min(len(b), len(magic))
	if string(b[:n]) != magic[:n] {
		return fmt.Errorf("%w: request starts with %q, not with %q", ErrMalformed, b[:n], magic)
	}
	return nil
}

func requestBytesV0(b []byte, maxBytes int) (int, error) {
	if n := binary.BigEndian.Uint32(b[8:]); n != headerBytesV0 {
		return 0, fmt.Errorf("%w: header of %d bytes, version 0 has %d", ErrMalformed, n, headerBytesV0)
	}
	if len(b) < 20 {
		return 0, nil
	}
	return frameBytes(headerBytesV0+int64(binary.BigEndian.Uint32(b[16:])), maxBytes)
}

func requestBytesV1(b []byte, maxBytes int) (int, error) {
	meta := int64(binary.BigEndian.Uint32(b[8:]))
	if meta > maxMetaBytesV1 {
		return 0, fmt.Errorf("%w: request meta of %d bytes, at most %d are allowed", ErrMalformed, meta, maxMetaBytesV1)
	}
	if len(b) < headerBytesV1 {
		return 0, nil
	}
	return frameBytes(headerBytesV1+meta+int64(binary.BigEndian.Uint32(b[12:])), maxBytes)
}

// FrameTooLargeError says that a frame announces more bytes than are allowed.
type FrameTooLargeError struct {
	Bytes, MaxBytes int64
}

func (e *FrameTooLargeError) Error() string {
	return fmt.Sprintf("frame of %d bytes announced, at most %d are allowed", e.Bytes, e.MaxBytes)
}

func frameBytes(n int64, maxBytes int) (int, error) {
	if n > int64(maxBytes) {
		return 0, &FrameTooLargeError{Bytes: n, MaxBytes: int64(maxBytes)}
	}
	return int(n), nil
}

// ParseRequest takes a whole frame apart, as long as RequestBytes said. It replaces req; req.Body aliases frame.
func ParseRequest(frame []byte, req *Request) error {
	*req = Request{FrameBytes: len(frame)}
	if n, err := RequestBytes(frame, len(frame)); err != nil || n != len(frame) {
		return fmt.Errorf("%w: %d bytes are not one request frame", ErrMalformed, len(frame))
	}
	req.Version = int(frame[7])
	body, err := req.parseHeader(frame)
	if err != nil {
		return err
	}
	return req.parseMessage(body)
}

// parseHeader returns what is behind the header.
func (q *Request) parseHeader(frame []byte) ([]byte, error) {
	if q.Version == 0 {
		q.parseHeaderV0(frame)
		return frame[headerBytesV0:], nil
	}
	end := headerBytesV1 + int(binary.BigEndian.Uint32(frame[8:]))
	return frame[end:], q.parseMetaV1(frame[headerBytesV1:end])
}

// parseHeaderV0 reads the fixed header. Its checksums and its thread hash carry nothing.
func (q *Request) parseHeaderV0(b []byte) {
	q.AppID = int32(binary.BigEndian.Uint32(b[24:]))
	q.PartitionIndex = int32(binary.BigEndian.Uint32(b[28:]))
	q.TimeoutMS = int32(binary.BigEndian.Uint32(b[32:]))
	q.PartitionHash = binary.BigEndian.Uint64(b[40:])
}

func (q *Request) parseMetaV1(b []byte) error {
	r := NewReader(b)
	for r.next() {
		switch r.id {
		case 1:
			q.AppID = r.i32()
		case 2:
			q.PartitionIndex = r.i32()
		case 3:
			q.TimeoutMS = r.i32()
		case 4:
			q.PartitionHash = uint64(r.i64())
		case 5:
			q.Backup = r.bool()
		case metaLeased:
			q.Leased = r.bool()
		default:
			r.skip()
		}
	}
	return r.err
}

// parseMessage reads the thrift message header, in its strict or its old form.
func (q *Request) parseMessage(b []byte) error {
	r := NewReader(b)
	word := uint32(r.rawI32())
	typ := byte(word)
	if strict := word>>31 == 1; strict {
		if word&0xffffff00 != strictVersion {
			r.fail("thrift message version %#x", word)
		}
		q.Name = internName(r.rawBytes())
	} else {
		q.Name = internName(r.rawSlice(int(word)))
		typ = r.rawByte()
	}
	q.Seq = r.rawI32()
	if typ != messageCall && typ != messageOneway {
		r.fail("thrift message type %d is not a call", typ)
	}
	q.Body = r.b
	return r.err
}

// DecodeArgs reads the argument of a request into m. It follows the original server: the id and the type of the one field are not
// looked at, and m alone says what it is.
func DecodeArgs(body []byte, m Message) error { return decodeSingle(body, m) }

// DecodeResult reads the result in a response into m.
func DecodeResult(body []byte, m Message) error { return decodeSingle(body, m) }

// readers saves an allocation per message: through the interface a Reader escapes.
var readers = sync.Pool{New: func() any { return new(Reader) }}

// decodeSingle reads a struct of one field.
func decodeSingle(body []byte, m Message) error {
	r := readers.Get().(*Reader)
	*r = NewReader(body)
	err := r.single(m)
	*r = Reader{} // so that the pool holds no frame
	readers.Put(r)
	return err
}

func (r *Reader) single(m Message) error {
	if !r.next() {
		r.fail("the struct around %T is empty", m)
		return r.err
	}
	m.Decode(r)
	if typ := r.rawByte(); typ != typeStop {
		r.fail("field of type %d after %T", typ, m)
	}
	return r.err
}

// AppendRequest appends a request frame to the Writer. The argument is args; req.Body and req.FrameBytes are not looked at.
func AppendRequest(w *Writer, req *Request, args Message) {
	start := len(w.b)
	var body int
	if req.Version == 0 {
		req.appendHeaderV0(w)
		body = len(w.b)
	} else {
		body = req.appendHeaderV1(w)
	}
	appendMessage(w, messageCall, req.Name, "", req.Seq)
	appendSingle(w, 1, args)
	at := start + 16
	if req.Version != 0 {
		at = start + 12
	}
	binary.BigEndian.PutUint32(w.b[at:], uint32(len(w.b)-body))
}

func (q *Request) appendHeaderV0(w *Writer) {
	w.b = append(w.b, Magic...)
	w.rawI32(0) // version
	w.rawI32(headerBytesV0)
	w.rawI32(0) // header checksum, unused
	w.rawI32(0) // body length, filled in later
	w.rawI32(0) // body checksum, unused
	w.rawI32(q.AppID)
	w.rawI32(q.PartitionIndex)
	w.rawI32(q.TimeoutMS)
	w.rawI32(q.AppID*threadHashPrime + q.PartitionIndex)
	w.rawI64(int64(q.PartitionHash))
}

// appendHeaderV1 returns where the body starts.
func (q *Request) appendHeaderV1(w *Writer) int {
	w.b = append(w.b, Magic...)
	w.rawI32(1) // version
	at := len(w.b)
	w.rawI32(0) // meta length
	w.rawI32(0) // body length, filled in later
	w.i32(1, q.AppID)
	w.i32(2, q.PartitionIndex)
	w.i32(3, q.TimeoutMS)
	w.i64(4, int64(q.PartitionHash))
	w.bool(5, q.Backup)
	if q.Leased {
		w.bool(metaLeased, true)
	}
	w.stop()
	binary.BigEndian.PutUint32(w.b[at:], uint32(len(w.b)-at-8))
	return len(w.b)
}

func appendMessage(w *Writer, typ uint32, name, suffix string, seq int32) {
	w.b = binary.BigEndian.AppendUint32(w.b, strictVersion|typ)
	w.rawI32(int32(len(name) + len(suffix)))
	w.b = append(w.b, name...)
	w.b = append(w.b, suffix...)
	w.rawI32(seq)
}

// appendSingle writes a struct of one field.
func appendSingle(w *Writer, id int16, m Message) {
	w.field(id, typeOf(m))
	m.Encode(w)
	w.stop()
}

// typeOf is the type that a message has as a field.
func typeOf(m Message) byte {
	switch m.(type) {
	case *ClearScannerRequest:
		return typeI64
	case *CommandResponse:
		return typeString
	}
	return typeStruct
}
