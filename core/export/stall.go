package export

import (
	"context"
	"net"
	"time"
)

// stallTimeout is how long a connection may carry no byte while the client waits. A node sends
// something at least once a minute, unless it is frozen: then TCP alone would wait forever.
const stallTimeout = 5 * time.Minute

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// withStallTimeout bounds each read and write of the connections that dial makes. dial may be nil.
func withStallTimeout(dial dialFunc) dialFunc {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return stallConn{conn}, nil
	}
}

type stallConn struct{ net.Conn }

func (c stallConn) Read(p []byte) (int, error)  { return c.timed(c.Conn.Read, p) }
func (c stallConn) Write(p []byte) (int, error) { return c.timed(c.Conn.Write, p) }

func (c stallConn) timed(transfer func([]byte) (int, error), p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(stallTimeout)); err != nil {
		return 0, err
	}
	return transfer(p)
}
