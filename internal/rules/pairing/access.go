package pairing

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Either cluster may revoke a right, and the records of both are merged (P2). A record names a right by its hash, and the
// revoking cluster. Revocations maps each record to its number. Fenced has the term of those records that a cluster made
// while a strict fence made it the only possible owner. peer is always the other cluster's catalog.

// keptRevocations is how many records stay after their rights have ended at both clusters. They end those
// rights again at a cluster that starts on old disks.
const keptRevocations = 2048

func grantRight(g access.Grant) string             { return Hash("grant", g) }
func tokenRight(t access.Token) string             { return Hash("token", t.SHA256) }
func certificateRight(c access.Certificate) string { return Hash("certificate", c.Serial) }

// principalRight stands for all grants and tokens of a principal, also those that only the other cluster knows.
func principalRight(name string) string { return Hash("principal", name) }

// allowedUserRight is that of an allowed user of the table with a key. The key "" stands for all tables.
func allowedUserRight(key, user string) string { return Hash("listed", key, user) }

// accessByGrantRight is that of all who have a grant on a table without allowed users.
func accessByGrantRight(key string) string { return Hash("unlisted", key) }

func allowedUsers(envs map[string]string) []string {
	return access.AllowedUsers(envs[access.AllowedUsersEnv])
}

// SharedPolicy returns the part of a cluster's policy that the other cluster has too.
func SharedPolicy(pair *admin.PairPart, p access.Policy) access.Policy {
	isCluster := clusterPrincipals(p)
	return access.Policy{
		Grants:  append([]access.Grant{}, filter(p.Grants, pair.SharesGrant)...),
		Tokens:  append([]access.Token{}, filter(p.Tokens, func(t access.Token) bool { return !isCluster[t.Principal] })...),
		Revoked: p.Revoked,
	}
}

// clusterPrincipals returns the principals by which other clusters call this one. Their tokens belong to one site.
func clusterPrincipals(p access.Policy) map[string]bool {
	principals := map[string]bool{}
	for _, g := range p.Grants {
		if g.Role == access.LinkPeer {
			principals[g.Principal] = true
		}
	}
	return principals
}

// without returns the items of a list that another one lacks.
func without[T comparable](list, other []T) []T {
	has := make(map[T]bool, len(other))
	for _, item := range other {
		has[item] = true
	}
	return filter(list, func(item T) bool { return !has[item] })
}

// revoke adds a record that this cluster has ended a right. Records are numbered by the clock, so that old disks use no
// number again. A sole owner also notes its term, which proves the order of revocations.
func (s *Site) revoke(next *State, right string) {
	number := max(1, s.Now.UnixMilli())
	for _, earlier := range next.Revocations {
		number = max(number, earlier+1)
	}
	record := s.ownRecordOf(right)
	next.Revocations[record] = number
	delete(next.Fenced, record)
	if s.isSoleOwner() {
		next.Fenced[record] = s.Term
	}
}

// ownRecordOf returns the key of this cluster's revocation of a right.
func (s *Site) ownRecordOf(right string) string { return fmt.Sprintf("%s/%d", right, s.ClusterID) }

// rightOf is the reverse of ownRecordOf, for either cluster.
func rightOf(record string) string {
	right, _, _ := strings.Cut(record, "/")
	return right
}

// mergedRevocations returns the revocations of both clusters. Beyond the newest keptRevocations, it drops those whose
// rights have ended at both.
func (s *Site) mergedRevocations(peer *admin.Catalog) map[string]int64 {
	if maps.Equal(s.Revocations, peer.Revocations) {
		return s.Revocations
	}
	all := cloneMap(s.Revocations)
	for record, number := range peer.Revocations {
		all[record] = max(all[record], number)
	}
	if len(all) <= keptRevocations {
		return all
	}
	records, granted := sortedKeys(all), s.grantedRights(peer)
	slices.SortStableFunc(records, func(a, b string) int { return cmp.Compare(all[b], all[a]) })
	for _, record := range records[keptRevocations:] { // all but the newest
		if !granted[rightOf(record)] {
			delete(all, record)
		}
	}
	return all
}

