package keepalive

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func answerAfter(delay time.Duration, conn net.Conn) {
	for requests := bufio.NewReader(conn); ; {
		if _, err := http.ReadRequest(requests); err != nil {
			return
		}
		time.Sleep(delay)
		_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	}
}

func TestOnlySlowRequestsGetMoreConnections(t *testing.T) {
	const burst = 100
	for delay, want := range map[time.Duration]int64{slow / 2: atOnce, time.Minute: burst} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int64
			client := &http.Client{Transport: New(func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				dials.Add(1)
				go answerAfter(delay, far)
				return near, nil
			}, time.Hour)}
			defer client.CloseIdleConnections()
			var requests sync.WaitGroup
			for range burst {
				requests.Go(func() {
					if response, err := client.Get("http://127.0.0.1/"); err != nil || response.Body.Close() != nil {
						t.Error(err)
					}
				})
			}
			if requests.Wait(); dials.Load() != want {
				t.Errorf("requests of %s took %d connections, want %d", delay, dials.Load(), want)
			}
		})
	}
}
