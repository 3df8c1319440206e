package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble"
	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/engine/damage"
)

// Scrub reads and verifies every SSTable and sealed segment, and calls wait before each read to throttle. If it finds
// corruption, it reads all logs so that the affected ones report it in Log.Check; corruption that
// affects no log is returned. Scrub ends early with wait's error or with ErrClosed. It skips the
// write-ahead log, whose content is also in the memtable and is flushed from there.
func (s *Store) Scrub(wait func(bytes int) error) error {
	if err := s.scrubTables(wait); err != nil {
		return err
	}
	return s.scrubSegments(wait)
}

// scrubSegments verifies the sealed segments. A damaged one might fail the next Open, so it is retired
// at once; that reads the entries which are needed of it.
func (s *Store) scrubSegments(wait func(bytes int) error) (err error) {
	s.stepMu.Lock()
	id, segments := s.chain.id, slices.Clone(s.chain.sealed)
	s.stepMu.Unlock()
	var content []byte
	for _, seg := range segments {
		end := seg.end
		if end.segment <= s.retired.Load() {
			continue
		}
		if err := cmp.Or(s.usable(), wait(int(end.offset))); err != nil {
			return err
		}
		content, err = s.files.content(end.segment, content)
		at, whole := wholeFrames(content, id, end)
		if whole || end.segment <= s.retired.Load() {
			continue
		} else if err != nil {
			return fmt.Errorf("scrub log store: %w", err)
		}
		return errors.Join(fmt.Errorf("%w: the batch at byte %d of %s is damaged; the file is no longer used",
			ErrCorrupt, at, s.files.path(end.segment)), s.checkpointAll(end.segment))
	}
	return nil
}

// wholeFrames reports whether a segment's frames are intact up to its end, or else where they break.
func wholeFrames(content []byte, id uint64, end place) (offset uint32, whole bool) {
	for offset < end.offset && int(offset) < len(content) {
		f, ok := frameAt(content, id, place{end.segment, offset})
		if !ok || !f.intact() {
			break
		}
		offset += uint32(padded(f.bytes()))
	}
	return offset, offset == end.offset
}

func (s *Store) scrubTables(wait func(bytes int) error) error {
	tables, err := s.tables()
	if err != nil {
		return err
	}
	for name, known := range tables {
		err := damage.Verify(s.disk, name, &known, pebbleMerger, func(bytes int) error {
			if !s.isOpen() {
				return ErrClosed
			}
			return wait(bytes)
		})
		if errors.Is(err, fs.ErrNotExist) {
			now, _ := s.tables()
			if _, counts := now[name]; !counts {
				continue // compacted away meanwhile
			}
		}
		if err == nil {
			continue
		}
		if stopped := s.Err(); stopped != nil {
			return stopped
		}
		if !errors.Is(err, damage.ErrTable) {
			return fmt.Errorf("scrub log store: %w", err)
		}
		if found, readErr := s.findDamage(wait); readErr != nil || !found {
			return errors.Join(fmt.Errorf("%w: outside the entries that are needed: %w", ErrCorrupt, err), readErr)
		}
	}
	return nil
}

// pebbleMerger is the name of Pebble's default merger.
const pebbleMerger = "pebble.concatenate"

func (s *Store) isOpen() bool {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.dbOpen
}

// tables returns the live SSTables by path.
func (s *Store) tables() (paths map[string]pebble.SSTableInfo, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if !s.dbOpen {
		return nil, ErrClosed
	}
	paths = map[string]pebble.SSTableInfo{}
	levels, err := s.db.SSTables()
	for _, level := range levels {
		for _, t := range level {
			paths[s.disk.PathJoin(s.dir, t.FileNum.String()+damage.TableSuffix)] = t
		}
	}
	return paths, err
}

// scrubBytes is how much of a log is read at a time.
const scrubBytes = 1 << 20

// findDamage reads the stored entries of all logs, and reports whether any log is broken.
func (s *Store) findDamage(wait func(bytes int) error) (found bool, err error) {
	for _, id := range s.Replicas() {
		l := s.Log(id)
		if err := l.readThrough(wait); err != nil && !errors.Is(err, ErrCorrupt) {
			return found, err
		}
		found = found || l.Check() != nil
	}
	return found, nil
}

// readThrough reads all entries of a log.
func (l *Log) readThrough(wait func(bytes int) error) error {
	n := l.state()
	for at := n.start.Index + 1; at <= n.last && l.Check() == nil; {
		if err := wait(scrubBytes); err != nil {
			return err
		}
		got, _, err := l.readStored(at, n.last+1, &readRoom{left: scrubBytes})
		if len(got) == 0 || err != nil {
			return ignoreGone(err)
		}
		at += uint64(len(got))
	}
	return nil
}

// ignoreGone ignores the errors for entries that were truncated or overwritten during a scrub.
func ignoreGone(err error) error {
	if errors.Is(err, raft.ErrCompacted) || errors.Is(err, raft.ErrUnavailable) {
		return nil
	}
	return err
}
