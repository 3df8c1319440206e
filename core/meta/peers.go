package meta

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/wake"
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
}

// peerWord answers a remote cluster.
func (l *leading) peerWord(cluster uint8) PeerWord {
	word := PeerWord{GivenUp: l.state.givenUp(cluster), Roles: l.leases.grantRoles(cluster)}
	word.Serving = slices.DeleteFunc(sortedKeys(word.Roles), func(name string) bool { return !l.state.links[name].serving() })
	word.Terms = l.state.leaseTerms(cluster)
	return word
}

// givenUp returns the links on which this cluster has fenced off another.
func (s *state) givenUp(cluster uint8) map[string]GivenUp {
	out := map[string]GivenUp{}
	for name, k := range s.links {
		if k.GivenUp != "" && s.remotes[k.Remote].ID == cluster {
			out[name] = GivenUp{Number: k.GivenUps, Why: k.GivenUp}
		}
	}
	return out
}

// serving reports whether the link publishes and allows writes here, so that the other cluster
// could fail over.
func (k *link) serving() bool {
	return k.Stream != nil && (k.Turn == metaapi.TurnServing || k.Turn == "" && k.ReadOnly == "")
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
		if canAsk && k.serving() {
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
	for _, name := range f.state.linksOf(t.ID) {
		if k := f.state.links[name]; k.serving() && f.unheard[k.Remote] {
			c := *t
			c.Inbound = slices.Clone(t.Inbound)
			for i := range c.Inbound { // incoming rows would mix with those that a failback must roll back
				c.Inbound[i].Paused = cmp.Or(c.Inbound[i].Paused, "this cluster has just started")
			}
			c.Turn, c.ReadOnly = metaapi.TurnLeaving, "this cluster has just started and is asking cluster "+k.Remote+" whether it has taken the table over"
			return c
		}
	}
	return *t
}

// peer is a remote cluster to poll.
type peer struct {
	name  string
	metas []string
	links []string // links on which it may have fenced this cluster off
	roles []string // links that need a write lease from it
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
		if !k.serving() && !k.Turn.Leaves() && !k.asksForRole() && k.Witness == nil {
			continue
		}
		i := slices.IndexFunc(list, func(p peer) bool { return p.name == k.Remote })
		if i < 0 {
			i, list = len(list), append(list, peer{name: k.Remote, metas: l.state.remotes[k.Remote].Meta})
		}
		if k.serving() || k.Turn.Leaves() {
			list[i].links = append(list[i].links, name)
		}
		if k.asksForRole() {
			list[i].roles = append(list[i].roles, name)
		}
	}
	return list
}

// watchPeers polls remote clusters for failovers and write leases, until ctx ends.
func (s *Service) watchPeers(ctx context.Context) error {
	for {
		g, ask := errgroup.WithContext(ctx)
		pause := lookAgain
		for _, p := range s.peers() {
			pause = askPeersEvery
			g.Go(func() error { s.askPeer(ask, p); return nil })
		}
		_ = g.Wait() // the goroutines return no errors
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

func (s *Service) askPeer(ctx context.Context, p peer) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	asked := s.opts.Now()
	word, err := s.opts.AskPeer(ctx, p.metas)
	if err != nil {
		s.log.Debug("cannot ask a remote cluster whether it has fenced this one off", "cluster", p.name, "error", err)
		return
	}
	var givingWay errgroup.Group
	for _, name := range p.links {
		if g, is := word.GivenUp[name]; is {
			givingWay.Go(func() error { return s.giveWay(ctx, name, p.name, g) })
		}
	}
	if givingWay.Wait() != nil { // the startup fence stays
		return
	}
	s.notePeerTerms(p.name, word.Terms)
	s.mu.Lock()
	defer s.unlock()
	if s.lead != nil {
		s.lead.leases.holdRoles(p.roles, asked, word)
		s.lead.hear(p.name)
	}
}

// Bounds of link.Reverted and link.Repeats. Disks that name an older failover fence a cluster off again.
const maxReverted, maxRepeats = 64, 16

// prepend returns a new list of at most limit numbers.
func prepend(first int64, rest []int64, limit int) []int64 {
	return append([]int64{first}, rest[:min(len(rest), limit-1)]...)
}

// reverted is Reverted, or the one failover that an earlier release has remembered.
func (k *link) reverted() []int64 {
	if len(k.Reverted) == 0 && k.Yield != 0 {
		return []int64{k.Yield}
	}
	return k.Reverted
}

// failedBack reports whether a failback has reverted a failover. A cluster that still reports that
// failover was rolled back to older disks, and must not get the clients again.
func (k *link) failedBack(number int64) bool { return slices.Contains(k.reverted(), number) }

// nextFailover numbers a failover above all that this cluster knows of. The clock orders only
// failovers that two clusters made without knowing of each other's.
func (k *link) nextFailover(now time.Time) int64 {
	return max(k.GivenUps+1, k.Owed+1, k.Yield+1, now.Unix())
}

// overrules reports whether this cluster's own failover wins over the remote cluster's.
func (s *state) overrules(k *link, number int64) bool {
	return k.GivenUp != "" && admin.Overrules(k.GivenUps, s.cluster.ID, number, s.remotes[k.Remote].ID)
}

// giveWay redirects a table's clients to the cluster that has failed over, and waits until that is
// durable. It does not roll back any rows; see yieldTo.
func (s *Service) giveWay(ctx context.Context, link, cluster string, g GivenUp) error {
	ended := make(chan outcome, 1)
	var ignored bool
	caller{Service: s, link: link}.decide(func(tx *tx) outcome {
		k := tx.state().links[link]
		if ignored = k == nil || k.failedBack(g.Number) || tx.state().overrules(k, g.Number); ignored {
			return done
		}
		why := "it took over while this cluster was unreachable (" + g.Why + ")"
		if k.GivenUp != "" {
			why += ", and overruled this cluster's own failover"
		}
		return tx.turnLink(link, &admin.TurnQuery{
			Turn: metaapi.TurnGone, If: metaapi.AnyTurn, Owed: max(g.Number, k.Yield+1), By: "cluster " + cluster, Why: why,
		})
	}, func(o outcome) { ended <- o })
	select {
	case o := <-ended:
		if ignored {
			return nil
		}
		if !o.ok() {
			s.log.Warn("another cluster has taken a table over, and this cluster could not stop accepting its writes yet", "link", link, "reason", o.hint)
			return errors.New(o.hint)
		}
		s.log.Warn("another cluster took a table over while this one was unreachable: run pegasus link failback, which rolls back writes that were not replicated", "link", link, "cluster", cluster)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
