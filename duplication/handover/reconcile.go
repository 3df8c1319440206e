package handover

import (
	"context"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// reconcile resyncs active-active survivors of the lost cluster with each other, because none forwards the rows that it
// got from there. Each checks the others after it has ended the lost cluster's streams, so the last to fail over starts
// the resyncs. A standby needs none of this (linkrole.R4).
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
	r, control := f.State.Failover, f.Network.Control(peer)
	if !f.Network.Answers(ctx, peer) {
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s does not answer, and may have more writes of %s: see pegasus link status there when it returns.",
			peer.Name, r.Lost))
		return nil
	}
	there, err := control.Link(ctx, k.Name)
	if err != nil {
		return err
	}
	list, err := thirdSources(ctx, control, &there)
	i := slices.IndexFunc(list, func(s admin.ThirdSource) bool { return s.RemoteID == f.source.ID })
	switch {
	case i < 0:
		return err
	case list[i].Fences:
	case there.Writable() && list[i].Holds:
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s accepts writes too, and still applies those of %s: run pegasus site failover --link %s there to reconcile the two.",
			peer.Name, r.Lost, list[i].Link))
		return nil
	default:
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s needs no failover: from cluster version 4 on, a standby follows this cluster by itself, "+
			"and the two exchange the last writes of %s.", peer.Name, r.Lost))
		return nil
	}
	why := "failover from cluster " + r.Lost
	if err = f.target.control.SeedLink(ctx, k.Name, f.By, why); err == nil && there.Inbound != nil {
		err = control.SeedLink(ctx, k.Name, f.By, why)
	}
	if err == nil {
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s has failed over from %s too: the two are being reconciled.", peer.Name, r.Lost))
	}
	return err
}

// thirdSources returns the other links by which the table of k receives rows.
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
