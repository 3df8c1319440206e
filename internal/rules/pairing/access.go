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

// This file keeps P2. A record of a revocation names a right by its hash.

// keptRevocations is how many records stay after their rights have ended at both clusters. They end those
// rights again at a cluster that starts on old disks.
const keptRevocations = 2048

func grantRight(g access.Grant) string             { return Hash("grant", g) }
func tokenRight(t access.Token) string             { return Hash("token", t.SHA256) }
func certificateRight(c access.Certificate) string { return Hash("certificate", c.Serial) }

// principalRight stands for all grants and tokens of a principal, also those that only the other cluster knows.
func principalRight(name string) string { return Hash("principal", name) }

// listedRight is that of a table's allowed user. The key "" stands for all tables.
func listedRight(key, user string) string { return Hash("listed", key, user) }

// unlistedRight is that of all who have a grant on a table without allowed users.
func unlistedRight(key string) string { return Hash("unlisted", key) }

func allowedUsers(envs map[string]string) []string {
	return access.AllowedUsers(envs[access.AllowedUsersEnv])
}

// SharedPolicy returns the part of a cluster's policy that the other cluster has too.
func SharedPolicy(pair *admin.PairPart, p access.Policy) access.Policy {
	peers := linkPeers(p)
	return access.Policy{
		Grants:  append([]access.Grant{}, filter(p.Grants, pair.SharesGrant)...),
		Tokens:  append([]access.Token{}, filter(p.Tokens, func(t access.Token) bool { return !peers[t.Principal] })...),
		Revoked: p.Revoked,
	}
}

// linkPeers returns the principals that stand for other clusters. Their tokens belong to one site.
func linkPeers(p access.Policy) map[string]bool {
	peers := map[string]bool{}
	for _, g := range p.Grants {
		if g.Role == access.LinkPeer {
			peers[g.Principal] = true
		}
	}
	return peers
}

// without returns the items of a list that another one lacks.
func without[T comparable](list, other []T) []T {
	has := make(map[T]bool, len(other))
	for _, item := range other {
		has[item] = true
	}
	return filter(list, func(item T) bool { return !has[item] })
}

// revoke records that this cluster has ended a right. The clock keeps old disks from using a number again.
func (s *Site) revoke(next *State, right string) {
	number := max(1, s.Now.UnixMilli())
	for _, earlier := range next.Revocations {
		number = max(number, earlier+1)
	}
	record := s.recordOf(right)
	next.Revocations[record] = number
	if delete(next.Fenced, record); s.soleOwner() {
		next.Fenced[record] = s.Term
	}
}

func (s *Site) recordOf(right string) string { return fmt.Sprintf("%s/%d", right, s.ClusterID) }

func rightOf(record string) string {
	right, _, _ := strings.Cut(record, "/")
	return right
}

// mergedRevocations returns the records that both clusters should have.
func (s *Site) mergedRevocations(p *admin.Catalog) map[string]int64 {
	if maps.Equal(s.Revocations, p.Revocations) {
		return s.Revocations
	}
	all := cloneMap(s.Revocations)
	for record, number := range p.Revocations {
		all[record] = max(all[record], number)
	}
	if len(all) <= keptRevocations {
		return all
	}
	records, held := sortedKeys(all), s.heldRights(p)
	slices.SortStableFunc(records, func(a, b string) int { return cmp.Compare(all[b], all[a]) })
	for _, record := range records[keptRevocations:] {
		if !held[rightOf(record)] {
			delete(all, record)
		}
	}
	return all
}

// heldRights returns the rights that either cluster gives.
func (s *Site) heldRights(p *admin.Catalog) map[string]bool {
	held, own := map[string]bool{}, SharedPolicy(&s.PairPart, s.Policy)
	for _, g := range slices.Concat(own.Grants, p.Policy.Grants) {
		held[grantRight(g)], held[principalRight(g.Principal)] = true, true
	}
	for _, t := range slices.Concat(own.Tokens, p.Policy.Tokens) {
		held[tokenRight(t)], held[principalRight(t.Principal)] = true, true
	}
	list := func(key string, envs map[string]string) {
		if len(allowedUsers(envs)) == 0 {
			held[unlistedRight(key)] = true
		}
		for _, user := range allowedUsers(envs) {
			held[listedRight(key, user)], held[listedRight("", user)] = true, true
		}
	}
	for _, m := range s.Members {
		if t := s.Tables[m.ID]; t != nil && m.listed() {
			list(m.Key, t.Envs)
		}
	}
	for _, t := range p.Tables {
		if t.Copy != nil {
			list(t.Key, t.Copy.Envs)
		}
	}
	return held
}

// endedSince returns the rights whose records are in all, and not in known.
func endedSince(known, all map[string]int64) map[string]bool {
	ended := map[string]bool{}
	for record, number := range all {
		if number > known[record] {
			ended[rightOf(record)] = true
		}
	}
	return ended
}

