package gateway

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// loginTimeout is how long a client may take for the TLS handshake, and again to authenticate.
	loginTimeout = 10 * time.Second
	// stallTimeout is how long a client may take to read flushBytes of replies.
	stallTimeout = time.Minute
	// lingerTimeout is how long a closing connection is still read. Closing a socket with unread
	// input resets it, which can destroy the last replies.
	lingerTimeout = 250 * time.Millisecond
	// flushBytes of replies are written without waiting for more.
	flushBytes = 64 << 10
)

// session is one connection. Only its inbox is shared with another goroutine.
type session struct {
	gateway *Gateway
	id      int64
	conn    net.Conn
	inbox   *inbox
	parser  parser

	stage      []call // parsed, and not begun
	stageBytes int
	out        []byte // replies that are not written yet
	ended      bool   // no further command begins
	broken     bool   // a write has failed

	cluster  *client.Client // nil until the client has authenticated
	logout   func()         // releases cluster
	database *database
	resp3    bool
	name     []byte

	transaction transaction
}

func newSession(g *Gateway, id int64, conn net.Conn) *session {
	s := &session{gateway: g, id: id, conn: conn, database: g.databases[0], inbox: newInbox(&g.inboxBytes), logout: func() {}}
	if g.shared != nil && g.opts.Password == "" {
		s.loggedIn(g.shared, func() {})
	} else {
		_ = conn.SetReadDeadline(time.Now().Add(loginTimeout))
	}
	return s
}

// loggedIn makes the session use a client of the cluster.
func (s *session) loggedIn(cluster *client.Client, logout func()) {
	s.logout()
	s.cluster, s.logout = cluster, logout
	s.inbox.trust()
	_ = s.conn.SetReadDeadline(time.Time{})
}

// run serves the connection until it ends, or ctx does.
func (s *session) run(ctx context.Context) {
	var helpers sync.WaitGroup
	served := make(chan struct{})
	helpers.Go(func() { s.inbox.fill(s.conn) })
	helpers.Go(func() { s.stopWith(ctx, served) })

	s.serve(ctx)

	close(served)
	s.endTransaction()
	s.logout()
	s.inbox.discard()
	if conn, ok := s.conn.(interface{ CloseWrite() error }); ok {
		_ = conn.CloseWrite()
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(lingerTimeout))
	helpers.Wait()
}

// stopWith wakes the session when ctx ends, and disconnects a client that does not read its last replies.
func (s *session) stopWith(ctx context.Context, served <-chan struct{}) {
	select {
	case <-served:
		return
	case <-ctx.Done():
		s.inbox.discard()
	}
	select {
	case <-served:
	case <-time.After(s.gateway.opts.Cluster.Timeout + time.Second):
		_ = s.conn.Close()
	}
}

func (s *session) serve(ctx context.Context) {
	defer s.flush()
	for !s.ended && ctx.Err() == nil {
		r, ok, err := s.parser.next(s.maxCommandBytes())
		switch {
		case err != nil:
			s.runStage(ctx)
			var out reply
			out.error(err.Error())
			s.send(out.buf)
			return
		case ok:
			s.submit(ctx, r)
		default:
			s.read(ctx)
		}
	}
}

func (s *session) maxCommandBytes() int {
	if s.cluster == nil {
		return maxLoginCommandBytes
	}
	return maxCommandBytes
}

// read gives the parser more input. Before it waits for any, it answers all that has arrived.
func (s *session) read(ctx context.Context) {
	chunk := s.inbox.take(false)
	if chunk == nil {
		s.runStage(ctx)
		s.flush()
		if !s.ended {
			chunk = s.inbox.take(true)
		}
	}
	s.parser.feed(chunk)
	s.ended = s.ended || chunk == nil
}

// send queues a reply.
func (s *session) send(reply []byte) {
	if len(s.out)+len(reply) < flushBytes {
		s.out = append(s.out, reply...)
		return
	}
	s.flush()
	s.write(reply)
}

func (s *session) flush() {
	s.write(s.out)
	s.out = s.out[:0]
}

func (s *session) write(data []byte) {
	for piece := range slices.Chunk(data, flushBytes) {
		if s.broken {
			return
		}
		timeout := stallTimeout
		if s.cluster == nil {
			timeout = loginTimeout
		}
		_ = s.conn.SetWriteDeadline(time.Now().Add(timeout))
		_, err := s.conn.Write(piece)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			s.gateway.warn("closed a connection that does not read its replies", "from", s.conn.RemoteAddr())
		}
		if err != nil {
			s.broken, s.ended = true, true
		}
	}
}
