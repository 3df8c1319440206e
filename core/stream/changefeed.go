package stream

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// ChangeFeed is the replicated state that a change feed has in addition to that of any stream. Its
// consumers cannot resync, so a feed reads the rows that are not in the log from the engine, and
// stops at a gap. A value is immutable.
type ChangeFeed struct {
	// Begun is set by the first progress. Until then the partition's parent may still be publishing
	// older changes of the same keys (stream.F2).
	Begun bool `json:"begun,omitempty"`
	// Backfills are the scans still to do, in order. There are at most three.
	Backfills []Backfill `json:"backfills,omitempty"`
}

// Backfill is a scan of a partition for rows that no log entry of the stream carries.
type Backfill struct {
	Number uint64 `json:"number"` // increases within a generation
	// Snapshot selects all live rows: those that existed before the feed.
	Snapshot bool `json:"snapshot,omitempty"`
	// Prune scans the topic instead of the partition, and selects the keys without a live row (F9).
	Prune bool `json:"prune,omitempty"`
	// Loads selects the rows of these bulk loads. If it is empty and neither Snapshot nor Prune is
	// set, the backfill selects every stored row.
	Loads []hlc.Timetag `json:"loads,omitempty"`
}

// Takes reports whether the backfill publishes a stored row or tombstone.
func (b *Backfill) Takes(tag hlc.Timetag, live bool) bool {
	if b.Snapshot {
		return live
	}
	// An expired row of a load counts too: it has replaced a row that consumers still hold.
	return len(b.Loads) == 0 || slices.ContainsFunc(b.Loads, func(load hlc.Timetag) bool {
		return load.Timestamp() == tag.Timestamp() && load.Cluster() == tag.Cluster()
	})
}

// Cursor is the progress of a feed's backfills: those with a lower number are complete, and the one
// with this number has published the keys below Next. For Backfill.Prune, Next is a KeyPage.Next.
type Cursor struct {
	Number uint64
	Next   string
}

// Compare orders cursors by progress.
func (c Cursor) Compare(d Cursor) int {
	return cmp.Or(cmp.Compare(c.Number, d.Number), cmp.Compare(c.Next, d.Next))
}

// NewChangeFeed returns the state of a feed that starts, with or without the existing rows.
func NewChangeFeed(snapshot bool) *ChangeFeed {
	if !snapshot {
		return &ChangeFeed{}
	}
	return &ChangeFeed{Backfills: []Backfill{{Snapshot: true}}}
}

// ResyncedChangeFeed returns the state of a feed after a resync. It prunes before its snapshot makes
// the topic longer.
func ResyncedChangeFeed() *ChangeFeed {
	return &ChangeFeed{Backfills: []Backfill{{Prune: true}, {Number: 1, Snapshot: true}}}
}

// maxBackfillLoads bounds Backfill.Loads. Beyond it, the backfill publishes all rows.
const maxBackfillLoads = 64

// WithLoad returns the state after an ingest of rows with timetag tag, which is 0 if each row has
// its own. at is the feed's progress. The running scan is unchanged, so that frequent loads cannot
// starve it. Later loads share one scan, which gets a new number because a publisher may have just
// begun it.
func (f *ChangeFeed) WithLoad(tag hlc.Timetag, at Cursor) *ChangeFeed {
	next, kept := Backfill{Number: at.Number, Loads: []hlc.Timetag{tag}}, f.Backfills
	everything := tag == 0
	if n := len(kept); n > 0 {
		next.Number = kept[n-1].Number + 1
	}
	if last := len(kept) - 1; last > 0 && !kept[last].Snapshot {
		everything = everything || len(kept[last].Loads) == 0
		next.Loads, kept = slices.Concat(kept[last].Loads, next.Loads), kept[:last]
	}
	if everything || len(next.Loads) > maxBackfillLoads {
		next.Loads = nil
	}
	return &ChangeFeed{Begun: f.Begun, Backfills: append(slices.Clone(kept), next)}
}

// Advanced returns the state after the feed's progress has reached to.
func (f *ChangeFeed) Advanced(to Cursor) *ChangeFeed {
	return &ChangeFeed{Begun: true, Backfills: f.pending(to)}
}

// pending returns the backfills that a cursor has not passed.
func (f *ChangeFeed) pending(at Cursor) []Backfill {
	i := slices.IndexFunc(f.Backfills, func(b Backfill) bool { return b.Number >= at.Number })
	if i < 0 {
		return nil
	}
	return f.Backfills[i:]
}

// Resynced returns the state of a feed in a new generation, which prunes and publishes a snapshot
// alongside the rest of its log (F8). A stopped feed remains stopped.
func (s *State) Resynced(generation uint32) State {
	next := *s
	next.Generation = generation
	next.Progress.Sent.Generation = generation
	next.Progress.Backfill = Cursor{}
	next.Progress.Receipt.Resynced = s.Progress.Receipt != Receipt{}
	if s.Gap != nil {
		gap := *s.Gap
		gap.From.Generation = generation
		gap.To.Generation = generation
		next.Gap = &gap
	}
	// A snapshot omits the rows that a load has replaced with expired ones.
	next.ChangeFeed = ResyncedChangeFeed()
	for _, b := range s.ChangeFeed.Backfills {
		if !b.Snapshot && !b.Prune && len(b.Loads) == 0 {
			next.ChangeFeed = next.ChangeFeed.WithLoad(0, Cursor{})
		}
		for _, tag := range b.Loads {
			next.ChangeFeed = next.ChangeFeed.WithLoad(tag, Cursor{})
		}
	}
	return next
}

// Stopped reports whether the stream is a change feed that has lost a part of its log or of its
// topic. Only a new generation continues it.
func (s *State) Stopped() bool { return s.ChangeFeed != nil && s.Gap != nil }
