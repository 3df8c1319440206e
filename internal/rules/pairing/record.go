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

// Only the owner may change the catalog, but either cluster may end access (P2). A member is a table of the pair. A table's
// allowed users are an env: if it lists any, they replace the table's grants.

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
	// UnlistedUsers are taken off the allowed users of all tables, and RevokedPrincipals lose all their grants and tokens.
	UnlistedUsers, RevokedPrincipals []string
	// RemovedSchedule names a schedule of the catalog that is removed although it does not run here.
	RemovedSchedule string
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
	r.recordTables()
	r.recordPolicy()
	r.recordSchedulesAndFeeds()
	switch {
	case r.err != nil:
		return nil, r.err
	case len(r.changes) > 0:
		return r.next, r.finish()
	case maps.Equal(r.next.Revocations, s.Revocations) && maps.Equal(r.next.AppliedSettings, s.AppliedSettings) && slices.Equal(r.next.Members, s.Members):
		return s.State, nil
	}
	return r.next, nil
}

// noteChange lists a change that only the owner may make.
func (r *recorder) noteChange(format string, args ...any) {
	r.changes = append(r.changes, fmt.Sprintf("%.300s", fmt.Sprintf(format, args...)))
}

// finish gives the catalog a new revision, and lists the changes as pending. It refuses them if this cluster may not
// change the catalog, or the catalog would get too large.
func (r *recorder) finish() error {
	if why := r.Refusal(); why != "" {
		return fmt.Errorf("cannot %s: %s", r.changes[0], why)
	}
	r.revise(r.next)
	r.After.enrol(r.next)
	for _, what := range r.changes {
		r.next.Pending = append(r.next.Pending, admin.CatalogChange{Revision: r.next.Revision, Time: r.Now.UTC(), By: r.By, What: what})
	}
	r.next.Pending, r.next.Dropped = truncateChanges(r.next.Pending, r.State.Site), lastN(r.next.Dropped, maxDropped)
	shrinks := len(r.next.Members)+len(r.next.Settings) < len(r.Members)+len(r.Settings)
	if !shrinks && len(encode(r.next)) > maxStateBytes {
		return fmt.Errorf("cannot %s: the catalog of pair %s has reached its limit of %d KiB: remove feeds or schedules, or reconnect cluster %s",
			r.changes[0], r.Name, maxStateBytes>>10, r.Remote)
	}
	return nil
}

// truncateChanges keeps the last maxListed changes of a list, and replaces the first of those by a note that earlier ones
// are left out.
func truncateChanges(list []admin.CatalogChange, site string) []admin.CatalogChange {
	if len(list) > maxListed {
		list = lastN(list, maxListed)
		list[0].By, list[0].What = "", "earlier changes: see pegasus events at "+site
	}
	return list
}

// recordTables records the tables that the request creates, drops, renames or changes.
func (r *recorder) recordTables() {
	for _, t := range r.sortedTables() {
		switch m, after := r.Member(t.ID), r.After.Tables[t.ID]; {
		case m != nil:
			r.recordMember(m, t, after)
		case r.pairLink(t) != nil && (after == nil || after.Name != t.Name): // it is linked, and has yet to become a member
			r.noteChange("drop or rename table %s", t.Name)
		}
	}
	for _, t := range r.After.nonMembers(r.State) {
		// Creating a table is always a change of the catalog, which a standby refuses. A standby
		// may recall, restore and rename tables of its own, which become members once it is the
		// owner. So those count as changes only where the catalog may be changed (no Refusal).
		before := r.Tables[t.ID]
		created, newName := before == nil && !t.Recalled, before == nil || before.Name != t.Name
		if created || r.Refusal() == "" && newName {
			r.noteChange("create table %s", t.Name)
			r.requireFreeName(t.Name)
		}
	}
}

// requireFreeName refuses a table name that the catalog has for a table which has not got it here yet. After a failover, a
// table that only the lost cluster has is removed from the catalog instead.
func (r *recorder) requireFreeName(name string) {
	m := find(r.Members, func(m *Member) bool {
		return m.inCatalog() && m.Name == name && (!m.hasTable() || r.Tables[m.ID].Name != name)
	})
	switch {
	case m == nil || !r.Owns(): // the name is free, or finish refuses the change anyway
	case !m.hasTable() && r.TookOverByFailover:
		r.next.abandon(*m)
	default:
		r.err = fmt.Errorf("pair %s has a table named %s, which is still arriving from cluster %s: see pegasus site status", r.Name, name, r.Remote)
	}
}

