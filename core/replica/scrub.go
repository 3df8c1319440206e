package replica

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// ScrubDir verifies the host's own files in one of Dirs. It rewrites those beside the home directory,
// but not a marker, which may differ because another disk is mounted there.
func (h *Host) ScrubDir(dir string) error { return h.dirs.scrub(dir) }

func (s *dataDirs) scrub(dir string) error {
	for _, d := range s.all[1:] {
		if d.path != dir {
			continue
		}
		found, err := damage.Compare(s.disk.fs, filepath.Join(dir, markerName), []byte(d.marker))
		if found != nil {
			return fmt.Errorf("%w; if the right disk is mounted, write %q into it", found, d.marker)
		}
		return err
	}
	return s.own.scrub(s.damage)
}

// Suspect has Run verify the replica soon. It is for callers that have met damage in a copy of its files.
func (g *Group) Suspect() { g.verifier.suspected.Store(true) }

// verifySuspects also saves the unflushed rows of replicas whose log is broken.
func (h *Host) verifySuspects(ctx context.Context) {
	for _, g := range h.all() {
		if g.verifier.suspected.Swap(false) {
			_ = g.Verify(resting(ctx)) // damage quarantines it, and the scrub reports other errors
		}
		if g.log.Check() != nil && g.closed.Load() && !g.rowsSaved.Swap(true) { // the log can no longer replay them
			g.checkpoints.abandon()
			_ = g.eng.opened.Load().Flush() // the engine reports its own failures
		}
	}
}

// resting returns a Wait that throttles like the purge.
func resting(ctx context.Context) damage.Wait {
	const stint = 20 * time.Millisecond
	began := time.Now()
	return func(int) error {
		if worked := time.Since(began); worked >= stint {
			_ = retry.Sleep(ctx, min(purgeRest*worked, maintainEvery))
			began = time.Now()
		}
		return ctx.Err()
	}
}
