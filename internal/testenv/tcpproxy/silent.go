package tcpproxy

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"
)

// Silent has the two kinds of address that neither answer nor refuse, by name.
var Silent = map[string]func(testing.TB) string{"dark": Dark, "frozen": Frozen}

// Frozen returns an address that accepts connections and never answers, like a stopped process.
func Frozen(t testing.TB) string { return listen(t, "127.0.0.1:0").Addr().String() }

// Dark returns an address that drops attempts to connect, like a machine without power.
func Dark(t testing.TB) string { return DarkAt(t, "127.0.0.1:0") }

// DarkAt is Dark at a given address, such as that of a node which the test has killed. It is a listener
// whose backlog is full.
func DarkAt(t testing.TB, addr string) string {
	t.Helper()
	l := listen(t, addr)
	if err := darken(l); errors.Is(err, errNeverFull) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return l.Addr().String()
}

// darken makes a listener that nobody serves drop attempts to connect.
func darken(l net.Listener) error {
	if err := setBacklog(l, 0); err != nil {
		return err
	}
	return FillBacklog(l.Addr().String())
}

func setBacklog(l net.Listener, size int) error {
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		return err
	}
	var listenErr error
	if err := raw.Control(func(fd uintptr) { listenErr = syscall.Listen(int(fd), size) }); err != nil || listenErr != nil {
		return fmt.Errorf("set the backlog: %w", errors.Join(err, listenErr))
	}
	return nil
}

var errNeverFull = errors.New("this system does not drop connections to a full backlog")

// FillBacklog connects to a listener that accepts nothing, such as that of a stopped process, until the
// kernel drops further attempts. A connection keeps its place in the backlog after it is closed.
func FillBacklog(addr string) error {
	const largestBacklog = 1 << 16
	for timeouts, i := 0, 0; i <= largestBacklog; i++ {
		conn, err := net.DialTimeout("tcp", addr, 100*time.Millisecond)
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			timeouts++
			if timeouts == 2 { // one may be due to a busy machine
				return nil
			}
			continue
		} else if err != nil {
			return fmt.Errorf("%w: %w", errNeverFull, err)
		}
		timeouts = 0
		_ = conn.(*net.TCPConn).SetLinger(0) // frees the local port at once
		_ = conn.Close()
	}
	return errNeverFull
}

// Darken makes the proxy's address drop attempts to connect, until Reopen. Open connections stay as they are.
// The proxy keeps its socket, because a child process that is being started can hold the port of a closed one.
func (p *Proxy) Darken() error {
	if err := p.listener.(*net.TCPListener).SetDeadline(time.Unix(1, 0)); err != nil { // ends accept
		return err
	}
	return darken(p.listener)
}

// Reopen ends Darken.
func (p *Proxy) Reopen() error {
	err := errors.Join(p.listener.(*net.TCPListener).SetDeadline(time.Time{}), setBacklog(p.listener, syscall.SOMAXCONN))
	if err == nil {
		p.accept(p.listener)
	}
	return err
}

func listen(t testing.TB, addr string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}