// newlyEnded returns the rights that new records end here. A record does not if this cluster has surely revoked the
// same right later, because what it has granted since is meant to replace that. Only a strict fence proves that order:
// either clock may have been wrong, and corrected since.
func (s *Site) newlyEnded(all map[string]int64) map[string]bool {
	records := maps.Clone(all)
	if s.soleOwner() {
		maps.DeleteFunc(records, func(record string, _ int64) bool {
			term := s.Peer.Fenced[record]
			return term != 0 && term < s.Term && s.Fenced[s.recordOf(rightOf(record))] == s.Term
		})
	}
	return endedSince(s.Revocations, records)
}

// pendingRevocations counts those that the other cluster is not known to have.
func (s *Site) pendingRevocations() int {
	if s.Peer == nil {
		return len(s.undelivered())
	}
	return len(endedSince(s.Peer.Revocations, s.mergedRevocations(s.Peer)))
}

// undelivered lists the numbers of this cluster's revocations after State.Delivered.
func (s *Site) undelivered() (numbers []int64) {
	for record, number := range s.Revocations {
		if number > s.Delivered && record == s.recordOf(rightOf(record)) {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// deliverySteps stores what the other cluster has confirmed, for a later leader that cannot ask it.
func (s *Site) deliverySteps() []Step {
	numbers := s.undelivered()
	if len(numbers) == 0 || s.pendingRevocations() > 0 {
		return nil
	}
	return []Step{{Name: "note delivered revocations", Chore: true, Run: func(_ Cluster, next *State) error {
		next.Delivered, next.Fenced = slices.Max(numbers), nil
		return nil
	}}}
}

// revocationStep applies the other cluster's revocations, whatever else the clusters disagree on. It is nil
// if there are no new ones.
func (s *Site) revocationStep() *Step {
	p := s.Peer
	if p == nil {
		return nil
	}
	all := s.mergedRevocations(p)
	certificates := filter(without(p.Policy.Revoked, s.Policy.Revoked), func(c access.Certificate) bool {
		return !slices.ContainsFunc(s.Policy.Revoked, func(own access.Certificate) bool { return own.Serial == c.Serial })
	})
	if len(certificates) == 0 && maps.Equal(all, s.Revocations) {
		return nil
	}
	return &Step{Name: "apply revocations", Run: func(c Cluster, next *State) error {
		ended, policy, far := s.newlyEnded(all), s.Policy, farTables(p)
		peers := linkPeers(policy)
		policy.Grants = filter(policy.Grants, func(g access.Grant) bool {
			return !ended[grantRight(g)] && (g.Role == access.LinkPeer || !ended[principalRight(g.Principal)])
		})
		policy.Tokens = filter(policy.Tokens, func(t access.Token) bool {
			return !ended[tokenRight(t)] && (peers[t.Principal] || !ended[principalRight(t.Principal)])
		})
		policy.Revoked, next.Revocations = slices.Concat(policy.Revoked, certificates), all
		c.SetPolicy(policy)
		c.EditAllowedUsers(func(id int32, users []string) []string {
			for _, key := range s.keysOf(id) {
				if len(users) == 0 && ended[unlistedRight(key)] {
					users = []string{access.Nobody} // the list is gone with the table there
					if there := far[key].Copy; there != nil {
						users = s.withoutOwnRevoked(allowedUsers(there.Envs), key, p)
					}
				}
				users = keepUsers(users, key, ended)
			}
			return users
		})
		return nil
	}}
}

// withoutOwnRevoked removes from the other cluster's list of users those of whose revocation it does not know.
func (s *Site) withoutOwnRevoked(users []string, key string, p *admin.Catalog) []string {
	return keepUsers(users, key, endedSince(p.Revocations, s.Revocations))
}

// keepUsers returns a table's allowed users without those whose rights have ended.
func keepUsers(users []string, key string, ended map[string]bool) []string {
	left := filter(users, func(user string) bool { return !ended[listedRight(key, user)] && !ended[listedRight("", user)] })
	if len(left) == 0 && len(users) > 0 {
		return []string{access.Nobody}
	}
	return left
}

// policyChange returns what makes this cluster's policy that of the owner.
func (s *Site) policyChange(p *admin.Catalog) (c access.Change, differs bool) {
	own, peers := SharedPolicy(&s.PairPart, s.Policy), linkPeers(s.Policy)
	c.Grant, c.Revoke = filter(without(p.Policy.Grants, own.Grants), s.SharesGrant), without(own.Grants, p.Policy.Grants)
	c.AddTokens = filter(without(p.Policy.Tokens, own.Tokens), func(t access.Token) bool { return !peers[t.Principal] })
	for _, t := range without(own.Tokens, p.Policy.Tokens) {
		c.RevokeTokens = append(c.RevokeTokens, t.ID())
	}
	return c, len(c.Grant)+len(c.Revoke)+len(c.AddTokens)+len(c.RevokeTokens) > 0
}

// replace applies a change whose tokens may replace others with the same ids.
func replace(p access.Policy, c access.Change) (access.Policy, error) {
	p, err := p.Apply(access.Change{Revoke: c.Revoke, RevokeTokens: c.RevokeTokens})
	if err != nil {
		return p, err
	}
	return p.Apply(access.Change{Grant: c.Grant, AddTokens: c.AddTokens})
}
