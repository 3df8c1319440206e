package links

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/groupcuts"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// The source cuts the tables of a group together (Service.CutGroups). At the target, the group's core advances in
// one write to a cut that all of its tables have. A link that could hold the core back for long trails it
// instead: it advances alone, never past the core, and so arrives at the core's cut when it can. A link's point is the
// cut that it is advancing to, or has reached; a step leads from one point to the next.

// rejoinWithin is how far a table may be behind its group, and still be waited for.
const rejoinWithin = 30 * time.Second

// pointPlan is what a consistent link does next.
type pointPlan struct {
	pointState
	link *Link

	// The rest is set only in a group.
	trailReason string // why the group does not wait for it
	optional    bool   // an automatic failover of the group does without it
	anchor      string // a link that is at the group's cut
	waitsFor    string // the slowest other link of the core
}

// pointGroup is consistent links of one source and group.
type pointGroup []*pointPlan

// planPoints decides the next step of every consistent link. The steps of a group must be stored together.
func (lm *Monitor) planPoints() (all []pointGroup) {
	clear(lm.plans)
	named := map[string]pointGroup{}
	for _, name := range sortedKeys(lm.Links) {
		if k := lm.Links[name]; k.Consistent() {
			lm.plans[name] = &pointPlan{pointState: lm.pointOf(k), link: k}
			named[k.Remote+"/"+k.Group] = append(named[k.Remote+"/"+k.Group], lm.plans[name])
		}
	}
	for _, name := range sortedKeys(named) {
		g := named[name]
		if len(g) == 1 || g[0].link.Group == "" || !slices.ContainsFunc(g, (*pointPlan).sourceCutsGroups) { // each link advances alone
			all = slices.AppendSeq(all, slices.Chunk(g, 1))
			continue
		}
		lm.markOptional(g)
		g.plan()
		all = append(all, g)
	}
	return all
}

// sourceCutsGroups reports whether the source can cut the tables of a group together. Below cluster
// version 4 it cuts each table by itself, so the links would wait for a common cut for ever.
func (p *pointPlan) sourceCutsGroups() bool {
	return p.link.PeerFacts != nil && p.link.PeerFacts.Version4
}

// markOptional marks the links that a failover of the group does without: those that a pair does not protect yet, and those
// whose tables the writer has dropped, according to the witness.
func (lm *Monitor) markOptional(g pointGroup) {
	var witnessed failoverGroup
	for _, p := range g {
		if p.optional = lm.LeftOutByPair(p.link); !p.optional && p.link.MayFailOverAutomatically() {
			witnessed.links = append(witnessed.links, p.link)
		}
	}
	if len(witnessed.links) == 0 {
		return
	}
	stillAtWriter := lm.leases.withoutDroppedTables(&witnessed)
	for _, k := range witnessed.links {
		lm.plans[k.Name].optional = !slices.Contains(stillAtWriter, k)
	}
}

func (g pointGroup) where(is func(*pointPlan) bool) pointGroup {
	return slices.DeleteFunc(slices.Clone(g), func(p *pointPlan) bool { return !is(p) })
}

// plan replaces the steps that the links would take alone: the core takes a common one, and the others stop at its cut.
func (g pointGroup) plan() {
	core := g.core()
	// The anchor is the link whose point is the group's cut. If the core has none, as when all
	// links trail after a failover, it is chosen among the links that are not optional.
	anchor := cmp.Or(core.anchor(), g.where(func(p *pointPlan) bool { return !p.optional }).anchor())
	// The slowest first.
	slices.SortStableFunc(core, func(a, b *pointPlan) int { return cmp.Compare(a.reachableMicros(), b.reachableMicros()) })
	for _, p := range g {
		if i := slices.IndexFunc(core, func(o *pointPlan) bool { return o != p }); i >= 0 {
			p.waitsFor = core[i].link.Name
		}
		p.anchor = anchor
	}
	// No link advances while one is fenced and has yet to take the write token. A failover may fence its links in several
	// writes, and opens no table before the last.
	if i := slices.IndexFunc(g, func(p *pointPlan) bool { return p.link.HasFencedPeer() && !p.link.HoldsToken() }); i >= 0 {
		for _, p := range g {
			p.next, p.waitReason = nil, "the failover of link "+g[i].link.Name+" is unfinished"
		}
		return
	}
	if len(core) == 0 {
		return
	}
	limit := core.advance()
	for _, p := range g {
		if p.trailReason != "" && p.next != nil {
			p.next, p.waitReason = groupcuts.UpTo(limit, p.cutsAhead), "the table is ahead of its group"
		}
	}
}

