//go:build !linux

package kafka

import "net"

// unacknowledged returns 0: the size of the send queue is only known on Linux.
func unacknowledged(net.Conn) int64 { return 0 }
