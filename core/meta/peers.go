package meta

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// While a cluster was unreachable, the other end of a link may have failed over and fenced it off.
// The meta leader therefore polls the remote clusters. After a start of the whole cluster, linked
// tables refuse writes until the reply arrives or openAnyway passes: an isolated cluster must work.

const (
	askPeersEvery = time.Second
	// lookAgain is the pause while there is no cluster to poll. It is short, so a new leader polls
	// soon.
	lookAgain    = 100 * time.Millisecond
	peerPatience = 2 * time.Second
	// openAnyway is how long a newly started cluster waits to learn that it is not fenced off.
	openAnyway = 10 * time.Second
	// youngProcess is the age up to which a node's process counts as newly started. An older one
	// shows that the cluster kept serving, and lifts the startup fence.
	youngProcess = time.Minute
)

// GivenUp records that another cluster has fenced this one off.
type GivenUp admin.GivenUp

// PeerWord is a cluster's reply to a remote cluster's poll. Replying grants write leases (meta.M9).
// It duplicates admin.PeerWord, because an alias would change the released type.
type PeerWord struct {
	GivenUp map[string]GivenUp `json:"links"`             // links on which the caller is fenced off
	Roles   map[string]int64   `json:"roles,omitempty"`   // lease by link, in milliseconds from the request
	Serving []string           `json:"serving,omitempty"` // links of Roles whose writes the answering cluster accepts
	// Terms has the links with a strict fence. It is absent if the caller is unknown, as after a rebuild.
	Terms map[string]admin.LeaseTerms `json:"terms,omitzero"`
	// Tables has every link with the caller. It is absent in earlier releases.
	Tables map[string]admin.LinkWord `json:"tables,omitempty"`
}

// peerWord answers a remote cluster.
func (l *leading) peerWord(cluster uint8) admin.PeerWord {
	word := admin.PeerWord{GivenUp: map[string]admin.GivenUp{}, Roles: map[string]int64{}, Tables: map[string]admin.LinkWord{}, Cluster: l.identity()}
	for _, remote := range l.state.remotes {
		if remote.ID == cluster {
			word.Terms = map[string]admin.LeaseTerms{}
		}
	}
	for _, name := range sortedKeys(l.state.links) {
		if k := l.state.links[name]; l.leases.RemoteID(k.Remote) == cluster {
			l.rolesOf(k.TableID).AnswerPeer(name).AddTo(&word, name)
		}
	}
	l.addRemovedFences(&word, cluster)
	return word
}

func (w *PeerWord) api() *admin.PeerWord {
	out := &admin.PeerWord{GivenUp: map[string]admin.GivenUp{}, Roles: w.Roles, Serving: w.Serving, Terms: w.Terms, Tables: w.Tables}
	for name, g := range w.GivenUp {
		out.GivenUp[name] = admin.GivenUp(g)
	}
	return out
}

// startupFence keeps linked tables read-only after a cluster start, until each remote cluster that
// could have taken them over has answered.
type startupFence struct {
	state   *state
	unheard map[string]bool // by remote cluster; only shrinks
}

func newStartupFence(st *state, canAsk bool) *startupFence {
	f := &startupFence{state: st, unheard: map[string]bool{}}
	for _, k := range st.links {
		if canAsk && st.tableLinks(k.TableID).MayBeTakenOver(k) {
			f.unheard[k.Remote] = true
		}
	}
	return f
}

// lift stops waiting for a cluster, or for all if name is "". It reports whether anything changed.
func (f *startupFence) lift(name string) bool {
	before := len(f.unheard)
	maps.DeleteFunc(f.unheard, func(remote string, _ bool) bool { return name == "" || remote == name })
	return len(f.unheard) < before
}

func (f *startupFence) waitsFor() []string { return sortedKeys(f.unheard) }

// hear lifts the startup fence for a cluster, or for all if name is "".
func (l *leading) hear(name string) {
	if l.startup.lift(name) {
		l.tables++ // nodes get the table list again
	}
}