// grantedRights returns the hashes of all rights that this cluster, or the one whose catalog is peer, still gives.
func (s *Site) grantedRights(peer *admin.Catalog) map[string]bool {
	granted, own := map[string]bool{}, SharedPolicy(&s.PairPart, s.Policy)
	for _, g := range slices.Concat(own.Grants, peer.Policy.Grants) {
		granted[grantRight(g)], granted[principalRight(g.Principal)] = true, true
	}
	for _, t := range slices.Concat(own.Tokens, peer.Policy.Tokens) {
		granted[tokenRight(t)], granted[principalRight(t.Principal)] = true, true
	}
	addTable := func(key string, envs map[string]string) {
		if len(allowedUsers(envs)) == 0 {
			granted[accessByGrantRight(key)] = true
		}
		for _, user := range allowedUsers(envs) {
			granted[allowedUserRight(key, user)], granted[allowedUserRight("", user)] = true, true
		}
	}
	for _, m := range s.Members {
		if t := s.Tables[m.ID]; t != nil && m.inCatalog() {
			addTable(m.Key, t.Envs)
		}
	}
	for _, t := range peer.Tables {
		if t.Copy != nil {
			addTable(t.Key, t.Copy.Envs)
		}
	}
	return granted
}

// endedSince returns the rights that have a revocation in all which is missing from known, or newer than there.
func endedSince(known, all map[string]int64) map[string]bool {
	ended := map[string]bool{}
	for record, number := range all {
		if number > known[record] {
			ended[rightOf(record)] = true
		}
	}
	return ended
}

// newlyEnded returns the rights that the new records among all must end here. It skips a record if this cluster has
// provably revoked the same right later, because what it has granted since is meant to stay. Only terms under a strict
// fence prove that order: either clock may have been wrong.
func (s *Site) newlyEnded(all map[string]int64) map[string]bool {
	records := maps.Clone(all)
	if s.isSoleOwner() {
		maps.DeleteFunc(records, func(record string, _ int64) bool {
			peerTerm, ownTerm := s.LastPeerCatalog.Fenced[record], s.Fenced[s.ownRecordOf(rightOf(record))] // 0 = not proven
			// The peer revoked the right in an earlier term, and this cluster did so in the present
			// one.
			return peerTerm != 0 && peerTerm < s.Term && ownTerm == s.Term
		})
	}
	return endedSince(s.Revocations, records)
}

// pendingRevocations counts the revocations that the other cluster is not known to have.
func (s *Site) pendingRevocations() int {
	if s.LastPeerCatalog == nil { // this leader has had no answer yet
		return len(s.unconfirmedRevocations())
	}
	return len(endedSince(s.LastPeerCatalog.Revocations, s.mergedRevocations(s.LastPeerCatalog)))
}

