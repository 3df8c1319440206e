package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// Credentials secure a client's connections. The zero value is plaintext. Both functions are called
// for each connection, concurrently, so new certificates and tokens need no restart.
type Credentials struct {
	// TLS returns the configuration. An empty ServerName stands for the host that is dialled.
	TLS func() (*tls.Config, error)
	// Token returns the token to present. It needs TLS.
	Token func() (string, error)
}

// Check refuses a token without TLS.
func (c Credentials) Check() error {
	if c.Token != nil && c.TLS == nil {
		return errors.New("a token is never sent in plaintext: also configure TLS")
	}
	return nil
}

// Handshake starts TLS on a connection to addr, unless c is plaintext. It closes nc if it fails.
func (c Credentials) Handshake(ctx context.Context, nc net.Conn, addr string) (_ net.Conn, err error) {
	defer func() {
		if err != nil {
			nc.Close()
		}
	}()
	if c.TLS == nil {
		return nc, c.Check()
	}
	config, err := c.TLS()
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.DynamicRecordSizingDisabled = true // small first records only help browsers
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(addr) // crypto/tls refuses an empty name
	}
	secure := tls.Client(nc, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS with %s: %w%s", addr, err, handshakeHint(err))
	}
	return abruptConn{secure}, nil
}

func handshakeHint(err error) string {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return ` (unless a clock is wrong, renew it: see "Rotate credentials" in docs/security.md)`
	}
	if _, bad := errors.AsType[*tls.CertificateVerificationError](err); bad {
		return " (the CA file must be that of the node's cluster, and its certificate must be current and name this address)"
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return ""
	}
	return " (does the node have tls.cert_file?)"
}

// abruptConn closes without TLS's closing alert, whose write can block for seconds. Frames and
// HTTP bodies delimit themselves, so truncation is still detected.
type abruptConn struct{ *tls.Conn }

func (c abruptConn) Close() error { return c.NetConn().Close() }

// authenticate presents the token, or asks the server to judge the certificate, and waits for the
// answer before any call is sent.
func (c Credentials) authenticate(ctx context.Context, nc net.Conn, addr string) error {
	q := wire.NegotiationMessage{Status: wire.NegotiationInitiate}
	if c.Token != nil {
		token, err := c.Token()
		if err != nil {
			return err
		}
		q.Msg = []byte(token)
	}
	stop := context.AfterFunc(ctx, func() { nc.SetDeadline(time.Unix(1, 0)) })
	resp, err := exchange(nc, wire.RPCAuthenticate, &q)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("authenticate at %s: %w", addr, err)
	}
	if resp.Err == wire.ErrHandlerNotFound { // the server authenticates nobody
		return nil
	}
	if resp.Err != wire.ErrOK {
		return &Error{Code: resp.Err, Name: wire.RPCAuthenticate, Addr: addr}
	}
	var answer wire.NegotiationMessage
	if err := wire.DecodeResult(resp.Body, &answer); err != nil || answer.Status == wire.NegotiationSucc {
		return err
	}
	return fmt.Errorf("%w: %s", &Error{Code: wire.ErrUnauthenticated, Name: wire.RPCAuthenticate, Addr: addr}, answer.Msg)
}

// exchange makes one call on a connection that has no other.
func exchange(nc net.Conn, name string, args wire.Message) (resp wire.Response, err error) {
	var out wire.Writer
	wire.AppendRequest(&out, &wire.Request{Name: name}, args)
	if _, err := nc.Write(out.Bytes()); err != nil {
		return resp, err
	}
	in := frames{src: nc, size: wire.ResponseBytes, maxBytes: maxChunkBytes}
	for err == nil {
		var frame []byte
		if frame, err = in.cut(); frame != nil {
			return resp, wire.ParseResponse(frame, &resp)
		} else if err == nil {
			err = in.fill()
		}
	}
	return resp, err
}
