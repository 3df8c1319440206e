package server

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/protection"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// ownTimeout bounds a question to this cluster's control plane on behalf of a caller.
	ownTimeout = 3 * time.Second
	// linkedTimeout bounds a question to a linked cluster on behalf of a caller.
	linkedTimeout = 2 * time.Second
)

// protectionRoutes adds the routes that say what a loss of the site would cost.
func (s *Server) protectionRoutes(mux *http.ServeMux) {
	monitor := protection.New(protection.Options{
		Control: func() protection.Control { return s.control(ownTimeout) },
		Dial:    dialLinked, Open: s.openExisting, BackupFolders: s.meta.BackupFolders, Verified: s.meta.LastProven,
	})
	var start sync.Once
	handle := func(pattern string, answer func(*http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if !s.meta.Leading() {
				s.meta.Forward(w, r)
				return
			}
			start.Do(func() { go monitor.Run(listenerContext(r)) })
			body, err := answer(r)
			if !s.meta.Leading() { // what only the leader knows may be missing
				s.meta.Forward(w, r)
				return
			}
			writeAnswer(w, body, err)
		})
	}
	handle("GET /api/v1/cluster/protection", func(r *http.Request) (any, error) {
		return monitor.Protection(r.Context())
	})
	handle("GET /api/v1/tables/{table}/timeline", func(r *http.Request) (any, error) {
		return monitor.Timeline(r.Context(), r.PathValue("table"))
	})
}

// listenerContext ends when the listener that took a request stops.
func listenerContext(r *http.Request) context.Context {
	return r.Context().Value(http.ServerContextKey).(*http.Server).BaseContext(nil)
}

func dialLinked(remote admin.Remote) (protection.Peer, error) {
	reach, err := direct.Reach(remote, direct.Access{})
	if err != nil {
		return nil, err
	}
	return reach.Control(linkedTimeout), nil
}
