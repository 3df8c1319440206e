package archive

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// Moment is what a table is brought back to: as it was at a cut, which is one moment of all partitions, or each partition as of a time on the clock of
// its leader.
type Moment struct {
	At hlc.Timestamp `json:"at_micros,omitempty"` // nothing that is stamped later is in it
	// Cut names the cut, and Places says where each partition has its barrier. Both are empty if there is none.
	Cut    string  `json:"cut,omitempty"`
	Places []place `json:"places,omitempty"`
	// Partitions is the count after the last split since the backup, 0 if there was none or Places has it.
	Partitions int32 `json:"partitions,omitempty"`

	alone bool // only the logs of the given partitions are wanted, not those of their children
}

// holds says whether an entry is of the moment.
func (m *Moment) holds(partition int32, p place, at hlc.Timestamp) bool {
	if m.Cut != "" {
		return p.compare(m.Places[partition]) <= 0
	}
	return at <= m.At
}

// reached says whether a partition is known up to the moment, by its last record, and the stamp up to which its entries are complete.
func (m *Moment) reached(partition int32, last place, to hlc.Timestamp) bool {
	if m.Cut != "" {
		return last.compare(m.Places[partition]) >= 0
	}
	return to >= m.At
}

const (
	// MostBehind is how much earlier than the time that was asked for a cut may be. Where cuts are made there is one every few seconds.
	MostBehind = time.Minute
	// releasedWithin is how long after its barriers a cut is known to have counted, at most.
	releasedWithin = 5 * time.Second
)

// cutMark is a barrier of a cut in the log of a partition, or, if Counted, the word that it counts.
type cutMark struct {
	ID      string        `json:"id"`
	Place   place         `json:"place"`
	At      hlc.Timestamp `json:"at_micros"`
	Counted bool          `json:"counted,omitempty"`
	// Partitions is the count under which it was logged, 0 if that is the segment's.
	Partitions int32 `json:"partitions,omitempty"`
}

// seenCut is what is known of a cut.
type seenCut struct {
	at       hlc.Timestamp // of its last barrier
	places   []place       // by partition
	barriers int
	counted  bool
}

// cuts are some of an archive, by their ids.
type cuts map[string]*seenCut

// note takes in what a run says of the cuts that may be asked for with a time.
func (c cuts) note(r *run, partitions int32, at hlc.Timestamp) {
	for _, m := range r.Cuts {
		if m.At+hlc.Timestamp((MostBehind+releasedWithin).Microseconds()) < at {
			continue
		}
		seen, count := c[m.ID], cmp.Or(m.Partitions, partitions)
		if seen == nil {
			seen = new(seenCut)
			c[m.ID] = seen
		}
		if m.Counted { // a split may lie between a barrier and its release
			seen.counted = true
			continue
		}
		if seen.places == nil {
			seen.places = make([]place, count)
		}
		if int(count) != len(seen.places) || int(r.Partition) >= len(seen.places) || seen.places[r.Partition] != (place{}) {
			continue // a run may be stored twice
		}
		seen.places[r.Partition], seen.at = m.Place, max(seen.at, m.At)
		seen.barriers++
	}
}

// newest is the last cut of the whole table that counts and is not after a time, nil if none is known.
func (c cuts) newest(at hlc.Timestamp) *Moment {
	var best *Moment
	for id, seen := range c {
		if seen.counted && seen.barriers > 0 && seen.barriers == len(seen.places) && seen.at <= at && (best == nil || seen.at > best.At) {
			best = &Moment{At: seen.at, Cut: id, Places: seen.places}
		}
	}
	return best
}

// whole is the newest moment of the whole table up to a time: that of the newest cut, nil where it is the one of the backup.
func (h *History) whole(base *manifest.Manifest, at hlc.Timestamp) (*Moment, error) {
	m, cut := h.cuts.newest(at), cutOf(base)
	if m != nil && m.At > cut {
		cut = m.At
	} else {
		m = nil
	}
	if at.Time().Sub(cut.Time()) > MostBehind {
		return nil, fmt.Errorf("%w: the log archive has no consistent cut of the table within %s before %s (none is made while its partitions split): choose an earlier time, or use --exact, "+
			"with which partitions may differ by the clock skew of their leaders", ErrOutside, MostBehind, at)
	}
	return m, nil
}
