package server

import (
	"github.com/pegasuskv/pegasus/internal/logqueue"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
)

// WatchLog reports on the queue of the node's log, in metrics and health. Call it before Run.
func (s *Server) WatchLog(q *logqueue.Queue) {
	s.logQueue = q
	s.registry.MustRegister(metrics.LogLines(q.Dropped))
}

func (s *Server) logWarnings() []string {
	if s.logQueue == nil || !s.logQueue.Stalled() {
		return nil
	}
	return []string{"its standard error is not being read, so log lines are dropped: check journald or the container runtime"}
}
