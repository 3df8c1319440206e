// Package mutation is the format of resolved writes, used by the raft log and everything derived
// from it. See docs/formats/mutation.md.
//
// This package is not meant for applications, which use package core/client.
//
// An Entry is the content of one raft log entry. It has one batch per request, with at most one
// mutation per key in each. Its effect does not depend on when or where it is applied: expiry times
// are absolute, and increments are plain puts.
package mutation

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/basics/cursor"
)

// NewestVersion is the newest format that this build writes. It reads every version from 1. An entry
// has the lowest version that knows its kind.
const NewestVersion = 3

// Version is the newest format of a cluster that has never split a table; see NewestVersion.
const Version = 2

const (
	magic       = 0x9E
	headerBytes = HeaderBytes
	crcBytes    = 4
	// HeaderBytes is the length of the fixed part of an encoded entry; term and HLC in it make it unique within a partition.
	HeaderBytes = 32
	// MaxEntryBytes bounds an encoded entry; a longer one is not decoded.
	MaxEntryBytes = 64 << 20
)

// Kind says what an entry is for. Unknown kinds are an error: a replica that cannot read an entry must stop, not skip.
type Kind uint8

// The kinds.
const (
	KindData   Kind = 1 // client writes and the replica's own records
	KindSweep  Kind = 2 // removal of expired rows; never shipped to other clusters
	KindIngest Kind = 3 // rows that are in files beside each replica; from version 2 on
	KindSplit  Kind = 4 // the partition hands half of its keys to a child; from version 3 on
)

// version is the lowest one that knows the kind, 0 for an unknown kind.
func (k Kind) version() uint8 {
	switch k {
	case KindData, KindSweep:
		return 1
	case KindIngest:
		return 2
	case KindSplit:
		return 3
	}
	return 0
}

// Op is what a mutation does to its key.
type Op uint8

// The operations of version 1. Keys of OpOwnPut and OpOwnDelete are own records (keys.IsOwn), all others are rows.
const (
	OpPut       Op = 1
	OpDelete    Op = 2
	OpOwnPut    Op = 3 // Value is stored as it is, without a header
	OpOwnDelete Op = 4
	OpSweep     Op = 5 // removes the row if its stored timetag still equals Timetag
)

// Mutation is the effect on one key.
type Mutation struct {
	Op       Op
	ExpireTS uint32 // seconds since keys.EpochUnixSeconds, 0 = never; puts only
	Timetag  hlc.Timetag
	Key      []byte // encoded, see package keys
	Value    []byte
}

// Batch is the resolved effect of one request.
type Batch struct {
	TS hlc.Timestamp // of the request's serialisation, strictly increasing along the log of a partition within a term
	// ClientID and ClientSeq identify a request for retries that take effect once; reserved, 0 until a client sends them.
	ClientID, ClientSeq uint64
	// KeyID names the key that encrypts Value; reserved, 0 = not encrypted.
	KeyID     uint32
	Mutations []Mutation
}

// Header is the fixed part of an entry.
type Header struct {
	Version uint8
	Kind    Kind
	Term    uint64        // the raft term in which the batches were evaluated
	HLC     hlc.Timestamp // the entry's own stamp, at or above every batch's
	Closed  hlc.Timestamp // closed timestamp carried along, 0 = none
	Batches uint32
}

// Entry is a decoded entry.
type Entry struct {
	Header
	Batches []Batch
}

// ErrCorrupt is wrapped by every error about bytes that are not a readable entry.
var ErrCorrupt = errors.New("corrupt mutation entry")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Builder encodes an entry batch by batch. The zero value is ready to use; it is not safe for concurrent use.
type Builder struct {
	buf     []byte
	batches uint32
}

// Bytes is the size of the entry so far.
func (b *Builder) Bytes() int { return len(b.buf) }

// Batches is the number of batches so far.
func (b *Builder) Batches() int { return int(b.batches) }

