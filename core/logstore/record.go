package logstore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Versions of the store's format; see docs/formats/logstore.md.
const (
	formatTables   = 1 // everything is in Pebble
	formatSegments = 2 // changes go to segment files, and Pebble has what outlives them
)

// The first byte of a key selects its key space. State records are separate from entries, so that
// the small, often rewritten part of the store is dense, and listing replicas scans no entries.
const (
	spaceStore = 0x00
	spaceState = 0x01
	spaceEntry = 0x02
	spaceEnd   = 0x03
)

// Names of records within spaceStore and spaceState.
const (
	nameFormat    = 'f'
	nameBatch     = 'b'
	nameMark      = 's'
	nameBroken    = 'x'
	nameHardState = 'h'
	namePosition  = 'p'
)

const (
	replicaPrefixBytes = 1 + 4 + 4 + 8
	stateKeyBytes      = replicaPrefixBytes + 1
	entryKeyBytes      = replicaPrefixBytes + 8
	checksumBytes      = 4
	batchValueBytes    = checksumBytes + 8 + 8 + 1
)

// Bits of an entry's flag byte: which optional fields are set, so that a decoded entry equals the
// encoded one.
const (
	flagType      = 0x80
	flagData      = 0x40
	flagTypeValue = 0x0F
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	formatKey  = []byte{spaceStore, nameFormat}
	batchKey   = []byte{spaceStore, nameBatch}
	markKey    = []byte{spaceStore, nameMark}
)

// checksum covers both key and value, so it detects flipped bits and a value under the wrong key.
func checksum(key, rest []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, rest)
}

// seal fills in the checksum at the front of value.
func seal(key, value []byte) {
	binary.BigEndian.PutUint32(value, checksum(key, value[checksumBytes:]))
}

// unseal checks the checksum and returns what follows it, aliasing value.
func unseal(key, value []byte) ([]byte, error) {
	if len(value) < checksumBytes {
		return nil, fmt.Errorf("%w: record %x of %d bytes is shorter than its checksum", ErrCorrupt, key, len(value))
	}
	want, got := binary.BigEndian.Uint32(value), checksum(key, value[checksumBytes:])
	if want != got {
		return nil, fmt.Errorf("%w: record %x has checksum %08x, its bytes give %08x", ErrCorrupt, key, want, got)
	}
	return value[checksumBytes:], nil
}

// appendReplica appends the part of a key that names a replica.
func appendReplica(dst []byte, space byte, id keys.ReplicaID) []byte {
	dst = append(dst, space)
	dst = binary.BigEndian.AppendUint32(dst, uint32(id.Partition.Table))
	dst = binary.BigEndian.AppendUint32(dst, uint32(id.Partition.Index))
	return binary.BigEndian.AppendUint64(dst, id.Member)
}

// replicaOf decodes the output of appendReplica. The key must have at least replicaPrefixBytes.
func replicaOf(key []byte) keys.ReplicaID {
	return keys.ReplicaID{
		Partition: keys.PartitionID{
			Table: int32(binary.BigEndian.Uint32(key[1:])),
			Index: int32(binary.BigEndian.Uint32(key[5:])),
		},
		Member: binary.BigEndian.Uint64(key[9:]),
	}
}

// replicaBounds is the range [from, to) of the keys of a replica in a space.
func replicaBounds(space byte, id keys.ReplicaID) (from, to []byte) {
	from = appendReplica(nil, space, id)
	return from, keys.Next(from)
}

func putIndex(dst []byte, index uint64) { binary.BigEndian.PutUint64(dst, index) }

func entryKey(id keys.ReplicaID, index uint64) []byte {
	return binary.BigEndian.AppendUint64(appendReplica(make([]byte, 0, entryKeyBytes), spaceEntry, id), index)
}

// batchNumbers are the first record of every batch. They chain the batches, so that replay.go can
// tell a torn write-ahead log from a corrupt one.
type batchNumbers struct {
	batch  uint64 // this is the n-th batch of the store
	synced uint64 // synced batches so far, this one included
	sync   bool   // this one is synced
}

// next returns the numbers of the batch after n.
func (n batchNumbers) next(sync bool) batchNumbers {
	n.batch++
	n.sync = sync
	if sync {
		n.synced++
	}
	return n
}

// durable returns how many synced batches were on disk before this one began. A batch begins only
// after the previous sync has returned, so finding any part of it proves that count.
func (n batchNumbers) durable() uint64 {
	if n.sync {
		return n.synced - 1
	}
	return n.synced
}

func putBatchNumbers(value []byte, n batchNumbers) {
	binary.BigEndian.PutUint64(value[checksumBytes:], n.batch)
	binary.BigEndian.PutUint64(value[checksumBytes+8:], n.synced)
	value[checksumBytes+16] = 0
	if n.sync {
		value[checksumBytes+16] = 1
	}
	seal(batchKey, value)
}

func decodeBatchNumbers(value []byte) (batchNumbers, error) {
	rest, err := unseal(batchKey, value)
	if err != nil {
		return batchNumbers{}, err
	}
	if len(rest) != batchValueBytes-checksumBytes || rest[16] > 1 || (rest[16] == 1 && binary.BigEndian.Uint64(rest[8:]) == 0) {
		return batchNumbers{}, fmt.Errorf("%w: batch record %x", ErrCorrupt, value)
	}
	return batchNumbers{
		batch:  binary.BigEndian.Uint64(rest),
		synced: binary.BigEndian.Uint64(rest[8:]),
		sync:   rest[16] == 1,
	}, nil
}

