package replica

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// linkPolicy is the applied state of a partition's incoming streams and resyncs. It decides which
// received records and rows may be applied. It is part of metadata, so it needs no lock.
type linkPolicy struct {
	positions map[stream.PartitionOf]advance        // each continues the previous one, unless it is set (S2)
	seeds     map[stream.PartitionOf]stream.Seeding // Version never decreases
	history   history                               // holes of the partition's own log (S6)
}

func newLinkPolicy() linkPolicy {
	return linkPolicy{positions: map[stream.PartitionOf]advance{}, seeds: map[stream.PartitionOf]stream.Seeding{}}
}

func (p *linkPolicy) clone() linkPolicy {
	return linkPolicy{positions: maps.Clone(p.positions), seeds: maps.Clone(p.seeds), history: p.history}
}

// advance stores the next position of a source. The leader has checked it against all earlier
// entries, so a mismatch is a bug.
func (p *linkPolicy) advance(src stream.PartitionOf, next advance) error {
	if stored := p.positions[src].to; !next.set && stored != next.from { // (S2)
		return fmt.Errorf("broken promise: position of %s advances from %s to %s, but %s is stored", src, next.from, next.to, stored)
	}
	p.positions[src] = next
	return nil
}

// overtaken reports whether a newer state of the resync is stored.
func (p *linkPolicy) overtaken(s *stream.Seeding) bool { return p.seeds[s.Source].Version > s.Version }

// putSeed stores the state of a resync, unless a newer one is stored.
func (p *linkPolicy) putSeed(s stream.Seeding) bool {
	if p.overtaken(&s) {
		return false
	}
	p.seeds[s.Source] = s
	return true
}

// judge decides whether r follows the position that is stored or proposed for its source (S2). next
// is the position record to write if r is applied; its to is zero if r moves no position.
func (p *linkPolicy) judge(r *Received, stored advance, loads *loadSet) (result ReceivedResult, next advance, err error) {
	from := r.From
	to := r.To
	set := r.Set
	if r.End {
		from, to, set = stored.to, stored.to.End(), !stored.to.Ended() || r.Seed > stored.refused // else it changes nothing
		if stored.to.Ended() {
			from = stored.from
		}
	}
	if seeds := r.Set || r.To == (stream.Position{}) && !r.End; seeds && stored.refuses(p.seeds[r.Source].Number) {
		return result, next, ErrGivenUp
	}
	if p.late(r) {
		return result, next, ErrOvertaken
	}
	if tag := p.lacks(r.Source, loads); tag != 0 && to != (stream.Position{}) && !set {
		return result, next, fmt.Errorf("%w: rows of the bulk load with timetag %s", ErrUnseeded, tag)
	}
	result = ReceivedResult{Outcome: stream.Apply, Stored: stored.to}
	moves := to != (stream.Position{})
	if moves && !set {
		result.Outcome = stream.Judge(stored.to, from, to)
	}
	if seed, ok := p.seeds[r.Source]; ok && (!seed.Done || seed.MissedSplit) && moves && !set && !r.End {
		result.Outcome, result.Stored = stream.Refuse, stream.Position{}
	}
	next = advance{from: from, to: to, closed: max(stored.closed, r.Closed), set: set, refused: stored.refused}
	if r.End {
		next.refused = max(next.refused, r.Seed)
	}
	if moves && result.Outcome == stream.Apply {
		next.trail, err = trailAfter(r, stored.trail)
	}
	return result, next, err
}

// late reports whether r has rows of a resync that has ended or was replaced. The stream may have
// deleted them since, and their tombstones may be gone. A batch's TS is its resync's Seeding.Begun,
// or 0.
func (p *linkPolicy) late(r *Received) bool {
	return r.To == (stream.Position{}) && len(r.Batches) > 0 && p.over(stream.SeedID{Source: r.Source, Begun: r.Batches[0].TS})
}

// over reports whether a resync has ended or was replaced.
func (p *linkPolicy) over(id stream.SeedID) bool {
	seed := p.seeds[id.Source]
	return id.Begun != 0 && (seed.Done || id.Begun < seed.Begun)
}

// admitRepair refuses the repair of a resync that is over, or whose source was fenced off.
func (p *linkPolicy) admitRepair(id stream.SeedID) error {
	switch stored := p.positions[id.Source]; {
	case stored.refuses(p.seeds[id.Source].Number):
		return ErrGivenUp
	case p.over(id):
		return ErrOvertaken
	}
	return nil
}

// heldTimelines is how many timelines of its source a position remembers. A reader needs the older
// ones to tell a repeated record from one of a source that was rolled back.
const heldTimelines = 32

// trailAfter returns the source's history that the partition stores once r is applied.
func trailAfter(r *Received, held stream.Trail) (next stream.Trail, _ error) {
	switch {
	case r.End:
		return held, nil
	case r.Set:
		next = r.Trail
	case held.Forks(r.Trail): // (S7)
		return next, fmt.Errorf("%w: the records up to %s are from another history of source partition %s", ErrUnseeded, r.To, r.Source)
	default:
		next = held.Extend(stream.Trail{Timelines: r.Trail.Timelines, Index: r.To.Index})
	}
	if next.Timelines = next.Timelines.Newest(heldTimelines); next.Timelines.IsZero() {
		return stream.Trail{}, nil
	}
	return next, nil
}

// outdated reports whether a resync supersedes a received mutation (S4). Rows from a resync are checked
// only against finished resyncs: two running ones would each leave shared rows to the other.
func (p *linkPolicy) outdated(r *Received, m *mutation.Mutation, self uint8) bool {
	seeded := r.To == (stream.Position{})
	for src := range p.seeds {
		s := p.seeds[src]
		if seeded && (src.Cluster == r.Source.Cluster || !s.Done) {
			continue
		}
		if s.Covers(m.Key, m.Timetag) && (m.Timetag.Timestamp() <= s.Restored || !p.inHole(m, self)) {
			return true
		}
	}
	return false
}

