package overview

import (
	"context"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

const (
	// A check follows the last one after a pause of restFactor times its duration, but at least minPause. A large
	// cluster thus spends little of its time on checks.
	minPause   = 10 * time.Second
	restFactor = 10
	maxPause   = time.Minute
	// checkTimeout ends a check that hangs. Its failure is a finding.
	checkTimeout = time.Minute
)

// Watch keeps the findings of a cluster for its metrics. It checks only while somebody reads them, so a cluster that
// nobody monitors asks no node, folder or linked cluster.
type Watch struct {
	leads  func() bool
	check  func(context.Context) ([]admin.Finding, error)
	wanted chan struct{}

	mu       sync.Mutex // guards what follows
	findings []admin.Finding
	at       time.Time // zero = not checked under this leadership
}

// NewWatch returns a Watch that checks while this member leads the control plane.
func NewWatch(leads func() bool, check func(context.Context) ([]admin.Finding, error)) *Watch {
	return &Watch{leads: leads, check: check, wanted: make(chan struct{}, 1)}
}

// Latest returns the findings of the last check and its time, and asks for the next one. It never waits.
func (w *Watch) Latest() ([]admin.Finding, time.Time) {
	if !w.leads() {
		w.store(nil, time.Time{})
		return nil, time.Time{}
	}
	select {
	case w.wanted <- struct{}{}:
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.findings, w.at
}

func (w *Watch) store(findings []admin.Finding, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.findings, w.at = findings, at
}

// Run makes the checks until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for {
		select {
		case <-w.wanted:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		w.store(w.checkOnce(ctx), began)
		if retry.Sleep(ctx, min(max(restFactor*time.Since(began), minPause), maxPause)) != nil {
			return
		}
	}
}

func (w *Watch) checkOnce(ctx context.Context) []admin.Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	findings, err := w.check(ctx)
	if err != nil {
		return []admin.Finding{{Code: health.CodeUnknown, Severity: admin.SeverityAtRisk, What: err.Error()}}
	}
	return findings
}
