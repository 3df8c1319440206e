package links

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

// PeerLinks is a remote cluster's newest list of links.
type PeerLinks struct {
	linkverdict.Listed
	Asked    time.Time
	resolved map[string]int64
}

func (p PeerLinks) listing(cluster, link string) linkrole.PeerLinks {
	return linkrole.PeerLinks{Links: p.Beside(cluster, link), Resolved: p.resolved}
}

// ListPeerLinks lists the links of the clusters that need it, until ctx ends.
func (s *Service) ListPeerLinks(ctx context.Context) error {
	var warned sync.Map // when, by cluster
	for wake.Pause(ctx, readPeersEvery) == nil {
		var requests sync.WaitGroup
		for _, p := range s.Peers() {
			requests.Go(func() {
				err := s.readPeer(ctx, p)
				if last, _ := warned.LoadOrStore(p.Name, time.Time{}); err != nil && s.Now().Sub(last.(time.Time)) > warnOfPeerEvery {
					warned.Store(p.Name, s.Now())
					s.Log.Warn("cannot request or confirm a resync at a remote cluster", "cluster", p.Name, "error", err)
				}
			})
		}
		requests.Wait()
	}
	return nil
}

// linksToRead returns the links with a cluster that need its list.
func (l *Leader) linksToRead(p Peer) (list []*Link) {
	for _, name := range p.Links {
		if k := l.Links[name]; k != nil && k.Remote == p.Name && l.Leases.RolesOf(k.TableID).NeedsPeerLinks(k) {
			list = append(list, k)
		}
	}
	if len(list) == 0 {
		delete(l.PeerLinks, p.Name)
	}
	return list
}

// listPeer returns as much as it can read. Without the links, the cluster's roles are unknown, as in an outage.
func (s *Service) listPeer(ctx context.Context, p Peer, control *admin.HTTP, own []*Link) (PeerLinks, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*readPeerTimeout)
	defer cancel()
	list := PeerLinks{Asked: s.Now(), resolved: map[string]int64{}}
	listed, failure := control.Links(ctx)
	list.Listed = linkverdict.NewListed(&linkverdict.Site{Name: p.Name, Links: listed})
	own = slices.DeleteFunc(own, func(k *Link) bool { return k.PeerResync == nil && k.Unresolved == nil })
	if len(own) == 0 { // nothing waits for the list
		return list, nil
	}
	for _, k := range own {
		for _, there := range list.Beside(p.Name, k.Name) {
			if !k.AwaitsDecision(there) {
				continue
			}
			number, err := s.readDecision(ctx, p, control, there)
			failure = cmp.Or(failure, err)
			if err == nil {
				list.resolved[there.Name] = number
			}
		}
	}
	return list, failure
}

// readDecision also adds the decision to the link, unless that is a third cluster's and may not be read.
func (s *Service) readDecision(ctx context.Context, p Peer, control *admin.HTTP, k *admin.Link) (int64, error) {
	detail, err := control.Link(ctx, k.Name)
	if err != nil && (k.RemoteID == s.ClusterID || !admin.Refused(err, http.StatusForbidden)) {
		return 0, err
	}
	k.DecidedFor = detail.DecidedFor
	return s.PeerResolved(ctx, p.Metas, k)
}

func (s *Service) readPeer(ctx context.Context, p Peer) error {
	var own []*Link
	s.Host.View(func(l *Leader) { own = l.linksToRead(p) })
	if len(own) == 0 {
		return nil
	}
	control, err := s.PeerControl(p.Metas, readPeerTimeout)
	if err != nil {
		return err
	}
	list, listErr := s.listPeer(ctx, p, control, own)
	var changed []string
	var resyncs map[string]string
	s.Host.View(func(l *Leader) { changed, resyncs = l.readPeer(p, list) })
	read := func(t *linkrole.Table, link string) error {
		t.ApplyPeerLinks(link, list.listing(p.Name, link))
		return nil
	}
	errs := []error{listErr, s.store(ctx, read, changed)}
	for link, why := range resyncs {
		if err := control.SeedLink(ctx, link, "cluster "+s.ClusterName, why); err != nil {
			return errors.Join(append(errs, err)...)
		}
	}
	return errors.Join(errs...)
}

// readPeer records a list. It returns the links that must change, and why others must be resynced there.
func (l *Leader) readPeer(p Peer, list PeerLinks) (changed []string, resyncs map[string]string) {
	l.PeerLinks[p.Name], resyncs = list, map[string]string{}
	for _, name := range p.Links {
		k := l.Links[name]
		if k == nil || k.Remote != p.Name {
			continue
		}
		t := l.Monitor.RolesOf(k.TableID)
		trial := t.Trial()
		if why := trial.ApplyPeerLinks(name, list.listing(p.Name, name)); why != "" {
			resyncs[name] = why
		}
		if !slices.Equal(trial.Links, t.Links) {
			changed = append(changed, name)
		}
	}
	return changed, resyncs
}

// rivals reports whether the older cluster of a link was found to be a second writer. A list from before the
// last change of the table's links would show one after every switchover.
func (l *Leader) rivals(k *admin.Link) bool {
	var last int64
	for _, o := range l.TableLinks(k.TableID) {
		last = max(last, o.ChangedUnix, o.TokenChangedUnix)
	}
	list, listed := l.PeerLinks[k.Remote]
	return listed && list.Asked.After(time.Unix(last+1, 0)) && list.Rivals(k)
}
