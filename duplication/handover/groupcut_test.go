package handover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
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

// slowSites count the requests for links that are under way.
type slowSites struct {
	*cutSites
	under, most *atomic.Int32
	err         error
}

type slowControl struct {
	Control
	all slowSites
}

func (s slowSites) Control(r admin.Remote) Control { return slowControl{s.site(r), s} }

func (c slowControl) Link(ctx context.Context, name string) (admin.Link, error) {
	c.all.mu.Lock()
	c.all.most.Store(max(c.all.most.Load(), c.all.under.Add(1)))
	c.all.mu.Unlock()
	time.Sleep(10 * time.Millisecond)
	c.all.under.Add(-1)
	k, err := c.Control.Link(ctx, name)
	return k, cmp.Or(c.all.err, err)
}

func TestLinksOfASwitchoverAreCheckedInTurnUntilOneFails(t *testing.T) {
	for _, failure := range []error{nil, admin.ErrUnreachable} {
		synctest.Test(t, func(t *testing.T) {
			s, site := slowSites{&cutSites{links: map[string]*pair{}}, new(atomic.Int32), new(atomic.Int32), failure}, &SiteSpec{Action: KindSwitchover}
			for i := range 20 {
				name, p := fmt.Sprint(i), newPair()
				p.a.link.Name, p.a.link.Table, p.b.link.Name, p.b.link.Table = name, name, name, name
				s.links[name], site.Links = p, append(site.Links, name)
			}
			j, began := &Job{Kind: KindSite, Spec: Spec{To: "b", Site: site}, Here: s.links["0"].b.self, Network: s, Journal: &journal{}}, time.Now()
			_, err := j.PlanSite(t.Context(), true)
			if failure == nil && (err != nil || s.most.Load() != checkersAtOnce) || failure != nil && (err == nil || time.Since(began) > 20*time.Millisecond) {
				t.Errorf("with %v: %d at once, for %s: %v", failure, s.most.Load(), time.Since(began), err)
			}
		})
	}
}
