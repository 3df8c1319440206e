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

func answerAfter(delay func() time.Duration, conn net.Conn) {
	for requests := bufio.NewReader(conn); ; {
		if _, err := http.ReadRequest(requests); err != nil {
			return
		}
		time.Sleep(delay())
		_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	}
}

func TestOnlySlowRequestsGetMoreConnections(t *testing.T) {
	const burst = 100
	for name, c := range map[string]struct {
		first, step time.Duration // each answer takes a step longer
		least, most int64
	}{
		"fast":       {near / 2, 0, atOnce, atOnce},
		"far away":   {3 * near, 0, maxIdle / 2, maxIdle + atOnce},
		"blocked":    {time.Minute, 0, burst, burst},
		"overloaded": {time.Millisecond, slow / 25, atOnce, atOnce},
	} {
		synctest.Test(t, func(t *testing.T) {
			var dials, answers atomic.Int64
			client := &http.Client{Transport: New(func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				dials.Add(1)
				go answerAfter(func() time.Duration { return c.first + time.Duration(answers.Add(1))*c.step }, far)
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
			if requests.Wait(); dials.Load() < c.least || dials.Load() > c.most {
				t.Errorf("a host that is %s got %d connections, want %d to %d", name, dials.Load(), c.least, c.most)
			}
		})
	}
}
