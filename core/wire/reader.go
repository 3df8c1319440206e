package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
)

// ErrMalformed is wrapped by every error about bytes that are not what the protocol says they should be.
var ErrMalformed = errors.New("malformed message")

// Types of TBinary fields and elements.
const (
	typeStop   = 0
	typeBool   = 2
	typeI8     = 3
	typeDouble = 4
	typeI16    = 6
	typeI32    = 8
	typeI64    = 10
	typeString = 11
	typeStruct = 12
	typeMap    = 13
	typeSet    = 14
	typeList   = 15
	typeUUID   = 16
)

const (
	// maxSkipDepth bounds the nesting of a field that is skipped. What is known nests as deep as its Go types do.
	maxSkipDepth = 32
	// maxElements bounds the elements of all containers of one message. An element takes one byte on the wire but up to a few hundred in
	// memory, so the length of the frame alone would be a weak bound.
	maxElements = 1 << 18
)

// Reader decodes TBinary. The first error sticks: everything read after it is a zero value, so that callers look at Err once, at the
// end. Byte slices that it returns alias its input. A Reader must not be shared between goroutines.
type Reader struct {
	b        []byte // what is left
	err      error
	typ      byte  // of the field that next found
	id       int16 // of the field that next found
	elements int   // seen so far
}

// NewReader returns a Reader of b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Err is the first error.
func (r *Reader) Err() error { return r.err }

func (r *Reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: "+format, append([]any{ErrMalformed}, args...)...)
	}
	r.b = nil
}

// next moves to the next field of a struct. It returns false at the end of the struct, and after an error.
func (r *Reader) next() bool {
	r.typ = r.rawByte()
	if r.typ == typeStop {
		return false
	}
	r.id = r.rawI16()
	return r.err == nil
}

// is says whether the field that next found has the type that its id calls for, and skips the field otherwise.
func (r *Reader) is(typ byte) bool {
	if r.typ == typ {
		return true
	}
	r.skip()
	return false
}

// The methods below read the value of the field that next found. A field of another type counts as absent.

func (r *Reader) bool() bool {
	if !r.is(typeBool) {
		return false
	}
	return r.rawByte() != 0
}

func (r *Reader) i32() int32 {
	if !r.is(typeI32) {
		return 0
	}
	return r.rawI32()
}

func (r *Reader) i64() int64 {
	if !r.is(typeI64) {
		return 0
	}
	return r.rawI64()
}

func (r *Reader) string() string {
	if !r.is(typeString) {
		return ""
	}
	return string(r.rawBytes())
}

func (r *Reader) blob() []byte {
	if !r.is(typeStruct) {
		return nil
	}
	return r.rawBytes()
}

func (r *Reader) errorCode() ErrorCode {
	if !r.is(typeStruct) {
		return ""
	}
	return r.rawErrorCode()
}

func (r *Reader) gpid() keys.PartitionID {
	if !r.is(typeStruct) {
		return keys.PartitionID{}
	}
	return r.rawGPID()
}

func (r *Reader) address() Address {
	if !r.is(typeStruct) {
		return 0
	}
	return Address(r.rawI64())
}

func (r *Reader) hostPort() *HostPort {
	if !r.is(typeStruct) {
		return nil
	}
	hp := r.rawHostPort()
	return &hp
}

func (r *Reader) structure(m Message) {
	if r.is(typeStruct) {
		m.Decode(r)
	}
}

// list reads the head of a list or set and returns how many elements of this type follow. Each takes at least minBytes. Of elements of
// another type none is left to read.
func (r *Reader) list(typ byte, minBytes int) int {
	if r.typ != typeList && r.typ != typeSet {
		r.skip()
		return 0
	}
	return r.rawList(typ, minBytes)
}

func (r *Reader) rawList(typ byte, minBytes int) int {
	if got := r.rawByte(); got != typ {
		r.skipElements(r.count(1), maxSkipDepth, got)
		return 0
	}
	return r.count(minBytes)
}

// mapping reads the head of a map and returns how many pairs of these types follow, each of at least minBytes.
func (r *Reader) mapping(key, value byte, minBytes int) int {
	if !r.is(typeMap) {
		return 0
	}
	return r.rawMapping(key, value, minBytes)
}

