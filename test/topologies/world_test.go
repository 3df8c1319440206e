package topologies

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

const (
	lease = 10 * time.Second // the default fence_timeout
	// tick is the time between two rounds of requests. An answer describes the present for that long.
	tick = 4 * time.Second
	// witnessID stands for the witness among the ids of clusters.
	witnessID = 0
)

// cut says which parties one cluster cannot exchange messages with. All others reach each other.
type cut struct {
	at   uint8
	from uint8 // a bit for each id
}

func isolated(id uint8) cut { return cut{id, 0xf &^ (1 << id)} }

func (c cut) connects(a, b uint8) bool {
	return !(a == c.at && c.from&(1<<b) != 0 || b == c.at && c.from&(1<<a) != 0)
}

func (c cut) String() (text string) {
	for id, name := range []string{"the witness", "1", "2", "3"} {
		if c.from&(1<<id) != 0 {
			text += fmt.Sprintf(", %d cut off from %s", c.at, name)
		}
	}
	return text
}

// world is one state.
type world struct {
	file    topology
	shared  bool // file.activeActive
	now     time.Time
	planes  []*linkplane.Plane  // by id - 1
	witness *writelease.Arbiter // nil if the file has none
	// nodesEnd is the end of the lease that a cluster's nodes were given. It outlives a leader.
	nodesEnd [4]time.Time
	lost     uint8 // a cluster that is gone for good
	// unfenced has a bit for each pair of clusters, by the sum of their ids, that has failed over without a
	// strict fence. edited is set once a link was removed or applied, and applied only for the latter.
	unfenced        uint8
	edited, applied bool
	job             *command // interrupted

	parent *world
	step   fmt.Stringer // that led here
	err    error        // of the checker "writers"
}

func newWorld(file topology) *world {
	w := &world{file: file, shared: file.activeActive(), now: time.Unix(1e9, 0)}
	for id := range file.clusters() {
		w.planes = append(w.planes, linkplane.New(id+1, w.clock))
	}
	for _, p := range w.planes {
		w.err = errors.Join(w.err, p.Edit(linkrole.Edit{}, nil, file.at(p.ID)...))
	}
	if slices.ContainsFunc(file, func(e entry) bool { return e.fence == witnessed }) {
		w.startWitness()
	}
	w.pass(cut{}, 3*lease)
	return w
}

func (w *world) startWitness() {
	w.witness, _ = writelease.NewArbiter(&writelease.Ledger{ID: "w"}, func(*writelease.Ledger) error { return nil }, w.now)
}

func (w *world) clock() time.Time { return w.now }

func (w *world) plane(id uint8) *linkplane.Plane { return w.planes[id-1] }

// next returns a copy, for a step.
func (w *world) next(step fmt.Stringer) *world {
	c := *w
	c.parent, c.step, c.planes, c.now = w, step, nil, w.now.Add(time.Millisecond)
	for _, p := range w.planes {
		c.planes = append(c.planes, p.Clone(c.clock))
	}
	if w.witness != nil {
		c.witness = w.witness.Clone()
	}
	return &c
}

func (w *world) history() string {
	if w.parent == nil {
		return fmt.Sprint(w.file)
	}
	var roles []string
	for _, p := range w.planes {
		roles = append(roles, string(p.Role()))
	}
	return fmt.Sprintf("%s\n  %s => %s", w.parent.history(), w.step, strings.Join(roles, " "))
}

func (w *world) connects(c cut, a, b uint8) bool {
	return c.connects(a, b) && (w.lost == 0 || a != w.lost && b != w.lost)
}

// pass lets time pass, in which every cluster asks the parties that it reaches.
func (w *world) pass(c cut, d time.Duration) {
	for ; d > 0; d -= tick {
		w.now = w.now.Add(tick)
		for _, p := range w.planes {
			for _, peer := range w.planes {
				if p != peer && w.connects(c, p.ID, peer.ID) {
					p.Ask(peer)
				}
			}
			if w.connects(c, p.ID, witnessID) {
				w.report(p)
			}
			w.checkWriters()
		}
	}
}

func (w *world) report(p *linkplane.Plane) {
	for _, k := range p.Links {
		if k.Witness == nil {
			continue
		}
		site, from := &p.Session(k.Name).Leases, admin.WitnessCluster{Name: linkplane.Name(p.ID), ID: p.ID}
		r := site.Report(p.Terms(k), "", w.now)
		answer, err := w.witness.Answer(&admin.WitnessQuery{Witness: "w", From: from, Links: []admin.WitnessReport{r}}, w.now)
		if err != nil {
			panic(err)
		}
		site.FromWitness(p.Terms(k), &r, w.now, w.now, answer.Links[0])
	}
}

