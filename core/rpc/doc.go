// Package rpc carries package wire over TCP: a server whose one port speaks the client protocol and HTTP, and a pipelined client.
//
//	socket -> frames -> Handler.Serve            on the connection's reading goroutine
//	Conn.Reply -> buffer -> socket               on the connection's writing goroutine
//
// A connection has two goroutines and no more, however many requests are in flight on it. Replies that come together leave in one write.
//
// What the package promises:
//
// (R1) Bytes that are not the protocol close their connection and hurt nothing else.
//
// (R2) What a connection holds is bounded: requests that are not answered and answers that are not sent count, in bytes, against a bound of
// the connection and one of the server. At a bound the connection is not read until it falls; the client feels that as back-pressure. A
// connection that holds next to nothing is read all the same, so that none starves because of others: 16 KiB each, and one request in any
// case. Whoever makes large answers asks Conn.Full first. Frames above 64 KiB that are coming in have a bound of their own, as large as the
// server's. They count by twice what has arrived of them; once half of the bound is taken so, further ones wait until the other half has room
// for their whole length.
//
// (R3) A client that does not read its answers is cut off after WriteTimeout, one that stops within a frame or an HTTP request after
// ReadTimeout.
//
// (R4) Serve returns when every goroutine of the server has ended. Requests that were read by then have been answered, or DrainTimeout had
// passed.
//
// (R5) A call of a Client ends exactly once: with an answer, with an error, or with the end of its context. A ConnLostError says whether
// the server may have got the request.
//
// What the caller owes: Handler.Serve does not block, and each request ends in exactly one Reply or Drop.
package rpc
