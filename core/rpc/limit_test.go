package rpc

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/pegasuskv/pegasus/core/wire"
)

func TestFullServerStillAnswersHTTP(t *testing.T) {
	web := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	inBubble(t, ServerOptions{Handler: &echo{}, HTTP: web, MaxConns: 2, ReservedConns: 2}, func(b *bubble) {
		get := func(nc net.Conn) {
			t.Helper()
			go io.WriteString(nc, "GET / HTTP/1.1\r\nHost: node\r\n\r\n")
			if _, err := http.ReadResponse(bufio.NewReader(nc), nil); err != nil {
				b.t.Errorf("an admin request at the limit: %v", err)
			}
		}
		leak := func() {
			for range 20 {
				b.connect()
				synctest.Wait()
			}
		}
		early := b.connect()
		leak()
		operator := b.connect()
		get(operator)
		leak()
		get(operator)
		late := b.connect()
		go late.Write(request(wire.RPCGet, 1, &wire.KeyRequest{}))
		if !isClosed(late) {
			b.t.Error("a client beyond the limit is served")
		}
		go early.Write(request(wire.RPCGet, 1, &wire.KeyRequest{}))
		response(b.t, early)
		if s := b.server.Stats(); !s.Full || s.Conns > 4 {
			b.t.Errorf("got %+v", s)
		}
	})
}

func TestLowerLimitClosesConnections(t *testing.T) {
	inBubble(t, ServerOptions{Handler: &echo{}}, func(b *bubble) {
		working := b.connect()
		call := func() {
			go working.Write(request(wire.RPCGet, 1, &wire.KeyRequest{}))
			response(b.t, working)
		}
		call()
		for range 100 {
			b.connect()
		}
		synctest.Wait()
		b.server.SetMaxConns(3)
		synctest.Wait()
		call()
		if _, conns := b.server.BusiestHost(); conns != 3 || !b.server.Stats().Full {
			b.t.Errorf("%d connections are left", conns)
		}
	})
}