// edit removes and applies links at one cluster as its control plane does: it asks the peers if it must.
func (w *world) edit(c cut, override bool, remove []string, apply ...entry) error {
	p := w.plane(c.at)
	w.now = w.now.Add(time.Millisecond)
	parts := topology(apply).at(p.ID)
	e := linkrole.Edit{Since: w.now, Resume: map[string]bool{}}
	for _, part := range parts {
		far := w.plane(p.RemoteID(part.Remote))
		if f := p.Removed[far.ID]; f != nil && w.connects(c, p.ID, far.ID) { // as the planner does
			r := linkrole.Relink{Part: &part, PeerAnswered: true}
			if far.Named(part.Name) != nil {
				r.PeerLink = new(far.Describe(part.Name))
			}
			e.Resume[part.Name] = r.Resumes(f)
		}
	}
	try := func() error { return p.Edit(e, remove, parts...) }
	err := try()
	for range p.Links {
		risk, is := errors.AsType[*linkrole.RiskError](err)
		if !is || !risk.AwaitsPeer {
			break
		}
		peer, session := w.plane(p.RemoteID(p.Named(risk.Link).Remote)), p.Session(risk.Link)
		session.Releasing++
		defer func() { session.Releasing-- }()
		for _, asker := range []*linkplane.Plane{p, peer, p} { // the edit takes its first chance
			if err != nil && w.connects(c, p.ID, peer.ID) {
				asker.Ask(w.plane(p.ID + peer.ID - asker.ID))
				err = try()
			}
		}
	}
	if e.Override = override; override && err != nil {
		err = try()
	}
	w.edited, w.applied = w.edited || err == nil, w.applied || err == nil && len(apply) > 0
	w.checkWriters()
	return err
}

// writes is the check that a cluster's nodes make.
func (w *world) writes(p *linkplane.Plane) bool {
	needsLease := slices.ContainsFunc(p.Links, (*linkrole.Link).NeedsLease)
	if needsLease {
		if end := p.Table().LeaseEnd(); end.After(w.nodesEnd[p.ID]) {
			w.nodesEnd[p.ID] = end
		}
	}
	return p.ID != w.lost && p.Writer() && (!needsLease || w.now.Before(w.nodesEnd[p.ID]))
}

// checkWriters is the checker "writers".
func (w *world) checkWriters() {
	var writes [4]bool
	for _, p := range w.planes {
		writes[p.ID] = w.writes(p)
		for _, k := range p.Links {
			if k.HasFencedPeer() && k.RoleMS == 0 {
				w.unfenced |= 1 << (p.ID + p.RemoteID(k.Remote))
			}
		}
	}
	for _, pair := range [][2]uint8{{1, 2}, {1, 3}, {2, 3}} {
		if a, b := pair[0], pair[1]; writes[a] && writes[b] && w.err == nil && w.exclusive(a, b) {
			w.err = fmt.Errorf("writers: clusters %d and %d both accept writes", a, b)
		}
	}
}

// exclusive reports whether two clusters must not both accept writes.
func (w *world) exclusive(a, b uint8) bool {
	for _, e := range w.file {
		if !e.joins(a, b) || e.direction != links.Standby && (w.shared || w.edited && len(w.file) > 1) || w.unfenced&(1<<(a+b)) != 0 {
			continue
		}
		ends := []*linkrole.Link{w.plane(a).Named(e.name), w.plane(b).Named(e.name)}
		if !w.edited || slices.ContainsFunc(ends, func(k *linkrole.Link) bool { return k != nil && k.RoleMS > 0 }) {
			return true
		}
	}
	return !w.shared && w.unfenced == 0 && (!w.edited || !w.applied && w.feeds(a, 6-a-b) && w.feeds(b, 6-a-b))
}

// feeds reports whether both ends have a link by which a cluster's rows reach another.
func (w *world) feeds(from, to uint8) bool {
	return slices.ContainsFunc(w.plane(from).Links, func(k *linkrole.Link) bool {
		return k.Stream != nil && k.Remote == linkplane.Name(to) && w.plane(to).Named(k.Name) != nil
	})
}

// key is equal for states that differ only in texts, sync numbers and exact times. With volatile it also has
// what time would settle: the leases, and an interrupted job.
func (w *world) key(volatile bool) string {
	var numbers []int64 // of failovers, which count only by their order
	for _, p := range w.planes {
		for _, k := range p.Links {
			numbers = append(numbers, 0, k.FailoverID, k.PeerFailoverID, k.FailbackID)
		}
	}
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)
	rank := func(n int64) byte { i, _ := slices.BinarySearch(numbers, n); return byte(i) }
	b := []byte{w.lost, w.unfenced, bits(w.edited, w.applied)}
	for _, p := range w.planes {
		t := p.Table()
		b = append(b, bits(p.Removed[1] != nil, p.Removed[2] != nil, p.Removed[3] != nil))
		for _, k := range p.Links {
			b = append(append(append(b, k.Name...), byte(k.Token)), k.FenceDoubt...)
			b = append(b, p.ID, rank(k.FailoverID), rank(k.PeerFailoverID), rank(k.FailbackID), rank(k.ReconciledFailoverID), byte(len(k.FailbackHistory)),
				bits(k.ReadOnly != "", k.RoleMS > 0, k.Witness != nil, k.Stream != nil, k.Inbound != nil, p.Terms(k).TermsDiffer),
				bits(k.HasFencedPeer(), k.ExemptFromToken, k.ThirdFailover != nil, k.PeerFacts != nil && len(k.PeerFacts.Rivals) > 0, k.TwoWritersUnix != 0, len(k.UnlinkedFailovers) > 0))
			if leases := &p.Session(k.Name).Leases; volatile {
				b = append(b, bits(leases.LeaseEnd().After(w.now), t.PeerLeaseLeft(k) > 0, w.nodesEnd[p.ID].After(w.now),
					k.Witness != nil && leases.WhyUnconfirmable(p.Terms(k), w.now) == ""))
			}
		}
	}
	if volatile && w.job != nil {
		b = append(append(b, w.job.String()...), w.job.state.Step...)
	}
	return string(b)
}

func bits(flags ...bool) (b byte) {
	for i, set := range flags {
		if set {
			b |= 1 << i
		}
	}
	return b
}
