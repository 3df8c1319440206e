package client

import "context"

// StaleReader reads a table from the nearest replica of each partition. A read sees every write that
// was acknowledged five seconds before the read began. It may miss later writes, even the caller's own
// and those that an earlier read has seen. Get a StaleReader from [Table.Stale].
//
// The leader serves a read if no follower is known to be nearer and recent enough, or if that follower
// fails. The errors are therefore those of the same method of [Table].
type StaleReader struct{ table *Table }

// Stale returns a view of the table for reads that may be stale. The methods of t are not affected.
func (t *Table) Stale() StaleReader { return StaleReader{t} }

// Get is like [Table.Get].
func (s StaleReader) Get(ctx context.Context, hashKey, sortKey []byte) ([]byte, error) {
	return s.table.get(ctx, hashKey, sortKey, fromNearest)
}

// MultiGet is like [Table.MultiGet], and is atomic too.
func (s StaleReader) MultiGet(ctx context.Context, hashKey []byte, sortKeys [][]byte, opts ReadOptions) (rows []KeyValue, complete bool, err error) {
	return s.table.multiGetKeys(ctx, hashKey, sortKeys, opts, fromNearest)
}

// MultiGetRange is like [Table.MultiGetRange], and is atomic too.
func (s StaleReader) MultiGetRange(ctx context.Context, hashKey []byte, r SortKeyRange, opts ReadOptions) (rows []KeyValue, complete bool, err error) {
	return s.table.multiGet(ctx, r.request(hashKey, opts.Reverse), opts, fromNearest)
}

// BatchGet is like [Table.BatchGet].
func (s StaleReader) BatchGet(ctx context.Context, ks []Key) ([][]byte, error) {
	return s.table.batchGet(ctx, ks, fromNearest)
}

// source says which replica may serve a read.
type source uint8

const (
	fromLeader source = iota
	fromNearest
)
