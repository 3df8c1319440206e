package stream

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Version is the newest record format that this build writes. It reads every version from 1.
const Version = 1

const (
	magic = 0x9D
	// HeaderBytes is the length of a record without its body.
	HeaderBytes = 60
	flagLast    = 1
	// MaxRecordBytes bounds a record; a longer one is not decoded.
	MaxRecordBytes = HeaderBytes + mutation.MaxEntryBytes
)

// Kind is the type of a record. A reader that meets an unknown kind must stop, not skip.
type Kind uint8

// The kinds of version 1.
const (
	KindEntry    Kind = 1 // an entry or a part of one; the body is a mutation entry
	KindHandOver Kind = 2 // the partition continues under a new epoch without loss; no body
	KindCut      Kind = 3 // a cut's barrier or release (only with Options.Cuts); the body is its entry
	KindLoad     Kind = 4 // the partition ingested a bulk load; the body is a Load as JSON
	KindSplit    Kind = 5 // the partition split; the body is a Split as JSON
)

// Position locates a record in the stream of one partition. Compare orders a partition's positions
// totally. The zero value precedes every record.
type Position struct {
	Generation uint32 // of the stream, from 1
	Epoch      uint32 // of the partition, from 1
	Index      uint64 // of the raft entry
	Part       uint32 // of the entry, from 0
}

// Compare is negative when p is before q, 0 when they are equal and positive when p is after q.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Generation, q.Generation), cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Index, q.Index), cmp.Compare(p.Part, q.Part))
}

// End returns the position after every record of p's generation. A target that stores it accepts no
// more records of that generation.
func (p Position) End() Position {
	return Position{Generation: p.Generation, Epoch: math.MaxUint32, Index: math.MaxUint64, Part: math.MaxUint32}
}

// Ended reports whether p is a result of End. Only a resync continues from there.
func (p Position) Ended() bool { return p == p.End() }

// String is generation.epoch/index or generation.epoch/index+part.
func (p Position) String() string {
	if p.Ended() {
		return fmt.Sprintf("the end of %d", p.Generation)
	}
	if p.Part != 0 {
		return fmt.Sprintf("%d.%d/%d+%d", p.Generation, p.Epoch, p.Index, p.Part)
	}
	return fmt.Sprintf("%d.%d/%d", p.Generation, p.Epoch, p.Index)
}

// PositionBytes is the length of a position in metadata keys and between nodes: generation, epoch,
// index and part, big-endian. Record headers have their own layout.
const PositionBytes = 4 + 4 + 8 + 4

// AppendPosition encodes p at the end of dst.
func AppendPosition(dst []byte, p Position) []byte {
	dst = binary.BigEndian.AppendUint32(dst, p.Generation)
	dst = binary.BigEndian.AppendUint32(dst, p.Epoch)
	dst = binary.BigEndian.AppendUint64(dst, p.Index)
	return binary.BigEndian.AppendUint32(dst, p.Part)
}

// ParsePosition decodes the first PositionBytes of b. It panics if b is shorter.
func ParsePosition(b []byte) Position {
	be := binary.BigEndian
	return Position{Generation: be.Uint32(b), Epoch: be.Uint32(b[4:]), Index: be.Uint64(b[8:]), Part: be.Uint32(b[16:])}
}

// Source is the partition that a record comes from. Partitions is the partition count
// under which its entry was written, which a split changes partition by partition.
type Source struct {
	Cluster               uint8 // 1..hlc.MaxClusterID
	Table                 int32
	Partition, Partitions int32
}

// Header is a record without its body.
type Header struct {
	Version uint8
	Kind    Kind
	Last    bool // no further part of the entry follows
	Source
	Position
	// Prev is the position of the previous record, in the same generation. In a stream's first
	// record, it is the position after which the stream starts.
	Prev Position
}

// Record is one unit of a stream.
type Record struct {
	Header
	Body []byte
	// Timelines covers the log from Prev to this record (S7), and is empty before cluster version
	// 3. It is not encoded with the record: a Kafka header or a segment's index carries it.
	Timelines Timelines
}

// ErrCorrupt is wrapped by every error about bytes that are not a readable record.
var ErrCorrupt = errors.New("corrupt stream record")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Append encodes r at the end of dst.
func Append(dst []byte, r *Record) []byte {
	start := len(dst)
	var flags byte
	if r.Last {
		flags = flagLast
	}
	dst = append(dst, magic, Version, byte(r.Kind), flags, r.Cluster, 0, 0, 0)
	for _, v := range [...]uint32{uint32(r.Table), uint32(r.Partition), uint32(r.Partitions), r.Generation, r.Epoch} {
		dst = binary.BigEndian.AppendUint32(dst, v)
	}
	dst = binary.BigEndian.AppendUint64(dst, r.Index)
	dst = binary.BigEndian.AppendUint32(dst, r.Part)
	dst = binary.BigEndian.AppendUint32(dst, r.Prev.Epoch)
	dst = binary.BigEndian.AppendUint64(dst, r.Prev.Index)
	dst = binary.BigEndian.AppendUint32(dst, r.Prev.Part)
	dst = binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
	return append(dst, r.Body...)
}

