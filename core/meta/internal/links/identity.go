package links

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A new cluster may get the name and id of a lost one, which may then return. Polls therefore name the identity of
// their cluster, and only the remote's current one gets leases and the catalog. The others learn why with the
// members, which need no credentials: their certificates may no longer count here.

// maxCallers bounds sightings.called.
const maxCallers = 16

// sightings is what one leader has seen of the clusters with a remote's id.
type sightings struct {
	called   map[string]time.Time // the first poll of each that the guard has admitted
	answered string               // the cluster that has answered the last request for the members, "" = none
	asked    time.Time            // when that request was sent
}

// confirmed returns when the cluster in a remote's stored identity was last asked and has answered, or zero.
func (s *sightings) confirmed(r *admin.Remote) time.Time {
	if s.answered == "" || s.answered != r.Identity.Cluster {
		return time.Time{}
	}
	return s.asked
}

func (l *Leader) sightingsOf(r *admin.Remote) *sightings {
	if l.sightings[r.Name] == nil {
		l.sightings[r.Name] = &sightings{called: map[string]time.Time{}}
	}
	return l.sightings[r.Name]
}

// Standing says what a cluster is to this one. One that was never seen may be the remote's successor, unless the
// current one has answered since its first poll.
func (l *Leader) Standing(id, cluster string) roster.Standing {
	r := l.remoteWithID(id)
	if r == nil || cluster == "" {
		return ""
	}
	seen := l.sightingsOf(r)
	switch first, called := seen.called[cluster]; {
	case cluster == r.Identity.Cluster:
		return roster.Linked
	case r.Identity.Replaced(cluster), called && seen.confirmed(r).After(first):
		return roster.Replaced
	}
	return ""
}

// AdmitPeer notes a poll, and refuses it if the caller is not the cluster that this one is linked with.
func (l *Leader) AdmitPeer(id, cluster string) error {
	r := l.remoteWithID(id)
	if r == nil || cluster == "" {
		return nil
	}
	seen := l.sightingsOf(r)
	if _, called := seen.called[cluster]; !called {
		if len(seen.called) >= maxCallers {
			clear(seen.called)
		}
		seen.called[cluster] = l.Now()
	}
	if r.Identity.Replaced(cluster) || cluster != r.Identity.Cluster && !seen.confirmed(r).IsZero() {
		return fmt.Errorf("cluster %s is linked with another cluster named %s", l.ClusterName, r.Name)
	}
	return nil
}

// Identify returns a remote's identity after a request for its members. answered is "" if that has failed.
func (l *Leader) Identify(r *admin.Remote, answered string, asked time.Time) admin.RemoteIdentity {
	seen := l.sightingsOf(r)
	seen.answered, seen.asked = answered, asked
	if answered == "" {
		return r.Identity
	}
	_, called := seen.called[answered]
	return r.Identity.Answered(answered, called)
}

// storeStanding stores in the links with a remote cluster whether that one has replaced this one.
func (s *Service) storeStanding(ctx context.Context, remote string, standing roster.Standing) {
	replaced, changed := standing == roster.Replaced, []string(nil)
	s.Host.View(func(l *Leader) {
		for name, k := range l.Links {
			if k.Remote == remote && standing != "" && (k.Replaced != replaced || replaced && k.IsActiveSource()) {
				changed = append(changed, name)
			}
		}
	})
	slices.Sort(changed)
	err := s.store(ctx, func(t *linkrole.Table, link string) error {
		t.SetReplaced(link, replaced)
		return nil
	}, changed)
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot store whether a remote cluster has replaced this one, and will try again", "cluster", remote, "error", err)
	}
}
