package server

import (
	"cmp"
	"context"
	"runtime"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/server/memory"
)

// OwnProcess says that no other node runs in this process, so that its memory budget can be
// enforced. Call it before Run.
func (s *Server) OwnProcess() { s.ownsProcess = true }

func (s *Server) runMemory(ctx context.Context) {
	opts := memory.Options{WithholdCache: s.shared.WithholdCache, ReleaseC: engine.ReleaseFreeMemory, Cores: runtime.GOMAXPROCS(0), Logger: s.log}
	if sizes := s.cfg.Storage.Sized(); s.ownsProcess {
		opts.BudgetBytes = int64(max(sizes.MemoryBytes, sizes.ResidentBytes()/4*5)) // sizes that were set go first
		opts.CacheRoom = func() int64 { return int64(sizes.CacheBytes) - s.shared.Metrics().BlockCacheBytes }
		if s.cfg.Storage.CacheBytes == 0 {
			opts.SpareCacheBytes = int64(sizes.CacheBytes) / 8 * 7
		}
	}
	memory.New(opts).Run(ctx)
}

// listenerQueueBytes returns limits.listener_queue_bytes, or its share of the budget. A write in flight
// takes about three times its size.
func (s *Server) listenerQueueBytes() int64 {
	return int64(cmp.Or(s.cfg.Limits.ListenerQueueBytes, min(s.cfg.Storage.Sized().MemoryBytes/16, 256<<20)))
}
