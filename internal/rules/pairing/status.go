package pairing

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// maxProblems bounds those of one cluster.
const maxProblems = 20

// Status describes the pair.
func (s *Site) Status() *admin.Pair {
	plan, p := s.Plan(), s.heard()
	out := &admin.Pair{
		PairPart: s.PairPart, Refusal: s.Refusal(), PendingRevocations: s.pendingRevocations(), Pending: s.Pending, Unsent: s.Unsent,
		Tables: s.tableStatuses(), Problems: append(s.problems(plan), s.disagreements()...),
	}
	if s.replaced() {
		out.Owner = s.Remote
	} else if s.Owns() || s.Owner == s.Remote && (p == nil || s.ownedThere(p)) {
		out.Owner = s.Owner
	}
	if p == nil {
		out.Unheard, out.UnheardMS, out.Rejected = s.unheard(), max(1, s.Now.Sub(s.Asked).Milliseconds()), s.Rejected
		return out
	}
	out.Problems = append(out.Problems, p.Problems...)
	confirmed := s.Received == p.Revision
	if out.Pending = unconfirmed(&p.CatalogState, s.Received); s.Owns() {
		out.Unsent = slices.Concat(p.Unsent, out.Pending)
		out.Pending, confirmed = unconfirmed(&s.CatalogState, p.Received), p.Received == s.Revision
	}
	out.InStep = confirmed && out.Owner != "" && p.Owner == s.Owner && p.Term == s.Term && p.Settled && s.settled(plan) && len(out.Problems) == 0
	return out
}

// settled reports whether this cluster has nothing left to apply or to send.
func (s *Site) settled(plan []Step) bool {
	return s.agreed() != nil && s.pendingRevocations() == 0 && !slices.ContainsFunc(s.Members, s.offers) &&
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
		if t := s.Tables[m.ID]; m.Stray && s.link(t) != nil {
			list = append(list, fmt.Sprintf("cluster %s has lost table %s without dropping it: to keep the table, fail over to %s, also with --link %s; "+
				"otherwise drop it there", s.Remote, t.Name, s.Site, m.Link))
		}
	}
	if s.standsBy() && s.Received != 0 {
		for _, t := range s.candidates(s.State) {
			list = append(list, fmt.Sprintf("table %s is only at %s, and is unprotected until that cluster owns the catalog: "+
				"switch over to it, or drop or exclude the table", t.Name, s.Site))
		}
	}
	return list[:min(len(list), maxProblems)]
}

func (s *Site) unheard() string {
	return fmt.Sprintf("cluster %s cannot read the catalog of %s: %s", s.Site, s.Remote, cmp.Or(s.PeerError, "it has not answered yet"))
}

// disagreements lists the problems that both clusters see.
func (s *Site) disagreements() []string {
	switch p := s.heard(); {
	case p == nil:
	case p.Terms != s.Terms:
		return []string{"the clusters have different settings for the pair, so only revocations travel: repeat pegasus site pair"}
	case s.Owns() && s.rolledBack():
		return []string{lostChanges(s.Site, s.Remote)}
	case s.ownedThere(p) && lacks(&p.CatalogState, s.Received), p.Term == 0 && s.Owner == s.Remote:
		return []string{lostChanges(s.Remote, s.Site)}
	case s.Term == 0 && p.Owner == s.Site:
		return []string{lostChanges(s.Site, s.Remote)}
	case s.Owns() && s.Refusal() != "", s.divided() != "":
		return []string{s.Refusal()}
	}
	return nil
}

func (s *Site) tableStatuses() []admin.PairTable {
	list, far := []admin.PairTable{}, farTables(s.Peer)
	for _, m := range s.Members {
		if m.listed() {
			list = append(list, admin.PairTable{Name: m.Name, Link: m.Link, Unprotected: s.unprotected(&m, far[m.Key])})
		} else if m.Stray {
			list = append(list, admin.PairTable{Name: m.Name, Unprotected: "cluster " + s.Remote + " does not have it"})
		}
	}
	for _, t := range s.outsiders(s.State) {
		list = append(list, admin.PairTable{Name: t.Name, Unprotected: "it is not in the pair's catalog"})
	}
	slices.SortStableFunc(list, func(a, b admin.PairTable) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (s *Site) unprotected(m *Member, there admin.CatalogTable) string {
	switch t := s.Tables[m.ID]; {
	case t == nil:
		return "cluster " + s.Site + " has no copy yet"
	case there.Copy == nil && (m.Joining || s.Peer != nil):
		return "cluster " + s.Remote + " has no copy yet"
	case m.Orphaned && s.Owns() && !t.Links.Writer():
		return "cluster " + s.Remote + " had lost or dropped it: to keep its rows, run pegasus site failover --force --link " + m.Link + " at " + s.Site
	case s.link(t) == nil || there.Copy != nil && there.Copy.Route == nil:
		return "it is being linked"
	case m.Joining && s.Owns() && !t.Links.Writer():
		return "cluster " + s.Remote + " is still its writer"
	case m.Joining || there.Joining:
		return "its copy is not current yet: see pegasus link status"
	}
	return ""
}
