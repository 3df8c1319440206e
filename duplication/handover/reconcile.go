package handover

import (
	"context"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// reconcile resyncs the active-active survivors of the lost cluster with each other, because none forwards the rows
// that it got from the lost cluster. Each survivor checks the others after it has ended the lost cluster's streams, so
// the last one to fail over starts the resyncs. A standby reconciles by itself (linkrole.R4).
func (f *failover) reconcile(ctx context.Context) error {
	others, err := f.target.otherSources(ctx, f.source.ID)
	for i := 0; i < len(others) && err == nil; i++ {
		if err = f.reconcileWith(ctx, &others[i]); err != nil {
			err = fmt.Errorf("cluster %s: %w", others[i].Remote, err)
		}
	}
	if err != nil {
		return fmt.Errorf("the table accepts writes, but the other clusters that received rows of %s are not reconciled: %w. Repeat the command", f.source.Name, err)
	}
	return nil
}

// reconcileWith starts a resync in both directions of link k, if its peer has failed over from the lost cluster too.
// Otherwise it adds to the report what is left to do there.
func (f *failover) reconcileWith(ctx context.Context, k *admin.Link) error {
	peer, err := RemoteOf(ctx, f.target.control, k.RemoteID)
	if err != nil {
		return err
	}
	report, peerControl := f.State.Failover, f.Network.Control(peer)
	if !f.Network.Answers(ctx, peer) {
		report.Others = append(report.Others, fmt.Sprintf("Cluster %s does not answer, and may have more writes of %s: see pegasus link status there when it returns.",
			peer.Name, report.Lost))
		return nil
	}
	peerEnd, err := peerControl.Link(ctx, k.Name)
	if err != nil {
		return err
	}
	peerSources, err := thirdSources(ctx, peerControl, &peerEnd)
	i := slices.IndexFunc(peerSources, func(s admin.ThirdSource) bool { return s.RemoteID == f.source.ID })
	switch {
	case i < 0: // the peer has no link from the lost cluster
		return err
	case peerSources[i].Fences: // the peer has failed over too
	case peerEnd.Writable() && peerSources[i].Holds: // active-active: it holds a token of its link with the lost cluster
		report.Others = append(report.Others, fmt.Sprintf("Cluster %s accepts writes too, and still applies those of %s: run pegasus site failover --link %s there to reconcile the two.",
			peer.Name, report.Lost, peerSources[i].Link))
		return nil
	default:
		report.Others = append(report.Others, fmt.Sprintf("Cluster %s needs no failover: from cluster version 4 on, a standby follows this cluster by itself, "+
			"and the two exchange the last writes of %s.", peer.Name, report.Lost))
		return nil
	}
	why := "failover from cluster " + report.Lost
	// SeedLink requests a resync into a cluster.
	if err = f.target.control.SeedLink(ctx, k.Name, f.By, why); err == nil && peerEnd.Inbound != nil {
		err = peerControl.SeedLink(ctx, k.Name, f.By, why)
	}
	if err == nil {
		report.Others = append(report.Others, fmt.Sprintf("Cluster %s has failed over from %s too: the two are being reconciled.", peer.Name, report.Lost))
	}
	return err
}

// thirdSources returns the links by which the table of link k receives rows from third clusters. An earlier release has
// no TableRole that lists them, so they are derived from all its links, and then include k.
func thirdSources(ctx context.Context, control Control, k *admin.Link) (list []admin.ThirdSource, err error) {
	if k.TableRole != nil {
		return k.TableRole.Sources, nil
	}
	all, err := control.Links(ctx)
	for _, o := range all {
		if o.TableID == k.TableID && o.Inbound != nil {
			list = append(list, admin.ThirdSource{Link: o.Name, RemoteID: o.RemoteID, Holds: o.HoldsToken(), Fences: o.HasFencedPeer()})
		}
	}
	return list, err
}
