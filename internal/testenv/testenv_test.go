package testenv

import (
	"net"
	"runtime"
	"testing"
)

func TestReservedPortIsFreeButNotGivenAgain(t *testing.T) {
	addr := FreeAddr(t)
	runtime.GC()
	l, err := net.Listen("tcp", addr)
	Must(t, err)
	Must(t, l.Close())
	if other, err := net.ListenPacket("udp", addr); err == nil {
		other.Close()
		t.Errorf("another process could reserve %s", addr)
	}
}
