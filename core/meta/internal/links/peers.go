package links

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// While a cluster was unreachable, the other end of a link may have failed over and fenced it off.
// The meta leader therefore polls the remote clusters. After a start of the whole cluster, linked
// tables refuse writes until the reply arrives or startupFenceTimeout passes: an isolated cluster must work.
//
// The answer to a poll is an admin.PeerWord. By link, its GivenUp has the fences against the
// caller, Roles the caller's write leases, Terms the lease length and witness, and Tables the
// link's state.

const (
	PollEvery = time.Second
	// idlePause is the pause while there is no cluster to poll. It is short, so a new leader polls
	// soon.
	idlePause = 100 * time.Millisecond
	// minPause is the pause while a backup folder waits for an answer. It bounds the cost with many nodes and links.
	minPause       = 250 * time.Millisecond
	requestTimeout = 2 * time.Second
	// startupFenceTimeout is how long a newly started cluster waits to learn that it is not fenced off.
	startupFenceTimeout = 10 * time.Second
	// YoungProcess is the age up to which a node's process counts as newly started. An older one
	// shows that the cluster kept serving, and lifts the startup fence.
	YoungProcess = time.Minute
)

// AnswerPoll tells the remote cluster with an id and an identity the state of their common links, which grants
// that cluster its write leases.
func (l *Leader) AnswerPoll(id, identity string) (admin.PeerWord, error) {
	number, err := strconv.ParseUint(id, 10, 8)
	if err != nil {
		return admin.PeerWord{}, invalid("cluster id: %v", err)
	}
	if err := l.AdmitPeer(id, identity); err != nil {
		return admin.PeerWord{}, err
	}
	cluster := uint8(number)
	answer := admin.PeerWord{GivenUp: map[string]admin.GivenUp{}, Roles: map[string]int64{}, Tables: map[string]admin.LinkWord{}, Cluster: l.Identity}
	for _, remote := range l.Remotes {
		if remote.ID == cluster { // even an empty map tells the caller that it is known here
			answer.Terms = map[string]admin.LeaseTerms{}
		}
	}
	for _, name := range sortedKeys(l.Links) {
		if k := l.Links[name]; l.Leases.RemoteID(k.Remote) == cluster {
			l.Monitor.RolesOf(k.TableID).AnswerPeer(name).AddTo(&answer, name)
		}
	}
	l.addRemovedFences(&answer, cluster)
	return answer, nil
}

// StartupFence keeps linked tables read-only after a cluster start, until each remote cluster that
// could have taken them over has answered.
type StartupFence struct {
	rows    *Rows
	Pending map[string]bool // by remote cluster; only shrinks
}

// newStartupFence waits for each cluster that could have taken over a table which this one writes. Without polls, it
// waits for none.
func newStartupFence(st *Rows, pollsPeers bool) *StartupFence {
	f := &StartupFence{rows: st, Pending: map[string]bool{}}
	for _, k := range st.Links {
		if pollsPeers && st.TableLinks(k.TableID).MayBeTakenOver(k) {
			f.Pending[k.Remote] = true
		}
	}
	return f
}

// Lift stops waiting for a cluster, or for all if name is "". It reports whether anything changed.
func (f *StartupFence) Lift(name string) bool {
	before := len(f.Pending)
	maps.DeleteFunc(f.Pending, func(remote string, _ bool) bool { return name == "" || remote == name })
	return len(f.Pending) < before
}

func (f *StartupFence) waitsFor() []string { return sortedKeys(f.Pending) }

// LiftStartupFence lifts the startup fence for a cluster, or for all if name is "".
func (l *Leader) LiftStartupFence(name string) {
	if l.Startup.Lift(name) {
		l.ResendTables()
	}
}

// Apply returns the descriptor to send to nodes: read-only until it is known whether another cluster
// has taken the table over.
func (f *StartupFence) Apply(t *metaapi.Table) metaapi.Table {
	return f.rows.TableLinks(t.ID).WithStartupFence(t, f.Pending)
}

// Peer is a remote cluster to poll.
type Peer struct {
	Name  string
	Metas []string
	Links []string
}

