package engine

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Snapshot is a point-in-time view of the engine. It pins no files and little memory, but keeps
// compactions from dropping overwritten rows until its owner or Engine.Close closes it. It is safe
// for concurrent use.
type Snapshot struct {
	e     *Engine
	mu    sync.RWMutex // guards snap
	snap  *pebble.Snapshot
	owner *keys.Owner
}

// NewSnapshot returns a snapshot of the visible state. If the engine is closed or has failed, every
// use of the snapshot fails.
func (e *Engine) NewSnapshot() *Snapshot {
	s := &Snapshot{e: e}
	if e.enter() != nil {
		return s
	}
	defer e.users.leave()
	e.ownerMu.RLock()
	s.snap, s.owner = e.db.NewSnapshot(), e.owner.Load()
	e.ownerMu.RUnlock()
	e.snapMu.Lock()
	e.snapshots[s] = struct{}{}
	e.snapMu.Unlock()
	return s
}

// NewIter returns an iterator over the snapshot. The iterator may outlive the snapshot.
func (s *Snapshot) NewIter(opts IterOptions) (*Iter, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.snap == nil {
		return nil, s.gone()
	}
	return s.e.newIter(s.snap, s.owner, opts)
}

// Get is Engine.Get at the state of the snapshot.
func (s *Snapshot) Get(key []byte) (v mutation.Value, found bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.snap == nil {
		return mutation.Value{}, false, s.gone()
	}
	if err := s.e.enter(); err != nil {
		return mutation.Value{}, false, err
	}
	defer s.e.users.leave()
	if hidden(s.owner, key) {
		return mutation.Value{}, false, nil
	}
	v, found, err = s.e.getRow(s.snap, key)
	if err = s.e.readError(err); err != nil {
		return mutation.Value{}, false, fmt.Errorf("get %x from snapshot: %w", key, err)
	}
	return v, found, nil
}

// Applied returns the snapshot's log position, read from the snapshot itself so that it is exact.
func (s *Snapshot) Applied() (Applied, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.snap == nil {
		return Applied{}, s.gone()
	}
	if err := s.e.enter(); err != nil {
		return Applied{}, err
	}
	defer s.e.users.leave()
	raw, found, err := getOwn(s.snap, appliedName)
	if err == nil && found {
		var a Applied
		if a, err = parseApplied(raw); err == nil {
			return a, nil
		}
	}
	if err = s.e.readError(err); err != nil {
		return Applied{}, fmt.Errorf("read applied record of snapshot: %w", err)
	}
	return Applied{}, nil
}

// Own is Engine.Own at the state of the snapshot.
func (s *Snapshot) Own(name string) (val []byte, found bool, err error) {
	err = s.read(func() error {
		val, found, err = getOwn(s.snap, name)
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("get metadata key %q from snapshot: %w", name, err)
	}
	return val, found, nil
}

// OwnRange is Engine.OwnRange at the state of the snapshot.
func (s *Snapshot) OwnRange(prefix string, fn func(name string, val []byte) error) error {
	var stop error
	err := s.read(func() error {
		return rangeOwn(s.snap, prefix, func(name string, val []byte) bool {
			if s.e.failure.tripped() {
				return false
			}
			stop = fn(name, val)
			return stop == nil
		})
	})
	if err != nil {
		return fmt.Errorf("read metadata keys %q from snapshot: %w", prefix, err)
	}
	return stop
}

// read runs fn while neither the snapshot nor the engine can be closed.
func (s *Snapshot) read(fn func() error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.snap == nil {
		return s.gone()
	}
	if err := s.e.enter(); err != nil {
		return err
	}
	defer s.e.users.leave()
	return s.e.readError(fn())
}

// gone returns the error for using a closed snapshot.
func (s *Snapshot) gone() error {
	if err := s.e.failure.err(); err != nil {
		return err
	}
	return ErrClosed
}

// Close releases the snapshot; a second call is a no-op.
func (s *Snapshot) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.snap == nil {
		return nil
	}
	err := s.snap.Close()
	s.snap = nil
	s.e.forget(s)
	return err
}

// forget unregisters a snapshot. It must come last, because Engine.Close waits only for registered
// snapshots.
func (e *Engine) forget(s *Snapshot) {
	e.snapMu.Lock()
	defer e.snapMu.Unlock()
	delete(e.snapshots, s)
}

// closeSnapshots closes the snapshots that are still open. No new ones can be created by then.
func (e *Engine) closeSnapshots() (err error) {
	e.snapMu.Lock()
	open := make([]*Snapshot, 0, len(e.snapshots))
	for s := range e.snapshots {
		open = append(open, s)
	}
	e.snapMu.Unlock()
	for _, s := range open {
		err = errors.Join(err, s.Close())
	}
	return err
}
