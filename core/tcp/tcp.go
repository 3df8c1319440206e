// Package tcp creates connections that fail soon after the remote machine or the network goes
// silent.
//
// This package is not meant for applications, which use package core/client.
package tcp

import (
	"context"
	"net"
	"time"
)

// KeepAlive finds out within about 20 s that the other machine is gone, where nothing is being sent.
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}

// Dial returns a dialer. Data that is not acknowledged for as long as it is given ends a connection: the kernel's own patience doubles with every
// retransmission, and after a partition of a minute it would sleep on for another.
func Dial(unacknowledged time.Duration) func(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: KeepAlive, Control: controlUserTimeout(unacknowledged)}
	return func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
}
