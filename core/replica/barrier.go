package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// barrier is a replica's state in a consistent cut (C1). It does no I/O and reads no clock; all
// times are monotonic ns. See cut.go for the protocol.
type barrier struct {
	// pausing is true while the barrier entry is applied and nothing after it is. It changes only
	// under mu, and implies cut != "".
	pausing atomic.Bool
	// hiddenUntil is when stale reads resume; 0 = they are allowed. A replica that does not pause
	// sets it before it applies anything after the barrier.
	hiddenUntil atomic.Int64

	mu     sync.Mutex // guards what follows; no other lock is taken under it
	cut    string     // "" = none
	term   uint64     // in which the barrier was proposed
	until  int64      // when the leader resumes without a release
	place  Place      // valid while pausing
	since  int64      // start of the pause
	reason error      // why there is no pause although the barrier is applied
}

func (b *barrier) paused() bool { return b.pausing.Load() }

// begin announces the barrier of a cut. Only one can be pending at a time.
func (b *barrier) begin(cut string, term uint64, until int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cut != "" {
		return fmt.Errorf("%w: %s", ErrCutting, b.cut)
	}
	b.cut = cut
	b.term = term
	b.until = until
	b.place, b.reason = Place{}, ErrNotStanding
	return nil
}

// reach pauses at an applied barrier, unless it has ended, is of another term, or is refused.
func (b *barrier) reach(cut string, place Place, now int64, refused error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.cut != cut || b.term != place.Term:
	case refused != nil:
		b.reason = refused
	default:
		b.place, b.since = place, now
		b.pausing.Store(true)
	}
}

// at returns the log position at which the leader is paused for a cut.
func (b *barrier) at(cut string) (Place, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.cut != cut:
		return Place{}, fmt.Errorf("%w of cut %s", ErrNotStanding, cut)
	case !b.pausing.Load():
		return Place{}, fmt.Errorf("cut %s: %w", cut, b.reason)
	}
	return b.place, nil
}

// end ends the barrier of a cut, or any barrier if cut is "". It returns the length of the pause,
// and whether there was such a barrier.
func (b *barrier) end(cut string, now int64) (pause time.Duration, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cut == "" || cut != "" && cut != b.cut {
		return 0, false
	}
	b.cut = ""
	if b.pausing.Swap(false) {
		pause = time.Duration(now - b.since)
	}
	return pause, true
}

func (b *barrier) pending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.cut != ""
}

func (b *barrier) expired(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.cut != "" && now >= b.until
}

// hide refuses stale reads for as long as any leader can be paused.
func (b *barrier) hide(now int64) { b.hiddenUntil.Store(now + int64(MaxHold)) }

func (b *barrier) reveal() { b.hiddenUntil.Store(0) }

func (b *barrier) hides(now func() int64) bool {
	until := b.hiddenUntil.Load()
	return until != 0 && now() < until
}
