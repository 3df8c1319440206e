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
// release 0.3.0 or earlier, which sends no roles, to find a second writer. A link's PeerResync is a resync that this
// cluster must request there, and its Unresolved a difference that awaits an operator's decision (link resolve).

const (
	readPeersEvery  = 3 * time.Second
	readPeerTimeout = 10 * time.Second
	warnOfPeerEvery = time.Minute
)

// PeerLinks is a remote cluster's newest list of links.
type PeerLinks struct {
	linkverdict.Listed
	Asked    time.Time
	resolved map[string]int64 // by link: the last resync in which all partitions carried out a decision
}

// ofTable returns the part of the list that is about the table of one link.
func (p PeerLinks) ofTable(cluster, link string) linkrole.PeerLinks {
	return linkrole.PeerLinks{Links: p.LinksOfSameTable(cluster, link), Resolved: p.resolved}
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

// linksToRead returns the links with a cluster that need its list. If there are none, it forgets the last list.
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

// listPeer lists a remote cluster's links, with the decisions that the links in own await. It returns as much as it can
// read. An empty list leaves the cluster's roles unknown, as in an outage. Its error matters only if a link waits for the
// list.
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
		for _, peerLink := range list.LinksOfSameTable(p.Name, k.Name) {
			if !k.AwaitsDecision(peerLink) {
				continue
			}
			syncID, err := s.readDecision(ctx, p, control, peerLink)
			failure = cmp.Or(failure, err)
			if err == nil {
				list.resolved[peerLink.Name] = syncID
			}
		}
	}
	return list, failure
}

// readDecision returns the id of the last resync in which the peer's link k has carried out an operator's decision. It also
// adds the decision to k. A secured peer may refuse to show that for its link with a third cluster, which is no error.
func (s *Service) readDecision(ctx context.Context, p Peer, control *admin.HTTP, k *admin.Link) (int64, error) {
	detail, err := control.Link(ctx, k.Name)
	if err != nil && (k.RemoteID == s.ClusterID || !admin.Refused(err, http.StatusForbidden)) {
		return 0, err
	}
	k.DecidedFor = detail.DecidedFor
	return s.PeerResolved(ctx, p.Metas, k)
}

// readPeer lists a remote cluster's links if some link needs that, stores the transitions that follow, and requests the
// resyncs that are due there.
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
	s.Host.View(func(l *Leader) { changed, resyncs = l.recordPeerLinks(p, list) })
	read := func(t *linkrole.Table, link string) error {
		t.ApplyPeerLinks(link, list.ofTable(p.Name, link))
		return nil
	}
	errs := []error{listErr, s.storeTransition(ctx, read, changed)}
	for link, why := range resyncs {
		if err := control.SeedLink(ctx, link, "cluster "+s.ClusterName, why); err != nil {
			return errors.Join(append(errs, err)...)
		}
	}
	return errors.Join(errs...)
}

// recordPeerLinks records a list, and tries its transitions on a copy. It returns the links that they would change, and
// by link why the peer must resync.
func (l *Leader) recordPeerLinks(p Peer, list PeerLinks) (changed []string, resyncs map[string]string) {
	l.PeerLinks[p.Name], resyncs = list, map[string]string{}
	for _, name := range p.Links {
		k := l.Links[name]
		if k == nil || k.Remote != p.Name {
			continue
		}
		t := l.Monitor.RolesOf(k.TableID)
		trial := t.Trial()
		if why := trial.ApplyPeerLinks(name, list.ofTable(p.Name, name)); why != "" {
			resyncs[name] = why
		}
		if !slices.Equal(trial.Links, t.Links) {
			changed = append(changed, name)
		}
	}
	return changed, resyncs
}

// peerIsOlderSecondWriter reports whether the peer of a link runs an older release, and its list shows a second writer. A
// list from before the last change of the table's links, whose time is rounded down to seconds, would show one after
// every switchover.
func (l *Leader) peerIsOlderSecondWriter(k *admin.Link) bool {
	var lastChangeUnix int64
	for _, o := range l.TableLinks(k.TableID) {
		lastChangeUnix = max(lastChangeUnix, o.ChangedUnix, o.TokenChangedUnix)
	}
	list, listed := l.PeerLinks[k.Remote]
	return listed && list.Asked.After(time.Unix(lastChangeUnix+1, 0)) && list.HasOlderSecondWriter(k)
}
