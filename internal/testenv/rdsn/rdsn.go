// Package rdsn stands in for Apache Pegasus's C++ client in tests. It is written from the description
// of the framing and shares no code with core/wire: the header is a struct that is copied as a whole,
// as in C++, and bodies are spelled out field by field.
package rdsn

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// Header has the layout of the C struct, which has no padding.
type Header struct {
	Magic                  [4]byte
	Version                uint32
	HeaderBytes, HeaderCRC uint32
	BodyBytes, BodyCRC     uint32
	ID, TraceID            uint64
	Name                   Name
	RPCNumber, RPCHash     uint32
	Table, Partition       int32
	Flags                  uint64
	Sender                 uint64
	TimeoutMS, ThreadHash  int32
	PartitionHash          uint64
	Error                  Name
	ErrorNumber, ErrorHash uint32
}

// Name is padded with zeros.
type Name [48]byte

// NameOf truncates text that does not fit.
func NameOf(text string) (n Name) {
	copy(n[:], text)
	return n
}

func (n Name) String() string { return string(bytes.TrimRight(n[:], "\x00")) }

// Frame is a request or a response.
type Frame struct {
	Header
	Body []byte
}

// Request returns a usual request, whose argument is an encoded value.
func Request(name string, id uint64, argument []byte) Frame {
	body := Struct(Nested(0, argument))
	return Frame{Body: body, Header: Header{
		Magic: [4]byte{'R', 'D', 'S', 'N'}, HeaderBytes: 192, BodyBytes: uint32(len(body)),
		ID: id, TraceID: ^id, Name: NameOf(name), RPCNumber: 77, RPCHash: 0xfeed, Flags: 0x441,
		Sender: 0x7f000001<<32 | 1<<16 | 1, TimeoutMS: 5000, ThreadHash: 7919, ErrorNumber: 3, ErrorHash: 0xfeed,
	}}
}

// Bytes encodes the frame as it is, also with wrong lengths.
func (f Frame) Bytes() []byte {
	header, _ := binary.Append(nil, binary.LittleEndian, f.Header) // it has a fixed size
	return append(header, f.Body...)
}

// Checksummed returns the frame with both checksums.
func (f Frame) Checksummed() Frame {
	table := crc32.MakeTable(crc32.Castagnoli)
	f.HeaderCRC, f.BodyCRC = 0, crc32.Checksum(f.Body, table)
	f.HeaderCRC = crc32.Checksum(f.Bytes()[:192], table)
	return f
}

// Read reads one frame.
func Read(r io.Reader) (f Frame, err error) {
	if err := binary.Read(r, binary.LittleEndian, &f.Header); err != nil {
		return f, err
	}
	f.Body, err = io.ReadAll(io.LimitReader(r, int64(f.BodyBytes)))
	if err == nil && len(f.Body) != int(f.BodyBytes) {
		err = io.ErrUnexpectedEOF
	}
	return f, err
}

// Answers returns an error unless f has the header of a response to the request.
func (f Frame) Answers(request Frame) error {
	want := request.Header
	want.Name, want.Flags = NameOf(fmt.Sprintf("%.47s", request.Name.String()+"_ACK")), want.Flags&^1
	want.BodyBytes, want.Error = uint32(len(f.Body)), f.Error
	want.HeaderCRC = 0
	want.BodyCRC = 0
	want.RPCNumber = 0
	want.RPCHash = 0
	want.ErrorNumber = 0
	want.ErrorHash = 0
	if f.Header != want {
		return fmt.Errorf("the response has the header %+v, want %+v", f.Header, want)
	}
	return nil
}

// Call sends a request, and reads and checks its response.
func Call(conn io.ReadWriter, request Frame) (Frame, error) {
	if _, err := conn.Write(request.Bytes()); err != nil {
		return Frame{}, err
	}
	response, err := Read(conn)
	if err != nil {
		return response, err
	}
	return response, response.Answers(request)
}

// Struct encodes a Thrift struct.
func Struct(fields ...[]byte) []byte { return append(slices.Concat(fields...), 0) }

// Nested is a field that is announced as a struct. That includes blobs, error codes and addresses.
func Nested(id byte, value []byte) []byte { return append([]byte{12, 0, id}, value...) }

// Text is a string field.
func Text(id byte, text string) []byte { return append([]byte{11, 0, id}, Blob(text)...) }

// Int32 is an i32 field.
func Int32(id byte, n uint32) []byte { return binary.BigEndian.AppendUint32([]byte{8, 0, id}, n) }

// Blob is the value of a blob or an error code.
func Blob(text string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}
