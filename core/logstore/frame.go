package logstore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"unsafe"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// A frame is one batch in a segment: a header, the data of the entries, and a directory of records.
// See docs/formats/logstore.md.
const (
	// blockBytes aligns frames, so that no write touches a block with acknowledged data.
	blockBytes  = 4 << 10
	headerBytes = 48
	// runBytes ends a run of entries, which is the unit of reading.
	runBytes = 64 << 10
)

// Kinds of directory records, besides nameHardState and namePosition.
const (
	kindEntries = 'e'
	kindReset   = 'r'
	kindRemove  = 'd'
)

// place is where a frame begins.
type place struct {
	segment uint64
	offset  uint32
}

// header begins a frame. Only its store knows the id, so user data cannot mimic a header, and the
// place rules out what an earlier use of the file has left.
type header struct {
	id uint64
	place
	sequence        uint64
	previous        uint32 // sum of the frame before, 0 if that is in no segment
	data, directory uint32 // lengths
	directorySum    uint32
	sum             uint32 // of all the above
}

// bytes returns the size of the frame without its padding.
func (h *header) bytes() int { return headerBytes + int(h.data) + int(h.directory) }

func padded(bytes int) int { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

// put encodes h, and sets its sum.
func (h *header) put(p []byte) {
	be := binary.BigEndian
	be.PutUint64(p[4:], h.id)
	be.PutUint64(p[12:], h.segment)
	be.PutUint32(p[20:], h.offset)
	be.PutUint64(p[24:], h.sequence)
	be.PutUint32(p[32:], h.previous)
	be.PutUint32(p[36:], h.data)
	be.PutUint32(p[40:], h.directory)
	be.PutUint32(p[44:], h.directorySum)
	h.sum = crc32.Checksum(p[4:headerBytes], castagnoli)
	be.PutUint32(p, h.sum)
}

// frame is a batch as it was found in a segment.
type frame struct {
	header
	body []byte // data and directory; nil if the directory is damaged
}

// frameAt returns the frame that the store wrote at this place of a segment's content, if any.
func frameAt(content []byte, id uint64, at place) (frame, bool) {
	p, be := content[at.offset:], binary.BigEndian
	if len(p) < headerBytes {
		return frame{}, false
	}
	f := frame{header: header{
		sum: be.Uint32(p), id: be.Uint64(p[4:]), place: place{be.Uint64(p[12:]), be.Uint32(p[20:])},
		sequence: be.Uint64(p[24:]), previous: be.Uint32(p[32:]),
		data: be.Uint32(p[36:]), directory: be.Uint32(p[40:]), directorySum: be.Uint32(p[44:]),
	}}
	if f.id != id || f.place != at || f.sum != crc32.Checksum(p[4:headerBytes], castagnoli) {
		return frame{}, false
	}
	if f.bytes() <= len(p) && f.directorySum == crc32.Checksum(p[headerBytes+f.data:f.bytes()], castagnoli) {
		f.body = p[headerBytes:f.bytes()]
	}
	return f, true
}

// change is a decoded directory record.
type change struct {
	kind    byte
	replica keys.ReplicaID
	numbers [4]uint64
	extent  extent // of kindEntries
	last    uint64 // likewise
}

// numbersOf is how many numbers follow the replica in a record of each kind.
var numbersOf = map[byte]int{kindEntries: 4, kindReset: 0, kindRemove: 0, nameHardState: 3, namePosition: 2}

// each calls visit for every record of a frame that has a body.
func (f *frame) each(visit func(c *change)) error {
	var c change
	var used uint64 // of the data
	for rest := f.body[f.data:]; len(rest) > 0; {
		c.kind, rest = rest[0], rest[1:]
		count, ok := numbersOf[c.kind]
		var v [7]uint64
		for i := 0; ok && i < 3+count; i++ {
			var n int
			v[i], n = binary.Uvarint(rest)
			ok, rest = n > 0, rest[max(n, 0):]
		}
		c.replica = keys.ReplicaID{Partition: keys.PartitionID{Table: int32(v[0]), Index: int32(v[1])}, Member: v[2]}
		c.numbers = [4]uint64(v[3:])
		if ok && c.kind == kindEntries {
			first := v[3]
			entries := v[4]
			bytes := v[5]
			sum := v[6]
			c.extent = extent{first, f.segment, f.offset + headerBytes + uint32(used), uint32(bytes), uint32(sum)}
			c.last = first + entries - 1
			ok = first > 0 && entries > 0 && bytes <= uint64(f.data)-used
			used += bytes
		}
		if !ok {
			return fmt.Errorf("%w: batch %d has a malformed record of kind %q", ErrCorrupt, f.sequence, c.kind)
		}
		visit(&c)
	}
	return nil
}

// entriesOf returns the data of a record of kindEntries.
func (f *frame) entriesOf(c *change) []byte {
	return f.body[c.extent.offset-f.offset-headerBytes:][:c.extent.bytes]
}

// intact reports whether all of the frame is as it was written.
func (f *frame) intact() bool {
	ok := f.body != nil
	return ok && f.each(func(c *change) {
		if c.kind == kindEntries {
			ok = ok && crc32.Checksum(f.entriesOf(c), castagnoli) == c.extent.sum
		}
	}) == nil && ok
}

// frameBuilder encodes one frame at a time.
type frameBuilder struct {
	buffer    []byte // aligned; room for the header, then the data
	directory []byte
	key       [entryKeyBytes]byte
}

// alignedBytes returns a buffer that direct I/O accepts.
func alignedBytes(n int) []byte {
	p := make([]byte, n+blockBytes)
	skip := int(-uintptr(unsafe.Pointer(&p[0])) % blockBytes)
	return p[skip : skip+n : skip+n]
}

func (b *frameBuilder) reset() {
	if cap(b.buffer) > 2*maxBatchBytes { // for one large entry
		b.buffer = nil
	}
	b.buffer, b.directory = b.buffer[:0], b.directory[:0]
	b.extend(headerBytes)
}

// extend lengthens the buffer, and returns the new bytes.
func (b *frameBuilder) extend(n int) []byte {
	at := len(b.buffer)
	if at+n > cap(b.buffer) {
		b.buffer = append(alignedBytes(padded(max(at+n, 2*at)))[:0], b.buffer...)
	}
	b.buffer = b.buffer[:at+n]
	return b.buffer[at:]
}

func (b *frameBuilder) record(kind byte, id keys.ReplicaID, numbers ...uint64) {
	d := append(b.directory, kind)
	d = binary.AppendUvarint(d, uint64(uint32(id.Partition.Table)))
	d = binary.AppendUvarint(d, uint64(uint32(id.Partition.Index)))
	d = binary.AppendUvarint(d, id.Member)
	for _, n := range numbers {
		d = binary.AppendUvarint(d, n)
	}
	b.directory = d
}

// run adds the first entries as one record, and returns their extent and the remaining entries.
func (b *frameBuilder) run(l *Log, at place, entries []*raftpb.Entry) (extent, []*raftpb.Entry) {
	from, n := len(b.buffer), 0
	for ; n < len(entries) && len(b.buffer)-from < runBytes; n++ {
		size := entryValueBytes(entries[n])
		p := b.extend(uvarintBytes(uint64(size)) + size)
		l.putEntryKey(b.key[:], entries[n].GetIndex())
		putEntry(b.key[:], p[binary.PutUvarint(p, uint64(size)):], entries[n])
	}
	data := b.buffer[from:]
	e := extent{entries[0].GetIndex(), at.segment, at.offset + uint32(from), uint32(len(data)), crc32.Checksum(data, castagnoli)}
	b.record(kindEntries, l.id, e.first, uint64(n), uint64(e.bytes), uint64(e.sum))
	return e, entries[n:]
}

// finish completes h, and returns the padded frame, which is valid until the next reset.
func (b *frameBuilder) finish(h *header) []byte {
	h.data, h.directory = uint32(len(b.buffer)-headerBytes), uint32(len(b.directory))
	h.directorySum = crc32.Checksum(b.directory, castagnoli)
	copy(b.extend(len(b.directory)), b.directory)
	clear(b.extend(padded(h.bytes()) - h.bytes()))
	h.put(b.buffer)
	return b.buffer
}
