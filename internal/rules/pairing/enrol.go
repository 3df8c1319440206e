package pairing

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// enrol makes members of the tables that the pair covers. A table without a link gets the name for one, and is joining: it
// takes no part in the pair's failovers yet.
func (s *Site) enrol(next *State) {
	for _, t := range s.tablesToEnrol(next) {
		m := Member{Name: t.Name, AddedBy: s.Site, ID: t.ID}
		m.Key = Hash(s.Site, next.Revision, t.ID, t.CreateUnix)
		if s.pairLink(t) != nil {
			m.Link = s.pairLink(t).Name
		} else {
			m.Link, m.Joining = s.freeLinkName(next, t.Name), true
		}
		next.Members = append(next.Members, m)
	}
}

// tablesToEnrol returns the tables that are not members yet, except those whose name the catalog has for another table.
func (s *Site) tablesToEnrol(st *State) []*Table {
	return filter(s.nonMembers(st), func(t *Table) bool { return !st.hasTableNamed(t.Name) })
}

// abandon removes a member whose table has never arrived here from the catalog, with the feeds of that table.
func (s *State) abandon(m Member) {
	s.removeMember(m.Key)
	for name, v := range s.Settings {
		if strings.HasPrefix(name, feedPrefix) && decode[admin.FeedPart](v.Value).Table == m.Name {
			s.deleteSetting(name)
		}
	}
}

// relistUnknownTables is for a new owner, whose tables were missing from the last owner's catalog. Each returns to the
// catalog if it has a link, or was created here and its name is still free (offers). Any other is dropped.
func (s *Site) relistUnknownTables(next *State) {
	for _, m := range filter(s.Members, func(m Member) bool { return m.UnknownToOwner }) {
		own := next.memberByKey(m.Key)
		own.UnknownToOwner, own.DroppedByOwner = false, s.pairLink(s.Tables[m.ID]) == nil && !s.offers(m)
		if s.offers(m) {
			own.Link = "" // frees the old name, which another table may have got meanwhile
			own.Link = s.freeLinkName(next, m.Name)
		}
	}
}

// LinkName returns the name of a table's first link. It leaves room for a prefix in the names of topics.
func LinkName(table string) string {
	if strings.Trim(table, ".") == "" { // a link's name has no colon, and more than dots
		return "table"
	}
	return fmt.Sprintf("%.128s", strings.ReplaceAll(table, ":", "-"))
}

// freeLinkName names a new link. It avoids the names of earlier ones, whose topics and fences may remain.
func (s *Site) freeLinkName(next *State, table string) string {
	taken := map[string]bool{}
	asTopic := func(name string) string { return strings.ReplaceAll(name, ".", "_") } // Kafka takes those for the same
	for _, m := range next.Members {
		taken[asTopic(m.Link)] = true
	}
	for _, d := range next.Dropped {
		taken[asTopic(d.Link)] = true
	}
	for _, t := range s.Tables {
		for _, k := range t.Links {
			taken[asTopic(k.Name)] = true
			if k.Stream != nil {
				taken[asTopic(k.Table)] = true // its default topic
			}
		}
	}
	name := LinkName(table)
	for n := 2; taken[asTopic(name)] || s.Feeds[name].Name != ""; n++ {
		name = fmt.Sprintf("%s-%d", LinkName(table), n)
	}
	return name
}

// Configure returns the state with a new entry of the links file. s.State is nil for a new pair. Tables that
// the entry excludes keep their links, as ordinary ones.
func (s *Site) Configure(part admin.PairPart, adopt []int32) (*State, error) {
	if s.State == nil {
		return &State{PairPart: part, AdoptableTables: adopt}, nil
	}
	if part.Name != s.Name || part.Site != s.Site || part.Remote != s.Remote {
		return nil, fmt.Errorf("this cluster is %s in pair %s with %s, and can be in only one pair: keep those names, or first run pegasus site unpair",
			s.Site, s.Name, s.Remote)
	}
	next := s.Clone()
	next.PairPart, next.AdoptableTables = part, append(next.AdoptableTables, without(adopt, next.AdoptableTables)...)
	next.Members = filter(next.Members, func(m Member) bool { return part.Covers(m.Name) })
	for i := range next.Members {
		next.Members[i].LinkInputHash = "" // the entry comes with links, which may have been planned before a rename or a rebuild
	}
	before, after := s.localSettings(&s.PairPart), s.localSettings(&part)
	for name := range before { // schedules and feeds leave the catalog with their excluded tables
		if after[name] == nil {
			next.deleteSetting(name)
		}
	}
	for name, value := range after {
		_, inCatalog := s.Settings[name]
		newlyCovered := before[name] == nil
		// Other exclusions change which tables a schedule shares, and may bring a schedule or feed
		// into the pair. One that was covered before and is not in the catalog is this cluster's
		// own.
		if s.Owns() && !bytes.Equal(before[name], value) && (inCatalog || newlyCovered) {
			next.putSetting(name, value)
		}
	}
	if s.Owns() && part.Terms != s.Terms { // the settings on which both clusters must agree
		s.revise(next)
	}
	return next, nil
}
