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

// A new cluster may get the name and id of a lost one, which may then return. Each poll therefore
// names the caller's identity, a hash of its UUID. A remote's row stores the current identity
// (Identity.Cluster) and those that it has replaced. Only the current one gets write leases and the
// pair's catalog.
//
// A replaced cluster must learn that it was replaced, so that it gives up its tokens. Its polls
// cannot tell it, because its certificate may no longer be trusted here. But every linked cluster
// also requests the list of this control plane's members, which needs no credentials. That answer
// includes the caller's standing: linked, replaced, or "" for unknown.

// maxCallers bounds sightings.firstPollAt.
const maxCallers = 16

// sightings is what one leader has seen of the clusters with a remote's id.
type sightings struct {
	firstPollAt map[string]time.Time // by identity, of the polls that the guard has admitted
	answeredBy  string               // the identity that has answered the last request for the members, "" = none
	askedAt     time.Time            // when that request was sent
}

// confirmedAt returns when the last request for a remote's members was sent, if the cluster with the stored identity has
// answered it. Otherwise it returns zero.
func (s *sightings) confirmedAt(r *admin.Remote) time.Time {
	if s.answeredBy == "" || s.answeredBy != r.Identity.Cluster {
		return time.Time{}
	}
	return s.askedAt
}

func (l *Leader) sightingsOf(r *admin.Remote) *sightings {
	if l.sightings[r.Name] == nil {
		l.sightings[r.Name] = &sightings{firstPollAt: map[string]time.Time{}}
	}
	return l.sightings[r.Name]
}

// Standing tells a cluster with an id and an identity whether it is the one that this cluster is linked with, or was
// replaced; "" = unknown. A new identity may be the remote's successor, unless the stored one has answered since its
// first poll.
func (l *Leader) Standing(id, identity string) roster.Standing {
	r := l.remoteWithID(id)
	if r == nil || identity == "" {
		return ""
	}
	seen := l.sightingsOf(r)
	switch firstPoll, hasPolled := seen.firstPollAt[identity]; {
	case identity == r.Identity.Cluster:
		return roster.Linked
	case r.Identity.Replaced(identity), hasPolled && seen.confirmedAt(r).After(firstPoll):
		return roster.Replaced
	}
	return ""
}

// AdmitPeer notes a poll, and refuses it if the caller was replaced, or the cluster with the stored identity is another one
// and still answers. A caller that is unknown here, or whose release sends no identity, is admitted.
func (l *Leader) AdmitPeer(id, identity string) error {
	r := l.remoteWithID(id)
	if r == nil || identity == "" {
		return nil
	}
	seen := l.sightingsOf(r)
	if _, hasPolled := seen.firstPollAt[identity]; !hasPolled {
		if len(seen.firstPollAt) >= maxCallers {
			clear(seen.firstPollAt)
		}
		seen.firstPollAt[identity] = l.Now()
	}
	if r.Identity.Replaced(identity) || identity != r.Identity.Cluster && !seen.confirmedAt(r).IsZero() {
		return fmt.Errorf("cluster %s is linked with another cluster named %s", l.ClusterName, r.Name)
	}
	return nil
}

// Identify returns a remote's identity after a request for its members. answeredBy is "" if that has failed. A new identity
// counts only if it has also polled this cluster, unlike a stranger that has inherited an address.
func (l *Leader) Identify(r *admin.Remote, answeredBy string, asked time.Time) admin.RemoteIdentity {
	seen := l.sightingsOf(r)
	seen.answeredBy, seen.askedAt = answeredBy, asked
	if answeredBy == "" {
		return r.Identity
	}
	_, hasPolled := seen.firstPollAt[answeredBy]
	return r.Identity.Answered(answeredBy, hasPolled)
}

// storeStanding stores in the links with a remote cluster whether that cluster is now linked with a
// successor of this one. standing is from its answer, and "" changes nothing.
func (s *Service) storeStanding(ctx context.Context, remote string, standing roster.Standing) {
	replaced, changed := standing == roster.Replaced, []string(nil)
	s.Host.View(func(l *Leader) {
		for name, k := range l.Links {
			// A replaced cluster also gives up a write token that it has got since.
			if k.Remote == remote && standing != "" && (k.Replaced != replaced || replaced && k.IsActiveSource()) {
				changed = append(changed, name)
			}
		}
	})
	slices.Sort(changed)
	err := s.storeTransition(ctx, func(t *linkrole.Table, link string) error {
		t.SetReplaced(link, replaced)
		return nil
	}, changed)
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot store whether a remote cluster has replaced this one, and will try again", "cluster", remote, "error", err)
	}
}
