package linkplan

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// check finds what would keep the pair from working, or would be lost by it.
func (p *pairPlan) check(ctx context.Context) error {
	p.checkFolder(ctx)
	if p.far.err != nil {
		return nil
	}
	owner, standby := p.owner(), p.here
	if owner == p.here {
		standby = p.far
	}
	// The first plan has what concerns both clusters, because it is applied first.
	if !p.compared[p.part.Name] {
		p.compared[p.part.Name] = true
		if err := cmp.Or(p.checkRoles(owner, standby), p.checkDirection(owner), p.checkModes(ctx), p.checkAccess(ctx, owner, standby)); err != nil {
			return err
		}
	}
	if owner == p.here {
		return nil
	}
	p.listEnvs()
	p.listCopies()
	return cmp.Or(p.adoptTables(ctx), p.checkSchedules(ctx))
}

// linksWith lists the links of either cluster that the pair has, or adopts.
func (p *pairPlan) linksWith(s *site) ([]admin.Link, error) {
	all, err := s.allLinks()
	return slices.DeleteFunc(slices.Clone(all), func(k admin.Link) bool {
		return !p.part.Covers(k.Table) || k.Remote != p.part.Site && k.Remote != p.part.Remote
	}), err
}

// checkRoles keeps a cluster without the latest rows from giving its catalog to the other one.
func (p *pairPlan) checkRoles(owner, standby *site) error {
	own, ownErr := p.linksWith(owner)
	others, err := p.linksWith(standby)
	if err = cmp.Or(ownErr, err); err != nil || standby.pair.Begun() || standby.pair != nil && owner.pair.Owns() {
		return err
	}
	first, second := owner.cluster.Name, standby.cluster.Name
	elsewhere := slices.IndexFunc(own, func(k admin.Link) bool { return !k.Joining && !k.HoldsToken() })
	alone := slices.IndexFunc(others, func(k admin.Link) bool {
		return !slices.ContainsFunc(own, func(o admin.Link) bool { return o.Name == k.Name })
	})
	switch begun := owner.pair.Begun(); {
	case begun && len(own) > 0 && !slices.ContainsFunc(own, func(k admin.Link) bool { return !k.Joining && !standby.keepsCopy(k) }):
	case begun && (!owner.pair.Owns() || elsewhere >= 0):
		p.out.fail("", "only %s has the pair, and is not its writer. If %s has lost its data, first run %s; otherwise %s",
			first, second, owner.command("site", "failover", "--force"), owner.command("site", "unpair", "--keep-links"))
	case begun && second == p.part.First && slices.ContainsFunc(slices.Collect(maps.Keys(standby.tables)), p.part.Covers):
		p.out.fail("", "only %s has the pair, and %s has tables of its own. If that cluster was rebuilt, drop them, and the pair copies them again; "+
			"otherwise first run %s", first, second, owner.command("site", "unpair", "--keep-links"))
	case elsewhere >= 0:
		p.out.fail(own[elsewhere].Name, "a pair begins at the writer of all its tables, and %s is not that of %s: name %s first (from), or run %s",
			first, own[elsewhere].Table, second, owner.command("site", "switch", "--to", first))
	case alone >= 0:
		p.out.fail(others[alone].Name, "only %s has this link: apply it at %s too, or run %s", second, first, standby.command("link", "rm", others[alone].Name))
	}
	return nil
}

// checkDirection keeps a new direction from giving the tables different writers. Unless a switchover has moved
// its writes, a table that is not active-active is written where its link began.
func (p *pairPlan) checkDirection(owner *site) error {
	if !owner.pair.Begun() || owner.pair.ActiveActive == p.part.ActiveActive {
		return nil
	}
	own, err := p.linksWith(owner)
	for _, k := range own {
		var route admin.LinkRouting
		_ = json.Unmarshal(k.Spec, &route) // a link that was made by the API may have none
		switch {
		case p.part.ActiveActive && k.TokenHasMoved():
			p.out.note("", "only the tables that no switchover has moved accept writes at both sites. For the others, afterwards run %s", owner.command("site", "switch", "--to", "both"))
			return err
		case !p.part.ActiveActive && !k.TokenHasMoved() && route.From == k.Remote:
			p.out.fail("", "only %s would accept writes to table %s. First choose the writer of all tables, as with %s",
				k.Remote, k.Table, owner.command("site", "switch", "--to", owner.cluster.Name))
			return err
		}
	}
	return err
}

