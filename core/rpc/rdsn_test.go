package rpc

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv/rdsn"
)

// The ids differ only above their low 32 bits, and the requests arrive byte by byte.
func TestRDSNAnswersOutOfOrder(t *testing.T) {
	var h holder
	inBubble(t, ServerOptions{Handler: &h}, func(b *bubble) {
		nc := b.connect()
		var requests []rdsn.Frame
		for i := range uint64(3) {
			requests = append(requests, rdsn.Request(wire.RPCGet, i<<40|9, rdsn.Blob("key")))
			for piece := range slices.Chunk(requests[i].Bytes(), 1) {
				nc.Write(piece)
			}
		}
		synctest.Wait()
		for _, r := range slices.Backward(h.take()) {
			r.conn.Reply(r.req, wire.ErrOK, &wire.ReadResponse{})
		}
		for _, request := range slices.Backward(requests) {
			if response, err := rdsn.Read(nc); err != nil || response.Answers(request) != nil {
				b.t.Fatal(err, response.Answers(request))
			}
		}
		go nc.Write(request(wire.RPCGet, 1, &wire.KeyRequest{}))
		if !isClosed(nc) {
			b.t.Error("the connection has changed its framing")
		}
	})
}

func TestRDSNIsOnProbation(t *testing.T) {
	get, put := rdsn.Request(wire.RPCGet, 1, nil), rdsn.Request(wire.RPCPut, 2, nil)
	large := rdsn.Request(wire.RPCGet, 3, make([]byte, probationFrameBytes))
	inBubble(t, ServerOptions{Handler: trustPuts, Gate: closedGate{}}, func(b *bubble) {
		if _, err := b.connect().Write(large.Bytes()); err == nil {
			b.t.Error("a stranger's large frame was read")
		}
		stranger, trusted := b.connect(), b.connect()
		if _, err := rdsn.Call(stranger, get); err != nil {
			b.t.Fatal(err)
		}
		for _, request := range []rdsn.Frame{put, large} {
			if _, err := rdsn.Call(trusted, request); err != nil {
				b.t.Fatal(err)
			}
		}
		if !isClosed(stranger) || isClosed(trusted) {
			b.t.Error("want only the stranger's connection closed")
		}
	})
}

func TestRDSNMemoryIsBounded(t *testing.T) {
	const limit = 32 << 10
	inBubble(t, ServerOptions{Handler: &echo{value: make([]byte, 100)}, MaxOutstandingBytesPerConn: limit}, func(b *bubble) {
		go b.connect().Write(bytes.Repeat(rdsn.Request(wire.RPCGet, 1, rdsn.Blob("key")).Bytes(), 1000)) // and never reads
		synctest.Wait()
		if n := b.server.Stats().OutstandingBytes; n < limit || n > limit+1024 {
			b.t.Errorf("%d bytes are held", n)
		}
	})
}