// Decode parses a record's header. The body aliases data and is not parsed; see [Record.Entry].
func Decode(data []byte) (Record, error) {
	var r Record
	switch {
	case len(data) < HeaderBytes:
		return r, fmt.Errorf("%w: %d bytes, shorter than a header", ErrCorrupt, len(data))
	case len(data) > MaxRecordBytes:
		return r, fmt.Errorf("%w: %d bytes, more than %d", ErrCorrupt, len(data), MaxRecordBytes)
	case data[0] != magic:
		return r, fmt.Errorf("%w: first byte 0x%02x, want 0x%02x: check that this is a link's topic", ErrCorrupt, data[0], magic)
	}
	head, sum := data[:HeaderBytes-4], binary.BigEndian.Uint32(data[HeaderBytes-4:])
	if got := crc32.Checksum(head, castagnoli); got != sum {
		return r, fmt.Errorf("%w: checksum of the header %08x, stored %08x", ErrCorrupt, got, sum)
	}
	if head[1] == 0 || head[1] > Version {
		return r, fmt.Errorf("%w: format version %d, this build reads 1 to %d: upgrade this cluster first", ErrCorrupt, head[1], Version)
	}
	u32 := func(at int) uint32 { return binary.BigEndian.Uint32(head[at:]) }
	r.Header = Header{
		Version:  head[1],
		Kind:     Kind(head[2]),
		Last:     head[3]&flagLast != 0,
		Source:   Source{Cluster: head[4], Table: int32(u32(8)), Partition: int32(u32(12)), Partitions: int32(u32(16))},
		Position: Position{Generation: u32(20), Epoch: u32(24), Index: binary.BigEndian.Uint64(head[28:]), Part: u32(36)},
		Prev:     Position{Generation: u32(20), Epoch: u32(40), Index: binary.BigEndian.Uint64(head[44:]), Part: u32(52)},
	}
	r.Body = data[HeaderBytes:]
	if err := r.check(head[3]); err != nil {
		return r, fmt.Errorf("%w: record %s: %w", ErrCorrupt, r.Position, err)
	}
	return r, nil
}

// check rejects headers that no writer produces.
func (r *Record) check(flags byte) error {
	switch {
	case r.Kind < KindEntry || r.Kind > KindSplit:
		return fmt.Errorf("unknown kind %d: upgrade this cluster first", r.Kind)
	case flags&^flagLast != 0:
		return fmt.Errorf("unknown flags 0x%02x", flags)
	case r.Cluster == 0 || r.Cluster > hlc.MaxClusterID:
		return fmt.Errorf("source cluster %d, want 1 to %d", r.Cluster, hlc.MaxClusterID)
	case r.Partitions <= 0 || r.Partition < 0 || r.Partition >= r.Partitions:
		return fmt.Errorf("partition %d of %d", r.Partition, r.Partitions)
	case r.Prev.Compare(r.Position) >= 0:
		return fmt.Errorf("its predecessor %s is not before it", r.Prev)
	case r.Kind == KindHandOver && (len(r.Body) != 0 || r.Part != 0 || !r.Last):
		return errors.New("a hand-over has neither body nor parts")
	case r.Kind == KindHandOver && r.Prev.Epoch >= r.Epoch:
		return fmt.Errorf("a hand-over from epoch %d", r.Prev.Epoch)
	case r.Kind == KindCut && (r.Part != 0 || !r.Last):
		return errors.New("a record of a cut has no parts")
	case r.Kind == KindLoad && (r.Part != 0 || !r.Last):
		return errors.New("a load has no parts")
	case r.Kind == KindSplit && (r.Part != 0 || !r.Last):
		return errors.New("a split has no parts")
	case r.Kind != KindHandOver && r.Prev.Epoch != r.Epoch:
		return fmt.Errorf("its predecessor %s is of another epoch", r.Prev)
	}
	return nil
}

// Entry decodes the body of a record of KindEntry into e, reusing its slices. Keys and values alias the record.
func (r *Record) Entry(e *mutation.Entry) error {
	if r.Kind != KindEntry {
		return fmt.Errorf("record %s of kind %d has no log entry", r.Position, r.Kind)
	}
	if err := mutation.Decode(r.Body, e); err != nil {
		return fmt.Errorf("record %s: %w", r.Position, err)
	}
	return nil
}
