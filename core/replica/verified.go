package replica

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// verifiedName is the file that says when all of a replica's files were last found intact, in unix
// milliseconds. It is not synced: without it they are read again.
const verifiedName = "VERIFIED"

// verifier reads a replica's files to find damage.
type verifier struct {
	dir          string // of the replica
	disk         *disk
	eng          *guardedEngine
	damage       *damageReporter
	logger       *slog.Logger
	wall         func() time.Time
	applied      func() uint64
	closed       func() bool
	scrubStaged  func(damage.Wait) error
	engineFailed func(error) // quarantines the replica

	verifiedMillis atomic.Int64 // see verifiedName; 0 = not since the replica was opened
	suspected      atomic.Bool  // see Group.Suspect
	repairing      sync.Mutex   // held by repairCurrent
}

// Verify reads all files of the replica, and calls wait before each read. Damage quarantines the replica.
func (g *Group) Verify(wait func(bytes int) error) error { return g.verifier.verify(wait) }

func (v *verifier) verify(wait func(bytes int) error) error {
	if v.closed() {
		return ErrClosed
	}
	filled := v.applied() > 0
	if err := v.scrub(wait); err != nil {
		return err
	}
	if filled { // else its rows are yet to come
		v.noteVerified()
	}
	return nil
}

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

// verifyAfter verifies the replica after a checkpoint of it has failed to open. Its own reads may be served from
// a cache, so nothing else would end the retries. Unlike Suspect it blocks, so no retry begins meanwhile.
func (v *verifier) verifyAfter(failure error) {
	if failure != nil && !exhausted(failure) && !v.verifiedWithin(verifyAgainAfter) {
		_ = v.verify(whileOpen(context.Background(), v.closed)) // it quarantines the replica itself
	}
}

// verifyAgainAfter is the pause between two such verifications, if the cause is another.
const verifyAgainAfter = 30 * time.Second

func (v *verifier) noteVerified() {
	f, err := v.disk.fs.Create(filepath.Join(v.dir, verifiedName))
	if err == nil {
		_, err = f.Write([]byte(strconv.FormatInt(v.wall().UnixMilli(), 10) + "\n"))
		err = errors.Join(err, f.Close())
	}
	v.verifiedMillis.Store(v.wall().UnixMilli())
	if err != nil {
		v.logger.Debug("cannot record a verification", "error", err)
	}
}

// VerifiedWithin reports whether the replica's files were found intact at most so long ago, by this node's clock.
func (g *Group) VerifiedWithin(age time.Duration) bool { return g.verifier.verifiedWithin(age) }

func (v *verifier) verifiedWithin(age time.Duration) bool {
	millis := v.verifiedMillis.Load()
	if millis == 0 {
		text, _ := v.disk.readSmall(filepath.Join(v.dir, verifiedName))
		millis, _ = strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	}
	ago := v.wall().Sub(time.UnixMilli(millis))
	return ago >= 0 && ago <= age && !v.closed()
}