// Grow makes room for so many more bytes.
func (b *Builder) Grow(bytes int) { b.buf = slices.Grow(b.buf, bytes) }

// room is about what a batch takes in an entry, the checksum behind it included: growing piece by piece would copy a long one several times.
func (b *Batch) room() int {
	const batchBytes, mutationBytes = 8 + 4*2, 1 + 4 + 8 + 2*3
	n := batchBytes + crcBytes
	for i := range b.Mutations {
		n += mutationBytes + len(b.Mutations[i].Key) + len(b.Mutations[i].Value)
	}
	return n
}

// Add appends one batch, copying all that it holds.
func (b *Builder) Add(batch *Batch) { b.AddStored(batch, nil) }

// AddStored is Add; stored, if not nil, is called for each mutation with the copies of its key and value. They stay as they are, also
// after more batches are added or the entry is sealed, and must not be modified.
func (b *Builder) AddStored(batch *Batch, stored func(m *Mutation, key, value []byte)) {
	if len(b.buf) == 0 {
		b.buf = append(b.buf, make([]byte, headerBytes)...)
	}
	buf := slices.Grow(b.buf, batch.room())
	buf = binary.BigEndian.AppendUint64(buf, uint64(batch.TS))
	buf = binary.AppendUvarint(buf, batch.ClientID)
	buf = binary.AppendUvarint(buf, batch.ClientSeq)
	buf = binary.AppendUvarint(buf, uint64(batch.KeyID))
	buf = binary.AppendUvarint(buf, uint64(len(batch.Mutations)))
	for i := range batch.Mutations {
		m := &batch.Mutations[i]
		buf = append(buf, byte(m.Op))
		buf = binary.BigEndian.AppendUint32(buf, m.ExpireTS)
		buf = binary.BigEndian.AppendUint64(buf, uint64(m.Timetag))
		buf = binary.AppendUvarint(buf, uint64(len(m.Key)))
		buf = binary.AppendUvarint(buf, uint64(len(m.Value)))
		buf = append(buf, m.Key...)
		buf = append(buf, m.Value...)
		if stored != nil {
			end, keyStart := len(buf), len(buf)-len(m.Value)-len(m.Key)
			stored(m, buf[keyStart:end-len(m.Value):end-len(m.Value)], buf[end-len(m.Value):end:end])
		}
	}
	b.buf = buf
	b.batches++
}

// Seal completes the entry and hands its bytes over; the builder starts anew. An entry without batches is valid.
func (b *Builder) Seal(kind Kind, term uint64, ts, closed hlc.Timestamp) []byte {
	if len(b.buf) == 0 {
		b.buf = append(b.buf, make([]byte, headerBytes)...)
	}
	h := b.buf[:headerBytes]
	h[0] = magic
	h[1] = kind.version()
	h[2] = byte(kind)
	h[3] = 0
	binary.BigEndian.PutUint64(h[4:], term)
	binary.BigEndian.PutUint64(h[12:], uint64(ts))
	binary.BigEndian.PutUint64(h[20:], uint64(closed))
	binary.BigEndian.PutUint32(h[28:], b.batches)
	out := binary.BigEndian.AppendUint32(b.buf, crc32.Checksum(b.buf, castagnoli))
	*b = Builder{}
	return out
}

// KindOf is the kind that an entry says it is of, without a look at anything else; 0 if it says nothing.
func KindOf(data []byte) Kind {
	if len(data) < headerBytes || data[0] != magic {
		return 0
	}
	return Kind(data[2])
}

