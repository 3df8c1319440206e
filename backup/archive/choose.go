package archive

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// HistoryID names one history of a table, by a timeline that only that history has.
type HistoryID uint64

func (id HistoryID) String() string { return stream.TimelineID(id).String() }

// MarshalText implements encoding.TextMarshaler.
func (id HistoryID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *HistoryID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil || len(text) != 16 {
		return fmt.Errorf("%.40q is not a history ID: want 16 hex digits, as a restore's dry run lists them", text)
	}
	*id = HistoryID(n)
	return nil
}

// Alternative is one of several histories that an archive has of a table.
type Alternative struct {
	ID   HistoryID     `json:"id"`
	From hlc.Timestamp `json:"from_micros"` // about when its own writes begin
	To   hlc.Timestamp `json:"to_micros"`
}

func (a Alternative) String() string {
	return fmt.Sprintf("%s (writes from %s to %s)", a.ID, a.From, a.To)
}

func (b *branch) alternative() Alternative {
	return Alternative{HistoryID(b.tip()), max(b.since, b.at), b.to}
}

// AmbiguousError says that several histories cover a time, and that nothing tells which is meant.
type AmbiguousError struct {
	Partition int32
	Histories []Alternative
}

func (e *AmbiguousError) Error() string {
	var each []string
	for _, a := range e.Histories {
		each = append(each, a.String())
	}
	return fmt.Sprintf("the log archive has %d histories of partition %d, as after a disk rollback or from a cloned "+
		"data directory: %s; choose one with --history ID", len(each), e.Partition, strings.Join(each, ", "))
}

// Live is the history of a table in its cluster: the timelines of each partition. A partition may be
// absent, and may lack its oldest timelines.
type Live map[int32]stream.Timelines

// excludes reports whether the entry at an index of a timeline is known not to be in the live history.
func (l Live) excludes(partition int32, timeline stream.TimelineID, index uint64) bool {
	live := l[partition].At(index).ID
	return live != 0 && live != timeline
}

// current returns the timeline that a partition is in.
func (l Live) current(partition int32) stream.Timeline { return l[partition].At(math.MaxUint64) }

// prefix returns how many pieces of a branch are in the live history. Timelines that have begun since
// it was reported count as live, if they descend from the current one.
func (l Live) prefix(b *branch) int {
	current := l.current(b.partition)
	if b.timeline == current.ID || b.passes(current.ID) {
		return len(b.chain)
	}
	for i := range b.chain {
		if p := &b.chain[i]; l.excludes(b.partition, p.timeline(), p.Last.Index) {
			return i
		}
	}
	return len(b.chain)
}

// preference says which history is meant. The zero value means the only one that covers the time.
type preference struct {
	live Live
	ids  []HistoryID // they override live
	// during is a time in the middle of the history that ids name. It finds that history in the
	// partitions that have none of the ids.
	during hlc.Timestamp
}

// choose picks the branch that is followed to a moment. It need not reach it. The error is an
// *AmbiguousError.
func (f *preference) choose(all []*branch, m *Moment) (*branch, error) {
	partition := all[0].partition
	switch {
	case int(partition) < len(m.Trails):
		return pinned(all, m), nil
	case len(f.ids) > 0:
		return f.chooseNamed(all, m)
	case !f.live[partition].IsZero():
		return f.chooseLive(all), nil
	}
	return onlyCovering(all, m)
}

// pinned returns the branch that a plan has chosen, or an empty one if the archive lacks it now.
func pinned(all []*branch, m *Moment) *branch {
	trail := m.Trails[all[0].partition]
	best := all[0].first(0)
	for _, b := range all {
		chain, reached := b.upTo(m)
		if len(chain) == 0 {
			continue
		}
		end := min(chain[len(chain)-1].Last.Index, trail.Index)
		switch same := b.has(trail.Timelines.At(end).ID, end); {
		case same && reached:
			return b
		case !reached && (same || len(all) == 1): // it explains the gap
			best = b
		}
	}
	return best
}

func (f *preference) chooseLive(all []*branch) *branch {
	current := f.live.current(all[0].partition).ID
	rank := func(b *branch) int {
		switch {
		case b.tip() == current: // a clone's history descends from that timeline too
			return 2
		case f.live.prefix(b) == len(b.chain):
			return 1
		}
		return 0
	}
	best := slices.MaxFunc(all, func(a, b *branch) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.first(f.live.prefix(a)).to, b.first(f.live.prefix(b)).to))
	})
	return best.first(f.live.prefix(best))
}

// ignores reports whether a run belongs to a history that was deliberately not chosen. It is then no
// evidence that a branch has a gap.
func (f *preference) ignores(b *branch, p *piece) bool {
	if len(f.ids) > 0 {
		return p.timelineAt(p.Prev.Index) != b.tip() || p.Prev.Index <= b.last.Index
	}
	current := f.live.current(b.partition)
	return current.ID != 0 && b.tip() == current.ID && p.timelineAt(max(p.Prev.Index, b.last.Index+1)) != current.ID
}

// named returns the branches that the ids name.
func (f *preference) named(all []*branch) []*branch {
	ending := only(all, func(b *branch) bool { return slices.Contains(f.ids, HistoryID(b.tip())) })
	if len(ending) > 0 {
		return ending
	}
	return only(all, func(b *branch) bool {
		return slices.ContainsFunc(f.ids, func(id HistoryID) bool { return b.passes(stream.TimelineID(id)) })
	})
}

func (f *preference) chooseNamed(all []*branch, m *Moment) (*branch, error) {
	if named := f.named(all); len(named) > 0 {
		return onlyCovering(named, m)
	}
	away := func(b *branch) int64 { return max(0, int64(b.since)-int64(f.during), int64(f.during)-int64(b.to)) }
	nearest := slices.MinFunc(all, func(a, b *branch) int { return cmp.Compare(away(a), away(b)) })
	return onlyCovering(only(all, func(b *branch) bool { return away(b) == away(nearest) }), m)
}

// onlyCovering returns the branch that reaches furthest, unless another may be meant as well.
func onlyCovering(all []*branch, m *Moment) (*branch, error) {
	best := slices.MaxFunc(all, func(a, b *branch) int { return cmp.Compare(a.to, b.to) })
	chain, reached := best.upTo(m)
	at := min(m.At, best.to)
	for _, b := range all {
		other, also := b.upTo(m)
		same := reached && also && (best.first(len(chain)).beginningOf(b) || b.first(len(other)).beginningOf(best))
		// The archives of two clusters that both still run end at nearly the same time.
		concurrent := b.to > best.since && at.Time().Sub(b.to.Time()) < MostBehind
		if b != best && !same && (also || at < best.since || concurrent) {
			return nil, ambiguous(all)
		}
	}
	return best, nil
}

func ambiguous(all []*branch) *AmbiguousError {
	e := &AmbiguousError{Partition: all[0].partition}
	for _, b := range all {
		e.Histories = append(e.Histories, b.alternative())
	}
	slices.SortFunc(e.Histories, func(a, b Alternative) int { return cmp.Compare(a.To, b.To) })
	return e
}

func only[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}
