package metaapi

import (
	"cmp"
	"slices"
)

// LinkCut is a consistent cut of the source table that a target has found in one partition's
// stream, and has not reached yet.
type LinkCut struct {
	ID string `json:"id"`
	// Micros is the partition's timestamp at the cut, in microseconds since 1970. The time of the cut
	// is the latest over all partitions.
	Micros uint64 `json:"micros"`
	// Place is the cut's position in the partition's stream, in the feature's format.
	Place string `json:"place"`
	// Counts means that this partition's stream marks the cut as valid: nothing in the cut depends on
	// a write outside it. One partition's mark is enough.
	Counts bool `json:"counts,omitempty"`
	// Partitions is the source's partition count at the cut, 0 = that of all reported partitions.
	Partitions int32 `json:"partitions,omitempty"`
}

// LinkPoint is a consistent point that the target advances to: a valid cut of the source table.
type LinkPoint struct {
	ID     string   `json:"id"`
	Micros uint64   `json:"micros"` // see LinkCut
	Places []string `json:"places"` // stream position of each source partition
}

// LinkGoal tells a target's nodes how far they may apply a link's records.
type LinkGoal struct {
	Table int32  `json:"table"`
	Link  string `json:"link"`
	// LinkPoint is zero until the first point is chosen.
	LinkPoint
	// Earliest is the result of EarliestCut while there is no next point, else zero.
	Earliest LinkCut `json:"earliest,omitzero"`
}

// NextPoint returns the newest valid cut that all source partitions have and that is later than
// after (microseconds since 1970), or nil. Valid cuts have the same order in every partition. A cut
// that precedes a split needs no child of that split.
func NextPoint(after uint64, partitions [][]LinkCut) (next *LinkPoint) {
	if len(partitions) == 0 {
		return nil
	}
	for i := range partitions[0] {
		p := LinkPoint{ID: partitions[0][i].ID}
		counts, count := false, cmp.Or(int(partitions[0][i].Partitions), len(partitions))
		for _, cuts := range partitions[:min(count, len(partitions))] {
			at := slices.IndexFunc(cuts, func(c LinkCut) bool { return c.ID == p.ID })
			if at < 0 || cuts[at].Partitions != 0 && int(cuts[at].Partitions) != count {
				break
			}
			p.Places = append(p.Places, cuts[at].Place)
			p.Micros = max(p.Micros, cuts[at].Micros)
			counts = counts || cuts[at].Counts
		}
		if len(p.Places) == count && counts && p.Micros > after && (next == nil || p.Micros > next.Micros) {
			next = &p
		}
	}
	return next
}

// LeadingCuts is how many cuts a partition reports without omitting one, starting with its first.
const LeadingCuts = 8

// Precedes reports whether c is an earlier cut than o, which may be from another partition. That does
// not depend on the nodes' clocks: each barrier is stamped above all barriers of the cut before it.
func (c LinkCut) Precedes(o LinkCut) bool { return c.ID != o.ID && c.Micros < o.Micros }

// EarliestCut returns the oldest cut that can still become a point, given the reports in which
// NextPoint found none. It is zero if no partition reports a cut. Partitions report only a few cuts,
// so they must forget the earlier ones to arrive at one that all of them have.
func EarliestCut(partitions [][]LinkCut) (earliest LinkCut) {
	needed := len(partitions) // a cut before a split needs no child of that split
	for _, cuts := range partitions {
		if len(cuts) > 0 && cuts[0].Partitions != 0 {
			needed = min(needed, int(cuts[0].Partitions))
		}
	}
	for _, cuts := range partitions[:needed] { // no partition can return to an earlier cut, such as one before its resync
		if len(cuts) > 0 && cuts[0].Micros > earliest.Micros {
			earliest = cuts[0]
		}
	}
	if reported := reportedByAll(partitions, needed); reported.Micros > earliest.Micros {
		return reported
	}
	return earliest
}

// reportedByAll returns the cut before which the first n partitions, and the children that it needs,
// have reported every cut and its outcome. It is zero if one of them reports nothing.
func reportedByAll(partitions [][]LinkCut, n int) (oldest LinkCut) {
	for i := 0; i < max(n, int(oldest.Partitions)); i++ {
		if i >= len(partitions) || len(partitions[i]) == 0 {
			return LinkCut{}
		}
		if last := partitions[i][min(len(partitions[i]), LeadingCuts)-1]; i == 0 || last.Micros < oldest.Micros {
			oldest = last
		}
	}
	return oldest
}
