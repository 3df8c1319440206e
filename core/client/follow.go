package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

const (
	// sitePoll is the pause between two requests to a site, and their timeout.
	sitePoll = 2 * time.Second
	// hurriedPoll is that pause for hurryFor after a request has failed.
	hurriedPoll = 200 * time.Millisecond
	hurryFor    = 2 * time.Second
	// firstPatience is how long a new handle waits for silent sites, which may know of a failover.
	firstPatience = time.Second
)

// follower keeps a table's route at the site that choice selects. It asks every site in the
// background, because a site that was fenced off may not know it.
type follower struct {
	table   *Table
	views   []*siteView
	relays  bool // see choice
	began   time.Time
	hurried atomic.Pointer[time.Time] // until when

	mu      sync.Mutex // guards what follows, and the siteState of every view
	chosen  *siteView
	decided bool          // chosen is no longer nil for lack of answers
	changed chan struct{} // closed and replaced when either changes
}

// siteView is a table at one site.
type siteView struct {
	siteState
	follower *follower
	label    string // configured, or ""
	metas    *metas
	name     string // of the table there
	wake     chan struct{}
	stop     context.CancelFunc // ends watch; nil unless that runs
}

func newFollower(t *Table) *follower {
	return &follower{table: t, began: time.Now(), changed: make(chan struct{})}
}

func (f *follower) add(label string, m *metas, table string) *siteView {
	v := &siteView{follower: f, label: label, metas: m, name: table, wake: make(chan struct{}, 1)}
	f.views = append(f.views, v)
	return v
}

// followSites returns the follower of Options.Sites.
func followSites(t *Table) *follower {
	f := newFollower(t)
	for _, s := range t.client.sites {
		f.add(s.Name, s.metas, cmp.Or(s.TableNames[t.name], t.name))
	}
	return f
}

// followRedirection returns the follower of a cluster that has answered with r, the route of another
// one. That is reached with the same credentials, as its data nodes are.
func followRedirection(t *Table, r *route, to *wire.SitePeer) *follower {
	c, f := t.client, newFollower(t)
	f.relays, f.decided = true, true
	f.chosen = f.add("", c.metas, t.name)
	f.chosen.hear(time.Now(), r.answer.Site, nil, false)
	r.from = f.chosen
	f.add(to.Cluster, c.newMetas(c.metas.pool, to.Metas, c.sites[0].TLS), to.Table)
	f.watchAll()
	return f
}

func (f *follower) hurry() {
	now := time.Now()
	if until := f.hurried.Swap(new(now.Add(hurryFor))); until == nil || until.Before(now) {
		for _, v := range f.views {
			wake.Signal(v.wake)
		}
	}
}

// watchAll starts the watchers that do not run.
func (f *follower) watchAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.table.client
	for _, v := range f.views {
		if v.stop == nil {
			var ctx context.Context
			ctx, v.stop = context.WithCancel(c.life)
			c.spawn(func(context.Context) { f.watch(ctx, v) })
		}
	}
}

// stopWatching ends the watchers of a handle that is dropped. A later query starts them again.
func (f *follower) stopWatching() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, v := range f.views {
		if v.stop != nil {
			v.stop()
			v.stop = nil
		}
	}
}

func (f *follower) request(v *siteView) *wire.QueryCfgRequest {
	return &wire.QueryCfgRequest{AppName: v.name, Here: !f.relays, WithSite: true}
}

// watch asks one site about the table until ctx ends.
func (f *follower) watch(ctx context.Context, v *siteView) {
	q := f.request(v)
	q.PartitionIndices = []int32{0} // the shortest answer
	for {
		asked := time.Now()
		ask, cancel := context.WithTimeout(ctx, sitePoll)
		resp, code, err := v.metas.queryTable(ask, q)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if code != "" {
			err = metaError("open_table", v.name, v.metas.knownLeader(), code, "")
		}
		chosen := f.hear(v, asked, resp, err)
		if r := f.table.router.current.Load(); r != nil && (r.from != chosen || r.denied != nil) {
			f.table.router.renew(r)
		}
		pause := sitePoll
		if until := f.hurried.Load(); until != nil && time.Now().Before(*until) {
			pause = hurriedPoll
		}
		select {
		case <-ctx.Done():
			return
		case <-v.wake:
		case <-time.After(pause):
		}
	}
}

// hear records a site's answer, and returns the site to use.
func (f *follower) hear(v *siteView, asked time.Time, resp *wire.QueryCfgResponse, err error) *siteView {
	var table *wire.TableSite
	if err == nil {
		if table = resp.Site; table == nil {
			err = &Error{Op: "open_table", Table: v.name, Partition: -1, Outcome: ErrUnsupported, Hint: "upgrade the site's servers"}
		}
	}
	unusable := errors.Is(err, ErrDenied) || errors.Is(err, ErrUnsupported)
	f.mu.Lock()
	defer f.mu.Unlock()
	if unusable && !f.relays && (v.err == nil || !v.final) {
		f.table.client.opts.Logger.Warn("a table cannot move to one of its sites", "table", f.table.name, "site", v.String(), "error", err)
	}
	current := f.chosen
	if v == current && table != nil && v.table != nil && table.CreateSecond != v.table.CreateSecond {
		current = nil // it may be empty now
	}
	v.hear(asked, table, err, unusable || errors.Is(err, ErrTableNotFound))
	f.decide(current)
	return f.chosen
}

