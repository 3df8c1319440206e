package pairing

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps P5. Revisions are times, so an owner on old disks does not use those again that it has lost, and
// its history has a gap where they were. No revision is compared with one of the other cluster.

// maxHistory bounds CatalogState.History. A full history closes its shortest gap: that of a rollback lasts from
// the copy of the disks until they are used.
const maxHistory = 500

// revise gives the catalog its next revision, which is the time in milliseconds unless that is too low, and adds it to
// the history.
func (s *Site) revise(next *State) {
	last, history := next.Revision, slices.Clone(next.History)
	if next.Revision = s.Now.UnixMilli(); next.Revision <= last {
		// A clock was ahead. The time's low bits vary the step, because a step of one would repeat lost revisions.
		next.Revision = last + 1 + next.Revision&1023
	}
	if len(history) == 0 {
		history = append(history, singleRevision(last))
	}
	if next.History = append(history, singleRevision(next.Revision)); len(next.History) > maxHistory {
		next.History = closeShortestGap(next.History)
	}
}

func singleRevision(revision int64) admin.RevisionRange {
	return admin.RevisionRange{First: revision, Last: revision}
}

// closeShortestGap shortens a history by one range: it merges the two neighbours that are closest to each other.
func closeShortestGap(history []admin.RevisionRange) []admin.RevisionRange {
	gapBefore, shortest := func(i int) int64 { return history[i].First - history[i-1].Last }, 1
	for i := 2; i < len(history); i++ {
		if gapBefore(i) < gapBefore(shortest) {
			shortest = i
		}
	}
	history[shortest-1].Last = history[shortest].Last
	return slices.Delete(history, shortest, shortest+1)
}

// beginTerm makes this cluster the owner. Its catalog replaces whatever the other cluster has from earlier terms.
func (s *Site) beginTerm(next *State) {
	s.revise(next)
	next.Owner = s.Site
	next.Term++
	next.History = []admin.RevisionRange{singleRevision(next.Revision)}
}

// hasLostRevision reports whether an owner has lost the revision that the other cluster has received from it, as after
// a start on old disks: that revision is above the owner's, or in a gap of its history.
func hasLostRevision(owner *admin.CatalogState, received int64) bool {
	rest := historySince(owner, received)
	hasRangeBefore := len(rest) < len(owner.History)
	hasRangeAfter := len(rest) > 0 && received < rest[0].First
	return received > owner.Revision || hasRangeBefore && hasRangeAfter
}

// historySince returns an owner's history without the ranges before a revision that the other cluster has received.
func historySince(owner *admin.CatalogState, received int64) []admin.RevisionRange {
	before, _ := slices.BinarySearchFunc(owner.History, received, func(r admin.RevisionRange, received int64) int { return cmp.Compare(r.Last, received) })
	return owner.History[before:]
}

// unconfirmedChanges returns the changes of an owner that the other cluster may not have, given the revision that it
// has received.
func unconfirmedChanges(owner *admin.CatalogState, received int64) []admin.CatalogChange {
	if hasLostRevision(owner, received) {
		return owner.Pending
	}
	return filter(owner.Pending, func(c admin.CatalogChange) bool { return c.Revision > received })
}
