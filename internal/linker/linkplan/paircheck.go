package linkplan

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
)

func (p *pairPlan) check(ctx context.Context) error {
	if p.far.err != nil || p.owner() == p.here {
		return nil
	}
	return p.adoptTables(ctx)
}

// owner returns the cluster whose catalog the other one gets.
func (p *pairPlan) owner() *site {
	for _, s := range []*site{p.here, p.far} {
		if s.pair != nil && s.pair.Owner == s.cluster.Name {
			return s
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
		switch rows, err := p.here.control.HasRows(ctx, name); {
		case err != nil:
			p.out.fail("", "could not check whether table %s has rows: %v", name, err)
		case rows && p.config.Entry.OnExisting != links.Merge:
			p.out.fail("", "table %s has rows here, and no link: drop, rename or exclude it, "+
				"or set on_existing: merge to keep the newer version of each row at both clusters", name)
		case rows:
			p.out.note("", "the rows of table %s are MERGED with those at %s, by last-write-wins", name, p.part.Remote)
		}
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
