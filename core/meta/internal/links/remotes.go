package links

import (
	"context"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// A remote cluster's Meta has the addresses in use, which follow its members, and so has its Roster. Applied
// returns the addresses that an operator has given. Its Identity tells it from another cluster with the same name and id.

// FollowRemotes keeps the addresses of linked clusters current, until ctx ends. One that is silent delays no other.
func (s *Service) FollowRemotes(ctx context.Context) error {
	var asking sync.Map // by cluster
	var requests sync.WaitGroup
	defer requests.Wait()
	for wake.Pause(ctx, roster.Interval) == nil {
		var linked map[string]*admin.Remote
		var self roster.Membership
		s.Host.View(func(l *Leader) { linked, self = l.LinkedRemotes(), l.Membership() })
		for name, r := range linked {
			if _, busy := asking.LoadOrStore(name, true); !busy {
				requests.Go(func() { s.followRemote(ctx, r, self); asking.Delete(name) })
			}
		}
	}
	return nil
}

// followRemote requests the members of a remote cluster, and stores its identity and addresses if they have changed.
func (s *Service) followRemote(ctx context.Context, r *admin.Remote, self roster.Membership) {
	control, err := s.PeerControl(r.Meta, roster.Timeout)
	if err != nil {
		return // the polls of its links report that
	}
	asked := s.Now()
	members, err := control.MembersFor(ctx, r.Meta, self)
	if err != nil || members.ID != r.ID {
		members.Cluster = "" // Cluster is the identity that has answered, and "" stands for no answer
	}
	followed := *r
	s.Host.View(func(l *Leader) {
		if l.Remotes[r.Name] == r {
			followed.Identity = l.Identify(r, members.Cluster, asked)
		}
	})
	next, answered := r.Roster(), false
	if members.Cluster != "" && followed.CheckAnswer(members.Cluster) == nil { // the answer is not that of a replaced cluster
		// Caller says whether the remote cluster has replaced this one, which would stop the writes
		// here. An unknown cluster that has inherited the address must not be able to do that.
		if known := followed.Identity.Cluster; known == "" || known == members.Cluster {
			s.storeStanding(ctx, r.Name, members.Caller)
		}
		next, answered = control.FollowAnswer(ctx, r.Roster(), members)
	}
	s.LostRemotes.Store(r.Name, !answered)
	if !next.Equal(r.Roster()) {
		followed.Meta, followed.Followed = next.Addrs, &admin.Followed{Applied: r.Applied(), Members: next.Members, Cluster: next.Cluster}
	}
	if sameJSON(&followed, r) {
		return
	}
	err = s.Host.Commit(ctx, "follow the members of cluster "+r.Name, func(tx *Tx) {
		if tx.Remotes[r.Name] == r { // otherwise an operator has changed the row meanwhile
			tx.write.PutRemote(&followed)
		}
	})
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot store the addresses of a remote cluster, and will try again", "cluster", r.Name, "error", err)
	}
}

// keepFollowed gives an entry that an operator applies again the identity and addresses that were learned since. If the
// cluster does not answer at those, it may have been rebuilt at the applied ones. old may be nil.
func (s *Service) keepFollowed(r, old *admin.Remote) {
	r.Followed, r.Identity = nil, (admin.RemoteIdentity{})
	if old != nil {
		r.Identity = old.Identity
	}
	if old == nil || old.Followed == nil || !slices.Equal(r.Meta, old.Applied()) {
		return // no addresses were learned, or the operator has given new ones
	}
	applied := r.Meta
	r.Meta, r.Followed = old.Meta, old.Followed
	unused := slices.DeleteFunc(slices.Clone(applied), func(addr string) bool { return slices.Contains(old.Meta, addr) })
	if lost, _ := s.LostRemotes.Load(r.Name); lost == true && len(unused) > 0 {
		r.Meta, r.Followed = slices.Concat(old.Meta, unused), &admin.Followed{Applied: applied, Members: slices.Concat(old.Followed.Members, unused)}
	}
}

// RemoteAt returns the remote cluster whose control plane has these addresses. Only the leader knows.
func (s *Service) RemoteAt(metas []string) (found admin.Remote, ok bool) {
	s.Host.View(func(l *Leader) {
		for _, r := range l.Remotes {
			if slices.Equal(r.Meta, metas) {
				found, ok = *r, true
			}
		}
	})
	return found, ok
}

// LinkPerRemote returns each remote cluster under the name of one of its links. The server tests this cluster's credentials
// by requesting that link there. So it skips links whose peer is lost, and those that a pair is adding or dropping, which
// the remote cluster may lack. Only the leader knows any.
func (s *Service) LinkPerRemote() map[string]admin.Remote {
	found, seen := map[string]admin.Remote{}, map[string]bool{}
	s.Host.View(func(l *Leader) {
		for _, name := range sortedKeys(l.Links) {
			if k := l.Links[name]; !seen[k.Remote] && !k.PeerIsLost() && !l.LeftOutByPair(k) {
				found[name], seen[k.Remote] = *l.Remotes[k.Remote], true
			}
		}
	})
	return found
}