// checkUnused refuses a drop or rename that the other cluster could not follow, because a feed or link of its own names
// the table.
func (r *recorder) checkUnused(m *Member) {
	if peerCopy := tablesByKey(r.recentPeerCatalog())[m.Key].Copy; peerCopy != nil && peerCopy.UsedBy != "" && r.Owns() {
		r.err = fmt.Errorf("table %s has the feed or link %s at cluster %s: first run pegasus link rm %[2]s there", m.Name, peerCopy.UsedBy, r.Remote)
	}
}

// recordMember records the drop, rename or new envs of a member's table t, or refuses them. after is nil if the table
// is dropped.
func (r *recorder) recordMember(m *Member, t, after *Table) {
	if after == nil || after.Name != t.Name {
		r.checkUnused(m)
	}
	switch {
	case after == nil:
		r.next.removeMember(m.Key)
		if m.inCatalog() {
			r.next.Dropped = append(r.next.Dropped, m.TableIdentity)
			if k := r.pairLink(t); k != nil && k.IsActiveSource() && !k.HasFencedPeer() { // the peer could fail over by this link
				r.next.UnconfirmedDrop = r.Revision + 1 // a lower bound on the revision that finish gives this change
			}
			r.noteChange("drop table %s", t.Name)
		}
		return
	case after.Name == t.Name:
	case !r.Covers(after.Name):
		r.err = fmt.Errorf("cannot rename table %s: pair %s excludes the name %s: choose another, or first exclude the table and remove its link",
			t.Name, r.Name, after.Name)
	case r.TookOverByFailover && r.Owns() && m.Joining && (r.pairLink(t) == nil && m.AddedBy != r.State.Site || writtenElsewhere(t)):
		// The table is the lost cluster's and has no link yet, or its writes are still there. That cluster would go on
		// writing under the old name, which a new table here could take.
		r.err = fmt.Errorf("cannot rename table %s: the failover has left it out, so cluster %s may still be its writer: "+
			"wait for that cluster, or first run pegasus site failover --link %s", t.Name, r.Remote, m.Link)
	default:
		r.requireFreeName(after.Name)
		// A failover would leave a joining table writable here, under a name that the peer may give
		// to another table. RenameUnconfirmed prevents that; see State.LeaseEnd.
		r.next.memberByKey(m.Key).Name, r.next.memberByKey(m.Key).RenameUnconfirmed = after.Name, m.Joining
		r.noteChange("rename table %s to %s", t.Name, after.Name)
	}
	if after.Replicas != t.Replicas { // the operator's count stays
		r.next.memberByKey(m.Key).LacksReplicas = false
	}
	if !maps.Equal(t.Envs, after.Envs) {
		r.recordEnvs(m, sharedEnvs(t.Envs), sharedEnvs(after.Envs))
	}
}

// recordEnvs records each shared env that changes. A change that only takes users off the allowed list is a revocation,
// which either cluster may make.
func (r *recorder) recordEnvs(m *Member, before, after map[string]string) {
	if len(allowedUsers(after)) == 0 {
		r.recordRemovedUserList(m, allowedUsers(before))
	} else if r.recordAllowedUsers(m, allowedUsers(before), allowedUsers(after)) {
		before[access.AllowedUsersEnv] = after[access.AllowedUsersEnv] // so the loops below find no change in it
	}
	for _, env := range sortedKeys(before) {
		if _, kept := after[env]; !kept {
			r.noteChange("unset %s of table %s", env, m.Name)
		}
	}
	for _, env := range sortedKeys(after) {
		if old, had := before[env]; !had || old != after[env] {
			r.noteChange("set %s=%.100s on table %s", env, after[env], m.Name)
		}
	}
}

