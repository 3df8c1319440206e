package server

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/server/governor"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// The limits of background work at the governor's speed 1. Beside a fixed limits.background_percent,
// these rates are what auto means.
const (
	basePercent    = 10
	baseBackupRate = 64 << 20
	baseLoadRate   = 32 << 20
)

// pacing limits backups, restores, loads, merges and snapshots.
type pacing struct {
	live       *liveConfig
	percent    int // limits.background_percent at the start
	governor   *governor.Governor
	background *pace.Share // of the work for backups and bulk loads
	restoring  *pace.Share // of the work for restores
}

func newPacing(live *liveConfig) *pacing {
	p := &pacing{live: live, percent: live.get().Limits.BackgroundPercent, governor: governor.New(cpuSeconds)}
	p.background = p.newShare(pace.Steady, 0)
	if p.governed() { // a fixed percentage does not apply to restores
		p.restoring = p.newShare(pace.Steady, 1) // somebody is waiting for the table
	}
	return p
}

// governed reports whether foreground latency paces background work. A reload does not change it.
func (p *pacing) governed() bool { return p.percent == config.Auto }

// newShare returns a share of the CPU that follows limits.background_percent. With auto, it is made
// by governed, and kept at or above leastSpeed.
func (p *pacing) newShare(governed func(float64, int) *pace.Share, leastSpeed rate.Limit) *pace.Share {
	if !p.governed() {
		return pace.New(float64(p.percent), runtime.NumCPU())
	}
	share := governed(basePercent, runtime.GOMAXPROCS(0))
	base := share.Limiter().Limit()
	p.governor.Drive(share.Limiter(), governor.Rate{Base: base, Least: leastSpeed * base})
	return share
}

// merges returns the engine's SharedOptions.MergesAtOnce and Rest. Merges have their own share,
// so that a backup does not wait for them. It stays at speed 1 or above: a merge that falls behind the
// flushes has to finish unthrottled.
func (p *pacing) merges() (atOnce int, rest func(time.Duration) time.Duration) {
	percent := p.percent
	if p.governed() {
		percent = basePercent
	}
	if share := p.newShare(pace.New, 1); share != nil {
		rest = share.Pause
	}
	return percent * runtime.NumCPU() / 100, rest
}

// backupLimit returns a new limiter that follows backup.bytes_per_second.
func (p *pacing) backupLimit() *rate.Limiter { return p.backgroundLimit(backupRate, baseBackupRate) }

// loadLimit returns a new limiter that follows load.bytes_per_second.
func (p *pacing) loadLimit() *rate.Limiter { return p.backgroundLimit(loadRate, baseLoadRate) }

// backgroundLimit is newLimiter for a rate that may be auto.
func (p *pacing) backgroundLimit(bytesPerSecond func(config.Server) config.Size, base rate.Limit) *rate.Limiter {
	limiter := rate.NewLimiter(rate.Inf, limiterBurstBytes)
	p.live.onReload(func(cfg config.Server) {
		switch n := bytesPerSecond(cfg); {
		case n != config.Auto:
			p.governor.Release(limiter)
			limiter.SetLimit(limitOf(n))
		case p.governed():
			p.governor.Drive(limiter, governor.Rate{Base: base})
		default:
			limiter.SetLimit(base)
		}
	})
	return limiter
}

// rows bounds how fast the rows of sets become files.
func (p *pacing) rows() intake.Pace {
	limit := p.loadLimit()
	return func(ctx context.Context, bytes int, took time.Duration) error {
		if err := p.background.Rest(ctx, took); err != nil {
			return err
		}
		return pace.Wait(ctx, limit, bytes)
	}
}

// verifications is node.Options.PaceVerify. A repair waits for these reads, so they have the rate of its snapshot.
func (p *pacing) verifications() func(context.Context, int) error {
	limit := p.snapshotLimit(leastSnapshotRate, fixedSnapshotRate)
	return func(ctx context.Context, bytes int) error { return pace.Wait(ctx, limit, bytes) }
}

// observeRequest reports an answered client request to the governor.
func (p *pacing) observeRequest(write bool, took time.Duration) {
	source := governor.Reads
	if write {
		source = governor.Writes
	}
	p.governor.Observe(source, took, 1)
}

// observeBatch reports a sync of the raft log to the governor.
func (p *pacing) observeBatch(b logstore.BatchInfo) {
	if b.Synced {
		p.governor.Observe(governor.LogSyncs, b.Latency, b.Entries)
	}
}

// cpuSeconds is the CPU time of this process for each processor that it may use.
func cpuSeconds() float64 {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano()+u.Stime.Nano()).Seconds() / float64(runtime.GOMAXPROCS(0))
}
