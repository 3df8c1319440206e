package replica

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// streamTracker is the volatile state of a partition's outgoing streams: the progress that sinks
// have acknowledged, and how much log each stream retains. It decides the content of the next tick
// entry (tick.go); only applying that entry changes the streamSet.
type streamTracker struct {
	log     retainedLog
	entries func(from uint64, maxBytes int) ([]stream.LogEntry, error) // applied entries only
	countAt func(index uint64) int32                                   // see stream.SplitLog; nil = the descriptor's count

	mu        sync.Mutex              // guards what follows
	confirmed map[string]confirmation // by stream; only moves forwards
	givenUp   map[string]givenUp      // by stream: gaps to declare; void in another term
	oldest    map[string]oldestHeld   // by stream: a cache
	floors    floors
	onApplied []func() // replaced when it grows, never changed in place
	ticking   bool     // a tick entry is in flight; there is at most one
	tickedAt  int64    // monotonic ns of the newest tick entry
	tickedTo  uint64   // the applied index at that time
	term      uint64   // of the last beginTick
	idleSince int64    // monotonic ns of the newest tick entry in term, or of the first beginTick in it
}

// retainedLog is the part of the raft log's interface that a streamTracker uses.
type retainedLog interface {
	FirstIndex() (uint64, error)
	BytesAfter(index uint64) uint64
}

// tickTime is the leader's situation when a tick entry is considered.
type tickTime struct {
	term     uint64
	mono     int64
	wall     time.Time
	applied  uint64
	diskFull bool
	version3 bool // every member stores the times of a stream.Gap
}

type confirmation struct {
	generation uint32
	progress   stream.Progress
	term       uint64 // in which it is valid (stream.F6), or anyTerm
}

const anyTerm = 0

// givenUp records that a leader could not read an entry that a stream must publish.
type givenUp struct {
	generation uint32
	term       uint64 // the leader's term
	index      uint64
	reason     string
}

func newStreamTracker(log retainedLog, entries func(uint64, int) ([]stream.LogEntry, error)) *streamTracker {
	return &streamTracker{
		log: log, entries: entries,
		confirmed: map[string]confirmation{}, givenUp: map[string]givenUp{}, oldest: map[string]oldestHeld{},
	}
}

func (t *streamTracker) confirm(name string, c confirmation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, ok := t.confirmed[name]
	if !ok || c.generation > old.generation || c.generation == old.generation && (c.term > old.term || c.term == old.term && follows(c.progress, old.progress)) {
		t.confirmed[name] = c
	}
}

// pending returns the progress that a tick entry of term would give a stream, if there is one. The
// caller holds mu.
func (t *streamTracker) pending(s *stream.State, term uint64) (stream.Progress, bool) {
	c, ok := t.confirmed[s.Name]
	return c.progress, ok && c.generation == s.Generation && (c.term == anyTerm || c.term == term) && follows(c.progress, s.Progress)
}

func (t *streamTracker) progress(term uint64, s stream.State) stream.Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if progress, ok := t.pending(&s, term); ok {
		return progress
	}
	return s.Progress
}

func (t *streamTracker) giveUp(name string, u givenUp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.givenUp[name] = u
}

func (t *streamTracker) subscribe(fn func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onApplied = append(slices.Clip(t.onApplied), fn)
}

func (t *streamTracker) notify() {
	t.mu.Lock()
	fns := t.onApplied
	t.mu.Unlock()
	for _, fn := range fns {
		fn()
	}
}

// noteFloor records that, in the state at applied, no stream needs the log up to held.
func (t *streamTracker) noteFloor(applied, held uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.floors.note(applied, held)
}

// heldTo returns the index up to which no stream needs the log in the state at durable, which a
// crash would restore.
func (t *streamTracker) heldTo(durable uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.floors.at(durable)
}

func (t *streamTracker) endTick() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ticking = false
}

// beginTick returns the stream records for the next tick entry, or false if none is due. After
// true, the caller must call endTick.
func (t *streamTracker) beginTick(state *metadata, at tickTime) ([]mutation.Mutation, bool) {
	term, now := at.term, at.mono
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ticking || t.tickedAt != 0 && now-t.tickedAt < tickApartNanos {
		return nil, false
	}
	if t.term != term {
		t.term, t.idleSince = term, now
	}
	gone := func(name string) bool { _, ok := state.streams.find(name); return !ok }
	maps.DeleteFunc(t.confirmed, func(name string, _ confirmation) bool { return gone(name) })
	maps.DeleteFunc(t.oldest, func(name string, _ oldestHeld) bool { return gone(name) })
	maps.DeleteFunc(t.givenUp, func(name string, u givenUp) bool { return gone(name) || u.term != term })
	var muts []mutation.Mutation
	freed := false
	for i := range state.streams {
		s := state.streams[i]
		if s.Stopped() {
			continue
		}
		value := []byte(nil)
		if progress, ok := t.pending(&s, term); ok {
			held := t.log.BytesAfter(s.Released())
			s.Progress = progress
			freed = freed || held > t.log.BytesAfter(s.Released())+leastFreed
			value = encodeStream(s)
		}
		if t.release(&s, state, at) {
			freed = true
			value = encodeStream(s)
		}
		if value != nil {
			muts = append(muts, mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(ownStream + s.Name), Value: value})
		}
	}
	if at.diskFull && !freed { // on a full disk, only an entry that releases log is worth writing
		return nil, false
	}
	t.ticking = true
	t.tickedAt = now
	t.tickedTo = at.applied
	t.idleSince = now
	return muts, true
}

// sinceTick is what has passed since the last tick entry.
type sinceTick struct {
	nanos   int64
	entries uint64
}