// recordAllowedUsers records the revocations in a change of a table's allowed users, and reports whether the change
// removes some users and adds none. access.Nobody only stands in for an empty list.
func (r *recorder) recordAllowedUsers(m *Member, before, after []string) (onlyRevokes bool) {
	if len(before) == 0 { // a first list ends the access of those who only have a grant
		r.revoke(r.next, accessByGrantRight(m.Key))
	}
	removed := without(before, after)
	for _, user := range removed {
		r.revoke(r.next, allowedUserRight(m.Key, user))
	}
	return len(removed) > 0 && len(without(after, append(before, access.Nobody))) == 0
}

// recordRemovedUserList follows the removal of a table's list of allowed users. It revokes the former users whose
// grants give them less than the list did, so that they lose that access at the other cluster even if the removal is
// never sent.
func (r *recorder) recordRemovedUserList(m *Member, before []string) {
	users := filter(before, func(user string) bool {
		return user != access.Nobody && !(r.granted(user, access.Read, m.Name) && r.granted(user, access.Write, m.Name))
	})
	for _, user := range users {
		r.revoke(r.next, allowedUserRight(m.Key, user))
	}
	if len(users) > 0 {
		r.noteChange("take %.100s off the allowed users of table %s", strings.Join(users, ", "), m.Name)
	}
}

// granted reports whether a user's grants include a role on a table.
func (r *recorder) granted(user string, role access.Role, table string) bool {
	return slices.ContainsFunc(r.Policy.Grants, func(g access.Grant) bool {
		return g.Principal == user && (g.Role == access.Admin || g.Role == role && g.Covers(table))
	})
}

// recordPolicy records new grants and tokens as changes, and everything that ends access as revocations.
func (r *recorder) recordPolicy() {
	before, after := SharedPolicy(&r.PairPart, r.Policy), SharedPolicy(&r.PairPart, r.After.Policy)
	for _, g := range without(after.Grants, before.Grants) {
		r.noteChange("grant %s", g)
	}
	for _, t := range without(after.Tokens, r.Policy.Tokens) {
		r.noteChange("add token %s of %s", t.ID(), t.Principal)
	}
	for _, g := range without(before.Grants, after.Grants) {
		r.revoke(r.next, grantRight(g))
	}
	for _, t := range without(r.Policy.Tokens, r.After.Policy.Tokens) {
		r.revoke(r.next, tokenRight(t))
	}
	for _, c := range without(after.Revoked, before.Revoked) { // certificates
		r.revoke(r.next, certificateRight(c))
	}
	for _, user := range r.UnlistedUsers {
		r.revoke(r.next, allowedUserRight("", user))
	}
	for _, name := range r.RevokedPrincipals {
		r.revoke(r.next, principalRight(name))
	}
}

// recordSchedulesAndFeeds records the changes of the catalog's schedules and feeds. A standby may also have some of its
// own, under names that the catalog lacks.
func (r *recorder) recordSchedulesAndFeeds() {
	before, after := r.localSettings(&r.PairPart), r.After.localSettings(&r.PairPart)
	for _, name := range sortedKeys(r.Settings) {
		ranHere := before[name] != nil
		// Removing this cluster's own schedule or feed of the same name does not affect the
		// catalog's.
		catalogsRanHere := ranHere && r.followsCatalog(name)
		removedByName := !ranHere && name == SchedulePrefix+r.RemovedSchedule
		if after[name] == nil && (catalogsRanHere || removedByName) {
			r.next.deleteSetting(name)
			r.noteChange("remove %s", name)
		}
	}
	for _, name := range sortedKeys(after) {
		switch setting, inCatalog := r.Settings[name]; {
		case bytes.Equal(before[name], after[name]):
		case bytes.Equal(setting.Value, after[name]): // it now matches the catalog, as when an operator has given a schedule its folder
			r.next.AppliedSettings[name] = appliedOf(setting)
		case inCatalog || before[name] == nil && !r.isStandby(): // the catalog's has changed, or a new one is not a standby's own
			r.next.putSetting(name, after[name])
			r.noteChange("set %s", name)
		}
	}
}

// isStandby reports whether this cluster neither owns the catalog, nor is about to.
func (s *Site) isStandby() bool { return s.hasBegun() && !s.Owns() && !s.writesAllTables() }
