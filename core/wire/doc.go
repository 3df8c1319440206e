// Package wire has the frames, messages and RPC names of the Apache Pegasus client protocol. It does
// no I/O.
//
// This package is not meant for applications, which use package core/client.
//
// A client sends request frames and receives response frames in any order, matched by sequence
// number. A frame holds a Thrift message in TBinary; docs/formats/wire.md shows both. Six types are
// declared as structs but have neither field headers nor a stop byte on the wire: blob, error_code,
// task_code, gpid, rpc_address and host_port.
//
// The C++ client puts the same messages into frames with another header, called RDSN. Only the
// server's side of that framing is here.
//
// The messages and their codecs are generated from schema/*.thrift. Decoded byte slices alias the
// frame, so keeping a slice keeps the frame.
//
// # Invariants
//
// (wire.W1) No input causes a panic, or allocates more than a fixed multiple of its length.
//
// (wire.W2) An encoded message decodes to the same message, and a message has one encoding.
//
// (wire.W3) A field that is absent or has the wrong type decodes to its default. An unknown field is
// skipped, unless it has one of the six types: then the message cannot be read.
//
// (wire.W4) A response has every required field, even with an error: clients always read them.
//
// (wire.W5) Fields named HP... are always read, and written only if Writer.HostPorts is set. If nil,
// they are filled from the address that they repeat.
package wire

//go:generate go run ./internal/codecgen
