//suite:norace
package topologies

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

var (
	depthFlag = flag.Int("depth", 1, "steps with three clusters; see depthOf")
	onlyFlag  = flag.String("only", "", "explore only the topologies whose description has this text")
)

type note string

func (n note) String() string { return string(n) }

// cuts lists every set of parties that a cluster can be cut off from.
func (w *world) cuts(at uint8) (all []cut) {
	for from := range uint8(2) << len(w.planes) {
		if from&(1<<at) == 0 && (w.witness != nil || from&(1<<witnessID) == 0) {
			all = append(all, cut{at, from})
		}
	}
	return all
}

// commands lists the jobs that an operator can start at a cluster, without the override. A failover without
// --force does the same as one with it, or nothing.
func (w *world) commands(p *linkplane.Plane) (all []command) {
	var inbound []string
	for _, k := range p.Links {
		add := func(kind string, spec handover.Spec) {
			all = append(all, command{at: p.ID, kind: kind, links: []string{k.Name}, spec: spec})
		}
		for _, to := range []string{linkplane.Name(p.ID), k.Remote, handover.Both} {
			add(handover.KindSwitchover, handover.Spec{To: to})
		}
		if add(handover.KindFailback, handover.Spec{}); k.Inbound != nil {
			add(handover.KindFailover, handover.Spec{Force: true})
			inbound = append(inbound, k.Name)
		}
	}
	if len(inbound) > 1 {
		all = append(all, command{at: p.ID, kind: handover.KindFailover, links: inbound, spec: handover.Spec{Force: true}})
	}
	if w.job != nil && w.job.at == p.ID {
		all = append(all, *w.job)
	}
	return all
}

// successors calls found with the result of every step.
func (w *world) successors(found func(*world)) {
	after := func(what string, step func(*world)) {
		n := w.next(note(what))
		step(n)
		n.checkWriters()
		found(n)
	}
	after("time passes", func(n *world) { n.pass(cut{}, 2*lease) })
	for _, p := range w.planes {
		after(fmt.Sprint("election at ", p.ID), func(n *world) { n.plane(p.ID).Elect() })
		for _, peer := range w.planes {
			if peer != p {
				after(fmt.Sprint(p.ID, " hears ", peer.ID), func(n *world) { n.plane(p.ID).Ask(n.plane(peer.ID)) })
			}
		}
		for _, c := range w.cuts(p.ID)[1:] {
			after("time passes"+c.String(), func(n *world) { n.pass(c, 2*lease) })
		}
		for _, c := range w.commands(p) {
			w.attempts(c, found)
		}
		w.edits(p, after)
	}
}

// attempts runs a command under every cut.
func (w *world) attempts(c command, found func(*world)) {
	run := func(a *attempt) (wrote bool) {
		a.w, a.interrupted = w.next(a), func(n *world) { wrote = true; found(n) }
		if c.state.Step != "" {
			a.w.job = nil
		}
		if _ = a.run(); wrote { // a refusal is a result like any other
			found(a.w)
		}
		return wrote
	}
	// A switchover or failback that does nothing while all clusters answer does no more with fewer.
	if !run(&attempt{command: c}) && c.kind != handover.KindFailover {
		return
	}
	for _, cut := range w.cuts(c.at)[1:] {
		run(&attempt{command: c, cut: cut})
	}
	if c.kind == handover.KindSwitchover {
		run(&attempt{command: c, lagging: true})
	}
}

// edits removes, weakens, reverses and restores each strict link at a cluster, with and without its peers.
func (w *world) edits(p *linkplane.Plane, after func(string, func(*world))) {
	for _, e := range w.file {
		if e.fence == bestEffort || e.from != p.ID && e.to != p.ID {
			continue
		}
		versions := []*entry{&e}
		if p.Named(e.name) != nil {
			versions = append(versions, nil)
			for weaker := range e.fence {
				versions = append(versions, &entry{e.name, e.from, e.to, e.direction, weaker})
			}
			if e.direction == links.Standby {
				versions = append(versions, &entry{e.name, e.to, e.from, e.direction, e.fence})
				versions = append(versions, &entry{e.name, e.to, e.from, e.direction, bestEffort}, &entry{e.name, e.from, e.to, links.Both, bestEffort})
			}
		}
		if p.Named(e.name) != nil && len(w.file) == 1 {
			versions = append(versions, &entry{e.name, e.to, e.from, links.OneWay, bestEffort})
		}
		for _, to := range versions {
			// Two tables that have no strict fence any more are linked anew, and may both be writable by then.
			far, near := w.plane(e.other(p.ID)).Named(e.name), p.Named(e.name)
			if to != nil && to.fence != bestEffort && (near == nil || near.RoleMS == 0) && (far == nil || far.RoleMS == 0) || to == &e && !w.edited {
				continue
			}
			what, remove, apply := fmt.Sprintf("remove %s at %d", e.name, p.ID), []string{e.name}, topology{}
			if to != nil {
				what, remove, apply = fmt.Sprintf("apply %s as %s at %d", e.name, to, p.ID), nil, topology{*to}
			}
			for _, c := range []cut{{at: p.ID}, isolated(p.ID)} {
				after(what+c.String(), func(n *world) { _ = n.edit(c, false, remove, apply...) })
			}
		}
	}
}

// explore checks all states up to a depth, and returns their number. A recovery takes steps of its own,
// so it starts from all states but the deepest.
func explore(start *world, depth int) (states int, err error) {
	seen, r := map[string]bool{}, recovery{}
	var level []*world
	found := func(w *world) {
		if err != nil {
			return
		}
		if err = w.err; err != nil {
			err = fmt.Errorf("%w in %s", err, w.history())
		} else if key := w.key(true); !seen[key] {
			if seen[key] = true; depth > 0 {
				level, err = append(level, w), r.check(w)
			}
		}
	}
	found(start)
	for depth > 0 {
		last := level
		level, depth = nil, depth-1
		for i := 0; i < len(last) && err == nil; i++ {
			last[i].successors(found)
		}
	}
	return len(seen), err
}

// usual are the topologies of three clusters that the manual recommends.
var usual = []topology{
	{{"l12", 1, 2, links.Standby, strict}, {"l13", 1, 3, links.Standby, strict}, {"l23", 2, 3, links.Standby, strict}},
	{{"l12", 1, 2, links.Standby, witnessed}, {"l13", 1, 3, links.OneWay, bestEffort}, {"l23", 2, 3, links.OneWay, bestEffort}},
}

// depthOf gives more steps to two clusters, to a fan-in or fan-out, and to the usual topologies.
func depthOf(t topology) int {
	switch {
	case t.clusters() == 2:
		return *depthFlag + 2
	case len(t) == 2, slices.ContainsFunc(usual, func(u topology) bool { return u.canonical() == t.canonical() }):
		return *depthFlag + 1
	}
	return *depthFlag
}

func TestEveryTopology(t *testing.T) {
	testenv.Slow(t)
	before := debug.SetGCPercent(800) // little memory and much garbage
	var files, states atomic.Int64
	t.Cleanup(func() {
		debug.SetGCPercent(before)
		t.Logf("%d topologies, %d states", files.Load(), states.Load())
	})
	for _, file := range topologies() {
		if strings.Contains(fmt.Sprint(file), *onlyFlag) {
			t.Run(fmt.Sprint(files.Add(1)), func(t *testing.T) {
				t.Parallel()
				n, err := explore(newWorld(file), depthOf(file))
				if states.Add(int64(n)); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
