// Package rpc carries package wire over TCP. It has a server that speaks the client protocol and
// HTTP on one port, both with or without TLS, and a pipelined client. The first bytes of a connection
// choose its framing, THFT or RDSN. Handlers and limits are the same for both.
//
// This package is not meant for applications, which use package core/client.
//
//	socket -> frames -> Handler.Serve            on the connection's reading goroutine
//	Conn.Reply -> buffer -> socket               on the connection's writing goroutine
//
// A connection has two goroutines, however many requests are in flight, and concurrent replies
// share one write, as do the immediate replies to the requests of one read. Handler.Serve must not
// block, and each request must end in exactly one Reply or Drop.
//
// # Invariants
//
// (rpc.R1) Malformed input closes its connection and affects nothing else.
//
// (rpc.R2) Memory is bounded. The bytes of unanswered requests and unsent replies count against a
// connection limit and a server limit. At a limit the server stops reading the connection, which
// applies back-pressure. To prevent starvation, each connection may always hold 16 KiB, and one
// request of any size. Handlers check Conn.Full before building large replies. Incoming frames
// above 64 KiB have a separate limit, equal to the server's, and count as twice their received
// bytes. Once half of it is used, further frames wait until their whole length fits in the other
// half.
//
// (rpc.R3) A client is disconnected after WriteTimeout if it does not read its replies, and after
// ReadTimeout if it stalls inside a frame or HTTP request.
//
// (rpc.R4) Serve returns after all goroutines of the server have ended. By then every request read
// has been answered, or DrainTimeout has passed.
//
// (rpc.R5) A Client call ends exactly once: with a reply, an error or its context. A ConnLostError
// says whether the server may have received the request.
//
// (rpc.R6) A connection that is not trusted yet costs little. It may send frames of 64 KiB, hold
// 16 KiB, and stay for ProbationTimeout. A tenth of MaxConns may be in this state; another one
// closes the oldest.
//
// (rpc.R7) Beyond MaxConns the client protocol is refused. ReservedConns further connections are
// accepted for HTTP, and another one closes one of them, so that operators always get in.
//
// (rpc.R8) A write of unknown outcome gets no answer after which its client would resend the write.
// Before the server ends a connection of the Java or C++ client, it answers every write that it has
// given to the handler. docs/formats/wire.md lists the clients' rules.
package rpc
