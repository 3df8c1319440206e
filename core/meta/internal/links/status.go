package links

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
)

// Status describes a link for the API: its role, its lease, and both of its sides. detail adds the report of each partition.
func (l *Leader) Status(k *Link, detail bool) admin.Link {
	out := l.Monitor.RolesOf(k.TableID).Describe(k.Name)
	l.describePair(k, &out)
	out.Point = l.Monitor.Point(k)
	// Role is the write lease, and Holds says that it is valid. A new leader has no lease of its
	// own yet, and shows its predecessor's, which the nodes still use.
	if lease := out.Role; lease != nil {
		lease.Holds = l.Leases.EstimatedEnd(k.Name).After(l.Now())
	}
	if detail {
		out.DecidedFor = k.DecidedFor
	}
	if out.TableRole.Peer == "" && l.peerIsOlderSecondWriter(&out) { // an older release reports no role of its own
		out.TableRole.Peer, out.TableRole.PeerOlder = admin.RoleWriter, true
	}
	if l.PeerRefusal != nil {
		out.CredentialsRefused = l.PeerRefusal(k.Remote)
	}
	t := l.Tables[k.TableID]
	if t == nil {
		return out
	}
	l.Monitor.describeClock(k, t, &out)
	if k.Stream != nil {
		out.Out = l.Monitor.SideStatus(t, metaapi.SideOut, k.Stream.Name, t.PartitionCount, detail)
		for _, s := range t.Streams {
			if s.Name == k.Stream.Name {
				out.Out.Generation, out.Out.Paused = s.Generation, s.Paused
				out.Out.Retention = l.Monitor.Retention(t, &s, out.Out)
			}
		}
	}
	if k.Inbound != nil {
		out.In = l.Monitor.SideStatus(t, metaapi.SideIn, k.Name, 0, detail)
		out.In.Paused = k.Paused
	}
	out.Automatic = l.Witnesses.status(k, out.In)
	return out
}

// caughtUpLag is the lag up to which clients return to their own site of an active-active link.
const caughtUpLag = 5 * time.Second

// SitePeer tells clients about the other cluster of a link: whether it is fenced off, serves the table, or has been caught up with.
func (l *Leader) SitePeer(t *metaapi.Table, roles *linkrole.Table, k *Link) wire.SitePeer {
	remote := l.Remotes[k.Remote]
	// Clients compare the ids of the sites' failovers (Fence) and failbacks (Reverted) to find the
	// writer.
	peer := wire.SitePeer{Cluster: remote.Name, ClusterID: int32(remote.ID), Reverted: k.FailbackID}
	if k.HasFencedPeer() {
		peer.Fence = k.FailoverID
	}
	if tablemode.Of(t) == tablemode.Redirecting && k == roles.Successor() {
		peer.Metas, peer.Table = remote.Meta, RemoteTable(k)
	}
	if k.Inbound != nil && k.IsActiveSource() && roles.Writer() { // only a writer has clients that could return here
		in := l.Monitor.inboundStatus(t, k.Name)
		peer.CaughtUp = in.State == metaapi.LinkRunning && !in.Reached.IsZero() && in.LagMS <= caughtUpLag.Milliseconds()
		// No partition has reported yet, or one has not finished its sync.
		peer.Syncing = in.Partitions == 0 || in.States[metaapi.LinkUnseeded] > 0
	}
	return peer
}

// LacksPairLease reports whether a table's writer cannot rule out a failover to the other cluster of the pair.
func (l *Leader) LacksPairLease(table int32, now time.Time) bool {
	k := l.PairLink(table)
	switch {
	case k == nil || !k.IsActiveSource():
		return false
	case k.NeedsLease():
		return l.Leases.LeaseState(k.Name).LeaseEnd().Before(now)
	}
	// Without a lease, the only doubt is a peer that has not answered since this cluster started.
	return l.Startup.Pending[k.Remote] && !k.HasFencedPeer()
}

// CopyIsCurrent tells the pair whether a new table's copy here is complete, so that the table can take part in failovers.
// All partitions of its link must be receiving. At a standby, nothing may prevent a failover either.
func (l *Leader) CopyIsCurrent(k *Link) bool {
	in := l.Monitor.inboundStatus(l.Tables[k.TableID], k.Name)
	// a is nil without a witness. Its Why says why a standby would not fail over automatically, or a writer has no lease.
	if a := l.Witnesses.judgeLink(k, in); !in.All(metaapi.LinkRunning) || a != nil && a.Why != "" {
		return false
	}
	_, whyNoRecoveryPoint := l.Witnesses.RecoveryPoint(k, in)
	return k.IsActiveSource() || whyNoRecoveryPoint == "" && l.Monitor.RolesOf(k.TableID).FailoverObstacle(k) == ""
}
