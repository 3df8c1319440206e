package server

import (
	"sync"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/internal/services/config"
)

// liveConfig is the configuration in effect. Server.cfg keeps the one that the node started with.
type liveConfig struct {
	mu       sync.Mutex // guards all; held while watchers run
	cfg      config.Server
	watchers []func(config.Server)
}

func (l *liveConfig) get() config.Server {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg
}

// onReload calls apply with the configuration in effect, now and after each reload. It is for
// components that live as long as the server; apply must not block.
func (l *liveConfig) onReload(apply func(cfg config.Server)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers = append(l.watchers, apply)
	apply(l.cfg)
}

// Reload applies the reloadable keys of a valid configuration, also to work in progress. It logs
// what changed and what needs a restart.
func (s *Server) Reload(next config.Server) {
	s.live.mu.Lock()
	defer s.live.mu.Unlock()
	merged, _, needRestart := s.live.cfg.Reload(next)
	if err := s.security.checkReload(merged); err != nil {
		s.log.Error("configuration not reloaded: restart the node to apply it", "keys", needRestart, "error", err)
		return
	}
	s.security.keepArchives(s.live.cfg, &merged)
	_, changed, _ := s.live.cfg.Reload(merged)
	s.security.auditReload(s.live.cfg, merged)
	s.live.cfg = merged
	for _, apply := range s.live.watchers {
		apply(merged)
	}
	if err := s.transport.ReloadTLS(); err != nil {
		s.log.Error("certificates not reloaded: the previous ones stay in use", "error", err)
	}
	if len(needRestart) > 0 {
		s.log.Warn("some keys were not reloaded: restart the node to apply them", "keys", needRestart)
	}
	if n := s.data.Load(); n != nil && len(changed) > 0 {
		n.NoteReload(changed)
	}
	s.warnOf(merged)
	s.log.Info("configuration reloaded", "changed", changed)
}

// warnOf logs the probable mistakes in a configuration.
func (s *Server) warnOf(cfg config.Server) {
	machine, _ := config.MachineMemory() // 0 skips the comparison
	for _, warning := range cfg.Warnings(machine) {
		s.log.Warn("check the configuration", "problem", warning)
	}
}

// limiterBurstBytes is the burst of the limiters that newLimiter returns.
const limiterBurstBytes = 1 << 20

// newLimiter returns a limiter that follows a rate of the configuration, where 0 means unlimited.
// The server keeps it for its lifetime.
func (l *liveConfig) newLimiter(bytesPerSecond func(config.Server) config.Size) *rate.Limiter {
	limiter := rate.NewLimiter(rate.Inf, limiterBurstBytes)
	l.onReload(func(cfg config.Server) { limiter.SetLimit(limitOf(bytesPerSecond(cfg))) })
	return limiter
}

func limitOf(bytesPerSecond config.Size) rate.Limit {
	if bytesPerSecond > 0 {
		return rate.Limit(bytesPerSecond)
	}
	return rate.Inf
}

func backupRate(cfg config.Server) config.Size { return cfg.Backup.BytesPerSecond }
func loadRate(cfg config.Server) config.Size   { return cfg.Load.BytesPerSecond }
func scrubRate(cfg config.Server) config.Size  { return cfg.Storage.ScrubBytesPerSecond }

// applyRates updates the components that own their limiters.
func (s *Server) applyRates(cfg config.Server) {
	if n := s.data.Load(); n != nil {
		n.SetExportRate(int(cfg.Export.BytesPerSecond))
		s.links.SetRates(int(cfg.Export.BytesPerSecond), int64(cfg.Limits.LinkBytesPerSecond))
		n.SetSlowRequest(cfg.Log.SlowRequest)
	}
}
