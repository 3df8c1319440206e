// Package keys identifies partitions and replicas, and encodes row keys for disk and wire.
//
// This package is not meant for applications, which use package core/client.
//
// The keyspace of one replica:
//
//	u16 BE len(hashKey) | hashKey | sortKey      a row
//	0xFF 0xFF | name                             a metadata key ("own record") of the replica
//
// Hash keys are shorter than 65,535 bytes, so no row starts with 0xFFFF. Keys sort bytewise: the
// rows of a hash key are adjacent, and shorter hash keys come first.
package keys

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// MaxHashKeyBytes is the longest hash key. 0xFFFF as a length is reserved for the replica's own records.
const MaxHashKeyBytes = 0xFFFE

// ErrMalformed is wrapped by every error about bytes that are not an encoded key.
var ErrMalformed = errors.New("malformed key")

// PartitionID names one partition of one table. Table ids start at 1; table 0 partition 0 is the control plane's own group.
type PartitionID struct {
	Table int32
	Index int32
}

// String is "table.index", the form that tools print and parse.
func (p PartitionID) String() string {
	return strconv.Itoa(int(p.Table)) + "." + strconv.Itoa(int(p.Index))
}

// ParsePartitionID reads what String wrote.
func ParsePartitionID(s string) (PartitionID, error) {
	table, index, ok := strings.Cut(s, ".")
	if !ok {
		return PartitionID{}, fmt.Errorf("partition id %q: want TABLE.INDEX, such as 2.0", s)
	}
	t, err := strconv.ParseInt(table, 10, 32)
	if err != nil || t < 0 {
		return PartitionID{}, fmt.Errorf("partition id %q: table id is not a number from 0 to 2147483647", s)
	}
	i, err := strconv.ParseInt(index, 10, 32)
	if err != nil || i < 0 {
		return PartitionID{}, fmt.Errorf("partition id %q: index is not a number from 0 to 2147483647", s)
	}
	return PartitionID{Table: int32(t), Index: int32(i)}, nil
}

// ReplicaID names one member of a partition's raft group. Members are numbered from 1 within their group and a number is never
// used twice: a replica that is removed and added again is a new member.
type ReplicaID struct {
	Partition PartitionID
	Member    uint64
}

// String is "table.index/member".
func (r ReplicaID) String() string {
	return r.Partition.String() + "/" + strconv.FormatUint(r.Member, 10)
}

// NodeID is the number of a node in its cluster, from the node's configuration. 0 is no node.
type NodeID uint32

// AppendKey appends the encoded key to dst. The hash key must not be longer than MaxHashKeyBytes (see CheckHashKey).
func AppendKey(dst, hashKey, sortKey []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(hashKey)))
	dst = append(dst, hashKey...)
	return append(dst, sortKey...)
}

// Encode returns a new encoded key.
func Encode(hashKey, sortKey []byte) []byte {
	return AppendKey(make([]byte, 0, 2+len(hashKey)+len(sortKey)), hashKey, sortKey)
}

// CheckHashKey says whether a hash key can be encoded.
func CheckHashKey(hashKey []byte) error {
	if len(hashKey) > MaxHashKeyBytes {
		return fmt.Errorf("%w: hash key of %d bytes, at most %d are allowed", ErrMalformed, len(hashKey), MaxHashKeyBytes)
	}
	return nil
}

// Split returns the two parts of an encoded key; both alias key.
func Split(key []byte) (hashKey, sortKey []byte, err error) {
	if len(key) < 2 {
		return nil, nil, fmt.Errorf("%w: %d bytes, shorter than its length prefix", ErrMalformed, len(key))
	}
	n := int(binary.BigEndian.Uint16(key))
	if n > MaxHashKeyBytes {
		return nil, nil, fmt.Errorf("%w: hash key length 65535 is reserved", ErrMalformed)
	}
	if len(key) < 2+n {
		return nil, nil, fmt.Errorf("%w: hash key of %d bytes announced, %d present", ErrMalformed, n, len(key)-2)
	}
	return key[2 : 2+n : 2+n], key[2+n:], nil
}

// Next returns the smallest key that is greater than every key with this prefix, nil when there is none (all bytes 0xFF).
func Next(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xFF {
			next := append([]byte(nil), prefix[:i+1]...)
			next[i]++
			return next
		}
	}
	return nil
}

// HashKeyBounds returns the half-open range [lower, upper) of the rows of one hash key.
func HashKeyBounds(hashKey []byte) (lower, upper []byte) {
	lower = Encode(hashKey, nil)
	return lower, Next(lower)
}

// RouteKey is the part of a key that decides its partition: the hash key, or the sort key where that is empty.
func RouteKey(hashKey, sortKey []byte) []byte {
	if len(hashKey) > 0 {
		return hashKey
	}
	return sortKey
}

// RouteHash is the Hash of an encoded key's RouteKey. A malformed key hashes as an empty one.
func RouteHash(key []byte) uint64 {
	hashKey, sortKey, err := Split(key)
	if err != nil {
		return Hash(nil)
	}
	return Hash(RouteKey(hashKey, sortKey))
}

// PartitionOf is the index of the partition for a hash in a table of count partitions.
func PartitionOf(hash uint64, count int32) int32 { return int32(hash % uint64(count)) }

// OwnPrefix starts the replica's own records; as an exclusive upper bound it ends the rows.
var OwnPrefix = []byte{0xFF, 0xFF}

// Own returns the key of the replica's own record of this name.
func Own(name string) []byte { return append([]byte{0xFF, 0xFF}, name...) }

// IsOwn says whether a key is one of the replica's own records.
func IsOwn(key []byte) bool { return len(key) >= 2 && key[0] == 0xFF && key[1] == 0xFF }

// EpochUnixSeconds is 2016-01-01T00:00:00Z, the start of the time that expiry is counted in.
const EpochUnixSeconds = 1451606400

// ExpiryNow is t in whole seconds since the epoch of expiry times. It is 1 before that epoch: never 0, which means "no expiry".
func ExpiryNow(t time.Time) uint32 {
	s := t.Unix() - EpochUnixSeconds
	if s < 1 {
		return 1
	}
	return uint32(s)
}

// Expired says whether a row with this expiry time is gone at now; both in seconds since the epoch of expiry times.
func Expired(expireTS, now uint32) bool { return expireTS > 0 && expireTS <= now }