// inHole reports whether a received mutation was written in a hole that this partition knows of
// (S6). self is the id of its cluster.
func (p *linkPolicy) inHole(m *mutation.Mutation, self uint8) bool {
	for _, s := range p.seeds {
		if s.Histories.Miss(m.Key, m.Timetag) {
			return true
		}
	}
	return m.Timetag.Timestamp() < p.history.Salvaged || m.Timetag.Cluster() == self && p.history.Holes.Contain(m.Timetag.Timestamp())
}

// lacks returns the timetag of an aborted load by reference whose rows no resync of the source
// partition has delivered since, or 0.
func (p *linkPolicy) lacks(src stream.PartitionOf, loads *loadSet) hlc.Timetag {
	for l := range loads.all() {
		if l.Phase != load.Forgone || l.Timetag.Cluster() != src.Cluster {
			continue
		}
		if seed := p.seeds[src]; !seed.Done || seed.Closed < l.Timetag.Timestamp() {
			return l.Timetag
		}
	}
	return 0
}

// follows adds to s the loads by reference from its source cluster, and keeps its closed timestamp
// below those whose rows are still missing (load.L4).
func (p *linkPolicy) follows(s *stream.Stored, loads *loadSet) {
	closed := s.Closed
	if s.Lacks = p.lacks(s.Source, loads); s.Lacks != 0 {
		s.Closed = min(s.Closed, s.Lacks.Timestamp()-1)
	}
	for l := range loads.all() {
		at := l.Timetag.Timestamp()
		if !l.ByReference || l.Phase == load.Forgone || l.Timetag.Cluster() != s.Source.Cluster {
			continue
		}
		if l.Phase.Active() {
			s.Closed = min(s.Closed, at-1)
		}
		if l.Phase.Active() || closed < at {
			s.Loads = append(s.Loads, l.Timetag)
		}
	}
	slices.Sort(s.Loads)
}

// stored lists the positions of all source partitions, in order.
func (p *linkPolicy) stored(loads *loadSet) []stream.Stored {
	var out []stream.Stored
	for src, a := range p.positions {
		seed, ok := p.seeds[src]
		s := stream.Stored{Source: src, Position: a.to, Closed: a.closed, Partitions: seed.Partitions, MissedSplit: seed.MissedSplit, Trail: a.trail}
		if seed.Done {
			s.Yield = seed.Yield
			s.Seed = seed.Number
			s.Newest = seed.Newest
		} else {
			s.Seeding = ok
		}
		p.follows(&s, loads)
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b stream.Stored) int { return comparePartitions(a.Source, b.Source) })
	return out
}

// checkReceived validates received rows without reading the engine. Of several mutations of one key
// it returns the one with the largest timetag.
func checkReceived(r *Received, table *metaapi.Table, id keys.PartitionID, now time.Time, maxSkew time.Duration) ([]mutation.Mutation, error) {
	if !table.Linked {
		return nil, fmt.Errorf("receive for %s: %w", id, ErrNotLinked)
	}
	limit := hlc.Of(now.Add(maxSkew))
	count, size := 0, 0
	for i := range r.Batches {
		count += len(r.Batches[i].Mutations)
	}
	count = min(count, 8192) // the mutations are not checked yet
	muts, seen := make([]mutation.Mutation, 0, count), make(map[string]int, count)
	for bi := range r.Batches {
		for i := range r.Batches[bi].Mutations {
			m := &r.Batches[bi].Mutations[i]
			if err := checkMutation(m, id, table.PartitionCount); err != nil {
				return nil, fmt.Errorf("receive for %s from %s: key %x: %w", id, r.Source, m.Key, err)
			}
			if ts := m.Timetag.Timestamp(); ts > limit {
				return nil, fmt.Errorf("receive for %s from %s: timetag %s: %w by more than %s: check the clocks of both clusters",
					id, r.Source, m.Timetag, ErrClockSkew, maxSkew)
			}
			size += len(m.Key) + len(m.Value)
			if size > maxReceivedBytes {
				return nil, fmt.Errorf("receive for %s from %s: %w: more than %d bytes", id, r.Source, ErrTooLarge, maxReceivedBytes)
			}
			at, again := seen[string(m.Key)]
			if !again {
				seen[string(m.Key)] = len(muts)
				muts = append(muts, *m)
			} else if m.Timetag > muts[at].Timetag {
				muts[at] = *m
			}
		}
	}
	return muts, nil
}

// checkMutation rejects a mutation that no cluster sends, because its entry could not be applied.
func checkMutation(m *mutation.Mutation, id keys.PartitionID, partitions int32) error {
	if _, _, err := keys.Split(m.Key); err != nil {
		return err
	}
	switch {
	case m.Op != mutation.OpPut && m.Op != mutation.OpDelete:
		return fmt.Errorf("operation %d, want a put or a delete", m.Op)
	case m.Timetag.Deleted() != (m.Op == mutation.OpDelete):
		return fmt.Errorf("operation %d with timetag %s", m.Op, m.Timetag)
	case partitions > 0 && keys.PartitionOf(keys.RouteHash(m.Key), partitions) != id.Index:
		return misroutedError(keys.PartitionOf(keys.RouteHash(m.Key), partitions))
	}
	return nil
}

// misroutedError names the partition that a received row belongs to. Senders that do not know of a
// split yet cause it, so it wraps ErrMoved.
type misroutedError int32

func (e misroutedError) Error() string {
	return fmt.Sprintf("the row belongs to partition %d", int32(e))
}
func (misroutedError) Unwrap() error { return ErrMoved }