// held returns the descriptor to send to nodes: read-only until it is known whether another cluster
// has taken the table over.
func (f *startupFence) held(t *metaapi.Table) metaapi.Table {
	return f.state.tableLinks(t.ID).WithStartupFence(t, f.unheard)
}

// peer is a remote cluster to poll.
type peer struct {
	name  string
	metas []string
	links []string
}

func (s *Service) peers() (list []peer) {
	s.mu.Lock()
	defer s.unlock()
	l := s.lead
	if l == nil {
		return nil
	}
	if s.opts.Now().Sub(l.since) > openAnyway {
		if unheard := l.startup.waitsFor(); len(unheard) > 0 {
			s.log.Warn("accepting writes without knowing whether another cluster has taken tables over; a failback may roll these writes back", "clusters", unheard)
		}
		l.hear("")
	}
	for _, name := range sortedKeys(l.state.links) {
		k := l.state.links[name]
		i := slices.IndexFunc(list, func(p peer) bool { return p.name == k.Remote })
		if i < 0 {
			i, list = len(list), append(list, peer{name: k.Remote, metas: l.state.remotes[k.Remote].Meta})
		}
		list[i].links = append(list[i].links, name)
	}
	return list
}

// watchPeers polls remote clusters for roles, failovers and write leases, until ctx ends. One that is
// silent delays no other.
func (s *Service) watchPeers(ctx context.Context) error {
	var asking sync.Map // by cluster
	var requests sync.WaitGroup
	defer requests.Wait()
	for {
		pause := lookAgain
		for _, p := range s.peers() {
			pause = askPeersEvery
			if _, busy := asking.LoadOrStore(p.name, true); !busy {
				requests.Go(func() { s.askPeer(ctx, p); asking.Delete(p.name) })
			}
		}
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

// askPeer stores what follows from a remote cluster's answer. Only then does it take the leases in the
// answer, and lift the startup fence.
func (s *Service) askPeer(ctx context.Context, p peer) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	asked := s.opts.Now()
	answer, err := s.opts.AskPeer(ctx, p.metas)
	if err != nil {
		s.log.Debug("cannot ask a remote cluster whether it has fenced this one off", "cluster", p.name, "error", err)
		return
	}
	word := answer.api()
	hear := func(t *linkrole.Table, link string) error {
		t.ApplyPeerState(link, linkrole.PeerStateOf(word, link), asked)
		return nil
	}
	news := s.heard(p, p.links, word, asked)
	if err := s.storeTransitions(ctx, hear, news); err != nil {
		s.log.Warn("cannot store what a remote cluster reports; if it has taken tables over, this cluster may still accept their writes",
			"cluster", p.name, "reason", err)
		return
	}
	if len(news) > 0 {
		s.heard(p, news, word, asked)
	}
}

// storeTransitions runs a transition on each link, and waits until the results are durable.
func (s *Service) storeTransitions(ctx context.Context, step transition, links []string) error {
	for some := range slices.Chunk(links, linksPerWrite) {
		ended := make(chan outcome, 1)
		s.decide(func(tx *tx) outcome { return tx.transition(step, some...) }, func(o outcome) { ended <- o })
		if out, err := wait(ctx, ended); err != nil || !out.ok() {
			return cmp.Or(err, errors.New(out.hint))
		}
	}
	return nil
}

// heard records an answer for some links, and returns those that must change first.
func (s *Service) heard(p peer, links []string, word *admin.PeerWord, asked time.Time) (news []string) {
	s.view(func(l *leading) outcome {
		for _, name := range links {
			k := l.state.links[name]
			if k == nil || k.Remote != p.name {
				continue
			}
			if t, w := l.leases.rolesOf(k.TableID), linkrole.PeerStateOf(word, name); t.WouldChange(name, w, asked) {
				news = append(news, name)
			} else {
				t.RecordPeerState(name, w, asked)
			}
		}
		if len(news) == 0 {
			l.hear(p.name)
		}
		return done
	})
	return news
}
