package server

import (
	"context"
	"io"
	"os"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/server/governor"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// The rates of snapshot.bytes_per_second: auto. A partition lacks a replica until its snapshot has
// arrived, so the least rate is above the governor's floor.
const (
	leastSnapshotRate = 64 << 20
	baseSnapshotRate  = 128 << 20
)

// fixedSnapshotRate is snapshot.bytes_per_second for copies that the governor does not pace.
func fixedSnapshotRate(cfg config.Server) config.Size {
	if cfg.Snapshot.BytesPerSecond == config.Auto {
		return leastSnapshotRate
	}
	return cfg.Snapshot.BytesPerSecond
}

// snapshotLimit returns a new limiter that the governor keeps at or above least. If the configuration
// fixes the rate of snapshots, the limiter follows fixed instead.
func (p *pacing) snapshotLimit(least rate.Limit, fixed func(config.Server) config.Size) *rate.Limiter {
	limiter := rate.NewLimiter(rate.Inf, limiterBurstBytes)
	p.live.onReload(func(cfg config.Server) {
		if cfg.Snapshot.BytesPerSecond == config.Auto && p.governed() {
			p.governor.Drive(limiter, governor.Rate{Base: baseSnapshotRate, Least: least})
			return
		}
		p.governor.Release(limiter)
		limiter.SetLimit(limitOf(fixed(cfg)))
	})
	return limiter
}

// incomingSnapshots returns a function that waits after each received chunk, for milliseconds. An idle
// sender does not see this node's clients, and TCP passes the wait on to that sender.
func (p *pacing) incomingSnapshots() func(bytes int) {
	senders := rate.Limit(p.live.get().Snapshot.Parallel)
	limit := p.snapshotLimit(senders*leastSnapshotRate, func(config.Server) config.Size { return 0 })
	return func(bytes int) { _ = pace.Wait(context.Background(), limit, bytes) } // fails only with its context
}

// outgoingSnapshots returns t with its snapshots paced. far reports whether a node is at another site.
func (p *pacing) outgoingSnapshots(t replica.Transport, far func(keys.NodeID) bool) replica.Transport {
	return &pacedSnapshots{
		Transport: t, far: far,
		all: p.snapshotLimit(leastSnapshotRate, fixedSnapshotRate), betweenSites: p.live.newLimiter(fixedSnapshotRate),
	}
}

type pacedSnapshots struct {
	replica.Transport
	far func(keys.NodeID) bool
	all *rate.Limiter
	// betweenSites has a fixed rate: other nodes and systems share that network, and the governor does
	// not see their latency.
	betweenSites *rate.Limiter
}

func (p *pacedSnapshots) SendSnapshot(ctx context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	open := h.Open
	if open == nil {
		open = func(path string) (io.ReadCloser, error) { return os.Open(path) }
	}
	wait := func(bytes int) error {
		if err := pace.Wait(ctx, p.all, bytes); err != nil || !p.far(to) {
			return err
		}
		return pace.Wait(ctx, p.betweenSites, bytes)
	}
	h.Open = func(path string) (io.ReadCloser, error) {
		file, err := open(path)
		if err != nil {
			return nil, err
		}
		return pacedFile{file, wait}, nil
	}
	return p.Transport.SendSnapshot(ctx, to, h, dir)
}

type pacedFile struct {
	io.ReadCloser
	wait func(bytes int) error
}

func (f pacedFile) Read(p []byte) (int, error) {
	n, err := f.ReadCloser.Read(p)
	if waitErr := f.wait(n); waitErr != nil {
		return 0, waitErr
	}
	return n, err
}
