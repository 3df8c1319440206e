package replica

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// checkpoints are the engine checkpoints that a replica keeps at barriers. The applier begins one;
// its files are written after the cut is released, because paused leaders share the disk.
type checkpoints struct {
	logger *slog.Logger
	remove func(dir string)
	closed func() bool // failures are expected once the replica is closed

	finishing sync.Mutex // held while files are written; taken before mu

	mu   sync.Mutex // guards list and its elements
	list []*cutCheckpoint
}

type cutCheckpoint struct {
	Checkpoint
	making  *engine.Checkpointing // pending; nil once claimed
	made    bool
	err     error // why there are no files
	dropped bool  // the writer removes the files when it is done
	begun   int64 // monotonic ns
}

// maxCheckpoints bounds a replica's checkpoints, each of which pins files that compactions replaced.
const maxCheckpoints = 8

// begin captures the engine's current state. Only the applier calls it.
func (s *checkpoints) begin(eng *engine.Engine, c Checkpoint, now int64) {
	cp := &cutCheckpoint{Checkpoint: c, begun: now}
	if cp.SweptTo, cp.err = SweptTo(eng); cp.err == nil && s.full() {
		cp.err = fmt.Errorf("%w: this replica is at its limit of %d checkpoints", ErrBusy, maxCheckpoints)
	}
	if cp.err == nil {
		cp.making, cp.err = eng.BeginCheckpoint(cp.Dir)
	}
	if cp.err != nil {
		s.logger.Warn("cannot take a checkpoint at a barrier", "cut", c.Cut, "error", cp.err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, cp)
}

func (s *checkpoints) full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.list) >= maxCheckpoints
}

// find returns a copy of the checkpoint of a cut.
func (s *checkpoints) find(cut string) (cutCheckpoint, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.list {
		if c.Cut == cut && !c.dropped {
			return *c, true
		}
	}
	return cutCheckpoint{}, false
}

// keep extends the life of a checkpoint. It never shortens it.
func (s *checkpoints) keep(cut string, until hlc.Timestamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.list {
		if c.Cut == cut {
			c.Until = max(c.Until, until)
		}
	}
}

// expire drops expired checkpoints. It reports whether one is pending whose cut was never released.
func (s *checkpoints) expire(wall hlc.Timestamp, now int64) (overdue bool) {
	s.drop(func(c *cutCheckpoint) bool { return c.Until <= wall })
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.list, func(c *cutCheckpoint) bool { return c.making != nil && c.begun <= now-int64(MaxHold) })
}

// finish writes the files of pending checkpoints, or waits for the goroutine that does.
func (s *checkpoints) finish() {
	s.finishing.Lock()
	defer s.finishing.Unlock()
	for cp, making := s.claim(); cp != nil; cp, making = s.claim() {
		err := making.Finish()
		if err != nil && !s.closed() {
			s.logger.Warn("cannot take a checkpoint at a barrier", "cut", cp.Cut, "error", err)
		}
		s.mu.Lock()
		cp.made, cp.err = err == nil, err
		dropped := cp.dropped
		s.mu.Unlock()
		if dropped {
			s.remove(cp.Dir)
		}
	}
}

// claim takes a pending checkpoint; nil if there is none.
func (s *checkpoints) claim() (*cutCheckpoint, *engine.Checkpointing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, cp := range s.list {
		if making := cp.making; making != nil {
			cp.making = nil
			return cp, making
		}
	}
	return nil, nil
}

// abandon aborts unclaimed checkpoints, which would block closing the engine.
func (s *checkpoints) abandon() {
	for cp, making := s.claim(); cp != nil; cp, making = s.claim() {
		making.Abandon()
		s.mu.Lock()
		cp.err = ErrClosed
		s.mu.Unlock()
	}
}

// drop removes the matching checkpoints. One that is being written is removed by its writer.
func (s *checkpoints) drop(which func(*cutCheckpoint) bool) {
	var dirs []string
	s.mu.Lock()
	s.list = slices.DeleteFunc(s.list, func(c *cutCheckpoint) bool {
		c.dropped = c.dropped || which(c)
		if c.dropped && c.making != nil {
			c.making.Abandon()
			c.making, c.err = nil, ErrNoCheckpoint
		}
		if !c.dropped || !c.made && c.err == nil {
			return false
		}
		dirs = append(dirs, c.Dir)
		return true
	})
	s.mu.Unlock()
	for _, dir := range dirs {
		s.remove(dir)
	}
}
