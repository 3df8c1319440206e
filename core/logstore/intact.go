package logstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble"
	"go.etcd.io/raft/v3/raftpb"
)

// Intact returns the readable entries at or after from, ascending: at least one unless none is left,
// and otherwise at most maxBytes. It skips damaged entries, and never returns one that was overwritten.
// Unlike Entries it works on a broken log, whose LastIndex may be too low, until that is removed.
// Its errors are not caused by damage to the log.
func (l *Log) Intact(from, maxBytes uint64) ([]*raftpb.Entry, error) {
	s := l.store
	s.cleanMu.Lock() // no entry moves meanwhile
	defer s.cleanMu.Unlock()
	if err := s.usable(); err != nil {
		return nil, err
	}
	var out []*raftpb.Entry
	n, room := l.state(), readRoom{left: maxBytes}
	take := func(key, value []byte) error {
		if f, err := parseEntry(key, value); err == nil {
			e := f.entry()
			if !room.take(e) {
				return errEnough
			}
			out = append(out, e)
		}
		return nil
	}
	from = max(from, n.start.Index+1)
	err := l.intactInTables(span{from, n.split()}, take)
	if err == nil {
		r := s.newReader()
		defer r.close()
		err = r.eachIntact(l, n.extents, span{max(from, n.split()), n.end()}, take)
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	if err = cmp.Or(s.Err(), err); err != nil {
		return nil, err
	}
	return out, nil
}

// intactInTables is like scanTables, but continues after damaged blocks.
func (l *Log) intactInTables(want span, visit func(key, value []byte) error) error {
	for want.from < want.to {
		err := l.scanTables(want, func(key, value []byte) error {
			if f, err := parseEntry(key, value); err == nil {
				want.from = f.index + 1
			}
			return visit(key, value)
		})
		if !errors.Is(err, ErrCorrupt) {
			return err
		}
		if want.from = l.skipDamage(want); want.from == want.to {
			break
		}
		// A lookup stops at the newest table with the key, so it may succeed where a scan cannot.
		if err := l.lookUp(want.from, visit); err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
		want.from++
	}
	return nil
}

// skipDamage returns the first index whose lookup meets no damage, or want.to. The end of a broken log
// may be unknown, so the steps grow with the distance, and the last one is searched again.
func (l *Log) skipDamage(want span) uint64 {
	for at, base := want.from, want.from; want.from < want.to; {
		if at < want.to && l.damagedAt(at) {
			want.from = at + 1
			at += min(1+(at-base)/64, want.to-at)
		} else {
			want.to = at
			at = want.from
			base = want.from
		}
	}
	return want.to
}

// damagedAt reports whether neither a lookup nor a scan makes progress at an index.
func (l *Log) damagedAt(index uint64) bool {
	stop := func(_, _ []byte) error { return errEnough }
	err := l.lookUp(index, stop)
	if err == nil { // there is no such entry
		err = l.scanTables(span{index, math.MaxUint64}, stop)
	}
	return errors.Is(err, ErrCorrupt)
}

// lookUp visits Pebble's record of an entry, if it has one.
func (l *Log) lookUp(index uint64, visit func(key, value []byte) error) error {
	key := entryKey(l.id, index)
	value, closer, err := l.store.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	} else if err != nil {
		return named(err)
	}
	defer closer.Close()
	return visit(key, value)
}

// eachIntact is like each, but relies on the checksum of each entry, and skips the damaged ones.
func (r *segmentReader) eachIntact(l *Log, x extents, want span, visit func(key, value []byte) error) error {
	for i := x.find(want.from); i < len(x) && max(x[i].first, want.from) < want.to; i++ {
		run := span{x[i].first, want.to}
		if i+1 < len(x) {
			run.to = min(run.to, x[i+1].first)
		}
		data, err := r.read(x[i])
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
		for run.from < run.to {
			index, value, rest := r.nextIntact(l, data, run)
			if value == nil {
				break
			}
			data, run.from = rest, index+1
			if index >= want.from {
				if err := visit(r.key[:], value); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// nextIntact finds the first intact record in data, which begins with that of run.from, and leaves its
// key in r.key. A length may be damaged too, so it tries every offset with every index that could be there.
func (r *segmentReader) nextIntact(l *Log, data []byte, run span) (index uint64, value, rest []byte) {
	const leastBytes = 1 + checksumBytes + 2 // length, checksum, flags and term
	for at := range min(len(data), runBytes) {
		value, rest, ok := cutString(data[at:])
		if !ok || len(value) < leastBytes-1 || value[checksumBytes]&^(flagType|flagData) > byte(raftpb.EntryConfChangeV2) {
			continue
		}
		for index := run.from + uint64(min(at, 1)); index < min(run.to, run.from+1+uint64(at/leastBytes)); index++ {
			l.putEntryKey(r.key[:], index)
			if binary.BigEndian.Uint32(value) == checksum(r.key[:], value[checksumBytes:]) {
				return index, value, rest
			}
		}
	}
	return 0, nil, nil
}
