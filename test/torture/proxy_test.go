package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// sink is a node that sends back what it gets, and a network before it.
func sink(t *testing.T) (w *network, dial func(from uint32) net.Conn) {
	t.Helper()
	var ports [4]string
	for i := range ports {
		var err error
		if ports[i], err = testenv.ReserveAddr(); err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("tcp", ports[1])
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	nodes := []*node{{id: 1, Node: &harness.Node{Peer: ports[1], Proxy: ports[0]}}, {id: 2, Node: &harness.Node{Peer: ports[3], Proxy: ports[2]}}}
	w, stop, err := startNetwork(nodes, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(); ln.Close() })
	return w, func(from uint32) net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", nodes[0].Proxy)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		fmt.Fprintf(conn, "GET / HTTP/1.1\r\nPegasus-From: %d\r\n\r\n", from)
		return conn
	}
}

// echo reads the next n bytes, and says whether they came before the connection ended.
func echo(t *testing.T, conn net.Conn, n int) ([]byte, bool) {
	t.Helper()
	return within(t, conn, n, patience)
}

// silent says whether nothing comes for a while.
func silent(t *testing.T, conn net.Conn) bool {
	t.Helper()
	_, ok := within(t, conn, 1, 100*time.Millisecond)
	return !ok
}

func within(t *testing.T, conn net.Conn, n int, limit time.Duration) ([]byte, bool) {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, n)
	_, err := io.ReadFull(conn, buf)
	return buf, err == nil
}

const head = "GET / HTTP/1.1\r\nPegasus-From: 2\r\n\r\n"

func TestNetworkPassesEverythingInFairWeather(t *testing.T) {
	_, dial := sink(t)
	conn := dial(2)
	if got, ok := echo(t, conn, len(head)); !ok || string(got) != head {
		t.Fatalf("%q", got)
	}
	text := bytes.Repeat([]byte("0123456789"), 20000)
	go func() { _, _ = conn.Write(text) }()
	if got, ok := echo(t, conn, len(text)); !ok || !bytes.Equal(got, text) {
		t.Error("bytes were changed or lost in fair weather")
	}
	if _, err := bufio.NewReader(dial(9)).ReadByte(); err == nil {
		t.Error("a stranger was let in")
	}
}

// A cut in either direction keeps the answer away; after it the bytes arrive late, or the connection has ended.
func TestNetworkCuts(t *testing.T) {
	for name, where := range map[string]direction{"there": {2, 1}, "back": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			w, dial := sink(t)
			late, broken := 0, 0
			for range 20 {
				conn := dial(2)
				if _, ok := echo(t, conn, len(head)); !ok {
					t.Fatal("no answer before the cut")
				}
				w.set(weather{cut: true}, where)
				fmt.Fprint(conn, "x")
				if !silent(t, conn) {
					t.Fatal("an answer through the cut")
				}
				w.set(weather{})
				if _, ok := echo(t, conn, 1); ok {
					late++
				} else {
					broken++
				}
				if late > 0 && broken > 0 {
					return
				}
			}
			t.Errorf("%d answers came late, %d connections broke: want some of both", late, broken)
		})
	}
}

func TestNetworkCutsNewConnections(t *testing.T) {
	w, dial := sink(t)
	w.set(weather{cut: true}, direction{2, 1})
	conn := dial(2)
	if !silent(t, conn) {
		t.Fatal("an answer through the cut")
	}
	w.set(weather{})
	if got, ok := echo(t, conn, len(head)); !ok || string(got) != head {
		t.Errorf("after the cut: %q", got)
	}
}

const sent = "some bytes under way"

func TestNetworkDamage(t *testing.T) {
	for name, row := range map[string]struct {
		now weather
		n   int  // bytes to be read
		ok  bool // they come
	}{
		"corrupt":   {weather{corrupt: 1}, len(sent), true},
		"duplicate": {weather{duplicate: 1}, len(sent) + 1, true},
		"reset":     {weather{reset: 1}, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			w, dial := sink(t)
			conn := dial(2)
			if _, ok := echo(t, conn, len(head)); !ok {
				t.Fatal("no answer in fair weather")
			}
			w.set(row.now, direction{2, 1})
			fmt.Fprint(conn, sent)
			if got, ok := echo(t, conn, row.n); ok != row.ok || (row.n == len(sent) && string(got) == sent) {
				t.Errorf("sent %q, got %q %t", sent, got, ok)
			}
		})
	}
}

func TestNetworkDelays(t *testing.T) {
	w, dial := sink(t)
	w.set(weather{delay: 60 * time.Millisecond, jitter: 10 * time.Millisecond})
	conn := dial(2)
	if _, ok := echo(t, conn, len(head)); !ok {
		t.Fatal("no answer")
	}
	began := time.Now()
	fmt.Fprint(conn, "x")
	if _, ok := echo(t, conn, 1); !ok || time.Since(began) < 100*time.Millisecond {
		t.Errorf("answer %t after %s, want one after at least 100 ms", ok, time.Since(began))
	}
}
