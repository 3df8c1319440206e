package meta

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// The leader lists a remote cluster's links while linkrole.R4 requires a resync there. It always lists those of
// release 0.3.0 or earlier, which sends no roles, to find a second writer.

const (
	readPeersEvery  = 3 * time.Second
	readPeerTimeout = 10 * time.Second
	warnOfPeerEvery = time.Minute
)

// peerLinks is a remote cluster's newest list of links.
type peerLinks struct {
	linkverdict.Listed
	asked    time.Time
	resolved map[string]int64
}

func (p peerLinks) listing(cluster, link string) linkrole.PeerLinks {
	return linkrole.PeerLinks{Links: p.Beside(cluster, link), Resolved: p.resolved}
}

// readPeers lists the links of the clusters that need it, until ctx ends.
func (s *Service) readPeers(ctx context.Context) error {
	var warned sync.Map // when, by cluster
	for wake.Pause(ctx, readPeersEvery) == nil {
		var requests sync.WaitGroup
		for _, p := range s.peers() {
			requests.Go(func() {
				err := s.readPeer(ctx, p)
				if last, _ := warned.LoadOrStore(p.name, time.Time{}); err != nil && s.opts.Now().Sub(last.(time.Time)) > warnOfPeerEvery {
					warned.Store(p.name, s.opts.Now())
					s.log.Warn("cannot request or confirm a resync at a remote cluster", "cluster", p.name, "error", err)
				}
			})
		}
		requests.Wait()
	}
	return nil
}

// linksToRead returns the links with a cluster that need its list.
func (l *leading) linksToRead(p peer) (list []*link) {
	for _, name := range p.links {
		if k := l.state.links[name]; k != nil && k.Remote == p.name && l.leases.rolesOf(k.TableID).NeedsPeerLinks(k) {
			list = append(list, k)
		}
	}
	if len(list) == 0 {
		delete(l.peerLinks, p.name)
	}
	return list
}

// listPeer returns as much as it can read. Without the links, the cluster's roles are unknown, as in an outage.
func (s *Service) listPeer(ctx context.Context, p peer, control *admin.HTTP, near []*link) (peerLinks, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*readPeerTimeout)
	defer cancel()
	far := peerLinks{asked: s.opts.Now(), resolved: map[string]int64{}}
	listed, failure := control.Links(ctx)
	far.Listed = linkverdict.NewListed(&linkverdict.Site{Name: p.name, Links: listed})
	near = slices.DeleteFunc(near, func(k *link) bool { return k.PeerResync == nil && k.Unresolved == nil })
	if len(near) == 0 { // nothing waits for the list
		return far, nil
	}
	for _, k := range near {
		for _, there := range far.Beside(p.name, k.Name) {
			if !k.AwaitsDecision(there) {
				continue
			}
			number, err := s.readDecision(ctx, p, control, there)
			if failure = cmp.Or(failure, err); err == nil {
				far.resolved[there.Name] = number
			}
		}
	}
	return far, failure
}

// readDecision also adds the decision to the link, unless that is a third cluster's and may not be read.
func (s *Service) readDecision(ctx context.Context, p peer, control *admin.HTTP, k *admin.Link) (int64, error) {
	detail, err := control.Link(ctx, k.Name)
	if err != nil && (k.RemoteID == s.opts.ClusterID || !admin.Refused(err, http.StatusForbidden)) {
		return 0, err
	}
	k.DecidedFor = detail.DecidedFor
	return s.opts.PeerResolved(ctx, p.metas, k)
}

func (s *Service) readPeer(ctx context.Context, p peer) error {
	var near []*link
	if s.view(func(l *leading) outcome { near = l.linksToRead(p); return done }); len(near) == 0 {
		return nil
	}
	control, err := s.opts.PeerControl(p.metas, readPeerTimeout)
	if err != nil {
		return err
	}
	far, listErr := s.listPeer(ctx, p, control, near)
	var news []string
	var resyncs map[string]string
	s.view(func(l *leading) outcome { news, resyncs = l.readPeer(p, far); return done })
	read := func(t *linkrole.Table, link string) error {
		t.ApplyPeerLinks(link, far.listing(p.name, link))
		return nil
	}
	errs := []error{listErr, s.storeTransitions(ctx, read, news)}
	for link, why := range resyncs {
		if err := control.SeedLink(ctx, link, "cluster "+s.opts.ClusterName, why); err != nil {
			return errors.Join(append(errs, err)...)
		}
	}
	return errors.Join(errs...)
}

// readPeer records a list. It returns the links that must change, and why others must be resynced there.
func (l *leading) readPeer(p peer, far peerLinks) (news []string, resyncs map[string]string) {
	l.peerLinks[p.name], resyncs = far, map[string]string{}
	for _, name := range p.links {
		k := l.state.links[name]
		if k == nil || k.Remote != p.name {
			continue
		}
		t := l.rolesOf(k.TableID)
		trial := t.Trial()
		if why := trial.ApplyPeerLinks(name, far.listing(p.name, name)); why != "" {
			resyncs[name] = why
		}
		if !slices.Equal(trial.Links, t.Links) {
			news = append(news, name)
		}
	}
	return news, resyncs
}

// rivals reports whether the older cluster of a link was found to be a second writer. A list from before the
// last change of the table's links would show one after every switchover.
func (l *leading) rivals(k *admin.Link) bool {
	var last int64
	for _, o := range l.state.tableLinks(k.TableID) {
		last = max(last, o.ChangedUnix, o.TokenChangedUnix)
	}
	far, listed := l.peerLinks[k.Remote]
	return listed && far.asked.After(time.Unix(last+1, 0)) && far.Rivals(k)
}
