package protection

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
)

// wordingOf writes times for readers in any zone, and commands for readers with any default cluster.
func wordingOf(info admin.Info) diagnosis.Wording {
	return diagnosis.Wording{Stamp: stamp, StampMillis: stamp, Metas: metasOf(info)}
}

func stamp(t time.Time) string { return t.UTC().Format(time.DateTime + " UTC") }

// flowOf presents a direction.
func flowOf(w diagnosis.Wording, d *linkverdict.Direction) admin.Flow {
	return admin.Flow{
		Diagnosis: w.Diagnose(d), Table: d.Near.Table, Feed: d.Near.Feed, Notes: w.Notes(d.Near.Link),
		Out: summary(d.Source.Out), In: summary(d.Target.In),
	}
}

// peerLinks are the links of another cluster, by name.
type peerLinks map[string]admin.Link

// readFlows judges all links and feeds.
func (m *Monitor) readFlows(ctx context.Context, c Control, info admin.Info) ([]*linkverdict.Direction, error) {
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
	here := &linkverdict.Site{Name: info.Name, ID: info.ID, Flag: linkverdict.MetaFlag(metasOf(info)), Links: slices.Clone(links)}
	var others []*linkverdict.Site
	var peers sync.WaitGroup
	for _, remote := range remotes {
		shared := slices.DeleteFunc(slices.Clone(links), func(k admin.Link) bool { return k.Remote != remote.Name })
		if len(shared) == 0 {
			continue
		}
		far := &linkverdict.Site{Name: remote.Name, ID: remote.ID, Flag: linkverdict.MetaFlag(remote.Meta)}
		others = append(others, far)
		peers.Go(func() {
			there, err := m.readPeer(ctx, remote, shared)
			far.Links, far.Err = slices.Collect(maps.Values(there)), err
			for i, k := range links {
				if k.Remote == remote.Name && linkverdict.NeedsReports(there[k.Name].In) {
					here.Links[i] = detailed(ctx, c, k)
				}
			}
		})
	}
	peers.Wait()
	for _, feed := range feeds {
		here.Links = append(here.Links, diagnosis.FeedAsLink(feed))
	}
	return linkverdict.Judge(here, others, nil), nil
}

// readPeer returns a recent answer of a linked cluster. It asks again when a role here has changed: an
// answer from before a switchover would show two writers.
func (m *Monitor) readPeer(ctx context.Context, remote admin.Remote, shared []admin.Link) (peerLinks, error) {
	var version []string
	for _, k := range shared {
		version = append(version, k.Name, string(k.SiteRole()))
	}
	ask := func(ctx context.Context) (peerLinks, error) { return m.askPeer(ctx, remote, shared) }
	there, _, err := m.peers.of(remote.Name).get(ctx, m.tasks, fmt.Sprint(version), ask)
	return there, err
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
		if far, known := there[k.Name]; known && linkverdict.NeedsReports(k.In) {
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
