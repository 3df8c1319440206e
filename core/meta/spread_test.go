package meta

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// newSitesCluster has a node for each letter, which is the node's site. A question mark is a node without one.
func newSitesCluster(t testing.TB, sites string, commands ...string) *fakeCluster {
	c := newFakeCluster(t, 1, len(sites))
	c.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) {
		if g := c.groups[r.Partition]; g != nil {
			r.Leader = g.leader
		}
	}
	for id, n := range c.nodes {
		n.site = strings.Trim(sites[id-1:id], "?")
	}
	for _, s := range c.metas {
		s.opts.Envs, s.opts.DropHold = []EnvRule{{Name: spread.AllowMajorityEnv}}, 200*time.Second
	}
	c.step(3 * time.Second)
	c.commands(commands...)
	return c
}

func (c *fakeCluster) commands(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		if got := c.command(cmd(line)); got != "" && !strings.HasPrefix(got, "ERR_OK") {
			c.t.Fatalf("%s: %s", line, got)
		}
	}
}

func (c *fakeCluster) allowMajority(table string) {
	c.t.Helper()
	consent := map[string]string{spread.AllowMajorityEnv: "true"}
	if got := c.text(func(tx *tx) outcome { return tx.editEnvs(table, consent, nil) }); got != "ERR_OK" {
		c.t.Fatal(got)
	}
}

func (c *fakeCluster) wantSurvival(prefix string) {
	c.t.Helper()
	if got := c.leader().Stats().Tables[0].Survival.Site.Text(); !strings.HasPrefix(got, prefix) {
		c.t.Fatalf("survives a site: %q, want %q", got, prefix)
	}
}

func TestSiteRuleCoversDroppedTables(t *testing.T) {
	dropped := func(t *testing.T) *fakeCluster {
		return newSitesCluster(t, "abcaa", "create t 2 3", "step 5", "drop t")
	}
	t.Run("repair beside a drain", func(t *testing.T) {
		c := dropped(t)
		c.commands("drain 5 on", "kill 3", "step 90")
		if held := c.leader().lead.state.holdings(); held[3] != 2 || held[5] != 0 {
			t.Fatal(c.showPartitions())
		}
	})
	for name, remedy := range map[string]func(*fakeCluster){
		"consent":      func(c *fakeCluster) { c.commands("recall 1", "step 5"); c.allowMajority("t"); c.commands("drop t") },
		"new node":     func(c *fakeCluster) { c.addNode(6, "c").site = "c" },
		"never filled": func(c *fakeCluster) { c.leader().lead.state.tables[1].Filling = "restore" },
		"expiry":       func(c *fakeCluster) { c.commands("step 200") },
	} {
		t.Run(name, func(t *testing.T) {
			c := dropped(t)
			if n := c.leader().lead.apiNodes(); n[0].HeldAtSite != "" || !strings.Contains(n[2].HeldAtSite, "pegasus table recall 1") {
				t.Errorf("before a drain, node 1 is held by %q, and node 3 by %q", n[0].HeldAtSite, n[2].HeldAtSite)
			}
			c.commands("drain 3 on", "step 40")
			if n := c.leader().lead.apiNodes()[2]; n.Replicas != 2 || !strings.Contains(n.DrainWaits, "pegasus table recall 1") {
				t.Fatalf("%d replicas wait for %q", n.Replicas, n.DrainWaits)
			}
			remedy(c)
			c.commands("step 1")
			if held := c.leader().lead.apiNodes()[2].HeldAtSite; held != "" {
				t.Errorf("the node is still held: %s", held)
			}
			c.commands("step 40", "remove 3")
		})
	}
}

func TestSiteWithoutItsLabelIsUnknown(t *testing.T) {
	c := newSitesCluster(t, "abc", "create t 2 3", "step 5")
	restart := func(node, site string) {
		c.node(node).site = site
		c.commands("kill "+node, "start "+node, "step 5")
	}
	c.wantSurvival("yes")
	restart("3", "")
	c.wantSurvival("unknown: node 3")
	c.commands("meta 2", "step 5")
	c.wantSurvival("unknown: node 3")
	restart("2", "") // one confirmed site is left, and the verdict must not vanish
	c.wantSurvival("unknown: node 2")
	restart("2", "b")
	restart("3", "c")
	c.wantSurvival("yes")
}

