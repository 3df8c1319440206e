package wire

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Message is an argument or a result of an RPC, or a struct inside one.
type Message interface {
	// Encode appends the message.
	Encode(w *Writer)
	// Decode replaces the message by what r holds; byte slices alias the input of r. Whether that went well is r.Err.
	Decode(r *Reader)
}

// Writer encodes TBinary by appending to a slice. Integers are big-endian. A Writer must not be shared between goroutines.
type Writer struct {
	// HostPorts says whether the hp_* fields, which repeat addresses as host names, are written. Clients of before those fields lose their
	// connection over them, the newest cannot do without.
	HostPorts bool

	b []byte
}

// NewWriter returns a Writer that appends to dst.
func NewWriter(dst []byte) Writer { return Writer{b: dst} }

// Reset makes the Writer append to dst.
func (w *Writer) Reset(dst []byte) { w.b = dst }

// Bytes is everything appended so far.
func (w *Writer) Bytes() []byte { return w.b }

func (w *Writer) field(id int16, typ byte) {
	w.b = append(w.b, typ, byte(uint16(id)>>8), byte(id))
}

// stop ends a struct.
func (w *Writer) stop() { w.b = append(w.b, typeStop) }

// The methods below write a field: its header and its value.

func (w *Writer) bool(id int16, v bool) {
	w.field(id, typeBool)
	w.rawBool(v)
}

func (w *Writer) i32(id int16, v int32) {
	w.field(id, typeI32)
	w.rawI32(v)
}

func (w *Writer) i64(id int16, v int64) {
	w.field(id, typeI64)
	w.rawI64(v)
}

func (w *Writer) string(id int16, v string) {
	w.field(id, typeString)
	w.rawString(v)
}

func (w *Writer) blob(id int16, v []byte) {
	w.field(id, typeStruct)
	w.rawBytes(v)
}

func (w *Writer) errorCode(id int16, v ErrorCode) {
	w.field(id, typeStruct)
	w.rawString(string(v))
}

func (w *Writer) gpid(id int16, v keys.PartitionID) {
	w.field(id, typeStruct)
	w.rawGPID(v)
}

func (w *Writer) address(id int16, v Address) {
	w.field(id, typeStruct)
	w.rawI64(int64(v))
}

// unlessZero writes a field with one of the methods above, unless it has its default value.
func unlessZero[T comparable](write func(int16, T), id int16, v T) {
	if v != *new(T) {
		write(id, v)
	}
}

// hostPort writes a field that repeats an address; v nil means that address, written out.
func (w *Writer) hostPort(id int16, v *HostPort, addr Address) {
	if !w.HostPorts {
		return
	}
	if v == nil {
		hp := addr.HostPort()
		v = &hp
	}
	w.field(id, typeStruct)
	w.rawHostPort(*v)
}

// hostPorts writes a field that repeats a list of addresses; v nil means those addresses, written out.
func (w *Writer) hostPorts(id int16, v []HostPort, addrs []Address) {
	if !w.HostPorts {
		return
	}
	if v == nil {
		for _, a := range addrs {
			v = append(v, a.HostPort())
		}
	}
	w.list(id, typeStruct, len(v))
	for _, hp := range v {
		w.rawHostPort(hp)
	}
}

// list writes the header of a list field; n elements must follow.
func (w *Writer) list(id int16, typ byte, n int) {
	w.field(id, typeList)
	w.rawList(typ, n)
}

// The raw methods write a value without a field header.

func (w *Writer) rawBool(v bool) {
	b := byte(0)
	if v {
		b = 1
	}
	w.b = append(w.b, b)
}

func (w *Writer) rawI32(v int32) { w.b = binary.BigEndian.AppendUint32(w.b, uint32(v)) }

func (w *Writer) rawI64(v int64) { w.b = binary.BigEndian.AppendUint64(w.b, uint64(v)) }

func (w *Writer) rawBytes(v []byte) {
	w.rawI32(int32(len(v)))
	w.b = append(w.b, v...)
}

func (w *Writer) rawString(v string) {
	w.rawI32(int32(len(v)))
	w.b = append(w.b, v...)
}

func (w *Writer) rawGPID(v keys.PartitionID) {
	w.rawI64(int64(v.Index)<<32 | int64(uint32(v.Table)))
}

func (w *Writer) rawHostPort(v HostPort) {
	w.rawString(v.Host)
	w.b = binary.BigEndian.AppendUint16(w.b, v.Port)
	w.b = append(w.b, v.Type)
}

func (w *Writer) rawList(typ byte, n int) {
	w.b = append(w.b, typ)
	w.rawI32(int32(n))
}

func (w *Writer) rawMapping(key, value byte, n int) {
	w.b = append(w.b, key, value)
	w.rawI32(int32(n))
}

// sorted returns the keys of a map in order, so that a message has one encoding.
func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
