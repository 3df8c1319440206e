package kv

import (
	"context"
	"iter"
	"time"
)

// Store is an open table, as the commands need it: one method per operation of the store. Byte slices that a method returns belong
// to the caller. Durations are whole seconds; 0 is no time to live.
type Store interface {
	// Name is the table's.
	Name() string
	// Partitions is how many partitions the table has.
	Partitions() int32

	// Get and TTL return ErrNotFound when there is no such row. A row without expiry has a TTL of 0.
	Get(ctx context.Context, key Key) ([]byte, error)
	TTL(ctx context.Context, key Key) (time.Duration, error)
	// MultiGet returns rows of one hash key by their sort keys, in no order and without those that do not exist.
	MultiGet(ctx context.Context, hash []byte, sorts [][]byte) ([]Row, error)
	// Count returns the number of rows that the scan would yield.
	Count(ctx context.Context, scan Scan) (int64, error)
	// Scan yields rows in order of their keys, where one hash key is scanned, else in no order.
	Scan(ctx context.Context, scan Scan) iter.Seq2[Row, error]

	Set(ctx context.Context, key Key, value []byte, ttl time.Duration) error
	Delete(ctx context.Context, key Key) error
	// MultiSet and MultiDelete change rows of one hash key, all or none.
	MultiSet(ctx context.Context, hash []byte, rows []Row, ttl time.Duration) error
	MultiDelete(ctx context.Context, hash []byte, sorts [][]byte) error
	// DeleteAll removes the rows of a hash key in pieces, and returns how many there were, also when it fails.
	DeleteAll(ctx context.Context, hash []byte) (int64, error)
	// Incr adds to a counter and returns the sum. ttl: 0 keeps the row's, below 0 takes it away.
	Incr(ctx context.Context, key Key, by int64, ttl time.Duration) (int64, error)
	// CheckAndSet writes a row if the check holds, and says whether it did and what the checked row was.
	CheckAndSet(ctx context.Context, set CheckAndSet) (Checked, error)
}

// Key names a row.
type Key struct {
	Hash, Sort []byte
}

// Row is a row, as far as it was asked for.
type Row struct {
	Key
	Value []byte
	// TTL is what is left of the row's time to live, 0 when it has none or was not asked for.
	TTL time.Duration
}

// Match says which keys a filter lets pass.
type Match string

// The ways to match. MatchNone lets everything pass.
const (
	MatchNone     Match = ""
	MatchAnywhere Match = "anywhere"
	MatchPrefix   Match = "prefix"
	MatchPostfix  Match = "postfix"
)

// Filter lets keys pass that match a pattern.
type Filter struct {
	Match   Match
	Pattern []byte
}

// Scan says which rows to read.
type Scan struct {
	// Hash is the one hash key to scan; nil scans the whole table.
	Hash []byte
	// Start and Stop bound the sort keys of one hash key: from Start on, up to but without Stop; nil is no bound.
	Start, Stop []byte
	HashFilter  Filter // of the whole table only
	SortFilter  Filter
	KeysOnly    bool
	// BatchRows is how many rows one request asks for, 0 = the server's default.
	BatchRows int
}

// CheckAndSet writes the row Set if the row Check, of the same hash key, is as it should be.
type CheckAndSet struct {
	Hash    []byte
	Check   []byte // sort key of the row that is checked
	If      string // one of Conditions
	Operand []byte
	Set     []byte // sort key of the row that is written
	Value   []byte
	TTL     time.Duration
}

// Checked is the outcome of a CheckAndSet.
type Checked struct {
	Done  bool   // the condition held, and the row was written
	Exist bool   // the checked row existed before
	Value []byte // its value then
}

// Conditions are the checks that CheckAndSet knows, by their names.
var Conditions = []string{
	"not_exist", "not_exist_or_empty", "exist", "not_empty",
	"match_anywhere", "match_prefix", "match_postfix",
	"bytes_less", "bytes_less_or_equal", "bytes_equal", "bytes_greater_or_equal", "bytes_greater",
	"int_less", "int_less_or_equal", "int_equal", "int_greater_or_equal", "int_greater",
}
