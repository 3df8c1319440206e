package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// MagicRDSN starts every frame of Apache Pegasus's C++ client and shell, in both directions.
const MagicRDSN = "RDSN"

// Offsets in the header, which is a little-endian C struct.
const (
	rdsnVersion       = 4
	rdsnHeaderLength  = 8
	rdsnHeaderCRC     = 12
	rdsnBodyLength    = 16
	rdsnBodyCRC       = 20
	rdsnName          = 40
	rdsnTable         = 96
	rdsnPartition     = 100
	rdsnFlags         = 104
	rdsnTimeout       = 120
	rdsnPartitionHash = 128
	rdsnError         = 136

	rdsnHeaderBytes = 192
	// rdsnNameBytes includes a final zero. The sender's own number for the name, and the hash of its
	// numbering, follow in rdsnNumberBytes.
	rdsnNameBytes   = 48
	rdsnNumberBytes = 8
)

// Parts of the flags.
const (
	rdsnIsRequest    = 1
	rdsnFormatMask   = 0xf << 6
	rdsnThriftBinary = 1 << 6
	rdsnIsBackup     = 1 << 11
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RDSN reports whether the request came from ParseRDSNRequest, and so needs AppendRDSNResponse.
func (q *Request) RDSN() bool { return q.rdsn != nil }

// RDSNRequestBytes is RequestBytes for the RDSN framing.
func RDSNRequestBytes(b []byte, maxBytes int) (int, error) {
	if err := checkMagic(b, MagicRDSN); err != nil || len(b) < rdsnBodyLength+4 {
		return 0, err
	}
	version, length := binary.LittleEndian.Uint32(b[rdsnVersion:]), binary.LittleEndian.Uint32(b[rdsnHeaderLength:])
	if version != 0 || length != rdsnHeaderBytes {
		return 0, fmt.Errorf("%w: RDSN header of version %d with %d bytes, want version 0 with %d from a little-endian client",
			ErrMalformed, version, length, rdsnHeaderBytes)
	}
	return frameBytes(rdsnHeaderBytes+int64(binary.LittleEndian.Uint32(b[rdsnBodyLength:])), maxBytes)
}

// ParseRDSNRequest is ParseRequest for the RDSN framing. Version and Seq stay 0: req refers to the
// frame's header instead, which the response repeats with its 64-bit id.
func ParseRDSNRequest(frame []byte, req *Request) error {
	*req = Request{FrameBytes: len(frame)}
	if n, err := RDSNRequestBytes(frame, len(frame)); err != nil || n == 0 || n != len(frame) {
		return fmt.Errorf("%w: %d bytes are not one RDSN frame", ErrMalformed, len(frame))
	}
	header, body := (*[rdsnHeaderBytes]byte)(frame), frame[rdsnHeaderBytes:]
	if err := checkRDSNSums(header, body); err != nil {
		return err
	}
	flags := binary.LittleEndian.Uint64(header[rdsnFlags:])
	name, _, terminated := bytes.Cut(header[rdsnName:rdsnName+rdsnNameBytes], []byte{0})
	switch {
	case !terminated:
		return fmt.Errorf("%w: RDSN name %q has no terminating zero", ErrMalformed, name)
	case flags&rdsnIsRequest == 0:
		return fmt.Errorf("%w: RDSN frame %q is a response, not a request", ErrMalformed, name)
	case flags&rdsnFormatMask != rdsnThriftBinary:
		return fmt.Errorf("%w: RDSN request %q has body format %d, want 1: configure the client for DSF_THRIFT_BINARY",
			ErrMalformed, name, flags&rdsnFormatMask/rdsnThriftBinary)
	}
	req.AppID = int32(binary.LittleEndian.Uint32(header[rdsnTable:]))
	req.PartitionIndex = int32(binary.LittleEndian.Uint32(header[rdsnPartition:]))
	req.TimeoutMS = int32(binary.LittleEndian.Uint32(header[rdsnTimeout:]))
	req.PartitionHash = binary.LittleEndian.Uint64(header[rdsnPartitionHash:])
	req.Backup = flags&rdsnIsBackup != 0
	req.Name = internName(name)
	req.Body = body
	req.rdsn = header
	return nil
}

// checkRDSNSums verifies the checksums that are not 0.
func checkRDSNSums(header *[rdsnHeaderBytes]byte, body []byte) error {
	if want := binary.LittleEndian.Uint32(header[rdsnHeaderCRC:]); want != 0 {
		zeroed := *header
		binary.LittleEndian.PutUint32(zeroed[rdsnHeaderCRC:], 0)
		if crc32.Checksum(zeroed[:], castagnoli) != want {
			return fmt.Errorf("%w: the RDSN header does not match its checksum", ErrMalformed)
		}
	}
	if want := binary.LittleEndian.Uint32(header[rdsnBodyCRC:]); want != 0 && crc32.Checksum(body, castagnoli) != want {
		return fmt.Errorf("%w: the RDSN body does not match its checksum", ErrMalformed)
	}
	return nil
}

// Forward is the result that goes with ErrForwardToOthers in an RDSN header. The client repeats its
// request at Leader.
type Forward struct{ Leader Address }

// Encode implements Message.
func (m *Forward) Encode(w *Writer) { w.rawI64(int64(m.Leader)) }

// Decode implements Message.
func (m *Forward) Decode(r *Reader) { m.Leader = Address(r.rawI64()) }

// forwardInResult starts the body of a result whose first field, its error, is ErrForwardToOthers.
var forwardInResult = func() []byte {
	var w Writer
	w.field(0, typeStruct)
	w.errorCode(1, ErrForwardToOthers)
	return w.b
}()

// AppendRDSNResponse is AppendResponse for a request from ParseRDSNRequest.
//
// The client follows ErrForwardToOthers only in the header, and then reads a Forward unchecked. Any
// other use of that code is sent as ErrServiceNotActive without a result, which the client retries.
func AppendRDSNResponse(w *Writer, req *Request, err ErrorCode, result Message) {
	start := len(w.b)
	body := start + rdsnHeaderBytes
	w.b = append(w.b, req.rdsn[:]...)
	if result != nil {
		appendSingle(w, 0, result)
	}
	if _, named := result.(*Forward); err == ErrForwardToOthers && !named || bytes.HasPrefix(w.b[body:], forwardInResult) {
		w.b, err = w.b[:body], ErrServiceNotActive
	}
	header := w.b[start:body]
	binary.LittleEndian.PutUint32(header[rdsnHeaderCRC:], 0)
	binary.LittleEndian.PutUint32(header[rdsnBodyLength:], uint32(len(w.b)-body))
	binary.LittleEndian.PutUint32(header[rdsnBodyCRC:], 0)
	header[rdsnFlags] &^= rdsnIsRequest
	putRDSNName(header[rdsnName:], req.Name, AckSuffix)
	putRDSNName(header[rdsnError:], string(err), "")
}

// putRDSNName writes as much of a name as fits. It zeroes the number after it, so that the client
// goes by the name.
func putRDSNName(dst []byte, name, suffix string) {
	clear(dst[:rdsnNameBytes+rdsnNumberBytes])
	text := dst[:rdsnNameBytes-1]
	copy(text[copy(text, name):], suffix)
}
