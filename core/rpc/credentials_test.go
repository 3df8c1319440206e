package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/core/wire"
)

// tlsPair returns the two sides' configurations for 127.0.0.1.
func tlsPair() (server *tls.Config, client func() (*tls.Config, error)) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return &tls.Config{Certificates: s.TLS.Certificates}, func() (*tls.Config, error) { return &tls.Config{RootCAs: roots}, nil }
}

// A call that is in flight when its connection's token is revoked must get its own answer: an
// unknown outcome would be an error for the application.
func TestRenewingCredentialsLosesNoCall(t *testing.T) {
	var valid atomic.Value
	valid.Store("old")
	slow := make(chan func(), 1)
	serverTLS, clientTLS := tlsPair()
	addr := startServer(t, ServerOptions{TLS: serverTLS, Handler: serveFunc(func(c *Conn, req *wire.Request) {
		var in wire.NegotiationMessage
		switch _ = wire.DecodeArgs(req.Body, &in); {
		case req.Name == wire.RPCAuthenticate && string(in.Msg) != valid.Load():
			c.Reply(req, wire.ErrOK, &wire.NegotiationMessage{Status: wire.NegotiationAuthFail, Msg: []byte("it is revoked")})
		case req.Name == wire.RPCAuthenticate:
			c.Session = string(in.Msg)
			c.Reply(req, wire.ErrOK, &wire.NegotiationMessage{Status: wire.NegotiationSucc})
		case c.Session != valid.Load():
			c.Reply(req, wire.ErrUnauthenticated, nil)
		case req.Name == wire.RPCPut:
			slow <- func() { c.Reply(req, wire.ErrOK, &in) }
		default:
			c.Reply(req, wire.ErrOK, &in)
		}
	})})
	c := NewClient(addr, ClientOptions{Credentials: Credentials{TLS: clientTLS, Token: func() (string, error) { return valid.Load().(string), nil }}})
	defer c.Close()
	call := func(c *Client, name string) error {
		return c.Call(t.Context(), &wire.Request{Name: name}, &wire.NegotiationMessage{}, new(wire.NegotiationMessage))
	}
	written := make(chan error)
	go func() { written <- call(c, wire.RPCPut) }()
	answer := <-slow
	valid.Store("new")
	if refused, ok := errors.AsType[*Error](call(c, wire.RPCGet)); !ok || refused.Code != wire.ErrUnauthenticated {
		t.Errorf("with the old token: %v", refused)
	}
	if err := call(c, wire.RPCGet); err != nil {
		t.Errorf("with the new token: %v", err)
	}
	answer()
	if err := <-written; err != nil {
		t.Errorf("the call in flight: %v", err)
	}

	stale := NewClient(addr, ClientOptions{Credentials: Credentials{TLS: clientTLS, Token: func() (string, error) { return "old", nil }}})
	defer stale.Close()
	if lost, ok := errors.AsType[*ConnLostError](call(stale, wire.RPCGet)); !ok || lost.MayHaveBeenSent || !strings.Contains(lost.Error(), "it is revoked") {
		t.Errorf("a new connection with the old token: %v", lost)
	}
}

func TestATokenGoesOnlyToAVerifiedServer(t *testing.T) {
	serverTLS, _ := tlsPair()
	handler := serveFunc(func(c *Conn, req *wire.Request) { t.Errorf("received %s", req.Name); c.Drop(req) })
	distrust := func() (*tls.Config, error) { return &tls.Config{RootCAs: x509.NewCertPool()}, nil }
	for want, v := range map[string]struct {
		server *tls.Config
		client func() (*tls.Config, error)
	}{
		"never sent in plaintext": {nil, nil},
		"tls.cert_file":           {nil, distrust},
		"the CA file must be":     {serverTLS, distrust},
	} {
		addr := startServer(t, ServerOptions{TLS: v.server, Handler: handler})
		_, err := Dial(t.Context(), addr, ClientOptions{Credentials: Credentials{TLS: v.client, Token: func() (string, error) { return "t", nil }}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func FuzzAnswerToAuthenticate(f *testing.F) {
	var w wire.Writer
	wire.AppendResponse(&w, wire.RPCAuthenticate, 0, wire.ErrOK, &wire.NegotiationMessage{Status: wire.NegotiationSucc})
	f.Add(w.Bytes())
	f.Fuzz(func(t *testing.T, answer []byte) {
		near, far := net.Pipe()
		defer near.Close()
		go func() {
			defer far.Close()
			far.Read(make([]byte, 1024))
			far.Write(answer)
		}()
		if err := (Credentials{}).authenticate(t.Context(), near, "peer"); err == nil && len(answer) < 20 {
			t.Errorf("%q counts as success", answer)
		}
	})
}