// ParseHeader checks length, magic, version, kind and checksum, and returns the fixed part.
func ParseHeader(data []byte) (Header, error) {
	var h Header
	switch {
	case len(data) < headerBytes+crcBytes:
		return h, fmt.Errorf("%w: %d bytes, shorter than header and checksum", ErrCorrupt, len(data))
	case len(data) > MaxEntryBytes:
		return h, fmt.Errorf("%w: %d bytes, more than %d", ErrCorrupt, len(data), MaxEntryBytes)
	case data[0] != magic:
		return h, fmt.Errorf("%w: first byte 0x%02x, want 0x%02x", ErrCorrupt, data[0], magic)
	}
	body, sum := data[:len(data)-crcBytes], binary.BigEndian.Uint32(data[len(data)-crcBytes:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return h, fmt.Errorf("%w: checksum %08x, stored %08x", ErrCorrupt, got, sum)
	}
	if data[1] == 0 || data[1] > NewestVersion {
		return h, fmt.Errorf("%w: format version %d, this build reads 1 to %d: upgrade this node", ErrCorrupt, data[1], NewestVersion)
	}
	h = Header{
		Version: data[1],
		Kind:    Kind(data[2]),
		Term:    binary.BigEndian.Uint64(data[4:]),
		HLC:     hlc.Timestamp(binary.BigEndian.Uint64(data[12:])),
		Closed:  hlc.Timestamp(binary.BigEndian.Uint64(data[20:])),
		Batches: binary.BigEndian.Uint32(data[28:]),
	}
	if v := h.Kind.version(); v == 0 || v > h.Version {
		return h, fmt.Errorf("%w: unknown kind %d in version %d", ErrCorrupt, h.Kind, h.Version)
	}
	return h, nil
}

// Decode reads a whole entry into e, reusing its slices. Keys and values alias data.
func Decode(data []byte, e *Entry) error {
	h, err := ParseHeader(data)
	if err != nil {
		return err
	}
	e.Header = h
	d := decoder{cursor.Cursor{Rest: data[headerBytes : len(data)-crcBytes]}}
	e.Batches = e.Batches[:0]
	for i := uint32(0); i < h.Batches; i++ {
		e.Batches = appendReused(e.Batches)
		d.batch(&e.Batches[len(e.Batches)-1])
		if d.Err != nil {
			return fmt.Errorf("%w: batch %d of %d: %w", ErrCorrupt, i+1, h.Batches, d.Err)
		}
	}
	if len(d.Rest) != 0 {
		return fmt.Errorf("%w: %d bytes after the last batch", ErrCorrupt, len(d.Rest))
	}
	return nil
}

// appendReused grows s by one element, keeping what an earlier use left there (its slices).
func appendReused(s []Batch) []Batch {
	if len(s) < cap(s) {
		return s[:len(s)+1]
	}
	return append(s, Batch{})
}

type decoder struct{ cursor.Cursor }

// minMutationBytes is the shortest encoded mutation: it bounds what a count can make us allocate.
const minMutationBytes = 1 + 4 + 8 + 1 + 1

func (d *decoder) batch(b *Batch) {
	b.TS = hlc.Timestamp(d.U64())
	b.ClientID = d.Uvarint()
	b.ClientSeq = d.Uvarint()
	keyID := d.Uvarint()
	count := d.Uvarint()
	if d.Err != nil {
		return
	}
	if keyID > math.MaxUint32 || count > uint64(len(d.Rest)/minMutationBytes) {
		d.Err = errors.New("a count is larger than the entry")
		return
	}
	b.KeyID = uint32(keyID)
	b.Mutations = b.Mutations[:0]
	for range count {
		b.Mutations = append(b.Mutations, d.mutation())
		if d.Err != nil {
			return
		}
	}
}

func (d *decoder) mutation() (m Mutation) {
	if b := d.Bytes(1); b != nil {
		m.Op = Op(b[0])
	}
	m.ExpireTS = d.U32()
	m.Timetag = hlc.Timetag(d.U64())
	keyLen, valueLen := d.Uvarint(), d.Uvarint()
	m.Key = d.Bytes(keyLen)
	m.Value = d.Bytes(valueLen)
	if d.Err == nil && (m.Op < OpPut || m.Op > OpSweep) {
		d.Err = fmt.Errorf("unknown operation %d", m.Op)
	}
	return m
}
