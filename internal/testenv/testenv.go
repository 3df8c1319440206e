// Package testenv has what tests of every layer share: tiers, waiting, files and free ports. The
// packages below it start nodes, always through the server's own wiring: inprocess in the test's
// process, and harness as processes, which rig ties to a test. Tests of running nodes share
// linksfile, history and tcpproxy.
package testenv

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Must ends the test at an error.
func Must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// Patience bounds every wait. It only ends a test that hangs, because test machines can be slow.
const Patience = 3 * time.Minute

// Retry repeats try until it succeeds. After limit it returns the last error. The pauses grow,
// because a try that runs the pegasus command takes 60 ms of processor time.
func Retry(ctx context.Context, limit time.Duration, try func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for pause := 50 * time.Millisecond; ; pause = min(pause*3/2, 500*time.Millisecond) {
		if err := try(ctx); err == nil || retry.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

// Eventually repeats try until it succeeds, and fails the test after Patience.
func Eventually(tb testing.TB, what string, try func(ctx context.Context) error) {
	tb.Helper()
	if err := Retry(tb.Context(), Patience, try); err != nil {
		tb.Fatalf("%s: %v", what, err)
	}
}

// Await is Eventually for a condition that is cheap to check.
func Await(tb testing.TB, what string, ok func() bool) {
	tb.Helper()
	for deadline := time.Now().Add(Patience); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			tb.Fatalf("%s: not within %s", what, Patience)
		}
	}
}

// reservations keeps the sockets of ReservePort from the garbage collector.
var reservations sync.Map

// ReservePort returns a TCP port of 127.0.0.1 that stays free while its server is down. It is below
// the range of outgoing connections, and until this process exits, a UDP socket on the same port
// keeps other callers away, also those in other processes.
func ReservePort() (int, error) {
	const first, last = 20000, 32000
	for range 1000 {
		port := first + rand.IntN(last-first)
		addr := fmt.Sprint("127.0.0.1:", port)
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		reservations.Store(port, reservation)
		if canListen(addr) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no free port between %d and %d", first, last)
}

// canListen lets no child process start meanwhile, which would keep the listener open until its exec.
func canListen(addr string) bool {
	probeProcesses()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", addr)
	return err == nil && l.Close() == nil
}

// probeProcesses has package os make its one probe of the kernel, which forks without syscall.ForkLock.
var probeProcesses = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
})

// ReserveAddr is ReservePort for an address.
func ReserveAddr() (string, error) {
	port, err := ReservePort()
	return fmt.Sprint("127.0.0.1:", port), err
}

// FreeAddr is ReserveAddr for a test.
func FreeAddr(tb testing.TB) string {
	tb.Helper()
	addr, err := ReserveAddr()
	Must(tb, err)
	return addr
}
