// Package hdfs implements blob.Store on an HDFS folder, using github.com/colinmarc/hdfs/v2.
//
// This package is not meant for applications, which use package core/client.
//
// That library's error recovery is off, so a failed file is removed and rewritten from the
// start under a new temporary name. Keep files small enough for that, about 64 MiB. Other workarounds:
//
//	library or HDFS behaviour                       workaround
//	----------------------------------------------  ----------------------------------------------
//	Close may return nil after a failed write       the first error is final for the file
//	Close may say "replicating" though healthy      retry for one deadline, if nothing else failed
//	a retried Close omits the last block            add it to the call (pipeline.go)
//	a closed file may still be wrong                get length and checksum from the DataNodes
//	blocks are acknowledged before they are synced  a block's last packet asks to sync (sync.go)
//	Client.Rename overwrites                        use the NameNode's exclusive rename (rpc.go)
//	the reply to a rename may be lost               the file id shows whose rename succeeded
//	calls have no deadline                          set one on each socket read and write (conn.go)
//	a failed NameNode is avoided for 5 s            replace a broken client at once
//	a short read returns io.EOF                     count bytes, reopen at the offset, then fail
//	bytes with a bad checksum are returned          reread them in small pieces (blocks.go)
//	a read requests the whole rest of its block     shorten the block to the range (blocks.go)
//	a truncated block is requested forever          report a closed connection differently (conn.go)
//	new blocks are placed on a dead DataNode        name it in the request (pipeline.go)
//	a missing folder is "permission denied"         check the parent folders
//	encrypted and erasure-coded files are read raw  refuse them, and name the WebHDFS URL
//	signed or encrypted data transfer loses bytes   run SASL beneath the library (securedatanode.go)
//	NameNode requests are never signed or sealed    the same (securenamenode.go)
//	a damaged keytab is quoted in the error         replace that error (internal/shared/hadoop)
//	a client makes one call at a time               stores share a few clients (session.go)
//	leases are renewed every second                 renew them less often (rpc.go)
//	shared state is initialised without a lock      initialise it before sharing the client
//
// # Invariants
//
// These hold in addition to those of package blob.
//
// (hdfs.H1) A file is renamed only after it is closed and its length and checksum are verified.
//
// (hdfs.H2) A caller never waits for the library beyond its context. The abandoned call ends at its
// connections' deadlines, and Close waits for it.
//
// (hdfs.H3) A temporary name is used once.
//
// (hdfs.H4) With Kerberos, no request travels with less protection than the configuration lists. The
// library is never told of Kerberos or protection, so none of its security code runs.
//
// (hdfs.H5) A DataNode that fails a probe gets no new block and no read from this process, until it
// passes one. Nothing depends on the NameNode noticing its death.
package hdfs
