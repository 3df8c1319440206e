package linkplan

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/linkrole"
)

// resumeFailover lets a new link continue the failover with which it was removed here (linkrole.R5).
func resumeFailover(ctx context.Context, out *Plan, s, remote *site, part *links.Part, add *admin.LinkPart) error {
	table := s.tables[part.Table]
	if !table.Linked || remote.err != nil {
		return nil
	}
	removed, err := s.control.RemovedLinks(ctx)
	i := slices.IndexFunc(removed, func(r admin.RemovedLink) bool {
		return r.TableID == table.ID && r.Remote == add.Remote && r.Failover != nil
	})
	if i < 0 {
		return err
	}
	before, err := links.ParseInboundConfig(removed[i].Config)
	if err != nil {
		return err
	}
	r := linkrole.Relink{Part: add, FarCreated: remote.tables[part.RemoteTable].Created, Decided: decides(part, before.OnExisting)}
	far, err := remote.control.Links(ctx)
	if j := slices.IndexFunc(far, func(k admin.Link) bool { return k.Name == add.Name }); j >= 0 {
		r.Far = &far[j]
	}
	if err == nil {
		r.Emptied, err = emptied(ctx, s, remote, part)
	}
	if err != nil || !r.Resumes(removed[i].Failover) {
		return err
	}
	if out.Set.Failovers == nil {
		out.Set.Failovers = map[string]admin.OpenFailover{}
	}
	out.Set.Failovers[add.Name] = *removed[i].Failover
	out.note(add.Name, "this cluster failed over from %s before it removed the link, and keeps the writes: next, run pegasus link failback %s", add.Remote, add.Name)
	return nil
}

// decides reports whether on_existing makes the source the writer on purpose. A two-way link needs merge
// for any stray row at a rebuilt source, so that says nothing.
func decides(part *links.Part, before links.OnExisting) bool {
	on := part.Link.OnExisting
	return on == links.Restored || on != before && (on == links.Replace || on == links.Merge && part.Publish == nil)
}

// emptied reports whether only this end of a link has rows.
func emptied(ctx context.Context, s, remote *site, part *links.Part) (bool, error) {
	if has, err := remote.control.HasRows(ctx, part.RemoteTable); has || err != nil {
		return false, nil // a table that redirects its clients or lacks a leader cannot tell
	}
	return s.control.HasRows(ctx, part.Table)
}
