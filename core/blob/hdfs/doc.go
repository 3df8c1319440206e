// Package hdfs keeps remote files in a folder of HDFS, with github.com/colinmarc/hdfs/v2, which repairs nothing by itself. What that
// library and HDFS do, and what follows for us:
//
//	seen                                                       so
//	---------------------------------------------------------  -----------------------------------------------------------------
//	a failed write cannot be continued; Close after it may     a file is a unit: whatever fails, it is removed and written again
//	return nil for a file that was cut                         from the start under a new temporary name; an error is final for it
//	Close may return "replicating" on a healthy cluster        it is repeated while it says so, for one deadline, if nothing failed
//	a wrong length or content is possible after all that       length and checksum are asked of the DataNodes before the rename
//	DataNodes acknowledge a block before it is on disk         the last packet of each block asks them to sync (sync.go)
//	Client.Rename replaces what is there                       the NameNode's own rename is called, which refuses (rpc.go)
//	the reply to a rename may be lost                          the file's id tells whether it was ours that arrived
//	calls to the NameNode and to DataNodes have no deadline    each read and write of a connection has one (conn.go)
//	a NameNode that failed is avoided for 5 s                  a broken client is replaced by a new one at once
//	a read that ends early is io.EOF                           a reader counts, opens again where it stopped, and then errs
//	bytes with a wrong checksum are handed out, without error  reads are smaller than what one checksum covers (read.go)
//	a block that is cut is asked for again and again, for ever the end of a connection is another error (conn.go)
//	a folder that is missing is "permission denied"            the folders above are looked at
//	encrypted and erasure-coded files come as raw bytes        such folders and files are refused, by name
//	signed and encrypted data transfer loses bytes             it is refused, by name; calls to the NameNode may be encrypted
//	shared state is filled without a lock at first use         it is filled before the client is shared
//
// Invariants, beside those of package blob: (H1) only a closed file whose length and checksum were confirmed is renamed. (H2) No call
// into the library is waited for beyond the caller's context; it ends by its connections' deadlines, and Close waits for it. (H3) A
// temporary name is used once.
//
// A unit whose DataNode fails leaves one goroutine of the library behind, which waits for nothing and is never woken; it holds no
// connection. Files are units, so they should be small enough to be written again: some 64 MiB.
package hdfs
