package pairing

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

const (
	// maxListed bounds State.Pending and State.Unsent. The events of the cluster have the earlier changes.
	maxListed = 200
	// maxDropped bounds State.Dropped. The other cluster keeps a table whose record is gone (P3).
	maxDropped = 1000
	// maxStateBytes bounds the row, which each change rewrites. Revocations and removals are never refused.
	maxStateBytes = 2 << 20
)

// Request is an operator's change at a cluster.
type Request struct {
	// After is the cluster as the change would leave it, with the same State.
	After *Site
	By    string
	// Unlisted is access.Change.Unlist, and Principals is RevokePrincipals.
	Unlisted, Principals []string
	// Removed names a schedule of the catalog that is removed although it does not run here.
	Removed string
}

// recorder compares a cluster before and after a Request.
type recorder struct {
	*Site
	Request
	next    *State
	changes []string // those that only the owner may make
	err     error
}

// Record returns the state after a request, or refuses the request. It returns the same state if the pair is
// not affected.
func (s *Site) Record(q Request) (*State, error) {
	r := &recorder{Site: s, Request: q, next: s.Clone()}
	r.tables()
	r.policy()
	r.schedulesAndFeeds()
	switch {
	case r.err != nil:
		return nil, r.err
	case len(r.changes) > 0:
		return r.next, r.finish()
	case maps.Equal(r.next.Revocations, s.Revocations) && maps.Equal(r.next.Applied, s.Applied) && slices.Equal(r.next.Members, s.Members):
		return s.State, nil
	}
	return r.next, nil
}

func (r *recorder) change(format string, args ...any) {
	r.changes = append(r.changes, fmt.Sprintf("%.300s", fmt.Sprintf(format, args...)))
}

// finish numbers and lists the changes.
func (r *recorder) finish() error {
	if why := r.Refusal(); why != "" {
		return fmt.Errorf("cannot %s: %s", r.changes[0], why)
	}
	r.revise(r.next)
	r.After.enrol(r.next)
	for _, what := range r.changes {
		r.next.Pending = append(r.next.Pending, admin.CatalogChange{Revision: r.next.Revision, Time: r.Now.UTC(), By: r.By, What: what})
	}
	r.next.Pending, r.next.Dropped = shorten(r.next.Pending, r.State.Site), newest(r.next.Dropped, maxDropped)
	shrinks := len(r.next.Members)+len(r.next.Settings) < len(r.Members)+len(r.Settings)
	if !shrinks && len(encode(r.next)) > maxStateBytes {
		return fmt.Errorf("cannot %s: the catalog of pair %s has reached its limit of %d KiB: remove feeds or schedules, or reconnect cluster %s",
			r.changes[0], r.Name, maxStateBytes>>10, r.Remote)
	}
	return nil
}

// shorten bounds a list of changes, and says so in its first item.
func shorten(list []admin.CatalogChange, site string) []admin.CatalogChange {
	if len(list) > maxListed {
		list = newest(list, maxListed)
		list[0].By, list[0].What = "", "earlier changes: see pegasus events at "+site
	}
	return list
}

func (r *recorder) tables() {
	for _, t := range r.sortedTables() {
		switch m, after := r.Member(t.ID), r.After.Tables[t.ID]; {
		case m != nil:
			r.member(m, t, after)
		case r.link(t) != nil && (after == nil || after.Name != t.Name):
			r.change("drop or rename table %s", t.Name)
		}
	}
	for _, t := range r.After.outsiders(r.State) {
		// A standby may recall, restore and rename tables of its own. They join once it is the owner.
		if before := r.Tables[t.ID]; before == nil && !t.Recalled || r.Refusal() == "" && (before == nil || before.Name != t.Name) {
			r.change("create table %s", t.Name)
			r.claim(t.Name)
		}
	}
}

// claim frees a name that the catalog has for a table which is yet to get it here. Only the table of a
// lost cluster gives way.
func (r *recorder) claim(name string) {
	m := find(r.Members, func(m *Member) bool {
		return m.listed() && m.Name == name && (m.ID == 0 || r.Tables[m.ID].Name != name)
	})
	switch {
	case m == nil || !r.Owns():
	case m.ID == 0 && r.Alone:
		r.next.abandon(*m)
	default:
		r.err = fmt.Errorf("pair %s has a table named %s, which is still arriving from cluster %s: see pegasus site status", r.Name, name, r.Remote)
	}
}

// checkUnused refuses a drop or rename that the other cluster could not follow.
func (r *recorder) checkUnused(m *Member) {
	if there := farTables(r.heard())[m.Key].Copy; there != nil && there.UsedBy != "" && r.Owns() {
		r.err = fmt.Errorf("table %s has the feed or link %s at cluster %s: first run pegasus link rm %[2]s there", m.Name, there.UsedBy, r.Remote)
	}
}

