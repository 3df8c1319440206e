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
	// maxIdle connections to a host stay open.
	maxIdle = 64
)

// Transport is an http.RoundTripper. It is safe for concurrent use.
type Transport struct {
	*http.Transport
	slots sync.Map // by host: a channel of capacity atOnce
}

// New returns a transport that closes connections which have been unused for idle. dial may be nil.
func New(dial func(ctx context.Context, network, addr string) (net.Conn, error), idle time.Duration) *Transport {
	return &Transport{Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idle}}
}

// RoundTrip waits for the request's turn, and sends it.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	stored, _ := t.slots.LoadOrStore(r.URL.Host, make(chan struct{}, atOnce))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
	case <-r.Context().Done():
		return t.Transport.RoundTrip(r) // which fails, and closes the body
	}
	timer := time.AfterFunc(slow, func() { <-slots })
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
