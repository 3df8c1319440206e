package linkplan

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// on_existing: replace and restored remove rows. Writing such a line is a decision about the tables
// of that day. A line that the cluster has seen before decides nothing about other tables or rows.

// decide binds or withholds the decision of a part that receives rows. known is its applied link, if any.
func (p *Planner) decide(ctx context.Context, out *Plan, s, remote *site, part *links.Part, known admin.Link) {
	on, name := part.Link.OnExisting, part.Link.Name
	table, here := s.tables[part.Table]
	far, there := remote.tables[part.RemoteTable]
	if on != links.Replace && on != links.Restored || !here {
		return
	}
	before, tableID, err := previous(s, part, known)
	if err != nil {
		out.fail(name, "could not check whether on_existing: %s was applied before at %s: %v", on, s.cluster.Name, err)
		return
	}
	left := before != nil && before.OnExisting == on
	sameTables := left && tableID == table.ID && (!there || before.SourceTableID == far.ID)
	if sameTables && (known.Inbound != nil || on == links.Restored) {
		return
	}
	hasRows := func(s *site, table string) (has bool) {
		has, err := s.control.HasRows(ctx, table)
		if err != nil {
			out.fail(name, "could not check whether %s has rows at %s: %v", table, s.cluster.Name, err)
		}
		return has
	}
	if on == links.Restored {
		if restored := newestRestore(table, far); left && !restored.IsZero() && hasRows(s, part.Table) {
			out.confirm(name, "on_existing: restored is left from an earlier restore. Applied again, it lets the table restored at %s "+
				"OVERWRITE or DELETE the rows of %s at %s that were written up to then", restored.UTC().Format(time.RFC3339), part.Table, s.cluster.Name)
		}
		return
	}
	history := admin.SourceHistory{Incarnation: export.IncarnationOf(remote.info.UUID, far.ID, far.Created.Unix())}
	const stops = "If the sync would replace them, the link stops as diverged until you run pegasus link resolve"
	switch {
	case !there:
		history.Incarnation = admin.Unconfirmed
	case !hasRows(s, part.Table):
	case left:
		history.Incarnation = admin.Unconfirmed
		out.note(name, "on_existing: replace was applied before, and does not apply to the rows that %s has now. "+stops, part.Table)
	case !hasRows(remote, part.RemoteTable):
		history.Incarnation = admin.Unconfirmed
		out.note(name, "the source is empty, so on_existing: replace does not apply to the rows of %s. "+stops, part.Table)
	}
	if out.Set.DecidedFor == nil {
		out.Set.DecidedFor = map[string]admin.SourceHistory{}
	}
	out.Set.DecidedFor[name] = history
}

// previous returns how a part's table has last received rows of its remote, and that table's id. The
// configuration is nil if it never has. Once the cluster has had to forget links, it is assumed to
// have had the same line.
func previous(s *site, part *links.Part, known admin.Link) (*links.InboundConfig, int32, error) {
	if known.Inbound != nil {
		config, err := links.ParseInboundConfig(known.Inbound.Config)
		return config, known.TableID, err
	}
	removed, err := s.removedLinks()
	i := slices.IndexFunc(removed, func(r admin.RemovedLink) bool { return r.Table == part.Table && r.Remote == part.Remote.Name })
	if i < 0 && len(removed) >= admin.MaxRemovedLinks {
		return &links.InboundConfig{OnExisting: part.Link.OnExisting}, 0, nil
	} else if err != nil || i < 0 {
		return nil, 0, err
	}
	config, err := links.ParseInboundConfig(removed[i].Config)
	return config, removed[i].TableID, err
}

func newestRestore(tables ...admin.Table) (newest time.Time) {
	for _, t := range tables {
		if t.Restored != nil && t.Restored.After(newest) {
			newest = *t.Restored
		}
	}
	return newest
}

func (out *Plan) confirm(link, format string, args ...any) {
	out.note(link, format, args...)
	out.Confirm = append(out.Confirm, out.Notes[len(out.Notes)-1])
}