func (t *streamTracker) sinceTick(now int64, applied uint64) sinceTick {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tickedAt == 0 {
		return sinceTick{math.MaxInt64, math.MaxUint64}
	}
	return sinceTick{now - t.tickedAt, applied - t.tickedTo}
}

// oldestHeld caches the timestamp of the first entry that a stream still needs.
type oldestHeld struct {
	scanned uint64
	at      hlc.Timestamp // 0 = there is none
}

// leastRetained is the minimum share of RetainBytes per partition. Log sizes are estimates, and
// records in flight to the sink must not cause a gap.
const leastRetained = 1 << 20

// release stops retaining the log for a stream that is over its limits. It records in s that the
// stream continues from a log archive, or has a gap. The caller holds mu.
func (t *streamTracker) release(s *stream.State, state *metadata, at tickTime) bool {
	u, ok := t.givenUp[s.Name]
	unreadable := ok && u.generation == s.Generation && u.index > s.Progress.Scanned
	why := u.reason
	if !unreadable {
		if why = t.overdue(s, &state.table, at); why == "" {
			return false
		}
	}
	switch since := t.lackingSince(s); {
	case !unreadable && since != 0 && t.archived(s, state, at):
		s.Archived = &stream.Archived{Reason: why, Since: since}
	case at.version3:
		s.Gap = &stream.Gap{Reason: why, Since: since, At: hlc.Of(at.wall)}
	default:
		s.Gap = &stream.Gap{Reason: why}
	}
	return true
}

// lackingSince returns a lower bound for the timestamp of the first entry that a sink lacks, or 0
// if it is unknown. The caller holds mu.
func (t *streamTracker) lackingSince(s *stream.State) hlc.Timestamp {
	if s.Archived != nil {
		return s.Archived.Since
	}
	return t.oldestHeld(s.Name, s.Progress.Scanned)
}

// archived reports whether a log archive has, or will get, the entries that s still needs. Whether
// it reaches back far enough shows only when it is read. The caller holds mu.
func (t *streamTracker) archived(s *stream.State, state *metadata, at tickTime) bool {
	return !state.standing(s.Name) && slices.ContainsFunc(state.streams, func(a stream.State) bool {
		return state.standing(a.Name) && a.LeadsOn(s.Progress.Sent.Epoch, s.Progress.Scanned+1) && t.overdue(&a, &state.table, at) == ""
	})
}

// overdue returns why the log can no longer be retained for a stream, or "". The caller holds mu.
func (t *streamTracker) overdue(s *stream.State, table *metaapi.Table, at tickTime) string {
	i := slices.IndexFunc(table.Streams, func(named metaapi.Stream) bool { return named.Name == s.Name })
	if i < 0 {
		return ""
	}
	limits, released := &table.Streams[i], s.Released()
	if first, err := t.log.FirstIndex(); err == nil && first > released+1 {
		return fmt.Sprintf("the leader's log begins at entry %d", first)
	}
	count := table.PartitionCount
	if t.countAt != nil { // a split must not halve the share of a backlog that was written before it
		count = t.countAt(released + 1)
	}
	held, most := t.log.BytesAfter(released), max(limits.RetainBytes/uint64(max(1, count)), leastRetained)
	if limits.RetainBytes > 0 && held > most {
		return fmt.Sprintf("%d bytes of log were retained for the stream, above the limit of %d", held, most)
	}
	if at.diskFull && held > leastRetained && at.mono-t.idleSince > fullNanos {
		return fmt.Sprintf("the disk is full, and %d bytes of log were retained for the stream", held)
	}
	if limits.RetainSeconds <= 0 {
		return ""
	}
	if first := t.oldestHeld(s.Name, released); first != 0 {
		if age := at.wall.Sub(first.Time()); age.Seconds() > float64(limits.RetainSeconds) {
			return fmt.Sprintf("the log was retained for the stream for %d seconds, above the limit of %d", int64(age.Seconds()), limits.RetainSeconds)
		}
	}
	return ""
}

// oldestHeld returns the timestamp of the first entry after scanned, or 0 if none is applied. The
// caller holds mu.
func (t *streamTracker) oldestHeld(name string, scanned uint64) hlc.Timestamp {
	if known, ok := t.oldest[name]; ok && known.scanned == scanned && known.at != 0 {
		return known.at
	}
	at := stream.TimeAfter(t.entries, scanned)
	t.oldest[name] = oldestHeld{scanned: scanned, at: at}
	return at
}

// floors record how much log the streams need in each engine state that a crash may restore. The
// log is truncated according to the durable state.
type floors struct {
	marks []floor // ascending by index
}

type floor struct {
	applied uint64 // from this index on
	held    uint64 // no stream needs the entries up to this index
}

// maxFloors bounds the marks. Beyond it they are merged in pairs, which retains the log a bit longer.
const maxFloors = 1024

func (f *floors) note(applied, held uint64) {
	if n := len(f.marks); n > 0 && f.marks[n-1].held == held {
		return
	}
	f.marks = append(f.marks, floor{applied: applied, held: held})
	// A merged pair keeps the lower floor: normally the first, but a new stream can lower the second.
	if len(f.marks) > maxFloors {
		kept := f.marks[:1]
		for i := 1; i+1 < len(f.marks); i += 2 {
			m := f.marks[i]
			m.held = min(m.held, f.marks[i+1].held)
			kept = append(kept, m)
		}
		f.marks = kept
	}
}

// at returns the floor of the state at applied, and drops the marks of earlier states.
func (f *floors) at(applied uint64) uint64 {
	i := 0
	for i+1 < len(f.marks) && f.marks[i+1].applied <= applied {
		i++
	}
	if len(f.marks) == 0 || f.marks[0].applied > applied {
		return 0
	}
	f.marks = slices.Delete(f.marks, 0, i)
	return f.marks[0].held
}
