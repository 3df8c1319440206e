package rpc

import (
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

type closedGate struct{}

func (closedGate) Trusts(net.Addr, *tls.ConnectionState) bool { return false }

// trustPuts answers every request, and trusts the connection of a put.
var trustPuts = serveFunc(func(c *Conn, req *wire.Request) {
	if req.Name == wire.RPCPut {
		c.Trust()
	}
	c.Reply(req, wire.ErrOK, nil)
})

func TestUntrustedConnectionsAreClosed(t *testing.T) {
	web := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { Trust(r.Context()) })
	inBubble(t, ServerOptions{Handler: trustPuts, HTTP: web, Gate: closedGate{}}, func(b *bubble) {
		silent, busy, trusted, trustedHTTP := b.connect(), b.connect(), b.connect(), b.connect()
		trusted.Write(request(wire.RPCPut, 1, &wire.ScanRequest{}))
		response(b.t, trusted)
		trustedHTTP.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
		trustedHTTP.Read(make([]byte, 1024))
		for range 9 {
			time.Sleep(time.Second)
			busy.Write(request(wire.RPCGet, 1, &wire.ScanRequest{}))
			response(b.t, busy)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if n := b.server.Stats().Conns; n != 2 || !isClosed(silent) || !isClosed(busy) || isClosed(trusted) {
			b.t.Errorf("%d connections are open, want only the two trusted ones", n)
		}
	})
}

func TestAFloodLocksNobodyOut(t *testing.T) {
	inBubble(t, ServerOptions{Handler: trustPuts, Gate: closedGate{}, MaxConns: 50}, func(b *bubble) {
		for i := range 200 {
			nc := b.connect()
			if i%20 == 0 {
				nc.Write(request(wire.RPCPut, 1, &wire.ScanRequest{}))
				response(b.t, nc)
			}
			synctest.Wait()
		}
		if n := b.server.Stats().Conns; n != 10+5 {
			b.t.Errorf("%d connections, want 10 trusted ones and a tenth of the limit", n)
		}
	})
}

func TestOnlyTrustedConnectionsSendLargeFrames(t *testing.T) {
	large := request(wire.RPCGet, 2, &wire.NegotiationMessage{Msg: []byte(strings.Repeat("x", probationFrameBytes))})
	inBubble(t, ServerOptions{Handler: trustPuts, Gate: closedGate{}}, func(b *bubble) {
		stranger, trusted := b.connect(), b.connect()
		if _, err := stranger.Write(large); err == nil {
			b.t.Error("a stranger's large frame was read")
		}
		go trusted.Write(append(request(wire.RPCPut, 1, &wire.ScanRequest{}), large...))
		if first, second := response(b.t, trusted), response(b.t, trusted); first.Seq != 1 || second.Seq != 2 {
			b.t.Errorf("answers %d and %d", first.Seq, second.Seq)
		}
	})
}

func TestUntrustedConnectionsHoldLittle(t *testing.T) {
	inBubble(t, ServerOptions{Handler: serveFunc(func(c *Conn, req *wire.Request) { c.Reply(req, wire.ErrACLDeny, nil) }), Gate: closedGate{}}, func(b *bubble) {
		b.send(b.connect(), 10_000, &wire.ScanRequest{}) // and never reads
		synctest.Wait()
		if n := b.server.Stats().OutstandingBytes; n == 0 || n > connShareBytes+1024 {
			b.t.Errorf("%d bytes are held", n)
		}
	})
}

func TestTrustCanBeLostAndRegained(t *testing.T) {
	handler := serveFunc(func(c *Conn, req *wire.Request) {
		c.Distrust()
		trustPuts(c, req)
	})
	inBubble(t, ServerOptions{Handler: handler}, func(b *bubble) {
		lost, regained := b.connect(), b.connect()
		for nc, names := range map[net.Conn][]string{lost: {wire.RPCPut, wire.RPCGet}, regained: {wire.RPCGet, wire.RPCPut}} {
			for _, name := range names {
				nc.Write(request(name, 1, &wire.NegotiationMessage{Msg: make([]byte, 2*probationFrameBytes)}))
				response(b.t, nc)
			}
		}
		if !isClosed(lost) || isClosed(regained) {
			b.t.Error("want only the connection closed that ended without trust")
		}
	})
}
