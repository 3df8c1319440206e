package linkrole

import (
	"cmp"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Links are all links of one table at one cluster, ordered by name.
type Links []*Link

func (ls Links) find(is func(*Link) bool) *Link {
	if i := slices.IndexFunc(ls, is); i >= 0 {
		return ls[i]
	}
	return nil
}

func (ls Links) any(is func(*Link) bool) bool { return slices.ContainsFunc(ls, is) }

// Named returns a link, or nil.
func (ls Links) Named(name string) *Link {
	return ls.find(func(k *Link) bool { return k.Name == name })
}

// from returns the link by which a cluster's rows arrive, or nil.
func (ls Links) from(remote string) *Link {
	return ls.find(func(k *Link) bool { return k.Remote == remote && k.Inbound != nil })
}

func (ls Links) publishesTo(remote string) bool {
	return ls.any(func(k *Link) bool { return k.Remote == remote && k.Stream != nil })
}

// declaredWriter reports whether the links file makes this cluster a writer: it is the source of a link,
// and no standby. So the middle of a best-effort one-way chain writes, as do both ends of two opposite
// one-way links.
func (ls Links) declaredWriter() bool {
	return ls.any(func(k *Link) bool { return k.ReadOnly == "" }) && !ls.any(func(k *Link) bool {
		return k.ReadOnly != "" && (k.Stream != nil || k.strict() && !ls.publishesTo(k.Remote))
	})
}

// blocks reports whether the table cannot be written here for lack of a link's token.
func (ls Links) blocks(k *Link) bool {
	return !k.HoldsToken() && (k.Turn != "" || !k.ExemptFromToken && !ls.declaredWriter())
}

// Writer reports whether this cluster accepts the table's writes, given the leases that it needs.
func (ls Links) Writer() bool { return !ls.any(ls.blocks) }

// Promoted reports whether a switchover or failover has given this cluster a token.
func (ls Links) Promoted() bool { return ls.any(promoted) }

func promoted(k *Link) bool  { return k.Turn == metaapi.TurnServing }
func leaves(k *Link) bool    { return k.Turn.Leaves() }
func redirects(k *Link) bool { return k.Turn == metaapi.TurnGone && !k.Ceded }

// Role returns the table's role at this cluster.
func (ls Links) Role() admin.SiteRole {
	switch {
	case ls.Writer():
		return admin.RoleWriter
	case ls.any((*Link).NeedsFailback):
		return admin.RoleAwaitsFailback
	case ls.any(func(k *Link) bool { return k.HasFencedPeer() && ls.blocks(k) }):
		return admin.RolePromoting
	case ls.any(leaves):
		return admin.RoleDraining
	case ls.any(redirects):
		return admin.RoleRedirecting
	}
	return admin.RoleStandby
}

// UpdateDescriptor sets the fields of a table's descriptor that follow from its role: whether nodes accept
// writes, and what they receive.
func (t *Table) UpdateDescriptor(d *metaapi.Table) {
	d.ReadOnly, d.Turn, d.NeedsRole, d.Inbound = "", "", t.any((*Link).NeedsLease), nil
	if t.any(redirects) {
		d.Turn = metaapi.TurnGone
	} else if t.any(leaves) {
		d.Turn = metaapi.TurnLeaving
	}
	switch k := t.find(t.blocks); {
	case k == nil:
	case t.any(func(k *Link) bool { return k.Turn != "" || k.ThirdFailover != nil }): // the file may name a former writer
		d.ReadOnly = "writes are moving, or have moved, to another cluster: see pegasus link status"
	default:
		d.ReadOnly = k.ReadOnly
	}
	for _, k := range t.Links {
		if k.Inbound != nil {
			d.Inbound = append(d.Inbound, metaapi.Inbound{
				Link: k.Name, Cluster: t.RemoteID(k.Remote), Paused: t.StopReason(k), Config: k.Inbound.Config,
				Yield: k.FailbackID, Withdrawn: k.RollbackCancelled, Seed: k.SyncID, FirstSeed: k.FirstSyncID, Resolution: k.resolution(),
				Follows: cmp.Or(k.ThirdFailover, new(ThirdFailover)).ID,
			})
		}
	}
}

// StopReason says why nothing of a link is applied here, "" if it runs.
func (ls Links) StopReason(k *Link) string {
	// Rows of a third cluster would overwrite writes that the failback has yet to save.
	owed := ls.find(func(o *Link) bool { return o.NeedsFailback() && o.Inbound != nil && !redirects(k) })
	if k.NeedsFailback() {
		owed = k
	}
	switch {
	case k.InLastStep(): // even if paused, or the table would stay inconsistent
		return ""
	case k.HasFencedPeer():
		return "cluster " + k.Remote + " was fenced off: " + k.FenceReason
	case owed != nil:
		return "cluster " + owed.Remote + " took over while this cluster was unreachable; a failback rolls back the writes " +
			"that it never received: pegasus site failback --link " + owed.Name
	case k.ThirdFailover != nil:
		return "cluster " + k.ThirdFailover.By + " has taken over from " + k.Remote + "; this link resumes after the failback there"
	}
	return k.Paused
}

// Successor returns the link to the cluster that gets this one's clients, or is about to; nil if they stay.
func (t *Table) Successor() *Link {
	var last *Link
	for _, k := range t.Links {
		if (redirects(k) || leaves(k)) && (last == nil || k.TokenChangedUnix > last.TokenChangedUnix) {
			last = k
		}
	}
	if last == nil || leaves(last) || t.peerWrites(last) {
		return last
	}
	// The writes have moved on. An older cluster neither says that it has them, nor claims the token.
	unsaid := func(k *Link) bool {
		return k.Inbound != nil && !k.PeerIsLost() && t.older(k) && t.peer(last).Role == admin.RoleRedirecting
	}
	return cmp.Or(t.find(func(k *Link) bool { return t.blocks(k) && t.peerWrites(k) }), t.find(unsaid), last)
}
