package rpc

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// web serves the connections that turned out to speak HTTP.
type web struct {
	srv    *http.Server
	ln     *handover
	cancel context.CancelFunc // of the context of every request
	ends   sync.WaitGroup     // the accepting goroutine, and one for each connection
}

// newWeb starts to serve. Without a handler it takes no connection. readTimeout is for a whole request; writing is the connections' business.
func newWeb(handler http.Handler, addr net.Addr, readTimeout time.Duration, logger *slog.Logger) *web {
	ctx, cancel := context.WithCancel(context.Background())
	w := &web{ln: newHandover(addr), cancel: cancel}
	w.srv = &http.Server{
		Handler:           withTLSState(handler),
		ConnContext:       connContext,
		ReadHeaderTimeout: min(10*time.Second, readTimeout),
		ReadTimeout:       readTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnState:         w.count,
	}
	if handler == nil {
		w.ln.Close()
		return w
	}
	w.ends.Go(func() { w.srv.Serve(w.ln) }) // ends with ErrServerClosed and nothing else: a handover does not fail
	return w
}

// withTLSState sets Request.TLS, which net/http leaves nil when it did not shake hands itself.
func withTLSState(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.TLS, _ = r.Context().Value(tlsKey{}).(*tls.ConnectionState)
		next.ServeHTTP(w, r)
	})
}

// count follows the goroutines of net/http: each connection has one, which reports its first state before it starts and its last one when
// it is about to end. The first report comes from the accepting goroutine, which ends is still waiting for.
func (w *web) count(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		w.ends.Add(1)
	case http.StateClosed, http.StateHijacked:
		w.ends.Done()
	}
}

// close lets requests in flight end within the time-out, then cuts them off. It returns when every goroutine has ended.
func (w *web) close(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	w.ln.Close()
	if w.srv.Shutdown(ctx) != nil {
		w.srv.Close()
	}
	w.cancel() // for handlers that do not notice the end of their connection
	w.ends.Wait()
}
