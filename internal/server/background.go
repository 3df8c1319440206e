package server

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/server/config"
	"github.com/pegasuskv/pegasus/internal/server/governor"
)

// The limits of background work at the governor's speed 1. Beside a fixed limits.background_percent,
// these rates are what auto means.
const (
	basePercent    = 10
	baseBackupRate = 64 << 20
	baseLoadRate   = 32 << 20
)

// openBackground sets up the pacing of backups, restores, loads and merges.
func (s *Server) openBackground() {
	s.governor = governor.New(cpuSeconds)
	s.background = s.newShare(pace.Steady, 0)
	if s.governed() { // a fixed percentage does not apply to restores
		s.restoring = s.newShare(pace.Steady, 1) // somebody is waiting for the table
	}
}

// governed reports whether foreground latency paces background work. A reload does not change it.
func (s *Server) governed() bool { return s.cfg.Limits.BackgroundPercent == config.Auto }

// newShare returns a share of the CPU that follows limits.background_percent. With auto, it is made
// by governed, and kept at or above leastSpeed.
func (s *Server) newShare(governed func(float64, int) *pace.Share, leastSpeed rate.Limit) *pace.Share {
	if !s.governed() {
		return pace.New(float64(s.cfg.Limits.BackgroundPercent), runtime.NumCPU())
	}
	share := governed(basePercent, runtime.GOMAXPROCS(0))
	base := share.Limiter().Limit()
	s.governor.Drive(share.Limiter(), governor.Rate{Base: base, Least: leastSpeed * base})
	return share
}

// mergePacing returns the engine's SharedOptions.MergesAtOnce and Rest. Merges have their own share,
// so that a backup does not wait for them. It stays at speed 1 or above: a merge that falls behind the
// flushes has to finish unthrottled.
func (s *Server) mergePacing() (atOnce int, rest func(time.Duration) time.Duration) {
	percent := s.cfg.Limits.BackgroundPercent
	if s.governed() {
		percent = basePercent
	}
	if share := s.newShare(pace.New, 1); share != nil {
		rest = share.Pause
	}
	return percent * runtime.NumCPU() / 100, rest
}

// backupLimit returns a new limiter that follows backup.bytes_per_second.
func (s *Server) backupLimit() *rate.Limiter { return s.backgroundLimit(backupRate, baseBackupRate) }

// loadLimit returns a new limiter that follows load.bytes_per_second.
func (s *Server) loadLimit() *rate.Limiter { return s.backgroundLimit(loadRate, baseLoadRate) }

// backgroundLimit is newLimiter for a rate that may be auto.
func (s *Server) backgroundLimit(bytesPerSecond func(config.Server) config.Size, base rate.Limit) *rate.Limiter {
	limiter := rate.NewLimiter(rate.Inf, limiterBurstBytes)
	s.onReload(func(cfg config.Server) {
		switch n := bytesPerSecond(cfg); {
		case n != config.Auto:
			s.governor.Release(limiter)
			limiter.SetLimit(limitOf(n))
		case s.governed():
			s.governor.Drive(limiter, governor.Rate{Base: base})
		default:
			limiter.SetLimit(base)
		}
	})
	return limiter
}

// observeRequest reports an answered client request to the governor.
func (s *Server) observeRequest(write bool, took time.Duration) {
	source := governor.Reads
	if write {
		source = governor.Writes
	}
	s.governor.Observe(source, took, 1)
}

// observeBatch reports a sync of the raft log to the governor.
func (s *Server) observeBatch(b logstore.BatchInfo) {
	if b.Synced {
		s.governor.Observe(governor.LogSyncs, b.Latency, b.Entries)
	}
}

// cpuSeconds is the CPU time of this process for each processor that it may use.
func cpuSeconds() float64 {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano()+u.Stime.Nano()).Seconds() / float64(runtime.GOMAXPROCS(0))
}
