package hdfs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"

	krb "github.com/jcmturner/gokrb5/v8/client"

	"github.com/pegasuskv/pegasus/core/blob/hdfs/sasl"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// plainPreamble begins the library's first write to a NameNode when it knows nothing of Kerberos.
var plainPreamble = []byte("hrpc\x09\x00\x00")

// namenodeConn is an authenticated connection on which the library speaks as if there were no security.
// The library's own Kerberos code sends every request in the clear, whatever protection it has agreed to.
type namenodeConn struct {
	*conn
	stream  io.ReadWriter
	started bool // the library's preamble was dropped; the handshake has sent its own
}

// dialNameNode connects for c, and authenticates if login is not nil.
func (s *session) dialNameNode(ctx context.Context, c *client, login *krb.Client, address string) (net.Conn, error) {
	raw, err := s.dial(ctx, address, &c.broken)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() }) // for a probe; the library's context never ends
	if login == nil {
		return raw, nil
	}
	service := hadoop.ServicePrincipal(s.opts.client.KerberosServicePrincipleName, address)
	stream, err := sasl.NameNode(raw, login, service, s.opts.protection.rpc)
	if err != nil {
		_ = raw.Close()
		err = handshakeFailed("NameNode "+address, rpcProtection, err)
		if errors.Is(err, sasl.ErrTooWeak) {
			c.tooWeak.Store(&err)
		}
		return nil, err
	}
	return &namenodeConn{conn: raw, stream: stream}, nil
}

func (c *namenodeConn) Read(p []byte) (int, error) {
	n, err := c.stream.Read(p)
	return n, c.fail(err)
}

func (c *namenodeConn) Write(p []byte) (int, error) {
	rest := p
	if !c.started {
		if rest, c.started = bytes.CutPrefix(p, plainPreamble); !c.started {
			return 0, c.fail(errors.New("this build's HDFS library opens a connection in an unexpected way"))
		}
	}
	n, err := c.stream.Write(rest)
	return len(p) - len(rest) + n, c.fail(err)
}
