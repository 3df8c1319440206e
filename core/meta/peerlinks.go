package meta

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/linkrole"
	"github.com/pegasuskv/pegasus/internal/linkverdict"
	"github.com/pegasuskv/pegasus/internal/wake"
)

// The leader lists a remote cluster's links while linkrole.R4 requires a resync there. It always lists those of
// release 0.3.0 or earlier, which sends no roles, to find a second writer.

const (
	readPeersEvery  = 3 * time.Second
	readPeerTimeout = 10 * time.Second
)

// peerLinks is a remote cluster's newest list of links.
type peerLinks struct {
	linkverdict.Older
	asked time.Time
}

// readPeers lists the links of the clusters that need it, until ctx ends.
func (s *Service) readPeers(ctx context.Context) error {
	for wake.Pause(ctx, readPeersEvery) == nil {
		var requests sync.WaitGroup
		for _, p := range s.peers() {
			requests.Go(func() {
				if err := s.readPeer(ctx, p); err != nil {
					s.log.Debug("cannot act on the links of a remote cluster", "cluster", p.name, "error", err)
				}
			})
		}
		requests.Wait()
	}
	return nil
}

func (s *Service) readPeer(ctx context.Context, p peer) error {
	if !p.read {
		s.view(func(l *leading) outcome { delete(l.peerLinks, p.name); return done })
		return nil
	}
	control, err := s.opts.PeerControl(p.metas, readPeerTimeout)
	if err != nil {
		return err
	}
	asked := s.opts.Now()
	listed, listErr := control.Links(ctx) // without them its roles are unknown, as in an outage
	for i, k := range listed {
		if slices.Contains(p.detailed, k.Name) {
			if listed[i], err = control.Link(ctx, k.Name); err != nil {
				return err
			}
		}
	}
	far := peerLinks{linkverdict.NewOlder(&linkverdict.Site{Name: p.name, Links: listed}), asked}
	var news []string
	var resyncs map[string]string
	s.view(func(l *leading) outcome { news, resyncs = l.readPeer(p, far); return done })
	read := func(t *linkrole.Table, link string) error { t.ReadPeer(link, far.Beside(p.name, link)); return nil }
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
		if why := trial.ReadPeer(name, far.Beside(p.name, name)); why != "" {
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
		last = max(last, o.ChangedUnix, o.TurnUnix)
	}
	far, listed := l.peerLinks[k.Remote]
	return listed && far.asked.After(time.Unix(last+1, 0)) && far.Rivals(k)
}
