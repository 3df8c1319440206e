package gateway

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

func TestInboxIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		trusted      bool
		others, want int64
	}{
		"before login":     {false, 0, chunkBytes},
		"one connection":   {true, 0, maxInboxBytes},
		"all connections":  {true, maxAllInboxesBytes - 1<<20, 1 << 20},
		"no room anywhere": {true, maxAllInboxesBytes, chunkBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			var total atomic.Int64
			total.Store(c.others)
			in := newInbox(&total)
			if c.trusted {
				in.trust()
			}
			go in.fill(io.LimitReader(zeros{}, 2*maxInboxBytes))
			synctest.Wait()
			if got := total.Load() - c.others; got < c.want || got > c.want+chunkBytes+chunkOverheadBytes {
				t.Errorf("%s: %d bytes wait, want about %d", name, got, c.want)
			}
			in.discard()
			synctest.Wait()
			if total.Load() != c.others {
				t.Errorf("%s: %d bytes are still charged", name, total.Load()-c.others)
			}
		})
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

func TestSlowClientsAreDisconnected(t *testing.T) {
	for name, c := range map[string]struct {
		loggedIn, stop bool
		act            func(conn net.Conn)
		want           time.Duration
	}{
		"silent, not logged in": {act: func(net.Conn) {}, want: loginTimeout},
		"busy, not logged in": {want: loginTimeout, act: func(conn net.Conn) {
			for r, err := bufio.NewReader(conn), error(nil); err == nil; time.Sleep(300 * time.Millisecond) {
				_, _ = io.WriteString(conn, "PING\n")
				_, err = r.ReadString('\n')
			}
		}},
		"not reading":           {loggedIn: true, act: sendPings, want: stallTimeout},
		"not reading at a stop": {loggedIn: true, stop: true, act: sendPings, want: DefaultTimeout + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			secured := client.Options{TLS: func() (*tls.Config, error) { return nil, nil }}
			g, err := Open(t.Context(), Options{Cluster: secured})
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			near, far := net.Pipe()
			s := newSession(g, 1, near)
			if c.loggedIn {
				s.loggedIn(new(client.Client), func() {})
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.stop {
				time.AfterFunc(time.Millisecond, cancel)
			}
			go c.act(far)
			began := time.Now()
			s.run(ctx)
			if took := time.Since(began); took < c.want || took > c.want+time.Second {
				t.Errorf("%s: disconnected after %s, want %s", name, took, c.want)
			}
			near.Close()
			time.Sleep(time.Second) // the client notices
		})
	}
}

func sendPings(conn net.Conn) { _, _ = io.WriteString(conn, strings.Repeat("PING\n", 10)) }
