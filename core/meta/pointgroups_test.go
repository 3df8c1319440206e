package meta

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// groupTarget receives the tables u and v as a group, from one partition each. Cut N is made in minute N.
type groupTarget struct {
	linkCluster
	cuts   map[string][]int
	states map[string]string
	stuck  string // the link that does not reach its goal
}

func newGroupTarget(t *testing.T) *groupTarget {
	g := &groupTarget{linkCluster: newLinkCluster(t), cuts: map[string][]int{}, states: map[string]string{}}
	const link = `{"name":%q,"table":%[1]q,"remote":"rome","group":"g","inbound":{"source":%[1]q,"points":true},"read_only":"target"}`
	g.ok("PUT", "/api/v1/links", set(rome, fmt.Sprintf(link, "u"), fmt.Sprintf(link, "v")))
	g.hear(admin.PeerFacts{Version4: true, CutGroup: "g"}, "u", "v")
	for cut := 1; cut <= 2; cut++ {
		g.arrive("uv", cut)
		g.expect(cut, cut, "")
	}
	return g
}

// hear lets the source answer that it has some links.
func (g *groupTarget) hear(facts admin.PeerFacts, names ...string) {
	s, word := g.leader(), PeerWord{Tables: map[string]admin.LinkWord{}}
	for _, name := range names {
		word.Tables[name] = admin.LinkWord{Role: admin.RoleWriter, Holds: true, PeerFacts: facts}
	}
	s.links.AskPeer = convertAskPeer(func(context.Context, []string) (PeerWord, error) { return word, nil })
	s.links.PollPeer(g.t.Context(), links.Peer{Name: "rome", Links: []string{"u", "v"}})
}

func (g *groupTarget) arrive(names string, cuts ...int) {
	for _, name := range names {
		g.cuts[string(name)] = append(g.cuts[string(name)], cuts...)
	}
}

// report has only the leading cuts that an applier would not skip.
func (g *groupTarget) report(goal metaapi.LinkGoal) metaapi.LinkReport {
	r := metaapi.LinkReport{
		Side: metaapi.SideIn, Name: goal.Link, Partition: keys.PartitionID{Table: goal.Table}, Partitions: 1,
		State: cmp.Or(g.states[goal.Link], metaapi.LinkRunning),
	}
	if g.stuck != goal.Link {
		r.Point = goal.ID
	}
	cut := func(n int) metaapi.LinkCut { return cutAt(fmt.Sprint(n), uint64(n)*60e6, true) }
	ahead := slices.DeleteFunc(g.cuts[goal.Link], func(n int) bool { return cut(n).Micros <= goal.Micros })
	for len(ahead) > metaapi.LeadingCuts && cut(ahead[0]).Precedes(goal.Earliest) {
		ahead = ahead[1:]
	}
	g.cuts[goal.Link] = ahead
	for _, n := range ahead[:min(len(ahead), metaapi.LeadingCuts)] {
		r.Cuts = append(r.Cuts, cut(n))
	}
	return r
}

// expect checks the cuts that the tables go to, and why v is apart. It returns the status of u.
func (g *groupTarget) expect(u, v int, apart string) *admin.Point {
	g.t.Helper()
	l := g.leader().lead
	for range 10 {
		goals := l.links.Monitor.Goals()
		g.nodes[1].links = []metaapi.LinkReport{g.report(goals[0]), g.report(goals[1])}
		g.step(time.Second)
	}
	a, b := l.links.Monitor.Point(l.state.Links["u"]), l.links.Monitor.Point(l.state.Links["v"])
	if a.Cut != fmt.Sprint(u) || b.Cut != fmt.Sprint(v) || a.Apart != "" || (b.Apart == "") != (apart == "") || !strings.Contains(b.Apart, apart) {
		g.t.Fatalf("want cuts %d and %d, and %q:\n%+v\n%+v", u, v, apart, a, b)
	}
	if _, obstacle := l.links.Witnesses.RecoveryPoint(l.state.Links["v"], l.links.Status(l.state.Links["v"], false).In); apart != "" && obstacle == "" {
		g.t.Error("a failover would be automatic")
	}
	return a
}

