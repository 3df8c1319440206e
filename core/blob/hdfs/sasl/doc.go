// Package sasl authenticates and protects connections to a secured HDFS: GSSAPI with a NameNode
// (RFC 4752 and 4121), and DIGEST-MD5 with a DataNode (RFC 2831, with Hadoop's switch to AES).
//
// This package is not meant for applications, which use package core/client.
//
// NameNode and DataNode each run a handshake on a fresh connection, and return a stream that carries
// the unprotected protocol. The caller owns the connection: it sets deadlines, and closes it after
// any error. One goroutine may read a stream while another writes it.
//
// MD5, 3DES and RC4 are what the DataNode protocol prescribes. All primitives come from the standard
// library and gokrb5.
//
// # Invariants
//
// (sasl.S1) A handshake never settles on less than the weakest level that the caller lists.
//
// (sasl.S2) A stream yields no byte of a frame before the frame's checksum and sequence number are
// verified, and nothing after a frame that fails. Hadoop's AES mode has no frames and no checksum.
//
// (sasl.S3) The length of a frame is bounded, and memory grows only with the bytes that arrive.
//
// (sasl.S4) No error contains a key, a password or a token.
package sasl