// core returns the links that wait for each other, and tells the others why they trail.
func (g pointGroup) core() pointGroup {
	// The group's progress is measured at the start of the latest step, so that a long step leaves no slower table behind.
	var groupMicros uint64
	for _, p := range g {
		if p.trailReason = p.whyTrails(); p.trailReason == "" {
			groupMicros = max(groupMicros, min(p.consistentMicros(), p.link.ReachedPointMicros))
		}
	}
	for _, p := range g {
		if p.trailReason == "" && p.consistentMicros()+uint64(rejoinWithin.Microseconds()) < groupMicros {
			p.trailReason = "it is catching up"
		}
	}
	return g.where(func(p *pointPlan) bool { return p.trailReason == "" })
}

// whyTrails says why the group of a link must not wait for that link, or returns "".
func (p *pointPlan) whyTrails() string {
	switch k := p.link; {
	case k.StoppedByFailover():
		return "its link has failed over"
	case k.Paused != "":
		return "its link is paused"
	case p.blockingState != "":
		return "its link is in the state " + p.blockingState
	case p.optional:
		return "it is joining or leaving the pair"
	case k.PeerFacts == nil || k.PeerFacts.CutGroup != k.Group: // the source does not cut its table with the group
		return "its link is paused, removed or in another group at " + k.Remote
	}
	return ""
}

// stopsCuts reports whether a partition in a state needs a resync or an operator before it finds another cut. It does not
// if it gets through its backlog by itself (Drains), or continues as soon as a node, a clock or a pause allows.
func stopsCuts(state string) bool {
	return !linkverdict.Drains(state) && !slices.Contains([]string{"target-unreachable", "clock-skew", metaapi.LinkPaused}, state)
}

// consistentMicros returns the time of the last point that the table has reached, 0 if it is not consistent.
func (p *pointPlan) consistentMicros() uint64 { return p.consistentAt(p.link) }

// reachableMicros returns the time of the newest cut that the link could go to. It is 0 during a step.
func (p *pointPlan) reachableMicros() uint64 {
	if point := cmp.Or(p.next, p.point); p.stepEnded && point != nil {
		return point.Micros
	}
	return 0
}

// anchor names the link with the newest point, which is the group's cut because no link passes that; "" if none has a
// point.
func (g pointGroup) anchor() (name string) {
	var newest uint64
	for _, p := range g {
		if point := p.link.Point; point != nil && point.Micros > newest {
			name, newest = p.link.Name, point.Micros
		}
	}
	return name
}

// advance plans the step of a core whose slowest link is the first. Once all have ended their steps, they go to the newest
// cut that all have. Without one, their appliers skip to the earliest that could qualify. It returns the core's newest
// point.
func (g pointGroup) advance() (newest metaapi.LinkPoint) {
	tables := make([]groupcuts.Table, len(g))
	for i, p := range g {
		tables[i] = groupcuts.Table{Point: p.point, Partitions: p.cutsAhead}
	}
	var common []*metaapi.LinkPoint
	var earliest metaapi.LinkCut
	if !slices.ContainsFunc(g, func(p *pointPlan) bool { return !p.stepEnded }) {
		if common = groupcuts.Next(tables); common == nil {
			earliest = groupcuts.Earliest(tables)
		}
	}
	waits := "the source has not cut the tables of the group together, as while one of them splits or lacks a leader"
	if slowest := g[0]; slowest.next == nil {
		waits = fmt.Sprintf("the group waits for link %s: %s", slowest.link.Name, slowest.waitReason)
	}
	for i, p := range g {
		p.next = nil
		p.earliestCut = earliest
		p.waitReason = waits
		if common != nil && common[i] != p.point { // a table may be at the common cut already
			p.next = common[i]
		}
		if point := cmp.Or(p.next, p.point); point != nil && point.Micros > newest.Micros {
			newest = *point
		}
	}
	return newest
}

// planOf returns the plan of a consistent link. That is from the last planPoints, unless the link's row has changed since.
func (lm *Monitor) planOf(k *Link) *pointPlan {
	if p := lm.plans[k.Name]; p == nil || p.link != k {
		lm.planPoints()
	}
	return lm.plans[k.Name]
}

// apartFromGroup says why a failover would open a table at another cut than its group, or returns "".
func (lm *Monitor) apartFromGroup(p *pointPlan) string {
	anchor := lm.Links[p.anchor]
	if anchor == nil || anchor.Point == nil || p.link.Point != nil && p.link.Point.ID == anchor.Point.ID {
		return ""
	}
	return cmp.Or(p.trailReason, "no common cut has arrived yet")
}