func (r *Reader) rawMapping(key, value byte, minBytes int) int {
	gotKey, gotValue := r.rawByte(), r.rawByte()
	if gotKey != key || gotValue != value {
		r.skipElements(r.count(1), maxSkipDepth, gotKey, gotValue)
		return 0
	}
	return r.count(minBytes)
}

// count reads how many elements a container has.
func (r *Reader) count(minBytes int) int {
	n := int(r.rawI32())
	if n < 0 || n > len(r.b)/minBytes || n > maxElements-r.elements {
		r.fail("container of %d elements announced, %d bytes left", n, len(r.b))
		return 0
	}
	r.elements += n
	return n
}

// The raw methods read a value that has no field header in front.

// rawFixed reads n bytes, which are zeros if the input is cut off.
func (r *Reader) rawFixed(n int) (b []byte) {
	if len(r.b) < n {
		r.fail("cut off")
		return make([]byte, n)
	}
	b, r.b = r.b[:n], r.b[n:]
	return b
}

func (r *Reader) rawByte() byte { return r.rawFixed(1)[0] }
func (r *Reader) rawI16() int16 { return int16(binary.BigEndian.Uint16(r.rawFixed(2))) }
func (r *Reader) rawI32() int32 { return int32(binary.BigEndian.Uint32(r.rawFixed(4))) }
func (r *Reader) rawI64() int64 { return int64(binary.BigEndian.Uint64(r.rawFixed(8))) }

// rawBytes reads a length and that many bytes. The result cannot be appended to in place.
func (r *Reader) rawBytes() []byte { return r.rawSlice(int(r.rawI32())) }

func (r *Reader) rawSlice(n int) []byte {
	if n < 0 || n > len(r.b) {
		r.fail("%d bytes announced, %d left", n, len(r.b))
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

func (r *Reader) rawErrorCode() ErrorCode { return internErrorCode(r.rawBytes()) }

// rawGPID reads a partition id: the table in the low half, the partition in the high one.
func (r *Reader) rawGPID() keys.PartitionID {
	v := r.rawI64()
	return keys.PartitionID{Table: int32(v), Index: int32(v >> 32)}
}

func (r *Reader) rawHostPort() HostPort {
	return HostPort{Host: string(r.rawBytes()), Port: uint16(r.rawI16()), Type: r.rawByte()}
}

// skip passes over the value of the field that next found. One of the raw pseudo-structs looks like a struct and is not: a field of
// that kind must be known, or what follows it cannot be read.
func (r *Reader) skip() { r.skipValue(r.typ, maxSkipDepth) }

func (r *Reader) skipValue(typ byte, depth int) {
	if depth == 0 {
		r.fail("fields nested deeper than %d", maxSkipDepth)
		return
	}
	switch typ {
	case typeString:
		r.rawBytes()
	case typeStruct:
		for r.next() {
			r.skipValue(r.typ, depth-1)
		}
	case typeList, typeSet:
		elem := r.rawByte()
		r.skipElements(r.count(1), depth-1, elem)
	case typeMap:
		key, value := r.rawByte(), r.rawByte()
		r.skipElements(r.count(1), depth-1, key, value)
	default:
		r.skipFixed(typ)
	}
}

// skipElements passes over n elements, or n pairs.
func (r *Reader) skipElements(n, depth int, types ...byte) {
	for ; n > 0 && r.err == nil; n-- {
		for _, typ := range types {
			r.skipValue(typ, depth)
		}
	}
}

func (r *Reader) skipFixed(typ byte) {
	n := fixedBytes(typ)
	if n == 0 || n > len(r.b) {
		r.fail("a value of type %d cannot be skipped, %d bytes left", typ, len(r.b))
		return
	}
	r.b = r.b[n:]
}

// fixedBytes is the length of a value of this type, 0 when there is no such type or its length varies.
func fixedBytes(typ byte) int {
	switch typ {
	case typeBool, typeI8:
		return 1
	case typeI16:
		return 2
	case typeI32:
		return 4
	case typeI64, typeDouble:
		return 8
	case typeUUID:
		return 16
	}
	return 0
}

func pointer[T any](v T) *T { return &v }
