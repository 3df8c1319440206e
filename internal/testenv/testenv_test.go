package testenv

import (
	"net"
	"os/exec"
	"runtime"
	"sync"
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

func TestReservedPortIsFreeWhileProcessesStart(t *testing.T) {
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	for range 4 {
		starting.Go(func() {
			for t.Context().Err() == nil {
				_ = exec.Command("true").Run()
			}
		})
	}
	for range 500 {
		l, err := net.Listen("tcp", FreeAddr(t))
		Must(t, err)
		Must(t, l.Close())
	}
}
