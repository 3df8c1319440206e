package export

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyNodeIsWaitedForHours(t *testing.T) {
	var hours atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if hours.Load() < 24 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		io.WriteString(w, "{}")
	}))
	defer srv.Close()
	c := NewClient(Options{
		Leaders: &leaders{srv.Listener.Addr().String()},
		Clock:   func() time.Time { return time.Unix(3600*hours.Load(), 0) },
		Sleep:   func(context.Context, time.Duration) error { hours.Add(1); return nil },
	})
	defer c.Close()
	_, err := c.Digests(t.Context(), DigestsQuery{})
	must(t, err)
}

func TestOnlyAStallEndsAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		conn, err := withStallTimeout(func(context.Context, string, string) (net.Conn, error) { return near, nil })(t.Context(), "", "")
		must(t, err)
		go func() {
			for range 24 * 60 {
				time.Sleep(time.Minute)
				far.Write([]byte{1})
			}
		}()
		if n, err := io.Copy(io.Discard, conn); n != 24*60 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}
