// Package client is the Go SDK for Pegasus, a replicated key-value store.
//
// # Common methods
//
// Most programs need only these ten methods of [Table]. Each has an example.
//
//   - [Table.Get] reads a row.
//   - [Table.Set] writes a row, with an optional expiry.
//   - [Table.Delete] deletes a row.
//   - [Table.Incr] adds to a counter.
//   - [Table.Update] changes a row by any rule, atomically.
//   - [Table.CheckAndSet] writes a row if a condition holds, such as that it is absent.
//   - [Table.MultiGet] reads several rows of a hash key, atomically.
//   - [Table.MultiSet] writes several rows of a hash key, atomically.
//   - [Table.ReadRange] iterates over the rows of a hash key, in either direction.
//   - [Table.ScanAll] iterates over the table.
//
// # Connecting
//
// [Open] connects to a cluster through its meta servers, and [Client.Table] returns a handle for
// one of its tables. [Client] also has methods to create, drop and inspect tables.
//
//	c, err := client.Open(ctx, client.Options{Metas: []string{"10.0.0.1:34601", "10.0.0.2:34601"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	users, err := c.Table(ctx, "users")
//
// # Reading and writing
//
// A row has a hash key, a sort key and a value, all byte strings, and an optional expiry. The hash
// key selects the partition, and is at most 65,534 bytes long. Rows with the same hash key are
// stored in sort key order, and can be read and written together atomically.
//
// The other methods of [Table] serve these needs:
//
//   - More about a row: [Table.Exists], [Table.TTL].
//   - Several rows of one hash key, atomically: [Table.MultiGetRange], [Table.MultiDelete],
//     [Table.CheckAndMutate], [Table.UpdateRows].
//   - Many rows, not atomically: [Table.BatchGet], [Table.BatchSet], [Table.BatchDelete],
//     [Table.DeleteRange], [Table.DeleteHashKey].
//   - Scans: [Table.Scan] for one hash key with its expiries, [Table.ScanHashKeys], [Table.ScanSplits]
//     for several workers, and [Table.ScanFrom], [Table.ScanPage] and [Table.HashKeyPage] for pages
//     that another process can continue.
//   - Counts: [Table.SortKeyCount], [Table.Count].
//
// An option that would change the result is either honoured, or refused with [ErrInvalid] before the
// write has any effect. One that cannot change it, such as NoValues in a count, is accepted.
//
// A row with an empty hash key is placed by its sort key. The operations on one hash key, including
// conditional writes, reject an empty one with [ErrInvalid].
//
// # Errors and retries
//
// Test errors with [errors.Is] against [ErrNotFound], [ErrUnavailable] and the other Err variables.
// Most errors are an [*Error], which also names the operation, the partition and the server.
//
// The client retries transient failures, such as a leader change or throttling, with exponential
// backoff until the deadline. The reference page [Go SDK errors and retries] lists how each error
// [Code] is handled. A request to a frozen or cut-off leader ends soon after the partition has elected
// another one: a read is retried there, and a write that was sent fails with [ErrOutcomeUnknown].
//
// (client.I1) A write that fails with [ErrOutcomeUnknown] may have been applied, or may still be.
// After any other error, none of its attempts was or will be applied. Test for ErrOutcomeUnknown
// first, because such an error also matches another one, usually ErrUnavailable.
//
// (client.I2) A write is applied at most once per call. It is retried only if the previous attempt
// certainly had no effect.
//
// Set, Delete, MultiSet and MultiDelete are idempotent, but retrying one after an unknown outcome
// can overwrite another client's later write, which breaks linearizability. [Options.RepeatUnknown]
// enables such retries for callers whose rows have a single writer. Incr, Update, CheckAndSet and
// CheckAndMutate always keep client.I2.
//
// (client.I5) Every operation has a deadline, and stops when its context ends. If the context has
// no deadline, [Options.Timeout] applies: to each request of a scan, a [Table.Count] or a range
// delete, and to any other operation as a whole.
//
// # Consistency
//
// (client.I3) A read sees every write, by any client, that was acknowledged before the read began.
// The only exception is a read through [Table.Stale], which goes to the nearest replica and may miss
// the writes of the last five seconds.
//
// (client.I4) A scan returns each row that exists throughout the scan exactly once, even if
// partitions move. A scan is not a snapshot: a row written or deleted meanwhile is returned at most
// once.
//
// These guarantees hold within one cluster. There are no transactions across hash keys.
//
// # Several sites
//
// With [Options.Sites], each table follows the site that accepts its writes, through switchovers,
// failovers and failbacks. Reads go there too, and never to a standby. If several sites accept
// writes, the client uses the first, leaves it when it has failed for three seconds, and returns
// once it has caught up. [Options.OnMove] reports each move. A site without the write lease of a
// strict fence serves no reads: see [Options.LeasedReads]. Changes of tables go to the site that owns
// the catalog of a pair.
//
// (client.I6) A write whose outcome is unknown is never repeated at another site, even with
// [Options.RepeatUnknown].
//
// client.I3 holds at each site, and across a switchover. After any other move, reads can miss the
// last writes at the old site. A table scan that a move interrupts fails with [ErrTableChanged].
// Package [github.com/pegasuskv/pegasus/core/client/counter] has counters that all sites can increment.
//
// # Concurrency
//
// [Client] and [Table] are safe for concurrent use. Open one Client per process and cluster: all
// goroutines and tables share its one connection to each server.
//
// Reads and writes do not retain the byte slices passed to them, and returned slices belong to the
// caller. Scans are the exception: do not modify a scan's arguments until the iteration ends.
//
// # Security
//
// Connections are plaintext by default. Set [Options.TLS] to encrypt them, and authenticate with a
// client certificate or [Options.Token]. [TLSFiles] and [TokenFile] read their files for each new
// connection, so credentials can be rotated without a restart. A request with missing or
// insufficient credentials fails with [ErrDenied].
//
// # Metrics and tracing
//
// [Options.Observer] is told of every call and attempt.
//
// # Testing with clienttest
//
// Package [github.com/pegasuskv/pegasus/core/client/clienttest] runs an in-memory cluster inside a
// test, and can inject faults. The examples in this package use it.
//
// [Go SDK errors and retries]: https://github.com/pegasuskv/pegasus/blob/main/docs/reference/client-errors.md
package client