// member records the change of a member's table. after is nil if it is dropped.
func (r *recorder) member(m *Member, t, after *Table) {
	if after == nil || after.Name != t.Name {
		r.checkUnused(m)
	}
	switch {
	case after == nil:
		if r.next.forget(m.Key); m.listed() {
			r.next.Dropped = append(r.next.Dropped, m.TableIdentity)
			if k := r.link(t); k != nil && k.IsActiveSource() && !k.HasFencedPeer() {
				r.next.LastDrop = r.Revision + 1 // no later than the revision of this change
			}
			r.change("drop table %s", t.Name)
		}
		return
	case after.Name == t.Name:
	case !r.Covers(after.Name):
		r.err = fmt.Errorf("cannot rename table %s: pair %s excludes the name %s: choose another, or first exclude the table and remove its link",
			t.Name, r.Name, after.Name)
	case r.Alone && r.Owns() && m.Joining && (r.link(t) == nil && m.Home != r.State.Site || writtenElsewhere(t)):
		// That cluster would go on writing under the old name, which a new table here could take.
		r.err = fmt.Errorf("cannot rename table %s: the failover has left it out, so cluster %s may still be its writer: "+
			"wait for that cluster, or first run pegasus site failover --link %s", t.Name, r.Remote, m.Link)
	default:
		r.claim(after.Name)
		r.next.keyed(m.Key).Name, r.next.keyed(m.Key).Renamed = after.Name, m.Joining
		r.change("rename table %s to %s", t.Name, after.Name)
	}
	if after.Replicas != t.Replicas { // the operator's count stays
		r.next.keyed(m.Key).Short = false
	}
	if !maps.Equal(t.Envs, after.Envs) {
		r.envs(m, sharedEnvs(t.Envs), sharedEnvs(after.Envs))
	}
}

func (r *recorder) envs(m *Member, before, after map[string]string) {
	if len(allowedUsers(after)) == 0 {
		r.removedList(m, allowedUsers(before))
	} else if r.allowedUsers(m, allowedUsers(before), allowedUsers(after)) {
		before[access.AllowedUsersEnv] = after[access.AllowedUsersEnv]
	}
	for _, env := range sortedKeys(before) {
		if _, kept := after[env]; !kept {
			r.change("unset %s of table %s", env, m.Name)
		}
	}
	for _, env := range sortedKeys(after) {
		if old, had := before[env]; !had || old != after[env] {
			r.change("set %s=%.100s on table %s", env, after[env], m.Name)
		}
	}
}

// allowedUsers records the revocations in a change of a table's list, and reports whether it has nothing else.
func (r *recorder) allowedUsers(m *Member, before, after []string) (onlyRevokes bool) {
	if len(before) == 0 {
		r.revoke(r.next, unlistedRight(m.Key))
	}
	removed := without(before, after)
	for _, user := range removed {
		r.revoke(r.next, listedRight(m.Key, user))
	}
	return len(removed) > 0 && len(without(after, append(before, access.Nobody))) == 0
}

// removedList records the revocations of a table's former allowed users, whose grants decide again. If the
// removal itself is never sent, the other cluster keeps a list without those users, so a failback names them.
func (r *recorder) removedList(m *Member, before []string) {
	users := filter(before, func(user string) bool {
		return user != access.Nobody && !(r.granted(user, access.Read, m.Name) && r.granted(user, access.Write, m.Name))
	})
	for _, user := range users {
		r.revoke(r.next, listedRight(m.Key, user))
	}
	if len(users) > 0 {
		r.change("take %.100s off the allowed users of table %s", strings.Join(users, ", "), m.Name)
	}
}

func (r *recorder) granted(user string, role access.Role, table string) bool {
	return slices.ContainsFunc(r.Policy.Grants, func(g access.Grant) bool {
		return g.Principal == user && (g.Role == access.Admin || g.Role == role && g.Covers(table))
	})
}

func (r *recorder) policy() {
	before, after := SharedPolicy(&r.PairPart, r.Policy), SharedPolicy(&r.PairPart, r.After.Policy)
	for _, g := range without(after.Grants, before.Grants) {
		r.change("grant %s", g)
	}
	for _, t := range without(after.Tokens, r.Policy.Tokens) {
		r.change("add token %s of %s", t.ID(), t.Principal)
	}
	for _, g := range without(before.Grants, after.Grants) {
		r.revoke(r.next, grantRight(g))
	}
	for _, t := range without(r.Policy.Tokens, r.After.Policy.Tokens) {
		r.revoke(r.next, tokenRight(t))
	}
	for _, c := range without(after.Revoked, before.Revoked) {
		r.revoke(r.next, certificateRight(c))
	}
	for _, user := range r.Unlisted {
		r.revoke(r.next, listedRight("", user))
	}
	for _, name := range r.Principals {
		r.revoke(r.next, principalRight(name))
	}
}

// schedulesAndFeeds leaves a standby those of its own, whose names the catalog does not have.
func (r *recorder) schedulesAndFeeds() {
	before, after := r.settings(&r.PairPart), r.After.settings(&r.PairPart)
	for _, name := range sortedKeys(r.Settings) {
		if after[name] == nil && (before[name] != nil && r.applies(name) || before[name] == nil && name == SchedulePrefix+r.Removed) {
			r.next.undefine(name)
			r.change("remove %s", name)
		}
	}
	for _, name := range sortedKeys(after) {
		switch v, shared := r.Settings[name]; {
		case bytes.Equal(before[name], after[name]):
		case bytes.Equal(v.Value, after[name]): // it has got a folder
			r.next.Applied[name] = appliedOf(v)
		case shared || before[name] == nil && !r.standsBy():
			r.next.define(name, after[name])
			r.change("set %s", name)
		}
	}
}

// standsBy reports whether this cluster neither owns the catalog, nor is about to.
func (s *Site) standsBy() bool { return s.Term != 0 && !s.Owns() && !s.awaitsCatalog() }