// hardState is raftpb.HardState as plain values.
type hardState struct{ term, vote, commit uint64 }

func hardStateOf(hs *raftpb.HardState) hardState {
	return hardState{term: hs.GetTerm(), vote: hs.GetVote(), commit: hs.GetCommit()}
}

func (h hardState) message() *raftpb.HardState {
	return &raftpb.HardState{Term: &h.term, Vote: &h.vote, Commit: &h.commit}
}

func appendHardState(dst []byte, h hardState) []byte {
	dst = binary.AppendUvarint(dst, h.term)
	dst = binary.AppendUvarint(dst, h.vote)
	return binary.AppendUvarint(dst, h.commit)
}

func decodeHardState(key, value []byte) (hardState, error) {
	var v [3]uint64
	err := decodeNumbers(key, value, v[:])
	return hardState{term: v[0], vote: v[1], commit: v[2]}, err
}

func appendPosition(dst []byte, p Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, p.Index), p.Term)
}

func decodePosition(key, value []byte) (Position, error) {
	var v [2]uint64
	err := decodeNumbers(key, value, v[:])
	return Position{Index: v[0], Term: v[1]}, err
}

// decodeNumbers decodes a checksummed record of exactly len(into) uvarints.
func decodeNumbers(key, value []byte, into []uint64) error {
	rest, err := unseal(key, value)
	if err != nil {
		return err
	}
	for i := range into {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			return fmt.Errorf("%w: record %x holds %d numbers of %d", ErrCorrupt, key, i, len(into))
		}
		into[i], rest = v, rest[n:]
	}
	if len(rest) != 0 {
		return fmt.Errorf("%w: record %x has %d trailing bytes", ErrCorrupt, key, len(rest))
	}
	return nil
}

// storedBytes is the size of an entry's record, key included.
func storedBytes(e *raftpb.Entry) int { return entryKeyBytes + entryValueBytes(e) }

func entryValueBytes(e *raftpb.Entry) int {
	return checksumBytes + 1 + uvarintBytes(e.GetTerm()) + len(e.GetData())
}

func uvarintBytes(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// putEntry encodes e into value, which is entryValueBytes long. key is the key it is stored under.
func putEntry(key, value []byte, e *raftpb.Entry) {
	var flags byte
	if e.Type != nil {
		flags = flagType | byte(e.GetType())&flagTypeValue
	}
	if e.Data != nil {
		flags |= flagData
	}
	value[checksumBytes] = flags
	n := checksumBytes + 1
	n += binary.PutUvarint(value[n:], e.GetTerm())
	copy(value[n:], e.GetData())
	seal(key, value)
}

// entryFields are the parts of an entry record. data aliases the record.
type entryFields struct {
	index, term uint64
	flags       byte
	data        []byte
}

// parseEntry verifies and decodes an entry record, without allocating.
func parseEntry(key, value []byte) (entryFields, error) {
	if len(key) != entryKeyBytes {
		return entryFields{}, fmt.Errorf("%w: entry key %x of %d bytes", ErrCorrupt, key, len(key))
	}
	rest, err := unseal(key, value)
	if err != nil {
		return entryFields{}, err
	}
	if len(rest) == 0 || rest[0]&^(flagType|flagData|flagTypeValue) != 0 {
		return entryFields{}, fmt.Errorf("%w: entry %x has no known flags", ErrCorrupt, key)
	}
	term, n := binary.Uvarint(rest[1:])
	if n <= 0 {
		return entryFields{}, fmt.Errorf("%w: entry %x has no term", ErrCorrupt, key)
	}
	f := entryFields{index: binary.BigEndian.Uint64(key[replicaPrefixBytes:]), term: term, flags: rest[0], data: rest[1+n:]}
	if f.flags&flagData == 0 && len(f.data) > 0 {
		return entryFields{}, fmt.Errorf("%w: entry %x says it has no data and has %d bytes", ErrCorrupt, key, len(f.data))
	}
	return f, nil
}

// entry makes a raft entry that owns its bytes.
func (f entryFields) entry() *raftpb.Entry {
	// One allocation for the message and the scalars that it points to.
	s := &struct {
		raftpb.Entry
		term, index uint64
		kind        raftpb.EntryType
	}{term: f.term, index: f.index}
	s.Term, s.Index = &s.term, &s.index
	if f.flags&flagType != 0 {
		s.kind = raftpb.EntryType(f.flags & flagTypeValue)
		s.Type = &s.kind
	}
	if f.flags&flagData != 0 {
		s.Data = append(make([]byte, 0, len(f.data)), f.data...)
	}
	return &s.Entry
}

// messageBytes returns the protobuf size of e, by which raft limits reads. All tags are one byte.
func messageBytes(e *raftpb.Entry) uint64 {
	n := 0
	if e.Type != nil {
		n += 1 + uvarintBytes(uint64(e.GetType()))
	}
	if e.Term != nil {
		n += 1 + uvarintBytes(e.GetTerm())
	}
	if e.Index != nil {
		n += 1 + uvarintBytes(e.GetIndex())
	}
	if e.Data != nil {
		n += 1 + uvarintBytes(uint64(len(e.Data))) + len(e.Data)
	}
	return uint64(n)
}
