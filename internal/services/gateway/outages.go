package gateway

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// outageLogGap is the least time between two warnings about an outage.
	outageLogGap = 10 * time.Second
	// outageQuiet without a failure ends an outage. One success does not, since it may be of another
	// partition.
	outageQuiet = time.Second
)

// outages logs when commands fail for lack of the cluster or a table, and when they stop failing.
type outages struct {
	log    *slog.Logger
	warned atomic.Bool // of an outage that has not ended; set under mu

	mu                       sync.Mutex // guards the following
	lastFailure, lastWarning time.Time
	failures                 int // since the last recovery
}

// observe takes the result of a command that used the cluster.
func (o *outages) observe(err error) {
	switch {
	case err == nil:
		if o.warned.Load() {
			o.succeeded()
		}
	case errors.Is(err, client.ErrTableNotFound):
		o.failed("commands fail: the table does not exist", ExplainMissingTable(err))
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOutcomeUnknown), errors.Is(err, client.ErrBusy):
		o.failed("commands fail: the cluster is unreachable or overloaded; see pegasus cluster health", err)
	}
}

func (o *outages) failed(message string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failures++
	o.lastFailure = time.Now()
	if time.Since(o.lastWarning) >= outageLogGap {
		o.lastWarning = o.lastFailure
		o.warned.Store(true)
		o.log.Warn(message, "failed", o.failures, "error", err)
	}
}

func (o *outages) succeeded() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.lastFailure) >= outageQuiet && o.warned.Swap(false) {
		o.log.Info("commands succeed again", "failed", o.failures)
		o.failures = 0
	}
}

// outagesOf keeps GEO commands apart, because they can fail alone: they need a second table.
func (s *session) outagesOf(c *command) *outages {
	if c.scope == geoSet {
		return &s.gateway.geoOutages
	}
	return &s.database.outages
}
