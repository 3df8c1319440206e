package placement

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (m *model) siteOf(id keys.NodeID) string { return m.node(id).Labels[spread.SiteLabel] }

func (m *model) sites(p *Partition) (sites spread.Sites) {
	for _, o := range p.Members {
		if !o.Learner {
			sites = append(sites, m.siteOf(o.Node))
		}
	}
	slices.Sort(sites)
	return sites
}

func (m *model) bound(p *Partition) bool {
	var all spread.Sites
	for _, n := range m.t.Nodes {
		all = append(all, n.Labels[spread.SiteLabel])
	}
	return m.rules.Sites[p.ID.Table].Binds(len(all.Names()), p.Want)
}

// sitesModel has a node for each letter, which is the node's site. A space is a node without one.
func sitesModel(nodes string, homes ...string) *model {
	m := &model{slow: true, rules: Rules{RackLabel: "rack", Repair: true, Balance: true, Sites: map[int32]spread.Policy{1: {Homes: homes}}}}
	for i, site := range nodes {
		labels := map[string]string{spread.SiteLabel: strings.TrimSpace(string(site)), "rack": fmt.Sprint(i % 2)}
		m.t.Nodes = append(m.t.Nodes, Node{ID: keys.NodeID(i + 1), Alive: true, Labels: labels})
	}
	return m
}

func (m *model) setSite(site string, up bool) {
	for i := range m.t.Nodes {
		if n := &m.t.Nodes[i]; m.siteOf(n.ID) == site {
			n.Alive, n.Gone = up, !up
		}
	}
}

func (m *model) settle(t *testing.T) {
	t.Helper()
	for rounds := 0; m.round(); rounds++ {
		if rounds > 1000 {
			t.Fatalf("no rest: %q\n%+v", m.log[len(m.log)-8:], m.t)
		}
	}
	if len(m.errs) > 0 {
		t.Fatal(m.errs)
	}
}

// want lets the model rest, and checks each partition's leading site and, if any are given, its voters' sites.
func (m *model) want(t *testing.T, leader string, voters ...string) {
	t.Helper()
	m.settle(t)
	for i := range m.t.Partitions {
		p := &m.t.Partitions[i]
		if got := strings.Join(m.sites(p), ""); voters != nil && !slices.Contains(voters, got) || m.siteOf(p.member(p.Leader).Node) != leader {
			t.Fatalf("%+v is at %s, want %v led from %s", p, got, voters, leader)
		}
	}
}

func TestRepairWhileASiteIsDown(t *testing.T) {
	for replicas, c := range map[int]struct{ down, consented, back []string }{
		3: {[]string{"abc"}, []string{"aab", "abb"}, []string{"abc"}},
		5: {[]string{"aabbc"}, []string{"aaabb", "aabbb"}, []string{"aabbc"}},
	} {
		m := sitesModel("aaabbbccc", "c", "b")
		m.rules.Balance = false
		testenv.Must(t, m.create(1, 8, replicas))
		m.want(t, "c")
		m.setSite("c", false)
		m.want(t, "b", c.down...)
		if n := len(NewPlanner(&m.t, m.rules).AwaitingSites()); n != 8 {
			t.Errorf("%d partitions say that they wait", n)
		}
		policy := m.rules.Sites[1]
		m.rules.Sites[1] = spread.Policy{Homes: policy.Homes, AllowMajority: true}
		m.want(t, "b", c.consented...)
		m.rules.Sites[1] = policy
		m.setSite("c", true)
		m.want(t, "c", c.back...)
	}
}

func TestNewTableAvoidsUnlabelledNodesAndWaitsForNoSite(t *testing.T) {
	m := sitesModel("aabbc ", "c", "a")
	m.setSite("c", false)
	testenv.Must(t, m.create(1, 4, 3))
	m.want(t, "a", "abc")
	if m.setSite("b", false); m.create(2, 4, 3) == nil {
		t.Error("a table was placed with one site up")
	}
}

func TestLeadersWaitForANodeThatHasJustReturned(t *testing.T) {
	m := sitesModel("abc", "a", "b")
	testenv.Must(t, m.create(1, 8, 3))
	m.setSite("a", false)
	m.want(t, "b")
	m.setSite("a", true)
	m.node(1).Returned = true
	m.want(t, "b")
	m.node(1).Returned = false
	m.want(t, "a")
}

func TestManualChangesKeepTheRules(t *testing.T) {
	m := sitesModel("abca ", "a")
	testenv.Must(t, m.create(1, 1, 3))
	p := &m.t.Partitions[0]
	for op, ok := range map[*Operator]bool{
		{Add: newcomer(p, 4), Remove: p.on(1).Number}: true, {Add: newcomer(p, 4), Remove: p.on(2).Number}: false,
		{Add: newcomer(p, 5), Remove: p.on(1).Number}: false, {Transfer: p.on(2).Number}: false,
	} {
		if err := NewPlanner(&m.t, m.rules).CheckSites(p, op); (err == nil) != ok {
			t.Errorf("%s%v", op, err)
		}
	}
}

