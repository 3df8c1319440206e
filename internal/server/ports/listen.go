package ports

import (
	"errors"
	"net"
	"syscall"
)

// NotHere reports whether listening failed because the host does not resolve, or is not an address
// of this machine.
func NotHere(err error) bool {
	_, unresolved := errors.AsType[*net.DNSError](err)
	return unresolved || errors.Is(err, syscall.EADDRNOTAVAIL)
}
