package protection

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/protection/diagnosis"
)

// wordingOf writes times for readers in any zone, and commands for readers with any default cluster.
func wordingOf(info admin.Info) diagnosis.Wording {
	return diagnosis.Wording{Stamp: stamp, StampMillis: stamp, Metas: metasOf(info)}
}

func stamp(t time.Time) string { return t.UTC().Format(time.DateTime + " UTC") }

// flow is one direction of a link, with its ends. They are nil for a change feed.
type flow struct {
	admin.Flow
	tableID        int32 // in this cluster
	outbound       bool
	source, target *diagnosis.End
}

// peerLinks are the links of another cluster, by name.
type peerLinks map[string]admin.Link

// readFlows diagnoses all links and feeds.
func (m *Monitor) readFlows(ctx context.Context, c Control, info admin.Info) (flows []flow, err error) {
	var links []admin.Link
	var remotes []admin.Remote
	var feeds []admin.Feed
	var g errgroup.Group
	g.Go(func() (err error) { links, err = c.Links(ctx); return err })
	g.Go(func() (err error) { remotes, err = c.Remotes(ctx); return err })
	g.Go(func() (err error) { feeds, err = c.Feeds(ctx); return err })
	if err := g.Wait(); err != nil {
		return nil, err
	}
	byRemote := make([][]flow, len(remotes))
	var peers sync.WaitGroup
	for i, remote := range remotes {
		shared := slices.DeleteFunc(slices.Clone(links), func(k admin.Link) bool { return k.Remote != remote.Name })
		if len(shared) > 0 {
			peers.Go(func() { byRemote[i] = m.flowsWith(ctx, c, info, remote, shared) })
		}
	}
	peers.Wait()
	flows = slices.Concat(byRemote...)
	for _, feed := range feeds {
		k := diagnosis.FeedAsLink(feed)
		flows = append(flows, flow{Flow: admin.Flow{
			Diagnosis: diagnosis.OfFeed(info.Name, metasOf(info), k),
			Table:     k.Table, Feed: true, Out: k.Out, Notes: wordingOf(info).Notes(k),
		}})
	}
	return flows, nil
}

// flowsWith asks one linked cluster about the links that it shares with this one.
func (m *Monitor) flowsWith(
	ctx context.Context,
	c Control,
	info admin.Info,
	remote admin.Remote,
	links []admin.Link,
) (flows []flow) {
	wording := wordingOf(info)
	var names []string
	for _, k := range links {
		names = append(names, k.Name)
	}
	ask := func(ctx context.Context) (peerLinks, error) { return m.askPeer(ctx, remote, links) }
	there, _, err := m.peers.of(remote.Name).get(ctx, m.tasks, fmt.Sprint(names), ask)
	for _, k := range links {
		near := diagnosis.End{Link: k, Cluster: info.Name, Metas: metasOf(info)}
		far := diagnosis.End{Link: there[k.Name], Cluster: remote.Name, Metas: remote.Meta, Err: err}
		if err == nil && far.Remote != info.Name {
			missing := fmt.Sprintf("it has no link %s with %s", k.Name, info.Name)
			far.Link, far.Err = admin.Link{}, &admin.RefusedError{Status: http.StatusNotFound, Message: missing}
		}
		if diagnosis.NeedsReports(far.In) {
			near.Link = detailed(ctx, c, k)
		}
		for source, target := range diagnosis.Directions(&near, &far) {
			flows = append(flows, flow{
				tableID: k.TableID, outbound: source == &near, source: source, target: target,
				Flow: admin.Flow{
					Diagnosis: wording.Diagnose(source, target), Table: k.Table, Notes: wording.Notes(k),
					Out: summary(source.Out), In: summary(target.In),
				},
			})
		}
	}
	return flows
}

// askPeer fetches a cluster's ends of the given links.
func (m *Monitor) askPeer(ctx context.Context, remote admin.Remote, here []admin.Link) (peerLinks, error) {
	peer, err := m.opts.Dial(remote)
	if err != nil {
		return nil, err
	}
	list, err := peer.Links(ctx)
	if err != nil {
		return nil, err
	}
	there := peerLinks{}
	for _, k := range list {
		there[k.Name] = k
	}
	for _, k := range here {
		if far, known := there[k.Name]; known && diagnosis.NeedsReports(k.In) {
			there[k.Name] = detailed(ctx, peer, far)
		}
	}
	return there, nil
}

// detailed adds the reports of a link's partitions. Without them a diagnosis is only less precise.
func detailed(ctx context.Context, p Peer, k admin.Link) admin.Link {
	if full, err := p.Link(ctx, k.Name); err == nil {
		return full
	}
	return k
}

func summary(side *admin.LinkSide) *admin.LinkSide {
	if side == nil {
		return nil
	}
	short := *side
	short.Reports = nil
	return &short
}
