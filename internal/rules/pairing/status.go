package pairing

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// s.Site names this cluster, and s.Remote the peer. Received is the other cluster's revision that a cluster has applied,
// and Term is 0 until it knows of an owner. A member is a table of the pair, and is Joining until it takes part in
// failovers.

// maxProblems bounds those of one cluster.
const maxProblems = 20

// Status describes the pair for operators. It is InStep only if both clusters report the same owner and revision, and
// neither has a step or a problem left. Pending has the owner's changes that the other cluster has not confirmed.
// Unsent has the changes that a former owner had not sent when it was replaced.
func (s *Site) Status() *admin.Pair {
	plan, peer := s.Plan(), s.recentPeerCatalog()
	out := &admin.Pair{
		PairPart: s.PairPart, Refusal: s.Refusal(), PendingRevocations: s.pendingRevocations(), Pending: s.Pending, Unsent: s.Unsent,
		Tables: s.tableStatuses(), Problems: append(s.problems(plan), s.disagreements()...),
	}
	// The status names no owner while the catalog moves: after the owner has resigned, and before
	// its successor has begun a term.
	if s.isReplaced() { // the peer is linked with another cluster in place of this one
		out.Owner = s.Remote
	} else if s.Owns() || s.Owner == s.Remote && (peer == nil || s.peerOwns(peer)) {
		out.Owner = s.Owner
	}
	if peer == nil {
		out.Unheard = s.peerSilenceText()
		out.UnheardMS = max(1, s.Now.Sub(s.PeerAskedAt).Milliseconds()) // 0 would mean that the peer is heard
		out.Rejected = s.Rejected                                       // the peer answers, but refuses the request for its catalog
		return out
	}
	out.Problems = append(out.Problems, peer.Problems...)
	confirmed := s.Received == peer.Revision
	peerChangesMissingHere := unconfirmedChanges(&peer.CatalogState, s.Received)
	out.Pending = peerChangesMissingHere
	if s.Owns() {
		out.Unsent = slices.Concat(peer.Unsent, peerChangesMissingHere) // the peer made those while it was the owner
		out.Pending, confirmed = unconfirmedChanges(&s.CatalogState, peer.Received), peer.Received == s.Revision
	}
	out.InStep = confirmed && out.Owner != "" && peer.Owner == s.Owner && peer.Term == s.Term && peer.Settled && s.isSettled(plan) && len(out.Problems) == 0
	return out
}

// isSettled reports whether this cluster has nothing left to apply or to send: no revocation, no table to offer for the
// catalog, and no step but chores, without which the catalogs are equal too.
func (s *Site) isSettled(plan []Step) bool {
	return s.compatiblePeerCatalog() != nil && s.pendingRevocations() == 0 && !slices.ContainsFunc(s.Members, s.offers) &&
		!slices.ContainsFunc(plan, func(step Step) bool { return !step.Chore })
}

// problems lists what this cluster needs an operator for.
func (s *Site) problems(plan []Step) (list []string) {
	for _, step := range plan {
		if why := s.Failures[step.Name]; why != "" {
			list = append(list, fmt.Sprintf("cluster %s cannot %s: %s", s.Site, step.Name, why))
		}
	}
	if lack := s.lackOfReplicas(); lack != "" {
		list = append(list, lack)
	}
	for _, m := range s.Members {
		if t := s.Tables[m.ID]; m.UnknownToOwner && s.pairLink(t) != nil {
			list = append(list, fmt.Sprintf("cluster %s has lost table %s without dropping it: to keep the table, fail over to %s, also with --link %s; "+
				"otherwise drop it there", s.Remote, t.Name, s.Site, m.Link))
		}
	}
	if s.isStandby() && s.Received != 0 { // before the owner's first catalog, any table may still become a member
		for _, t := range s.tablesToEnrol(s.State) {
			list = append(list, fmt.Sprintf("table %s is only at %s, and is unprotected until that cluster owns the catalog: "+
				"switch over to it, or drop or exclude the table", t.Name, s.Site))
		}
	}
	return list[:min(len(list), maxProblems)]
}

// peerSilenceText tells an operator why this cluster has no recent catalog of the other.
func (s *Site) peerSilenceText() string {
	return fmt.Sprintf("cluster %s cannot read the catalog of %s: %s", s.Site, s.Remote, cmp.Or(s.PeerError, "it has not answered yet"))
}

// disagreements lists the problems that both clusters see.
func (s *Site) disagreements() []string {
	switch peer := s.recentPeerCatalog(); {
	case peer == nil:
	case peer.Terms != s.Terms: // Terms is a hash of the pair's settings, and unrelated to Term
		return []string{"the clusters have different settings for the pair, so only revocations travel: repeat pegasus site pair"}
	case s.Owns() && s.hasLostRevisions():
		return []string{lostChangesText(s.Site, s.Remote)}
	case s.peerOwns(peer) && hasLostRevision(&peer.CatalogState, s.Received), peer.Term == 0 && s.Owner == s.Remote:
		// The peer is the owner, and has lost changes that this cluster has applied, or its whole
		// catalog.
		return []string{lostChangesText(s.Remote, s.Site)}
	case !s.hasBegun() && peer.Owner == s.Site: // this cluster was the owner, and has lost the whole catalog
		return []string{lostChangesText(s.Site, s.Remote)}
	case s.Owns() && s.Refusal() != "", s.mixedWritersText() != "":
		return []string{s.Refusal()}
	}
	return nil
}

// tableStatuses lists the pair's tables by name, each with the reason why a failover would not cover it, if any.
func (s *Site) tableStatuses() []admin.PairTable {
	list, peerTables := []admin.PairTable{}, tablesByKey(s.LastPeerCatalog)
	for _, m := range s.Members {
		if m.inCatalog() {
			list = append(list, admin.PairTable{Name: m.Name, Link: m.Link, Unprotected: s.whyUnprotected(&m, peerTables[m.Key])})
		} else if m.UnknownToOwner {
			list = append(list, admin.PairTable{Name: m.Name, Unprotected: "cluster " + s.Remote + " does not have it"})
		}
	}
	for _, t := range s.nonMembers(s.State) {
		list = append(list, admin.PairTable{Name: t.Name, Unprotected: "it is not in the pair's catalog"})
	}
	slices.SortStableFunc(list, func(a, b admin.PairTable) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// whyUnprotected says why a failover would leave a member out, or returns "". peerEntry is its entry in the peer's catalog,
// zero if that lacks it or was never read.
func (s *Site) whyUnprotected(m *Member, peerEntry admin.CatalogTable) string {
	peerHasAnswered := s.LastPeerCatalog != nil
	switch t := s.Tables[m.ID]; {
	case t == nil:
		return "cluster " + s.Site + " has no copy yet"
	case peerEntry.Copy == nil && (m.Joining || peerHasAnswered): // without an answer, a table that has joined is taken to have one
		return "cluster " + s.Remote + " has no copy yet"
	case m.LostByWriter && s.Owns() && !t.Links.Writer():
		return "cluster " + s.Remote + " had lost or dropped it: to keep its rows, run pegasus site failover --force --link " + m.Link + " at " + s.Site
	case s.pairLink(t) == nil || peerEntry.Copy != nil && !isLinked(peerEntry):
		return "it is being linked"
	case m.Joining && s.Owns() && !t.Links.Writer():
		return "cluster " + s.Remote + " is still its writer"
	case m.Joining || peerEntry.Joining:
		return "its copy is not current yet: see pegasus link status"
	}
	return ""
}