func TestSiteEndsWithARemovedNode(t *testing.T) {
	c := newSitesCluster(t, "abca", "kill 4", "step 30", "remove 4")
	c.node("4").site = ""
	c.commands("start 4 wiped", "step 3")
	if site := spread.SiteOf(c.leader().lead.apiNodes()[3].Labels); site != "" {
		t.Errorf("a new machine has inherited site %s", site)
	}
}

func TestSiteOfAMemberThatMovedWithoutItsDataRole(t *testing.T) {
	c := newSitesCluster(t, "abcc", "drain 3 on", "create t 2 3", "step 5", "kill 3", "step 30")
	c.setMembers(1, "abc")
	c.wantSurvival("yes")
	c.setMembers(1, "aba")
	c.wantSurvival("unknown: node 3")
}

// notedMembers accepts every change, and counts those that are no dry run.
type notedMembers struct {
	fixedMembers
	members []MemberStatus
	removed []keys.NodeID
	changes int
}

func (m *notedMembers) Members() ([]MemberStatus, []keys.NodeID) { return m.members, m.removed }

func (m *notedMembers) Add(_ context.Context, _ keys.NodeID, dryRun bool) error {
	if !dryRun {
		m.changes++
	}
	return nil
}

func (m *notedMembers) Remove(ctx context.Context, node keys.NodeID, dryRun bool) error {
	return m.Add(ctx, node, dryRun)
}

// setMembers gives the control plane a member for each letter, which is the member's site. A capital is a dead member.
// After ' a member is joining, after ~ it is being removed, and after + it is no member yet.
func (c *fakeCluster) setMembers(first keys.NodeID, text string) *notedMembers {
	m, letters, mark := &notedMembers{}, map[keys.NodeID]rune{}, ' '
	for _, letter := range text {
		if strings.ContainsRune("'~+-", letter) {
			mark = letter
			continue
		}
		member := MemberStatus{MetaMember{Node: first + keys.NodeID(len(letters))}, MemberVoter}
		switch mark {
		case '\'':
			member.Role = MemberJoining
		case '~':
			m.removed = append(m.removed, member.Node)
		}
		if mark != '+' {
			m.members = append(m.members, member)
		}
		letters[member.Node], mark = letter, ' '
	}
	opts := &c.leader().opts
	opts.Membership = m
	opts.MemberAlive = func(id keys.NodeID) bool { return letters[id] != 0 && !unicode.IsUpper(letters[id]) }
	opts.MemberPlace = func(id keys.NodeID) spread.Member {
		return spread.Member{Place: spread.Place{Site: strings.Trim(strings.ToLower(string(letters[id])), "?\x00")}}
	}
	return m
}

// Each change adds or removes its last member, in the notation of setMembers.
func TestSiteRuleCoversTheControlPlane(t *testing.T) {
	const (
		safe = "a+b ab+c abc+a abca+b abca-b abc-a ab-c ab-C ab-? aabb-C abc+? a+a a-a b-a aaa+b aab-a aab+c aa-B aab-'c aab-~c"
		bad  = "ab+a aac-b aac-B aabc+a aab+a aa-b ab+? ab?-c abc'a+a ab'c+a aab'b-c aab~b-c"
	)
	try := func(c *fakeCluster, changes string, allowed bool) {
		t.Helper()
		for change := range strings.FieldsSeq(changes) {
			m := c.setMembers(11, change)
			method, node := http.MethodDelete, 10+len(m.members)
			if strings.Contains(change, "+") {
				method, node = http.MethodPut, node+1
			}
			for _, dryRun := range []bool{true, false} {
				status, text := c.request(1, method, fmt.Sprintf("/api/v1/cluster/members/%d?dry_run=%t", node, dryRun), "")
				if status < 300 != allowed || m.changes > 0 != (allowed && !dryRun) || !allowed && !strings.Contains(text, spread.Consent("t")) {
					t.Errorf("%s, dry run %t: %d changes, %d %s", change, dryRun, m.changes, status, text)
				}
			}
		}
	}
	c := newSitesCluster(t, "abc", "create u 2 3", "create t 2 3", "step 5")
	c.allowMajority("u")
	try(c, safe, true)
	try(c, bad, false)
	c.allowMajority("t")
	try(c, bad, true)
	for _, sites := range []string{"???", "aab"} {
		try(newSitesCluster(t, sites, "create t 2 3", "step 5"), bad, true)
	}
}
