package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A port that a process listens on is not waited for, and the error says what has it.
func TestBindOnAListener(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	_, err = bind(context.Background(), "listen.data", other.Addr().String(), time.Hour, slog.New(slog.DiscardHandler))
	if err == nil || !strings.Contains(err.Error(), "listen.data: "+other.Addr().String()+" is in use") {
		t.Errorf("%v", err)
	}
	if _, err := bind(context.Background(), "listen.data", "192.0.2.1:1", time.Hour, slog.New(slog.DiscardHandler)); err == nil {
		t.Error("bound an address of another machine")
	}
}

// connection returns one end of a connection on this machine, and a function that frees its port at once.
func connection(t *testing.T) (addr string, free func()) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells who holds a port")
	}
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	conn, err := net.Dial("tcp", other.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := other.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return conn.LocalAddr().String(), func() {
		_ = conn.(*net.TCPConn).SetLinger(0) // a reset leaves no socket that waits
		conn.Close()
	}
}

// A port that an outgoing connection has is waited for.
func TestBindWaitsForAConnection(t *testing.T) {
	addr, free := connection(t)
	warned := make(chan struct{}, 1)
	log := slog.New(slog.NewTextHandler(writer(func(p []byte) { warned <- struct{}{} }), nil))
	bound := make(chan error, 1)
	go func() {
		ln, err := bind(context.Background(), "listen.data", addr, time.Hour, log)
		if err == nil {
			err = ln.Close()
		}
		bound <- err
	}()
	<-warned
	free()
	if err := <-bound; err != nil {
		t.Error(err)
	}
}

// When it is not freed in time the error says why the port is taken, and how that is prevented.
func TestBindGivesUp(t *testing.T) {
	addr, free := connection(t)
	defer free()
	_, err := bind(context.Background(), "listen.data", addr, 0, slog.New(slog.DiscardHandler))
	for _, want := range []string{"listen.data", addr, "outgoing connection", "ip_local_reserved_ports"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("no %q in: %v", want, err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := bind(ctx, "listen.data", addr, time.Hour, slog.New(slog.DiscardHandler)); !errors.Is(err, context.Canceled) {
		t.Errorf("stopped: %v", err)
	}
}

type writer func([]byte)

func (w writer) Write(p []byte) (int, error) { w(p); return len(p), nil }
