// Package transport carries raft messages, snapshots and control calls between the nodes of a
// cluster. See docs/formats/transport.md for the formats, and DESIGN.md for the reasoning.
//
// This package is not meant for applications, which use package core/client.
//
// Each node has one HTTP listener. Control calls are POSTs of JSON or opaque bytes. Raft messages
// and snapshots use streams: a GET with an Upgrade, whose headers are the handshake, followed by
// frames. Streams are one-way and dialled by the sender, so a pair of nodes has two raft streams.
//
//	Send -> bounded outbox per node -> writer goroutine, one write for all queued -> TCP
//	TCP -> one read -> all complete frames -> one call of HandleRaft
//
// A peer that completes the handshake is trusted. Its bytes are checksummed and its sizes are
// limited, but it can send any raft message. Use mutual TLS to keep others out.
//
// # Invariants
//
// (transport.I1) A frame arrives complete and unchanged, or not at all: a checksum mismatch closes
// the connection. Likewise, a corrupt control call or response is an error, and is never acted on.
//
// (transport.I2) Messages on one connection arrive in the order sent. Any message may be lost, and
// messages may be reordered across connections, but none is sent twice.
//
// (transport.I3) Send never blocks. Per node, at most Options.QueueBytes (or one larger message) is
// queued, and as much again is being written, even if that node has stopped reading.
//
// (transport.I4) If the sender drops messages, it calls Handler.Unreachable within
// unreachableEvery.
//
// (transport.I5) Each BeginSnapshot that returns a directory is followed by exactly one
// FinishSnapshot. Its error is nil only if every file has the announced length and hash, and the
// files and directory are synced. Only then does the sender succeed.
//
// (transport.I6) Before the first frame, both ends agree on the cluster, their node ids and the
// protocol version. With TLS, each has verified the other's certificate.
//
// (transport.I7) When Serve returns, no goroutine, connection or file of the transport remains,
// except for calls of SendSnapshot and Call in progress, which fail promptly.
package transport
