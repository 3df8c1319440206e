package kafka

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// unacknowledged returns the size of the socket's send queue, or 0 if it is unknown. The kernel
// accepts megabytes at once, so on a slow link only the shrinking queue shows progress.
func unacknowledged(c net.Conn) int64 {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	var queued uint32
	_ = raw.Control(func(fd uintptr) { queued, _ = unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ) })
	return int64(queued)
}
