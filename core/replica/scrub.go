package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// scrub reads everything that the replica needs to start again. It rewrites damaged small files, and
// removes damaged staged ones.
func (v *verifier) scrub(wait func(bytes int) error) error {
	pointer := v.repairCurrent()
	if err := v.eng.opened.Load().Scrub(wait); err != nil {
		if errors.Is(err, engine.ErrFailed) { // the engine's own report may come later
			v.engineFailed(err)
		}
		return err
	}
	return errors.Join(pointer, v.scrubStaged(wait))
}

func (v *verifier) repairCurrent() error {
	return v.eng.use(func(e *engine.Engine) error { // excludes a swap and a removal
		v.repairing.Lock()
		defer v.repairing.Unlock()
		return v.damage.repairSmall(v.damage.diskOf(v.dir), filepath.Join(v.dir, currentName), filepath.Base(e.Dir())+"\n")
	})
}

// repairSmall rewrites a file in a data directory unless it has the wanted content.
func (r *damageReporter) repairSmall(dataDir, path, want string) error {
	found, err := damage.Compare(r.disk.fs, path, []byte(want))
	if found == nil {
		return err
	}
	if err := r.disk.writeSmall(filepath.Dir(path), filepath.Base(path), []byte(want)); err != nil {
		return fmt.Errorf("%w; rewrite it: %w", found, err)
	}
	r.noteRepair(dataDir, found)
	return nil
}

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

// damageReporter attributes damage to the disk that has it.
type damageReporter struct {
	disk *disk
	log  *damagelog.Log
	home string // HostOptions.Dir
}

// nodeDir has the home directory, and is taken to have the log.
func (r *damageReporter) nodeDir() string { return filepath.Dir(r.home) }

// diskOf names the disk of a replica's directory as the operator has configured it.
func (r *damageReporter) diskOf(replicaDir string) string {
	if dir := filepath.Dir(replicaDir); dir != filepath.Clean(r.home) {
		return dir
	}
	return r.nodeDir()
}

func (r *damageReporter) noteRepair(dataDir string, found error) {
	r.disk.logger.Error("a damaged file was rewritten: check its disk", "error", found)
	r.log.Found(dataDir, fmt.Errorf("%w; it was rewritten", found))
}

// noteQuarantine records why the replica in dir has stopped, if the cause is damage.
func (r *damageReporter) noteQuarantine(id keys.ReplicaID, dir string, cause error) {
	code, disk := errcode.Of(cause), r.diskOf(dir)
	switch {
	case code == errcode.Held, code == errcode.Superseded, code.SetsAside(), errors.Is(cause, ErrHeld):
		return
	case exhausted(cause), errors.Is(cause, logstore.ErrClosed), errors.Is(cause, ErrClosed):
		return
	case errors.Is(cause, logstore.ErrCorrupt):
		disk = r.nodeDir()
	}
	r.log.Found(disk, fmt.Errorf("replica %s was quarantined: %w", id, cause))
}

// checkOpens finds out without a write whether the engine in dir fits its log. Opening it for writing
// deletes the tables that its MANIFEST does not name, which may be because that has lost its end.
func (d *disk) checkOpens(dir string, log *logstore.Log) error {
	applied, _, _, err := d.inspect(dir)
	return cmp.Or(err, checkLog(log, applied.Index))
}

// checkLog fails if the log lacks the entries that follow the applied index.
func checkLog(log *logstore.Log, applied uint64) error {
	switch truncated, _ := log.Truncated(); {
	case log.Check() != nil:
		return log.Check()
	case log.HardState() == nil && applied > firstIndex: // the log is written before anything is applied
		return fmt.Errorf("engine has applied up to %d, but there is no log: its entries are lost", applied)
	case applied < truncated:
		return fmt.Errorf("engine has applied up to %d, the log starts at %d: entries in between are missing", applied, truncated+1)
	}
	return nil
}
