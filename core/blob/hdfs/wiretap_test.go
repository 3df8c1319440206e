package hdfs

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
)

// wiretap records the bytes that pass through a store's sockets, and can damage one of them.
type wiretap struct {
	namenode string // its address

	// damageNameNode and damageDataNode flip one bit of the next long read from such a server.
	damageNameNode, damageDataNode atomic.Bool

	mu    sync.Mutex // guards conns and their records
	conns []*tapped
}

type tapped struct {
	net.Conn
	tap            *wiretap
	namenode       bool
	sent, received []byte
}

func (w *wiretap) wrap(c net.Conn) net.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := &tapped{Conn: c, tap: w, namenode: c.RemoteAddr().String() == w.namenode}
	w.conns = append(w.conns, t)
	return t
}

func (c *tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.namenode && n > 150 && c.tap.damageNameNode.CompareAndSwap(true, false) ||
		!c.namenode && n > 4000 && c.tap.damageDataNode.CompareAndSwap(true, false) {
		p[n/2] ^= 1
	}
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	c.received = append(c.received, p[:n]...)
	return n, err
}

func (c *tapped) Write(p []byte) (int, error) {
	c.tap.mu.Lock()
	c.sent = append(c.sent, p...)
	c.tap.mu.Unlock()
	return c.Conn.Write(p)
}

// sightings say in which directions a marker was readable.
type sightings struct{ sent, received bool }

func (w *wiretap) saw(marker string) (s sightings) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.conns {
		s.sent = s.sent || bytes.Contains(c.sent, []byte(marker))
		s.received = s.received || bytes.Contains(c.received, []byte(marker))
	}
	return s
}
