package meta

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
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

func (l *leading) identity() string { return admin.IdentityOf(l.state.cluster.UUID) }

func (l *leading) sightingsOf(r *admin.Remote) *sightings {
	if l.sightings[r.Name] == nil {
		l.sightings[r.Name] = &sightings{called: map[string]time.Time{}}
	}
	return l.sightings[r.Name]
}

// remoteWithID returns the remote cluster that a request names, or nil.
func (s *state) remoteWithID(id string) *admin.Remote {
	number, _ := strconv.ParseUint(id, 10, 8) // no cluster has id 0
	for _, r := range s.remotes {
		if uint64(r.ID) == number {
			return r
		}
	}
	return nil
}

// standing says what a cluster is to this one. One that was never seen may be the remote's successor, unless the
// current one has answered since its first poll.
func (l *leading) standing(id, cluster string) roster.Standing {
	r := l.state.remoteWithID(id)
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

// admitPeer notes a poll, and refuses it if the caller is not the cluster that this one is linked with.
func (l *leading) admitPeer(id, cluster string) outcome {
	r := l.state.remoteWithID(id)
	if r == nil || cluster == "" {
		return done
	}
	seen := l.sightingsOf(r)
	if _, called := seen.called[cluster]; !called {
		if len(seen.called) >= maxCallers {
			clear(seen.called)
		}
		seen.called[cluster] = l.opts.Now()
	}
	if r.Identity.Replaced(cluster) || cluster != r.Identity.Cluster && !seen.confirmed(r).IsZero() {
		return failed(wire.ErrInvalidState, "cluster %s is linked with another cluster named %s", l.state.cluster.Name, r.Name)
	}
	return done
}

// identify returns a remote's identity after a request for its members. answered is "" if that has failed.
func (l *leading) identify(r *admin.Remote, answered string, asked time.Time) admin.RemoteIdentity {
	seen := l.sightingsOf(r)
	if seen.answered, seen.asked = answered, asked; answered == "" {
		return r.Identity
	}
	_, called := seen.called[answered]
	return r.Identity.Answered(answered, called)
}

// openIdentities lets the remotes that have no link yet be any cluster again.
func (e *linkEdit) openIdentities() {
	st := e.tx.state()
	linked := st.linkedRemotes()
	for name, r := range e.remotes {
		if linked[name] != nil {
			continue
		}
		delete(e.tx.l.sightings, name)
		if len(r.Identity.Former) > 0 && !r.Identity.Open {
			opened := *r
			opened.Identity.Open = true
			e.remotes[name] = &opened
		}
	}
}

// hearStanding stores in the links with a remote cluster whether that one has replaced this one.
func (s *Service) hearStanding(ctx context.Context, remote string, standing roster.Standing) {
	replaced, news := standing == roster.Replaced, []string(nil)
	s.view(func(l *leading) outcome {
		for name, k := range l.state.links {
			if k.Remote == remote && standing != "" && (k.Replaced != replaced || replaced && k.IsActiveSource()) {
				news = append(news, name)
			}
		}
		return done
	})
	slices.Sort(news)
	err := s.storeTransitions(ctx, func(t *linkrole.Table, link string) error {
		t.SetReplaced(link, replaced)
		return nil
	}, news)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("cannot store whether a remote cluster has replaced this one, and will try again", "cluster", remote, "error", err)
	}
}
