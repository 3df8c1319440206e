package meta

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// StoreStatus is this member's raft status in the control plane's group.
type StoreStatus struct {
	// Serving: the member leads, has applied an entry of its own term, and holds a lease.
	Serving bool
	Term    uint64
	// Leader is the node that leads as far as this member knows, 0 = unknown.
	Leader keys.NodeID
}

// Fence is the condition of a write: the row Key must hold exactly Value, or be absent if Value is
// nil.
type Fence struct {
	Key, Value []byte
}

// Store is the control plane's raft group. Keys are encoded row keys, all with one hash key (see
// RouteKey). Values exclude the header that rows have on disk. No method waits for the network.
type Store interface {
	Status() StoreStatus
	// Propose writes the mutations atomically if the fence holds when the group serializes them, and
	// otherwise fails with ErrFenced. done is called exactly once, on any goroutine, possibly before
	// Propose returns. nil means that the batch is durable and applied locally. After an error other
	// than ErrNotWritten the batch may still take effect, but not after a later fenced write
	// succeeds.
	Propose(fence Fence, muts []mutation.Mutation, done func(error))
	// Scan calls fn for each row whose key has the prefix, in key order. The slices are valid only
	// during the call. The read is linearizable, and fails unless this member is Serving.
	Scan(prefix []byte, fn func(key, value []byte) error) error
}

// Errors of Store.Propose. ErrFenced wraps ErrNotWritten.
var (
	ErrNotWritten = errors.New("not written")
	ErrFenced     = fmt.Errorf("%w: another leader has taken over", ErrNotWritten)
)

// rowHashKey is the hash key of all of meta's rows: one latch serialises all writes.
const rowHashKey = "meta"

// RouteKey is keys.RouteKey of every row of meta.
var RouteKey = []byte(rowHashKey)

// rowPrefix starts the keys of all of meta's rows.
var rowPrefix = keys.Encode([]byte(rowHashKey), nil)

func rowKey(name string) []byte { return keys.Encode([]byte(rowHashKey), []byte(name)) }

// rowVersion is the row format that this build writes. It reads all versions from 1 up to it.
const rowVersion = 1

// versioned is the value of each row.
type versioned[T any] struct {
	Version int `json:"v"`
	Row     T   `json:"row"`
}

func encodeRow[T any](row T) []byte {
	data, err := json.Marshal(versioned[T]{Version: rowVersion, Row: row})
	if err != nil {
		panic("encode meta row: " + err.Error()) // rows are plain structs of this package
	}
	return data
}

func decodeRow[T any](data []byte) (T, error) {
	var v versioned[T]
	if err := json.Unmarshal(data, &v); err != nil {
		return v.Row, fmt.Errorf("decode row: %w", err)
	}
	if v.Version < 1 || v.Version > rowVersion {
		return v.Row, fmt.Errorf("row has format version %d, this build reads 1 to %d: upgrade this node", v.Version, rowVersion)
	}
	return v.Row, nil
}

// Names of rows. Numbers are written with leading zeros, so that rows sort by them.
const (
	rowFence     = "fence"
	rowCluster   = "cluster"
	rowSettings  = "settings"
	rowSequences = "sequences"
	rowTables    = "table/"
	rowParts     = "partition/"
	rowNodes     = "node/"
	rowJobs      = "job/"
	rowRemotes   = "remote/"
	rowLinks     = "link/"
	rowSchedules = "schedule/"
	rowEvents    = "event/"

	rowClusterVersion = "version"
	rowAccess         = "access"
	rowPair           = "pair"
)

func tableRow(id int32) string { return fmt.Sprintf("%s%010d", rowTables, id) }
func partitionRow(p keys.PartitionID) string {
	return fmt.Sprintf("%s%010d/%010d", rowParts, p.Table, p.Index)
}
func nodeRow(id keys.NodeID) string  { return fmt.Sprintf("%s%010d", rowNodes, id) }
func jobRow(id string) string        { return rowJobs + id }
func remoteRow(name string) string   { return rowRemotes + name }
func linkRow(name string) string     { return rowLinks + name }
func eventRow(id int64) string       { return fmt.Sprintf("%s%019d", rowEvents, id) }
func scheduleRow(name string) string { return rowSchedules + name }

func rowKind(name string) string {
	if kind, _, found := strings.Cut(name, "/"); found {
		return kind + "/"
	}
	return name
}

// ReadCluster reads the cluster identity from the rows of any member. It is the zero Cluster until
// the first leader has stored one.
func ReadCluster(get func(key []byte) (mutation.Value, bool, error)) (Cluster, error) {
	v, found, err := get(rowKey(rowCluster))
	if err != nil || !found {
		return Cluster{}, err
	}
	return decodeRow[Cluster](v.Data)
}
