package handover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// cutSites are the links of one consistent group. The source's partitions stop one after the other, and
// keep closing timestamps. The target gets those only with a cut, which takes cutTakes to arrive.
type cutSites struct {
	mu    sync.Mutex // guards what follows
	links map[string]*pair
	stops map[string]time.Time
	cuts  []time.Time
}

const cutTakes = time.Second

type cutSite struct {
	*fakeCluster
	all *cutSites
}

func (s *cutSites) site(r admin.Remote) cutSite                            { return cutSite{s.links["0"].of(r), s} }
func (s *cutSites) Control(r admin.Remote) Control                         { return s.site(r) }
func (s *cutSites) Nodes(_ context.Context, r admin.Remote) (Nodes, error) { return s.site(r), nil }
func (*cutSites) Answers(context.Context, admin.Remote) bool               { return true }

func (c cutSite) lock(link string) (end *fakeCluster, unlock func()) {
	c.all.mu.Lock()
	return c.all.links[link].of(c.self), c.all.mu.Unlock
}

func (c cutSite) Remotes(context.Context) ([]admin.Remote, error) {
	return []admin.Remote{c.peer.self}, nil
}

func (cutSite) Table(_ context.Context, name string) (direct.Table, error) {
	return direct.Table{Name: name, ID: 1, Partitions: 1}, nil
}

func (c cutSite) Link(ctx context.Context, name string) (admin.Link, error) {
	end, unlock := c.lock(name)
	defer unlock()
	return end.Link(ctx, name)
}

func (c cutSite) TurnLink(ctx context.Context, name string, q admin.TurnQuery) error {
	end, unlock := c.lock(name)
	defer unlock()
	if q.Turn == admin.TurnLeaving && q.WroteMicros != 0 {
		c.all.cuts = append(c.all.cuts, time.Now())
	}
	return end.TurnLink(ctx, name, q)
}

func (c cutSite) Heads(ctx context.Context, t direct.Table, refresh bool) ([]export.Header, error) {
	end, unlock := c.lock(t.Name)
	defer unlock()
	heads, err := end.Heads(ctx, t, refresh)
	h, now := &heads[0], time.Now()
	h.HLC, h.Closed, h.Inbound[0].Closed = hlc.Of(now), hlc.Of(now), hlc.Of(now.Add(-5*time.Second))
	if end == end.pair.a && now.Before(c.all.stops[t.Name]) {
		h.ReadOnly = ""
	}
	for _, cut := range c.all.cuts {
		if now.Sub(cut) >= cutTakes {
			h.Inbound[0].Closed = hlc.Of(cut)
		}
	}
	return heads, err
}

func TestSwitchoverOfAGroupNeedsOneCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const links, apart = 20, 10 * time.Millisecond
		s, site := &cutSites{links: map[string]*pair{}, stops: map[string]time.Time{}}, &SiteSpec{Action: KindSwitchover}
		for i := range links {
			name, p := fmt.Sprint(i), newPair()
			for _, end := range []*fakeCluster{p.a, p.b} {
				end.link.Name, end.link.Table, end.link.Group, end.link.Stream.CutEveryMS = name, name, "g", 5000
			}
			s.links[name], s.stops[name], site.Links = p, time.Now().Add(time.Duration(i)*apart), append(site.Links, name)
		}
		j := &Job{Kind: KindSite, Spec: Spec{To: "b", Site: site}, Here: s.links["0"].b.self, Network: s, Journal: &journal{}}
		if err := j.Run(t.Context()); err != nil || len(s.cuts) != 1 {
			t.Fatalf("after %d cuts: %v", len(s.cuts), err)
		}
		if slices.ContainsFunc(site.Links, func(name string) bool {
			return j.State.Site.Links[name].Switchover.Gap > links*apart+cutTakes+100*time.Millisecond
		}) {
			t.Errorf("the writes paused for %s", j.State.Site.Links["0"].Switchover.Gap)
		}
	})
}
