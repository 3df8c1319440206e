package linkplan

import (
	"cmp"
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

const (
	// futureTable stands for the tables that a pair will get. No table can have this name.
	futureTable = "any-table"
	// topicsPerCheck bounds the size and duration of one request to a node.
	topicsPerCheck = 100
)

// askNodes has the nodes try the link of a future table, and for a new pair the topics of its tables.
func (p *pairPlan) askNodes(ctx context.Context, nodes NodeChecker) error {
	found, err := p.tryLinks(ctx, nodes, futureTable)
	if err != nil {
		return err
	}
	for _, f := range found.Notes {
		p.out.Notes = append(p.out.Notes, Finding{What: f.What, Code: f.Code})
	}
	for _, f := range found.Blockers {
		p.out.Blockers = append(p.out.Blockers, Finding{What: f.What})
	}
	p.out.Brokers = found.Brokers
	if len(found.Blockers) > 0 || p.far.err != nil || p.owner().pair.Begun() {
		return nil
	}
	tables, err := p.unlinked(p.owner())
	for some := range slices.Chunk(tables, topicsPerCheck) {
		if found, err = p.tryLinks(ctx, nodes, some...); err != nil {
			break
		}
		p.out.Blockers = append(p.out.Blockers, found.Blockers...) // the notes would repeat those above
		p.out.Errors = append(p.out.Errors, found.Errors...)
		if len(found.Errors) > 0 {
			break
		}
	}
	return err
}

// tryLinks returns what the nodes find about the links that some tables would get.
func (p *pairPlan) tryLinks(ctx context.Context, nodes NodeChecker, tables ...string) (*Plan, error) {
	check := admin.LinkCheck{LinkSet: admin.LinkSet{Remotes: p.out.Set.Remotes}, Partitions: map[string]int{}, ReaderVersion: p.far.info.ClusterVersion}
	for _, table := range tables {
		k, err := p.config.link(pairing.LinkOrder{
			Name: pairing.LinkName(table), Table: table, Route: admin.LinkRouting{From: p.part.First}, PeerTable: admin.TableCopy{Name: table},
		}, nil)
		if err != nil {
			return nil, err
		}
		k.Inbound.Source = p.far.anyTable()
		check.Links, check.Partitions[table] = append(check.Links, k), cmp.Or(p.here.tables[table].Partitions, p.far.tables[table].Partitions, 1)
	}
	found := new(Plan)
	askNodes(ctx, found, p.here, nodes, check)
	return found, nil
}

// anyTable returns a table on which the other cluster's nodes can try their credentials, or "".
func (s *site) anyTable() (name string) {
	for _, t := range s.tables {
		name = max(name, t.Name)
	}
	return name
}