func TestGroupWaitsForItsSlowestTable(t *testing.T) {
	g := newGroupTarget(t)
	g.arrive("u", 3, 4, 5)
	if p := g.expect(2, 2, ""); p.More || p.WaitsFor != "v" || !strings.Contains(p.Waits, "waits for link v") {
		t.Errorf("%+v", p)
	}
	g.arrive("v", 3, 4)
	g.expect(4, 4, "")
	g.stuck = "v"
	g.arrive("v", 5)
	g.expect(4, 4, "")
	g.stuck = ""
	g.expect(5, 5, "")
}

func TestGroupSkipsTheCutsOfSingleTables(t *testing.T) {
	g := newGroupTarget(t)
	for n := 10; n < 50; n += 2 {
		g.arrive("u", n)
		g.arrive("v", n+1)
	}
	if p := g.expect(2, 2, ""); !strings.Contains(p.Waits, "has not cut the tables of the group together") {
		t.Errorf("%+v", p)
	}
	g.arrive("uv", 50)
	g.expect(50, 50, "")
}

func TestTableTrailsItsGroupAndRejoins(t *testing.T) {
	g := newGroupTarget(t)
	g.states["v"] = "seeding"
	for cut := 3; cut <= 5; cut++ {
		g.arrive("u", cut)
		g.expect(cut, 2, "seeding")
	}
	clear(g.states)
	g.arrive("v", 3)
	g.arrive("u", 6)
	g.expect(6, 3, "catching up")
	g.arrive("v", 4, 5, 6, 7)
	g.expect(6, 6, "")
	g.arrive("u", 7, 8)
	g.expect(7, 7, "")
}

func TestGroupDoesNotWaitForALinkThatItsSourceLacks(t *testing.T) {
	g := newGroupTarget(t)
	g.hear(admin.PeerFacts{Version4: true, CutGroup: "g"}, "u")
	g.arrive("u", 3)
	g.expect(3, 2, "removed")
	g.hear(admin.PeerFacts{Version4: true, CutGroup: "g"}, "u", "v")
	g.arrive("v", 3) // the point of u is the only common cut
	g.expect(3, 3, "")
}

func TestTablesOfAnOlderSourceAreIndependent(t *testing.T) {
	g := newGroupTarget(t)
	g.hear(admin.PeerFacts{}, "u", "v")
	g.arrive("u", 3)
	if p := g.expect(3, 2, ""); p.Grouped {
		t.Errorf("%+v", p)
	}
}

func TestGroupRestsBetweenTheWritesOfAFence(t *testing.T) {
	g := newGroupTarget(t)
	g.ok("POST", "/api/v1/links/v/given-up", `{"given_up":true}`)
	g.arrive("uv", 3)
	g.expect(2, 2, "")
	g.ok("POST", "/api/v1/links/v/turn", `{"turn":"serving","if":[""]}`)
	g.expect(3, 2, "failed over")
}

// A fenced group has no core, and the failover's warning must still name the table that is behind.
func TestFailoverWarnsOfTheOlderOfTwoTables(t *testing.T) {
	g := newGroupTarget(t)
	g.states["u"] = "seeding"
	g.arrive("v", 3)
	l := g.leader().lead
	for i := range 6 {
		goals := l.links.Monitor.Goals()
		g.nodes[1].links = []metaapi.LinkReport{g.report(goals[0]), g.report(goals[1])}
		if g.step(time.Second); i == 3 {
			g.ok("POST", "/api/v1/links/u/given-up", `{"given_up":true}`)
			g.ok("POST", "/api/v1/links/v/given-up", `{"given_up":true}`)
		}
	}
	if u, v := l.links.Monitor.Point(l.state.Links["u"]), l.links.Monitor.Point(l.state.Links["v"]); u.Cut != "2" || u.Apart == "" || v.Cut != "3" || v.Apart != "" {
		t.Errorf("%+v\n%+v", u, v)
	}
}