// The model checks O8 at each step. Planning must come to rest during an outage too.
//
//suite:norace
func TestRandomSites(t *testing.T) {
	for seed := range testenv.Count(*seeds/6, *seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 9))
			m := sitesModel([]string{"aabbc", "aabbcc", "aaaabbc", "aabcd", "abcde"}[r.IntN(5)])
			testenv.Must(t, m.create(1, 4, 3+2*r.IntN(2)))
			for range 30 {
				switch r.IntN(8) {
				case 0:
					m.setSite(string("abc"[r.IntN(3)]), r.IntN(3) > 0)
				case 1:
					m.t.Partitions[r.IntN(4)].Want = 3 + 2*r.IntN(2)
				case 2:
					m.rules.Sites[1] = spread.Policy{Homes: []string{"b", "a"}, AllowMajority: r.IntN(3) == 0}
				case 3:
					m.settle(t)
				default:
					m.disturb(r)
				}
				for range r.IntN(6) {
					m.round()
				}
			}
			for i, n := range m.t.Nodes {
				m.t.Nodes[i] = Node{ID: n.ID, Labels: n.Labels, Alive: true}
			}
			m.rules.Sites[1] = spread.Policy{Homes: []string{"c"}}
			m.want(t, "c")
			for i := range m.t.Partitions {
				p := &m.t.Partitions[i]
				if m.checkWhole(t, seed, p); p.Want > 1 && m.sites(p).Excess() > 0 {
					t.Errorf("%s ends at %v", p.ID, m.sites(p))
				}
			}
		})
	}
}

func TestRepairWaitsForASiteThatARebuildHasMissed(t *testing.T) {
	m := sitesModel("aabbc", "a")
	testenv.Must(t, m.create(1, 4, 3))
	m.t.Nodes = m.t.Nodes[:4]
	m.want(t, "a", "ab")
}

func TestDrainSendsFewReplicasAtOnce(t *testing.T) {
	m := sitesModel("abccc", "a")
	m.rules.MaxIncoming = 4
	testenv.Must(t, m.create(1, 32, 3))
	if m.node(3).Draining = true; len(Plan(&m.t, m.rules)) != 2 {
		t.Errorf("planned: %v", Plan(&m.t, m.rules))
	}
	if m.want(t, "a", "abc"); newView(&m.t, m.rules).load.replicas[3] != 0 {
		t.Error("the drain does not end")
	}
}

func TestLeadersLeaveTheEndsOfACut(t *testing.T) {
	m := sitesModel("aabbcc", "a", "b")
	testenv.Must(t, m.create(1, 8, 3))
	m.want(t, "a", "abc")
	setCuts := func(bySite map[string]int) {
		for i := range m.t.Nodes {
			m.t.Nodes[i].Cuts = bySite[m.siteOf(m.t.Nodes[i].ID)]
		}
	}
	setCuts(map[string]int{"a": 2, "b": 2})
	m.want(t, "c", "abc")
	m.node(5).Draining = true
	m.want(t, "c", "abc")
	setCuts(map[string]int{"a": 4, "b": 2, "c": 2}) // nobody reaches everybody
	m.want(t, "b", "abc")
	setCuts(nil)
	m.want(t, "a", "abc")
}

func TestALeaderLeavesACutDuringAMove(t *testing.T) {
	m := sitesModel("aabbcc", "a", "b")
	testenv.Must(t, m.create(1, 1, 3))
	m.want(t, "a", "abc")
	p := &m.t.Partitions[0]
	old := cmp.Or(p.on(3), p.on(4))
	p.Operator = &Operator{Partition: p.ID, Kind: KindManual, Add: newcomer(p, 7-old.Node), Remove: old.Number}
	for id := range keys.NodeID(4) {
		m.node(id + 1).Cuts = 2
	}
	if d := NewPlanner(&m.t, m.rules).Next(p); d.Step.Kind != metaapi.StepTransferLeader || m.siteOf(d.Step.Member.Node) != "c" {
		t.Errorf("%+v", d)
	}
}

func TestRemovalsLeaveAMajorityWithSoundDisks(t *testing.T) {
	for full := range keys.NodeID(4) {
		m := sitesModel("aaaaa")
		testenv.Must(t, m.create(1, 1, 5))
		m.settle(t)
		m.node(full+1).Impaired, m.node(full+2).Impaired = "its disk is full", "its disk is full"
		p := &m.t.Partitions[0]
		if sound := p.on((full+2)%5 + 1); newView(&m.t, m.rules).majorityAfter(p, sound, -1) {
			t.Errorf("node %d may leave, after which two of four voters can write", sound.Node)
		}
		p.Want = 3
		m.settle(t)
		if p.voters() != 3 || p.on(full+1) != nil || p.on(full+2) != nil {
			t.Errorf("nodes %d and %d are full, and the members are %+v", full+1, full+2, p.Members)
		}
	}
}
