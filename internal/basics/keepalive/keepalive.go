// Package keepalive makes a burst of short HTTP requests share a few connections.
//
// net/http opens a connection for each request that finds none idle, and a TLS handshake costs far more
// than most requests. A hard limit would let slow requests block all others.
package keepalive

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// atOnce requests to a host are under way, besides those that have taken longer than slow.
	atOnce = 8
	slow   = 250 * time.Millisecond
	// slowest bounds the patience with an overloaded host.
	slowest = 2 * time.Second
	// A host is far away if none of its first farAfter answers, or of the later ones, came within near.
	near, farAfter = 20 * time.Millisecond, 2 * atOnce
	// maxIdle connections to a host stay open.
	maxIdle = 64
)

// Transport is an http.RoundTripper. It is safe for concurrent use.
type Transport struct {
	*http.Transport
	hosts sync.Map // of *host, by address
}

type host struct {
	slots chan struct{} // of capacity atOnce

	mu            sync.Mutex    // guards what follows
	least, recent time.Duration // of the times until an answer began
	answers       int
}

// patience is how long a request keeps its slot. A host that answers more slowly than it can is overloaded, and
// more handshakes would make that worse. One that is far away gets about maxIdle requests in each round trip.
func (h *host) patience() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	least := slow
	if h.answers >= farAfter && h.least >= near {
		least = min(slow, h.least*atOnce/maxIdle)
	}
	return min(max(least, 4*(h.recent-h.least)), slowest)
}

func (h *host) answeredAfter(took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if took = min(took, slowest); h.least == 0 || took < h.least {
		h.least = took
	}
	h.recent, h.answers = h.recent+(took-h.recent)/4, h.answers+1
}

// New returns a transport that closes connections which have been unused for idle. dial may be nil.
func New(dial func(ctx context.Context, network, addr string) (net.Conn, error), idle time.Duration) *Transport {
	return &Transport{Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idle}}
}

// RoundTrip waits for the request's turn, and sends it.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	stored, _ := t.hosts.LoadOrStore(r.URL.Host, &host{slots: make(chan struct{}, atOnce)})
	h := stored.(*host)
	slots := h.slots
	select {
	case slots <- struct{}{}:
	case <-r.Context().Done():
		return t.Transport.RoundTrip(r) // which fails, and closes the body
	}
	began, timer := time.Now(), time.AfterFunc(h.patience(), func() { <-slots })
	release := func() {
		if timer.Stop() {
			<-slots
		}
	}
	response, err := t.Transport.RoundTrip(r)
	if err != nil {
		release()
		return nil, err
	}
	h.answeredAfter(time.Since(began))
	response.Body = body{response.Body, release}
	return response, nil
}

type body struct {
	io.ReadCloser
	release func()
}

func (b body) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
