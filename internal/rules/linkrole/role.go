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

func (ls Links) without(name string) Links {
	return slices.DeleteFunc(slices.Clone(ls), func(k *Link) bool { return k.Name == name })
}

// receivingFrom returns the link by which a cluster's rows arrive, or nil.
func (ls Links) receivingFrom(remote string) *Link {
	return ls.find(func(k *Link) bool { return k.Remote == remote && k.receives() })
}

func (ls Links) publishesTo(remote string) bool {
	return ls.any(func(k *Link) bool { return k.Remote == remote && k.publishes() })
}

// configuredWriter reports whether the links file makes this cluster a writer: it is the source of a link, and the
// standby of none. So the middle of a best-effort one-way chain writes, as do both ends of two opposite one-way links.
func (ls Links) configuredWriter() bool {
	isSource := func(k *Link) bool { return !k.configuredReadOnly() }
	// A target is a standby if its link is two-way. The target of a strict one-way link is one too,
	// unless another link leads back to its source.
	isStandby := func(k *Link) bool {
		return k.configuredReadOnly() && (k.publishes() || k.isStrict() && !ls.publishesTo(k.Remote))
	}
	return ls.any(isSource) && !ls.any(isStandby)
}

// blocksWrites reports whether the table refuses writes here because this cluster lacks the token
// of link k. A token that has never moved (AsConfigured) is not needed if both ends are meant to
// write: by the links file, as in a chain, or by an exemption, as after a failover in a fan-in.
func (ls Links) blocksWrites(k *Link) bool {
	return !k.HoldsToken() && (k.Token != AsConfigured || !k.ExemptFromToken && !ls.configuredWriter())
}

// Writer reports whether this cluster accepts the table's writes, given the leases that it needs.
func (ls Links) Writer() bool { return !ls.any(ls.blocksWrites) }

// Promoted reports whether a switchover or failover has given this cluster a token.
func (ls Links) Promoted() bool { return ls.any((*Link).isPromoted) }

// Role returns the table's role at this cluster.
func (ls Links) Role() admin.SiteRole {
	switch {
	case ls.Writer():
		return admin.RoleWriter
	case ls.any((*Link).NeedsFailback):
		return admin.RoleAwaitsFailback
	case ls.any(func(k *Link) bool { return k.HasFencedPeer() && ls.blocksWrites(k) }):
		return admin.RolePromoting
	case ls.any((*Link).isHandingOver):
		return admin.RoleDraining
	case ls.any((*Link).isRedirecting):
		return admin.RoleRedirecting
	}
	return admin.RoleStandby
}

// UpdateDescriptor sets the fields of a table's descriptor that follow from its links: whether
// nodes accept writes, and what they receive. In the descriptor's released names, Turn is the
// switchover state (TurnGone = redirecting, TurnLeaving = draining), and NeedsRole says that writes
// need a write lease.
func (t *Table) UpdateDescriptor(d *metaapi.Table) {
	switch {
	case t.any((*Link).isRedirecting):
		d.Turn = metaapi.TurnGone
	case t.any((*Link).isHandingOver):
		d.Turn = metaapi.TurnLeaving
	default:
		d.Turn = ""
	}
	d.ReadOnly = t.readOnlyReason()
	d.NeedsRole = t.any((*Link).NeedsLease)
	d.Inbound = nil
	for _, k := range t.Links {
		if k.receives() {
			d.Inbound = append(d.Inbound, metaapi.Inbound{
				Link: k.Name, Cluster: t.RemoteID(k.Remote), Paused: t.StopReason(k), Config: k.Inbound.Config,
				Yield: k.FailbackID, Withdrawn: k.RollbackCancelled, Follows: cmp.Or(k.ThirdFailover, new(ThirdFailover)).ID,
				Seed: k.SyncID, FirstSeed: k.FirstSyncID, Resolution: k.currentResolution(),
			})
		}
	}
}

// readOnlyReason tells clients why the table refuses their writes, or returns "".
func (ls Links) readOnlyReason() string {
	blocking := ls.find(ls.blocksWrites)
	switch {
	case blocking == nil:
		return ""
	case ls.any(func(k *Link) bool { return k.Token != AsConfigured || k.ThirdFailover != nil }): // the file may name a former writer
		return "writes are moving, or have moved, to another cluster: see pegasus link status"
	}
	return blocking.ReadOnly
}

// StopReason says why this cluster applies nothing of a link, or returns "".
func (ls Links) StopReason(k *Link) string {
	// Another link's pending failback stops k too, because the rows of k could overwrite writes
	// that the failback has yet to save. That needs a link which receives, since no other can roll
	// back. If this cluster redirects by k, k keeps running: it may be carrying out its own
	// failback.
	failback := ls.find(func(other *Link) bool { return other.NeedsFailback() && other.receives() && !k.isRedirecting() })
	if k.NeedsFailback() {
		failback = k
	}
	switch {
	case k.InLastStep(): // even if paused, or the table would stay inconsistent
		return ""
	case k.HasFencedPeer():
		return "cluster " + k.Remote + " was fenced off: " + k.FenceReason
	case failback != nil:
		return "cluster " + failback.Remote + " took over while this cluster was unreachable; a failback rolls back the writes " +
			"that it never received: pegasus site failback --link " + failback.Name
	case k.ThirdFailover != nil:
		return "cluster " + k.ThirdFailover.By + " has taken over from " + k.Remote + "; this link resumes after the failback there"
	}
	return k.Paused
}

// Successor returns the link to the cluster that gets this one's clients, or is about to; nil if they stay.
func (t *Table) Successor() *Link {
	var last *Link // by which this cluster has most recently handed over
	for _, k := range t.Links {
		if (k.isRedirecting() || k.isHandingOver()) && (last == nil || k.TokenChangedUnix > last.TokenChangedUnix) {
			last = k
		}
	}
	if last == nil || last.isHandingOver() || t.peerIsWriter(last) {
		return last
	}
	// The writes may have moved on to a third cluster. One of an older release does not say so, and is the
	// best guess if the last successor redirects its own clients.
	knownWriter := func(k *Link) bool { return t.blocksWrites(k) && t.peerIsWriter(k) }
	likelyWriter := func(k *Link) bool {
		return k.receives() && !k.PeerIsLost() && t.peerMayBeOlder(k) && t.recentReport(last).Role == admin.RoleRedirecting
	}
	return cmp.Or(t.find(knownWriter), t.find(likelyWriter), last)
}
