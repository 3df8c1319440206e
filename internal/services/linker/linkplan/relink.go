package linkplan

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// resumeFailover says whether a new link continues the failover with which it was removed here (linkrole.R5).
// If the other cluster is silent, the control plane decides.
func resumeFailover(ctx context.Context, out *Plan, s, remote *site, part *links.Part, add *admin.LinkPart) error {
	table := s.tables[part.Table]
	if !table.Linked || remote.err != nil {
		return nil
	}
	all, err := s.removedLinks()
	removed := admin.FailedOverLink(all, table.ID, add.Remote)
	if removed == nil {
		return err
	}
	r, err := describeRelink(ctx, s, remote, part, removed)
	if err != nil {
		return err
	}
	r.Part = add
	if out.Set.Resume == nil {
		out.Set.Resume = map[string]bool{}
	}
	if out.Set.Resume[add.Name] = r.Resumes(removed.Failover); !out.Set.Resume[add.Name] {
		return nil
	}
	const keeps = "this cluster failed over from %s before it removed the link, and keeps the writes: next, run pegasus site failback --link %s"
	if r.MayHaveRestarted(removed.Failover) {
		out.confirm(add.Name, keeps+". That ROLLS BACK the writes that %[1]s has accepted on its own. To keep the rows of both instead, %[3]s",
			add.Remote, add.Name, keepBoth(s))
	} else {
		out.note(add.Name, keeps, add.Remote, add.Name)
	}
	return nil
}

// keepBoth says how to merge the rows of a cluster that has failed over with those of the lost one.
func keepBoth(survivor *site) string {
	return "remove the link wherever it exists, at " + survivor.cluster.Name + " first. Then swap from and to, swap topic and " +
		"reverse_topic if the file names them, and set direction: standby and on_existing: merge"
}

// mergeAdvice says how a new two-way link keeps the rows of both its ends.
func mergeAdvice(s, remote *site, part *links.Part) string {
	target := s
	table := part.Table
	source := remote
	if part.Link.To != s.cluster.Name {
		target = remote
		table = part.RemoteTable
		source = s
	}
	if t := target.tables[table]; t.Linked && part.Link.Direction == links.Standby {
		all, _ := target.removedLinks() // the target's own plan reports an error, and asks before any rollback
		if admin.FailedOverLink(all, t.ID, source.cluster.Name) != nil {
			return fmt.Sprintf("%s has failed over from %s, so on_existing: merge alone can lead to a failback that ROLLS BACK "+
				"the rows of %[2]s. To keep the rows of both, %s", target.cluster.Name, source.cluster.Name, keepBoth(target))
		}
	}
	return "set on_existing: merge to keep the newer version of each (last-write-wins)"
}

// describeRelink asks the other cluster what has become of its end of a removed link.
func describeRelink(ctx context.Context, s, remote *site, part *links.Part, removed *admin.RemovedLink) (r linkrole.Relink, err error) {
	before, err := links.ParseInboundConfig(removed.Config)
	if err != nil {
		return r, err
	}
	far, err := remote.allLinks()
	if err != nil {
		return r, err
	}
	table := remote.tables[part.RemoteTable]
	r = linkrole.Relink{PeerAnswered: true, PeerTableCreated: table.Created, PeerRowsWin: decides(part, before, table)}
	for i, k := range far { // the file may have renamed the link
		if k.Table == part.RemoteTable && k.Remote == s.cluster.Name && cmp.Or(k.RemoteTable, k.Table) == part.Table && (r.PeerLink == nil || k.Name == part.Link.Name) {
			r.PeerLink = &far[i]
		}
	}
	r.PeerIsEmpty, err = emptied(ctx, s, remote, part)
	return r, err
}

// decides reports whether on_existing makes the source the writer on purpose. A two-way link needs merge
// for any stray row at a rebuilt source, so that says nothing.
func decides(part *links.Part, before *links.InboundConfig, far admin.Table) bool {
	on := part.Link.OnExisting
	if on == links.Restored {
		return far.Restored != nil && (on != before.OnExisting || far.ID != before.SourceTableID)
	}
	return on != before.OnExisting && (on == links.Replace || on == links.Merge && part.Publish == nil)
}

// emptied reports whether only this end of a link has rows.
func emptied(ctx context.Context, s, remote *site, part *links.Part) (bool, error) {
	if has, err := remote.control.HasRows(ctx, part.RemoteTable); has || err != nil {
		return false, nil // a table that redirects its clients or lacks a leader cannot tell
	}
	return s.control.HasRows(ctx, part.Table)
}
