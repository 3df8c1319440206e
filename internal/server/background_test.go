package server

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestBackgroundLimits(t *testing.T) {
	const auto, inf, mib = config.Auto, rate.Inf, 1 << 20
	tenth := rate.Limit(100_000 * runtime.NumCPU())
	type limits struct{ cpu, bytes rate.Limit }
	for name, row := range map[string]struct {
		percent    int
		from, to   config.Size // backup.bytes_per_second, before and after a reload
		idle, busy limits
	}{
		"defaults":          {auto, auto, auto, limits{inf, inf}, limits{rate.Limit(25_000 * runtime.GOMAXPROCS(0)), 16 * mib}},
		"reload to auto":    {auto, mib, auto, limits{inf, inf}, limits{0, 16 * mib}},
		"reload to a rate":  {auto, auto, 64 * mib, limits{inf, 64 * mib}, limits{0, 64 * mib}},
		"reload to 0":       {auto, auto, 0, limits{inf, inf}, limits{0, inf}},
		"fixed percent":     {10, auto, auto, limits{tenth, 64 * mib}, limits{tenth, 64 * mib}},
		"unlimited percent": {100, auto, auto, limits{inf, 64 * mib}, limits{inf, 64 * mib}},
		"all unlimited":     {100, 0, 0, limits{inf, inf}, limits{inf, inf}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				live := &liveConfig{cfg: config.DefaultServer()}
				live.cfg.Limits.BackgroundPercent, live.cfg.Backup.BytesPerSecond = row.percent, row.from
				s := newPacing(live)
				bytes := s.backupLimit()
				s.live.cfg.Backup.BytesPerSecond = row.to
				for _, apply := range s.live.watchers {
					apply(s.live.cfg)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() { _ = s.governor.Run(ctx) }()
				expect := func(when string, want limits) { // a cpu of 0 is not checked
					got := limits{inf, bytes.Limit()}
					if s.background != nil {
						got.cpu = s.background.Limiter().Limit()
					}
					if got.bytes != want.bytes || want.cpu != 0 && got.cpu != want.cpu {
						t.Errorf("%s: %v, want %v", when, got, want)
					}
				}
				time.Sleep(time.Second)
				expect("idle", row.idle)
				for range 100 { // as on a node that has only followers
					s.observeBatch(logstore.BatchInfo{Synced: true, Entries: 5, Latency: time.Millisecond})
					time.Sleep(10 * time.Millisecond)
				}
				expect("busy", row.busy)
			})
		})
	}
}
