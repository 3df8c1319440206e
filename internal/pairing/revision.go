package pairing

import (
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps P5. Revisions are times, so an owner on old disks does not use those again that it has lost, and
// its history has a gap where they were. No revision is compared with one of the other cluster.

// maxHistory bounds CatalogState.History. A full history keeps its oldest revisions, among which a gap would be.
const maxHistory = 1000

// revise gives the catalog its next revision.
func (s *Site) revise(next *State) {
	last := next.Revision
	if next.Revision = s.Now.UnixMilli(); next.Revision <= last { // a clock was ahead: a step of one would repeat lost revisions
		next.Revision = last + 1 + next.Revision&1023
	}
	switch n := len(next.History); {
	case n == 0:
		next.History = []int64{last, next.Revision}
	case n < maxHistory && next.History[n-1] == last:
		next.History = append(slices.Clip(next.History), next.Revision)
	}
}

// beginTerm makes this cluster the owner. Its catalog replaces whatever the other cluster has from earlier terms.
func (s *Site) beginTerm(next *State) {
	s.revise(next)
	next.Owner, next.Term, next.History = s.Site, next.Term+1, []int64{next.Revision}
}

// lacks reports whether an owner has lost a revision that the other cluster has received from it.
func lacks(owner *admin.CatalogState, received int64) bool {
	i, found := slices.BinarySearch(owner.History, received)
	return received > owner.Revision || !found && i > 0 && i < len(owner.History)
}

// confirm returns an owner's history without the revisions before one that the other cluster has received.
func confirm(owner *admin.CatalogState, received int64) []int64 {
	i, _ := slices.BinarySearch(owner.History, received)
	switch {
	case i == 0 || lacks(owner, received):
		return owner.History
	case i == len(owner.History):
		return []int64{owner.Revision}
	}
	return owner.History[i:]
}

// unconfirmed returns the changes of an owner that the other cluster may not have.
func unconfirmed(owner *admin.CatalogState, received int64) []admin.CatalogChange {
	if lacks(owner, received) {
		return owner.Pending
	}
	return filter(owner.Pending, func(c admin.CatalogChange) bool { return c.Revision > received })
}
