package client

import (
	"context"
	"net"
)

// MemNet returns the two ends of a new network in memory, for the tests outside the package.
func MemNet() (listen func(addr string) (net.Listener, error), dial func(ctx context.Context, addr string) (net.Conn, error)) {
	n := newMemNet()
	return n.listen, n.dial
}
