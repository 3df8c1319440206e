package logstore

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble"
)

// recovery replays the segments over the state records in Pebble.
//
// Those records may be newer than the first frames, and Pebble lacks entries that later frames
// discard. So the replay checks no intermediate state; load checks the result.
type recovery struct {
	store *Store
	// limits has, for each log with a record in the segments, the index from which Pebble's entries
	// are obsolete.
	limits map[*Log]uint64
	// doubtful is the next frame if it is damaged. It was torn, unless a successor names it.
	doubtful *frame
}

// limit returns the index from which Pebble's entries of a log are obsolete.
func (r *recovery) limit(l *Log) uint64 {
	if limit, ok := r.limits[l]; ok {
		return limit
	}
	return math.MaxUint64
}

func (s *Store) readMark() error {
	value, closer, err := s.db.Get(markKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return fmt.Errorf("%w: no record of the segments", ErrCorrupt)
	} else if err != nil {
		return fmt.Errorf("read the record of the segments: %w", err)
	}
	defer closer.Close()
	var v [4]uint64
	err = decodeNumbers(markKey, value, v[:])
	s.mark = mark{id: v[0], segment: v[1], sequence: v[2], ahead: v[3]}
	return err
}

// replay reads the segment files with these numbers, and leaves the chain after the last whole frame.
func (r *recovery) replay(numbers []uint64) (err error) {
	s := r.store
	if err := s.readMark(); err != nil {
		return err
	}
	s.chain = chain{id: s.mark.id, next: place{segment: s.mark.segment + 1}}
	s.counts.sequence.Store(s.mark.sequence)
	var content []byte
	for _, segment := range numbers {
		if segment <= s.mark.segment {
			continue
		}
		if content, err = readSegment(segment, content, s.files.openToRead); err != nil {
			return err
		}
		if err := r.replaySegment(segment, content); err != nil {
			return err
		}
	}
	if s.Sequence() < s.mark.ahead {
		return fmt.Errorf("%w: %d batches were synced, but the segments end with batch %d", ErrCorrupt, s.mark.ahead, s.Sequence())
	}
	return nil
}

// replaySegment looks for a frame in every block that is not part of a whole one. A frame is written
// only after the one before is durable, so any frame beyond the next proves corruption (logstore.I7).
func (r *recovery) replaySegment(segment uint64, content []byte) error {
	s := r.store
	for offset := 0; offset < len(content); offset += blockBytes {
		f, ok := frameAt(content, s.chain.id, place{segment, uint32(offset)})
		if !ok || f.sequence <= s.Sequence() { // the latter was torn, and its number used again
			continue
		}
		if d := r.doubtful; d != nil && d.body != nil && f.sequence == d.sequence+1 && f.previous == d.sum {
			if err := r.apply(d); err != nil { // load finds the damaged entries, if they are needed
				return err
			}
		}
		if f.sequence != s.Sequence()+1 {
			return fmt.Errorf("%w: batches %d to %d are missing or damaged; they belong from byte %d of %s up to byte %d of %s",
				ErrCorrupt, s.Sequence()+1, f.sequence-1, s.chain.next.offset, s.files.path(s.chain.next.segment), offset, s.files.path(segment))
		}
		if !f.intact() {
			r.doubtful = &frame{header: f.header, body: slices.Clone(f.body)}
			continue
		}
		if err := r.apply(&f); err != nil {
			return err
		}
		offset += padded(f.bytes()) - blockBytes
	}
	return nil
}

// apply advances the chain and the logs by one frame.
func (r *recovery) apply(f *frame) error {
	s, bytes := r.store, padded(f.bytes())
	if f.segment != s.chain.next.segment {
		s.sealSegment()
	}
	s.chain.next, s.chain.sum = place{f.segment, f.offset + uint32(bytes)}, f.sum
	s.counts.sequence.Store(f.sequence)
	s.counts.segmentBytes.Add(int64(bytes))
	r.doubtful = nil
	return f.each(r.change)
}

// change applies a record. During the replay, logState.last is the end of the extents.
func (r *recovery) change(c *change) {
	s := r.store
	if c.kind == kindRemove {
		delete(s.logs, c.replica)
		s.removed = append(s.removed, c.replica)
	}
	l := s.logLocked(c.replica)
	n, limit := &l.next, r.limit(l)
	switch c.kind {
	case kindRemove, kindReset:
		n.extents = nil
		n.removed = c.kind == kindRemove
		limit = 0
	case kindEntries:
		n.extents = n.extents.push(c.extent)
		n.last = c.last
		limit = min(limit, c.extent.first)
	case nameHardState:
		n.hard, n.hasHard = hardState{term: c.numbers[0], vote: c.numbers[1], commit: c.numbers[2]}, true
	case namePosition:
		n.start = Position{Index: c.numbers[0], Term: c.numbers[1]}
		n.stored = true
		n.removed = false
		n.extents = n.extents.dropTo(n.start.Index, n.last)
	}
	r.limits[l] = limit
}

// resume prepares the files for writing. It removes those that a crash has left behind, and makes
// durable what a killed process had only written.
func (s *Store) resume(numbers []uint64) error {
	f, next := &s.files, s.chain.next
	f.current, f.made = next.segment, next.segment-1
	s.retired.Store(s.mark.segment)
	for _, segment := range numbers {
		if segment == f.made+1 {
			f.made++
		} else if segment <= s.mark.segment || segment > f.made {
			if err := f.remove(f.path(segment)); err != nil {
				return err
			}
		}
	}
	_ = f.remove(f.fs.PathJoin(f.dir, blankName)) // usually there is none
	if next.offset > 0 {
		file, err := f.fs.OpenReadWrite(f.path(next.segment))
		if err != nil {
			return err
		}
		if err := errors.Join(file.SyncData(), file.Close()); err != nil {
			return err
		}
	}
	return f.syncDir()
}
