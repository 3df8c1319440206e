package engine

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble"
)

// merges keeps compactions out of the way of clients that merge what was ingested with older rows. A load comes to all engines of a node at one
// moment, and all of them would merge it at once, as fast as the disk goes. These compactions write in small pieces and rest in between, for as long as
// SharedOptions.Rest says; less where level 0 grows meanwhile. Others, and flushes, are as fast as they can.
//
// They go on one after the other, or a few at a time where many processors may merge. If all did at once they would all end late, and level 0 would grow in
// each engine until they hurry, all at one moment.
//
// While engines are still taking the load in, clients wait for each of them in turn, so all compactions that begin then make way altogether: most of them
// come from the flushes before the ingests, and would write all of the table anew.
//
// Compactions that run during a step of a manual compaction are throttled in the same way.
//
// An engine has one compaction at a time. Its events come in order, so what is not atomic needs no lock.
type merges struct {
	shared  *Shared
	behind  *atomic.Int32           // sublevels of level 0
	loaded  map[pebble.FileNum]bool // tables above the last level with ingested rows, which have to be merged once more
	merging bool                    // the compaction at hand has such rows
	step    atomic.Pointer[step]    // of a manual compaction, nil if none runs
	output  atomic.Pointer[mergeOutput]
	closing <-chan struct{}
	failed  <-chan struct{}
}

// mergeOutput is the table that such a compaction writes.
type mergeOutput struct {
	path  string
	step  *step     // nil unless the compaction is manual
	since time.Time // the last rest ended
}

const (
	// mergePiece is how long is worked between two rests.
	mergePiece = time.Millisecond
	// restPiece is how often somebody who rests looks at level 0.
	restPiece = 100 * time.Millisecond
)

const lastLevel = 6

// turns are the merges of a node that go on.
type turns struct {
	most int // see SharedOptions.MergesAtOnce

	mu sync.Mutex // guards at
	at []turn
}

type turn struct {
	of   *merges
	seen time.Time // it has last asked to go on
}

const (
	// overtakes is by how many tables on level 0 an engine is ahead of the one whose merge goes on, and takes its turn.
	overtakes = maxL0Sublevels / 6
	// hurries is how many make a merge go on without a turn: commits wait soon.
	hurries = maxL0Sublevels - overtakes
	// idles is after how long a turn is free of which nothing is heard: its disk hangs, or is full.
	idles = 10 * time.Second
)

// take says whether a merge may go on.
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

// leave lets the next merge go on, if it was this one's turn.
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
			// What was ingested has one sequence number, as long as it was not written anew.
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

// rest is called before each write to a file. Close does not wait for a merge: it begins anew when the engine is opened again.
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
	// Work without a rest is not counted either: others would have to make up for it.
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

// pause waits, and says whether the engine is still open and sound.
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

// patience is the part of the work that is rested for: all of it, until level 0 is a third of what makes commits wait, and nothing from two thirds on.
func (m *merges) patience() float64 {
	const third = maxL0Sublevels / 3
	return min(1, max(0, float64(2*third-m.behind.Load())/third))
}
