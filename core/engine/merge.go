package engine

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
)

// merges throttles the compactions that merge ingested rows with older ones. A load reaches all
// engines of a node at once, and merging it at full speed would starve clients. These compactions
// write in small pieces, and sleep in between for as long as SharedOptions.Rest says; less as level
// 0 grows. Flushes are not throttled; see compactions for the other compactions.
//
// Merges also take turns, SharedOptions.MergesAtOnce at a time. Run together, all would finish
// late, level 0 would grow in every engine, and all would speed up at the same time.
//
// While a node's engines are still ingesting, clients wait for each in turn, so every compaction
// that starts then is paused. Most of those are triggered by the flush before an ingest, and would
// rewrite the whole partition.
//
// Compactions that run during a step of a manual compaction are throttled in the same way.
//
// An engine runs one compaction at a time and its events arrive in order, so the non-atomic fields
// need no lock.
type merges struct {
	shared  *Shared
	behind  *atomic.Int32           // sublevels of level 0
	loaded  map[pebble.FileNum]bool // tables above the last level that contain ingested rows
	merging bool                    // the current compaction has ingested rows
	step    atomic.Pointer[step]    // of a manual compaction, nil if none runs
	output  atomic.Pointer[mergeOutput]
	closing <-chan struct{}
	failed  <-chan struct{}
}

// mergeOutput is the table that a throttled compaction is writing.
type mergeOutput struct {
	path  string
	step  *step     // nil unless the compaction is manual
	since time.Time // end of the last sleep
}

const (
	// mergePiece is the working time between two sleeps.
	mergePiece = time.Millisecond
	// restPiece is how often a sleeping merge rechecks level 0.
	restPiece = 100 * time.Millisecond
)

const lastLevel = 6

// turns tracks which merges of a node may run.
type turns struct {
	most int // see SharedOptions.MergesAtOnce

	mu sync.Mutex // guards at
	at []turn
}

type turn struct {
	of   *merges
	seen time.Time // when the merge last called take
}

const (
	// overtakes is how much deeper an engine's level 0 must be to take a running merge's turn.
	overtakes = maxL0Sublevels / 6
	// hurries is the depth at which a merge runs without a turn, because commits would soon stall.
	hurries = maxL0Sublevels - overtakes
	// idles is how long a turn may go unused, as on a hung or full disk, before another takes it.
	idles = 10 * time.Second
)

// take acquires or renews a turn for m, and reports whether m may run.
func (t *turns) take(m *merges, now time.Time) bool {
	behind := m.behind.Load()
	if behind >= hurries {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	mine := slices.IndexFunc(t.at, func(at turn) bool { return at.of == m })
	if mine < 0 && len(t.at) < t.most {
		mine = len(t.at)
		t.at = append(t.at, turn{})
	}
	if mine < 0 {
		mine = slices.IndexFunc(t.at, func(at turn) bool { return now.Sub(at.seen) > idles || behind >= at.of.behind.Load()+overtakes })
	}
	if mine < 0 {
		return false
	}
	t.at[mine] = turn{m, now}
	return true
}

// leave releases m's turn, if it has one.
func (t *turns) leave(m *merges) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at = slices.DeleteFunc(t.at, func(at turn) bool { return at.of == m })
}

func (m *merges) begin(c *pebble.CompactionInfo) {
	m.merging = false
	if m.shared.opts.Rest == nil {
		return
	}
	for _, level := range c.Input {
		for _, t := range level.Tables {
			// An ingested table has a single sequence number until it is rewritten.
			ingested := t.SmallestSeqNum == t.LargestSeqNum && t.LargestSeqNum > 0
			m.merging = m.merging || ingested || m.loaded[t.FileNum]
		}
	}
}

func (m *merges) created(t *pebble.TableCreateInfo) {
	s := m.step.Load()
	if t.Reason == "compacting" && (m.merging || s != nil || m.shared.holding()) {
		m.output.Store(&mergeOutput{path: t.Path, step: s, since: time.Now()})
	}
}

func (m *merges) end(c *pebble.CompactionInfo) {
	m.output.Store(nil)
	m.shared.turns.leave(m)
	if c.Err != nil {
		return
	}
	for _, level := range c.Input {
		for _, t := range level.Tables {
			delete(m.loaded, t.FileNum)
		}
	}
	if m.merging && c.Output.Level < lastLevel {
		for _, t := range c.Output.Tables {
			m.loaded[t.FileNum] = true
		}
	}
}

// rest throttles a merge, and is called before each write to a file. Close cancels a merge instead
// of waiting for it; Pebble restarts it after the next Open.
func (m *merges) rest(path string, n int) error {
	o := m.output.Load()
	if o == nil || o.path != path {
		return nil
	}
	select {
	case <-m.closing:
		return pebble.ErrCancelledCompaction
	default:
	}
	if o.step != nil {
		if err := o.step.admit(n); err != nil {
			return err
		}
	}
	worked := time.Since(o.since)
	if worked < mergePiece || m.shared.opts.Rest == nil {
		return nil
	}
	// Do not report unthrottled work to Rest, or other merges would have to sleep for it.
	if patience := m.patience(); patience > 0 {
		until := time.Now().Add(m.shared.opts.Rest(time.Duration(float64(worked) * patience)))
		for open := true; open && m.patience() > 0; {
			left := time.Until(until)
			if m.shared.holding() {
				left = restPiece
			}
			if left <= 0 || o.step.ended() {
				break
			}
			open = m.pause(min(left, restPiece))
		}
	}
	for open := true; open && !o.step.ended() && !m.shared.turns.take(m, time.Now()); {
		open = m.pause(restPiece)
	}
	o.since = time.Now()
	return nil
}

// pause sleeps, and reports whether the engine is still open and has not failed.
func (m *merges) pause(d time.Duration) bool {
	m.shared.rested.Add(int64(d))
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-m.closing:
	case <-m.failed:
	}
	return false
}

// patience returns the fraction of the work that is throttled: 1 until level 0 is a third of the
// depth that stalls commits, falling to 0 at two thirds.
func (m *merges) patience() float64 {
	const third = maxL0Sublevels / 3
	return min(1, max(0, float64(2*third-m.behind.Load())/third))
}