// keepsCopy reports whether a cluster without the pair still has the table of the other one's link, as after
// a rebuild of its control plane alone. One that has left the pair remembers the links, or has them.
func (s *site) keepsCopy(far admin.Link) bool {
	t, in := s.tables[far.Table], received(&far.LinkPart)
	removed, err := s.removedLinks()
	have, unread := s.allLinks()
	return far.Pair != "" && in != nil && t.Linked && t.ID == in.SourceTableID && !s.pair.Begun() && cmp.Or(err, unread) == nil &&
		!slices.ContainsFunc(removed, func(r admin.RemovedLink) bool { return r.TableID == t.ID }) &&
		!slices.ContainsFunc(have, func(k admin.Link) bool { return k.Name == far.Name })
}

// listCopies shows the tables that the standby will create.
func (p *pairPlan) listCopies() {
	for _, name := range slices.Sorted(maps.Keys(p.far.tables)) {
		if _, has := p.here.tables[name]; !has && p.part.Covers(name) && !(p.here.pair != nil && p.here.pair.Covers(name)) {
			p.out.Changes = append(p.out.Changes, Change{LinkChange: admin.LinkChange{Kind: "table", Name: name, Action: "add", What: "a copy from " + p.part.Remote}})
		}
	}
}

// owner returns the cluster whose catalog the other one gets.
func (p *pairPlan) owner() *site {
	for _, is := range []func(*admin.Pair) bool{(*admin.Pair).Owns, (*admin.Pair).Begun} {
		if here := is(p.here.pair); here && !is(p.far.pair) {
			return p.here
		} else if !here && is(p.far.pair) {
			return p.far
		}
	}
	return p.sites[p.part.First]
}

// adoptTables decides about the standby's unlinked tables.
func (p *pairPlan) adoptTables(ctx context.Context) error {
	names, err := p.unlinked(p.here)
	for _, name := range slices.DeleteFunc(names, p.here.isMember) {
		if _, there := p.far.tables[name]; !there {
			p.out.note("", "table %s is not at %s, and stays unprotected until this cluster is the writer: drop or exclude it", name, p.part.Remote)
			continue
		}
		if far, _ := p.linksWith(p.far); slices.ContainsFunc(far, func(k admin.Link) bool { return k.Table == name && p.here.keepsCopy(k) }) {
			p.out.Set.Adopt = append(p.out.Set.Adopt, p.here.tables[name].ID)
			continue
		}
		switch rows, err := p.here.control.HasRows(ctx, name); {
		case err != nil:
			p.out.fail("", "could not check whether table %s has rows: %v", name, err)
		case rows && p.config.Entry.OnExisting != links.Merge:
			p.out.fail("", "table %s has rows here, and no link: drop, rename or exclude it, "+
				"or set on_existing: merge to keep the newer version of each row at both clusters", name)
		case rows:
			p.out.note("", "the rows of table %s are MERGED with those at %s, by last-write-wins", name, p.part.Remote)
		}
		p.out.Changes = append(p.out.Changes, Change{LinkChange: admin.LinkChange{
			Kind: "table", Name: name, Action: "change", What: "becomes the copy of that at " + p.part.Remote,
		}})
		p.out.Set.Adopt = append(p.out.Set.Adopt, p.here.tables[name].ID)
	}
	return err
}

// isMember reports whether the cluster's table with a name is in its pair already.
func (s *site) isMember(table string) (is bool) {
	if s.pair == nil {
		return false
	}
	for _, t := range s.pair.Tables {
		if t.Name == table && t.Link == "" { // it is in the way of the member with that name, if there is one
			return false
		}
		is = is || t.Name == table
	}
	return is
}
