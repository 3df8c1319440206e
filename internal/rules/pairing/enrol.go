package pairing

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// enrol makes members of the tables that the pair covers. A table without a link gets the name for one, and is joining.
func (s *Site) enrol(next *State) {
	for _, t := range s.tablesToEnrol(next) {
		m := Member{Name: t.Name, Home: s.Site, ID: t.ID}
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

// abandon removes a table that has never arrived here from the catalog, with its feeds.
func (s *State) abandon(m Member) {
	s.removeMember(m.Key)
	for name, v := range s.Settings {
		if strings.HasPrefix(name, feedPrefix) && decode[admin.FeedPart](v.Value).Table == m.Name {
			s.deleteSetting(name)
		}
	}
}

// relistStrays is for a new owner, whose tables were missing from the last owner's catalog. Each returns to the catalog
// if it has a link or may be offered, and is dropped otherwise.
func (s *Site) relistStrays(next *State) {
	for _, m := range filter(s.Members, func(m Member) bool { return m.Stray }) {
		own := next.memberByKey(m.Key)
		own.Stray, own.Dropping = false, s.pairLink(s.Tables[m.ID]) == nil && !s.offers(m)
		if s.offers(m) {
			own.Link = "" // another table may have got that name
			own.Link = s.freeLinkName(next, m.Name)
		}
	}
}

// LinkName returns the name of a table's first link. It leaves room for a prefix in the names of topics.
func LinkName(table string) string {
	if strings.Trim(table, ".") == "" {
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
		return &State{PairPart: part, Adopt: adopt}, nil
	}
	if part.Name != s.Name || part.Site != s.Site || part.Remote != s.Remote {
		return nil, fmt.Errorf("this cluster is %s in pair %s with %s, and can be in only one pair: keep those names, or first run pegasus site unpair",
			s.Site, s.Name, s.Remote)
	}
	next := s.Clone()
	next.PairPart, next.Adopt = part, append(next.Adopt, without(adopt, next.Adopt)...)
	next.Members = filter(next.Members, func(m Member) bool { return part.Covers(m.Name) })
	for i := range next.Members {
		next.Members[i].Expanded = "" // the entry comes with links, which may have been planned before a rename or a rebuild
	}
	before, after := s.localSettings(&s.PairPart), s.localSettings(&part)
	for name := range before {
		if after[name] == nil {
			next.deleteSetting(name)
		}
	}
	for name, value := range after {
		if _, shared := s.Settings[name]; s.Owns() && !bytes.Equal(before[name], value) && (shared || before[name] == nil) {
			next.putSetting(name, value)
		}
	}
	if s.Owns() && part.Terms != s.Terms {
		s.revise(next)
	}
	return next, nil
}
