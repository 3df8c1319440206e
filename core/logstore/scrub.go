package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Scrub reads every file that Open needs, and calls wait before each read to throttle. It returns the
// corruption that it finds, and replaces the files that it can, so a second Scrub returns what remains.
// Logs that have lost entries report that in Log.Check. Scrub ends early with wait's error or with ErrClosed.
func (s *Store) Scrub(wait func(bytes int) error) error {
	err := s.scrubTables(wait)
	if err == nil {
		err = s.scrubWAL(wait) // it reads the tables
	}
	return errors.Join(err, s.scrubManifest(), s.scrubSegments(wait))
}

func (s *Store) scrubManifest() (found error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if err := s.usable(); err != nil || s.opts.ReadOnly {
		return err
	}
	err := s.keeper.Repair(func(err error) { found = errors.Join(found, fmt.Errorf("%w: %w; it was rewritten", ErrCorrupt, err)) })
	return errors.Join(found, err)
}

// scrubWAL checks that Pebble's write-ahead files have every synced batch that no table has. If not, it
// flushes the memtables, which have them too.
func (s *Store) scrubWAL(wait func(bytes int) error) error {
	s.cleanMu.Lock()
	s.stepMu.Lock()
	written := s.numbers
	s.stepMu.Unlock()
	s.cleanMu.Unlock()
	flushed, err := s.flushedBatch()
	if err != nil {
		return err
	}
	names, err := s.disk.List(s.dir)
	if err != nil {
		return err
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	last, lost := flushed, false
	for _, name := range names {
		name = s.disk.PathJoin(s.dir, name)
		info, err := s.disk.Stat(name)
		if err != nil || !strings.HasSuffix(name, ".log") {
			continue
		}
		if err := wait(int(info.Size())); err != nil {
			return err
		}
		switch _, err := replayFile(s.disk, name, flushed, &last); {
		case err == nil, errors.Is(err, ErrCorrupt), errors.Is(err, fs.ErrNotExist): // the file may be obsolete; last tells
		case damage.IsLoss(err):
			lost = true
		default:
			return err
		}
	}
	if now, err := s.flushedBatch(); err != nil || !lost && (last.synced >= written.synced || now != flushed) {
		return err
	}
	return errors.Join(fmt.Errorf("%w: the write-ahead files in %s are damaged after batch %d; they are no longer used",
		ErrCorrupt, s.dir, last.batch), s.Trim())
}

// flushedBatch returns the numbers of the newest batch in Pebble's tables.
func (s *Store) flushedBatch() (batchNumbers, error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if err := s.usable(); err != nil {
		return batchNumbers{}, err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: batchKey, UpperBound: formatKey, OnlyReadGuaranteedDurable: true})
	if err != nil {
		return batchNumbers{}, err
	}
	defer it.Close()
	if !it.First() {
		return batchNumbers{}, named(it.Error())
	}
	return decodeBatchNumbers(it.Value())
}

// scrubSegments verifies the sealed segments, the open one and the spares. A damaged one might fail the
// next Open, so it is retired at once; that reads the entries which are needed of it.
func (s *Store) scrubSegments(wait func(bytes int) error) (found error) {
	var content []byte
	id, ends := s.segmentEnds()
	for _, end := range ends {
		err := cmp.Or(s.usable(), wait(int(end.offset)))
		if err == nil {
			content, err = readSegment(end.segment, content, s.openBesideWriter)
		}
		switch at, whole := wholeFrames(content, id, end); {
		case err != nil && !damage.IsLoss(err):
			return errors.Join(found, err)
		case err == nil && whole, end.segment <= s.retired.Load(), end.offset == 0 && errors.Is(err, fs.ErrNotExist):
			continue
		case err == nil:
			err = fmt.Errorf("the batch at byte %d is damaged", at)
		}
		found = errors.Join(found, fmt.Errorf("%w: %s: %w; the file is no longer used", ErrCorrupt, s.files.path(end.segment), err), s.discard(end))
	}
	return found
}

// openBesideWriter opens a segment for the scrub. A read that overlaps a direct write could leave a stale
// block in the page cache, so a file that is not sealed is read between steps, and without read-ahead.
func (s *Store) openBesideWriter(segment uint64) (vfs.File, error) {
	s.stepMu.Lock()
	sealed := segment < s.chain.next.segment
	s.stepMu.Unlock()
	if sealed {
		return damage.OpenUncached(s.opts.FS, s.files.path(segment), vfs.SequentialReadsOption)
	}
	f, err := damage.OpenUncached(s.opts.FS, s.files.path(segment), vfs.RandomReadsOption)
	return betweenSteps{f, s}, err
}

type betweenSteps struct {
	vfs.File
	store *Store
}

func (f betweenSteps) Read(p []byte) (int, error) {
	const pieceBytes = 128 << 10
	f.store.stepMu.Lock()
	defer f.store.stepMu.Unlock()
	return f.File.Read(p[:min(len(p), pieceBytes)])
}

// segmentEnds returns where the frames of each segment file end.
func (s *Store) segmentEnds() (id uint64, ends []place) {
	s.stepMu.Lock()
	defer s.stepMu.Unlock()
	if !s.segmented.Load() {
		return 0, nil
	}
	for _, seg := range s.chain.sealed {
		ends = append(ends, seg.end)
	}
	ends = append(ends, s.chain.next)
	for i := range s.files.spares() {
		ends = append(ends, place{segment: s.chain.next.segment + 1 + i})
	}
	return s.chain.id, ends
}

// discard stops using a damaged segment file.
func (s *Store) discard(end place) error {
	if s.opts.ReadOnly {
		return nil
	} else if end.offset == 0 {
		return s.files.dropSpares()
	}
	s.files.damaged.Store(end.segment)
	s.stepMu.Lock()
	if s.chain.next.segment == end.segment {
		s.sealSegment()
	}
	s.stepMu.Unlock()
	return s.checkpointAll(end.segment)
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
		err := damage.Verify(s.opts.FS, name, &known, pebbleMerger, func(bytes int) error {
			if !s.isOpen() {
				return ErrClosed
			}
			return wait(bytes)
		})
		lost := errors.Is(err, damage.ErrTable) || damage.IsLoss(err)
		if lost {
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
		if !lost {
			return fmt.Errorf("scrub log store: %w", err)
		}
		if err = fmt.Errorf("%w: %w", ErrCorrupt, err); errors.Is(err, fs.ErrNotExist) {
			return err // Pebble would stop the store if it missed the file too
		}
		return errors.Join(err, s.findDamage(wait))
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

// findDamage reads the stored entries of all logs, which breaks the affected ones.
func (s *Store) findDamage(wait func(bytes int) error) error {
	for _, l := range s.allLogs() {
		if err := l.readThrough(wait); err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return nil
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