// decide chooses a site. The caller holds mu.
func (f *follower) decide(current *siteView) {
	c := choice{relays: f.relays, now: time.Now()}
	for _, v := range f.views {
		c.sites = append(c.sites, &v.siteState)
	}
	if !f.decided && c.now.Sub(f.began) < firstPatience && slices.ContainsFunc(c.sites, func(s *siteState) bool { return !s.asked() }) {
		return
	}
	if current != nil {
		c.current = &current.siteState
	}
	var next *siteView
	if i := slices.Index(c.sites, c.choose()); i >= 0 {
		next = f.views[i]
	}
	if next != f.chosen || next == nil || !f.decided {
		f.chosen, f.decided = next, true
		close(f.changed)
		f.changed = make(chan struct{})
	}
}

// route fetches the route of the chosen site. It turns to another site as soon as that is chosen.
func (f *follower) route(ctx context.Context) (*route, error) {
	f.watchAll()
	for ctx.Err() == nil {
		f.mu.Lock()
		f.decide(f.chosen)
		v, changed := f.chosen, f.changed
		none, err := f.withoutSite()
		f.mu.Unlock()
		if none != nil || err != nil {
			return none, err
		}
		if v == nil {
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(hurriedPoll):
			}
		} else if r, moved, err := f.routeAt(ctx, v, changed); !moved {
			return r, err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return nil, &Error{Op: "open_table", Table: f.table.name, Partition: -1, Outcome: ErrUnavailable, Cause: f.explain()}
}

// routeAt fetches the route of v, and reports whether another site was chosen meanwhile.
func (f *follower) routeAt(ctx context.Context, v *siteView, changed <-chan struct{}) (r *route, moved bool, err error) {
	ask, cancel := context.WithCancel(ctx)
	defer cancel()
	f.table.client.spawn(func(context.Context) {
		select {
		case <-changed:
			cancel()
		case <-ask.Done():
		}
	})
	asked := time.Now()
	if r, err = f.table.client.queryRoute(ask, v.metas, f.request(v), f.table.router.vacate); err != nil {
		if errors.Is(err, ErrTableNotFound) || errors.Is(err, ErrDenied) {
			return nil, f.hear(v, asked, nil, err) != v, err
		}
		return nil, ask.Err() != nil && ctx.Err() == nil, err
	}
	r.from = v
	if redirection(r.answer.Site) == nil {
		r.site.name = cmp.Or(v.label, r.site.name)
	}
	return r, f.hear(v, asked, r.answer, nil) != v, nil
}

// withoutSite returns a route without leaders if some site has the table and none can be used, or an
// error if all have answered that none has it. The caller holds mu.
func (f *follower) withoutSite() (*route, error) {
	if f.chosen != nil || !f.decided {
		return nil, nil
	}
	if slices.ContainsFunc(f.views, func(v *siteView) bool { return v.table != nil }) {
		r := route{leaders: make([]*node, 1), noWriter: f.explain(), denied: f.denial()}
		if old := f.table.router.current.Load(); old != nil {
			r.table = old.table
			r.site = old.site
			r.leaders = make([]*node, old.count())
		}
		return &r, nil
	}
	var errs []error
	for _, v := range f.views {
		if !v.final {
			return nil, nil
		}
		errs = append(errs, fmt.Errorf("site %s: %w", v, v.err))
	}
	return nil, errors.Join(errs...)
}

// denial returns a site's refusal of the credentials, unless another site may be the writer. The caller holds mu.
func (f *follower) denial() (denied *Error) {
	for _, v := range f.views {
		if e, ok := errors.AsType[*Error](v.err); ok && errors.Is(e, ErrDenied) {
			denied = e
		} else if !v.final && (v.err != nil || !v.is(wire.SiteStandby, wire.SiteRedirects)) {
			return nil
		}
	}
	return denied
}

// explain describes every site. The caller holds mu.
func (f *follower) explain() error {
	var parts []string
	for _, v := range f.views {
		switch {
		case v.err != nil:
			parts = append(parts, fmt.Sprintf("site %s: %v", v, v.err))
		case v.table == nil:
			parts = append(parts, fmt.Sprintf("site %s has not answered", v))
		default:
			parts = append(parts, fmt.Sprintf("site %s: %s", v, v.table.State))
		}
	}
	return errors.New("no site is known to accept the table's writes: " + strings.Join(parts, "; "))
}

// String names the site. The caller holds mu.
func (v *siteView) String() string {
	if v.label == "" && v.table != nil {
		return v.table.Cluster
	}
	return cmp.Or(v.label, v.metas.roster.Load().Addrs[0])
}

// switchedOver reports whether one cluster has handed the table over to another, without a failover.
func (f *follower) switchedOver(from, to int32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	find := func(id int32) *siteState {
		for _, v := range f.views {
			if v.table != nil && v.table.ClusterID == id && v.err == nil {
				return &v.siteState
			}
		}
		return new(siteState)
	}
	old, next := find(from), find(to)
	return old.is(wire.SitePaused, wire.SiteRedirects) && next.is(wire.SitePromoted) && next.peer(old).ClusterID != 0 && next.peer(old).Fence == 0
}