// Peers lists the remote clusters to poll, with their links. It also ends the startup fence once that has timed out.
func (s *Service) Peers() (list []Peer) {
	s.Host.Locked(func(l *Leader) {
		if l == nil {
			return
		}
		if s.Now().Sub(l.Since) > startupFenceTimeout {
			if pending := l.Startup.waitsFor(); len(pending) > 0 {
				s.Log.Warn("accepting writes without knowing whether another cluster has taken tables over; a failback may roll these writes back", "clusters", pending)
			}
			l.LiftStartupFence("")
		}
		for _, name := range sortedKeys(l.Links) {
			k := l.Links[name]
			i := slices.IndexFunc(list, func(p Peer) bool { return p.Name == k.Remote })
			if i < 0 {
				i, list = len(list), append(list, Peer{Name: k.Remote, Metas: l.Remotes[k.Remote].Meta})
			}
			list[i].Links = append(list[i].Links, name)
		}
	})
	return list
}

// PollPeers polls remote clusters for roles, failovers and write leases, until ctx ends. One that is
// silent delays no other.
func (s *Service) PollPeers(ctx context.Context) error {
	var asking sync.Map // by cluster
	var requests sync.WaitGroup
	defer requests.Wait()
	for {
		pause := idlePause
		for _, p := range s.Peers() {
			pause = PollEvery
			if _, busy := asking.LoadOrStore(p.Name, true); !busy {
				requests.Go(func() { s.PollPeer(ctx, p); asking.Delete(p.Name) })
			}
		}
		if wake.PauseBetween(ctx, min(minPause, pause), pause, s.PollWake) != nil {
			return nil
		}
	}
}

// PollOnce polls some clusters at once. It returns a time from just before the requests.
func (s *Service) PollOnce(ctx context.Context, peers []Peer) time.Time {
	began := s.Now()
	var requests sync.WaitGroup
	for _, p := range peers {
		requests.Go(func() { s.PollPeer(ctx, p) })
	}
	requests.Wait()
	return began
}

// PollPeer stores what follows from a remote cluster's answer. Only then does it take the leases in the
// answer, and lift the startup fence.
func (s *Service) PollPeer(ctx context.Context, p Peer) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	asked := s.Now()
	answer, err := s.AskPeer(ctx, p.Metas)
	if err != nil {
		s.Log.Debug("cannot ask a remote cluster whether it has fenced this one off", "cluster", p.Name, "error", err)
		return
	}
	apply := func(t *linkrole.Table, link string) error {
		t.ApplyPeerState(link, linkrole.PeerStateOf(answer, link), asked)
		return nil
	}
	changed := s.recordAnswer(p, p.Links, answer, asked)
	if err := s.storeTransition(ctx, apply, changed); err != nil {
		s.Log.Warn("cannot store what a remote cluster reports; if it has taken tables over, this cluster may still accept their writes",
			"cluster", p.Name, "reason", err)
		return
	}
	if len(changed) > 0 {
		s.recordAnswer(p, changed, answer, asked)
	}
}

// recordAnswer records an answer for some links, with its leases. It returns those links that a transition must change
// first. Once there are none, the cluster's answer has taken effect, which lifts its startup fence.
func (s *Service) recordAnswer(p Peer, links []string, answer *admin.PeerWord, asked time.Time) (changed []string) {
	s.Host.View(func(l *Leader) {
		for _, name := range links {
			k := l.Links[name]
			if k == nil || k.Remote != p.Name {
				continue
			}
			if t, peerState := l.Leases.RolesOf(k.TableID), linkrole.PeerStateOf(answer, name); t.WouldChange(name, peerState, asked) {
				changed = append(changed, name)
			} else {
				t.RecordPeerState(name, peerState, asked)
			}
		}
		if len(changed) == 0 {
			l.LiftStartupFence(p.Name)
		}
	})
	return changed
}

// addRemovedFences tells a cluster of this one's failovers from it, whose links a pair has removed. If that cluster
// returns, it then redirects its clients, also without a strict fence. Only a pair's failover keeps the name of its Link,
// and only PeerCreatedUnix tells the end that was fenced off from a later one of that name.
func (l *Leader) addRemovedFences(answer *admin.PeerWord, cluster uint8) {
	for _, r := range l.RemovedLinks() {
		f := r.Failover
		remote := l.Remotes[r.Remote]
		t := l.Tables[r.TableID]
		if f == nil || f.Link == "" || f.PeerCreatedUnix == 0 || remote == nil || remote.ID != cluster {
			continue
		}
		// A link that was added again reports for itself, and a dropped table has no place for
		// clients.
		if _, linked := answer.Tables[f.Link]; !linked && t != nil && t.Status != metaapi.TableDropped {
			answer.GivenUp[f.Link] = admin.GivenUp{Number: f.Number, Why: f.Why, CreatedUnix: f.PeerCreatedUnix}
		}
	}
}