// unconfirmedRevocations lists the numbers of this cluster's own revocations after the last one that the peer has
// confirmed.
func (s *Site) unconfirmedRevocations() (numbers []int64) {
	for record, number := range s.Revocations {
		if number > s.ConfirmedRevocation && record == s.ownRecordOf(rightOf(record)) {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// deliverySteps stores that the other cluster has all revocations, for a later leader that cannot ask it.
func (s *Site) deliverySteps() []Step {
	numbers := s.unconfirmedRevocations()
	if len(numbers) == 0 || s.pendingRevocations() > 0 {
		return nil
	}
	return []Step{{Name: "note delivered revocations", Chore: true, Run: func(_ Cluster, next *State) error {
		next.ConfirmedRevocation, next.Fenced = slices.Max(numbers), nil
		return nil
	}}}
}

// revocationStep returns the step that ends the grants, tokens, certificates and allowed users which the other cluster
// has revoked, whatever else the two disagree on. It is nil if there are no new revocations.
func (s *Site) revocationStep() *Step {
	peer := s.LastPeerCatalog
	if peer == nil {
		return nil
	}
	all := s.mergedRevocations(peer)
	certificates := filter(without(peer.Policy.Revoked, s.Policy.Revoked), func(c access.Certificate) bool {
		return !slices.ContainsFunc(s.Policy.Revoked, func(own access.Certificate) bool { return own.Serial == c.Serial })
	})
	if len(certificates) == 0 && maps.Equal(all, s.Revocations) {
		return nil
	}
	return &Step{Name: "apply revocations", Run: func(c Cluster, next *State) error {
		ended := s.newlyEnded(all)
		policy := s.Policy
		peerTables := tablesByKey(peer)
		isCluster := clusterPrincipals(policy)
		// Revoking a principal spares the grants and tokens by which other clusters call this one.
		policy.Grants = filter(policy.Grants, func(g access.Grant) bool {
			return !ended[grantRight(g)] && (g.Role == access.LinkPeer || !ended[principalRight(g.Principal)])
		})
		policy.Tokens = filter(policy.Tokens, func(t access.Token) bool {
			return !ended[tokenRight(t)] && (isCluster[t.Principal] || !ended[principalRight(t.Principal)])
		})
		policy.Revoked, next.Revocations = slices.Concat(policy.Revoked, certificates), all
		c.SetPolicy(policy)
		c.EditAllowedUsers(func(id int32, users []string) []string {
			for _, key := range s.keysOf(id) {
				if len(users) == 0 && ended[accessByGrantRight(key)] {
					// The peer has given the table its first allowed users. If the table is gone there, nobody is allowed.
					users = []string{access.Nobody}
					if peerCopy := peerTables[key].Copy; peerCopy != nil {
						users = s.withoutOwnRevoked(allowedUsers(peerCopy.Envs), key, peer)
					}
				}
				users = withoutEndedUsers(users, key, ended)
			}
			return users
		})
		return nil
	}}
}

// withoutOwnRevoked removes from the peer's allowed users of a table those whose revocation here the peer lacks.
func (s *Site) withoutOwnRevoked(users []string, key string, peer *admin.Catalog) []string {
	return withoutEndedUsers(users, key, endedSince(peer.Revocations, s.Revocations))
}

// withoutEndedUsers returns a table's allowed users without those whose rights have ended. If none is left, it returns
// access.Nobody, because an empty list would allow everyone who has a grant.
func withoutEndedUsers(users []string, key string, ended map[string]bool) []string {
	left := filter(users, func(user string) bool {
		return !ended[allowedUserRight(key, user)] && !ended[allowedUserRight("", user)]
	})
	if len(left) == 0 && len(users) > 0 {
		return []string{access.Nobody}
	}
	return left
}

// policyChange returns the change that gives this cluster the grants and tokens of the owner, whose catalog is peer.
func (s *Site) policyChange(peer *admin.Catalog) (c access.Change, differs bool) {
	own, isCluster := SharedPolicy(&s.PairPart, s.Policy), clusterPrincipals(s.Policy)
	c.Grant, c.Revoke = filter(without(peer.Policy.Grants, own.Grants), s.SharesGrant), without(own.Grants, peer.Policy.Grants)
	c.AddTokens = filter(without(peer.Policy.Tokens, own.Tokens), func(t access.Token) bool { return !isCluster[t.Principal] })
	for _, t := range without(own.Tokens, peer.Policy.Tokens) {
		c.RevokeTokens = append(c.RevokeTokens, t.ID())
	}
	return c, len(c.Grant)+len(c.Revoke)+len(c.AddTokens)+len(c.RevokeTokens) > 0
}

// applyRevocationsFirst applies a change in two steps, so that a new token may have the id of a revoked one.
func applyRevocationsFirst(p access.Policy, c access.Change) (access.Policy, error) {
	p, err := p.Apply(access.Change{Revoke: c.Revoke, RevokeTokens: c.RevokeTokens})
	if err != nil {
		return p, err
	}
	return p.Apply(access.Change{Grant: c.Grant, AddTokens: c.AddTokens})
}
