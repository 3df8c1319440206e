package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func extendRole(m map[int32]time.Time, table int32, until time.Time) {
	if until.After(m[table]) {
		m[table] = until
	}
}

const strictSource = `{"name":"a","table":"u","remote":"rome","stream":{"name":"kafka/k/u"},"role_ms":10000}`

// takesWrites says whether a node would take a write of table u as it was told.
func (n *fakeNode) takesWrites(now time.Time) bool {
	i := slices.IndexFunc(n.known, func(t metaapi.Table) bool { return t.Name == "u" })
	return i >= 0 && n.known[i].ReadOnly == "" && (!n.known[i].NeedsRole || now.Before(n.roles[n.known[i].ID]))
}

// fencedPair is a source and its target with a strict fence between them.
type fencedPair struct {
	source, target linkCluster
	rand           *rand.Rand
	cut            bool // the source does not reach the target
	forgetful      bool // the target does not remember what it has granted
	calm           bool // nobody loses the lead
}

func newFencedPair(t *testing.T, seed uint64) *fencedPair {
	p := &fencedPair{source: newLinkCluster(t), target: newLinkCluster(t), rand: rand.New(rand.NewPCG(seed, 7))}
	for _, s := range p.source.metas {
		s.links.AskPeer = convertAskPeer(p.ask)
	}
	p.source.ok("PUT", "/api/v1/links", set(rome, strictSource))
	p.target.ok("PUT", "/api/v1/links", set(rome, `{"name":"a","table":"u","remote":"rome","inbound":{"source":"u"},"read_only":"target","role_ms":10000}`))
	p.target.hear(wordOf(p.source.leader().lead))
	return p
}

func (p *fencedPair) ask(context.Context, []string) (word PeerWord, err error) {
	if p.cut || p.rand.IntN(10) == 0 {
		return word, errors.New("no route")
	}
	if out := p.target.leader().view(func(l *leading) outcome {
		word = wordOf(l)
		return done
	}); !out.ok() || p.rand.IntN(10) == 0 {
		return word, errors.New("no answer") // it may have been given all the same
	}
	return word, nil
}

func wordOf(l *leading) (word PeerWord) {
	answer, _ := l.links.AnswerPoll("2", "")
	data, _ := json.Marshal(answer)
	_ = json.Unmarshal(data, &word)
	return word
}

// poll has a cluster's leader ask its peers once.
func (c linkCluster) poll() {
	s := c.leader()
	for _, peer := range s.links.Peers() {
		asked := make(chan struct{})
		go func() { defer close(asked); s.links.PollPeer(context.Background(), peer) }()
		for waits := true; waits; {
			select {
			case <-asked:
				waits = false
			case <-time.After(time.Millisecond): // it waits for what it has written
				c.stepMetas()
			}
		}
	}
}

func (c linkCluster) hear(word PeerWord) {
	c.peerAnswers(&word)
	c.poll()
	c.leader().links.AskPeer = convertAskPeer(nil)
}

func (c linkCluster) link(name string) admin.Link {
	l := c.leader().lead
	return l.links.Status(l.state.Links[name], false)
}

func overriding(body string) string { return `{"risk_two_writers":true,` + body[1:] }

// step lets a second pass; the target's clock runs faster by up to a twentieth.
func (p *fencedPair) step(i int) {
	for _, c := range []linkCluster{p.source, p.target} {
		if !p.calm && p.rand.IntN(15) == 0 {
			c.store.elect(0)
		}
		c.step(time.Second)
	}
	if i%20 == 19 {
		p.target.step(time.Second)
	}
	p.source.poll()
}

// takeOver tries what a failover does, and says whether the target takes writes.
func (p *fencedPair) takeOver() bool {
	leader := p.target.metaLeader()
	if status, _ := p.target.request(leader, "POST", "/api/v1/links/a/given-up", `{"given_up":true}`); status != http.StatusOK {
		return false
	}
	if l := p.target.leader().lead; l != nil && p.forgetful {
		l.links.Leases.Forget("a")
	}
	status, _ := p.target.request(leader, "POST", "/api/v1/links/a/turn", `{"turn":"serving","if":[""]}`)
	return status == http.StatusOK
}

// run cuts the two off from each other, has the target take over, and heals. It returns for how many seconds the source took writes before that, and after.
func (p *fencedPair) run() (before, after int, open bool) {
	cut, heal := 5+p.rand.IntN(20), 40+p.rand.IntN(40)
	failover := cut + p.rand.IntN(30) - 5
	for i := range 100 {
		p.cut = i >= cut && i < heal
		p.step(i)
		open = open || i >= failover && p.takeOver()
		for _, id := range p.source.nodeIDs() {
			if p.source.nodes[id].takesWrites(p.source.now) {
				if open {
					after++
				} else {
					before++
				}
			}
		}
	}
	return before, after, open
}

// Under a strict fence no two clusters take writes, whoever is cut off and leads, and whatever gets lost. Without (M9) they do.
//
//suite:norace
func TestRolesDoNotOverlap(t *testing.T) {
	testenv.Slow(t)
	blind := true
	for seed := range uint64(15) {
		p := newFencedPair(t, seed)
		before, after, open := p.run()
		if after > 0 || before == 0 || !open {
			t.Fatalf("seed %d: the source took writes in %d node seconds before the failover and %d after it; the target took over: %t", seed, before, after, open)
		}
		if u := p.source.table("u"); u.Turn != metaapi.TurnGone {
			t.Errorf("seed %d: the source has heard nothing: %+v", seed, u)
		}
		if blind {
			p = newFencedPair(t, seed)
			p.forgetful = true
			_, after, _ := p.run()
			blind = after == 0
		}
	}
	if blind {
		t.Error("the check is blind")
	}
}

// What a strict fence says of itself, and what it refuses.
func TestRoles(t *testing.T) {
	p := newFencedPair(t, 1)
	p.calm = true
	c := p.source
	role := func() *admin.Role {
		return c.link("a").Role
	}
	if r := role(); !r.Holds || !r.Serving {
		t.Errorf("at once after the link was made: %+v", r)
	}
	p.cut = true
	for i := range 15 {
		p.step(i)
	}
	if r := role(); r.Holds {
		t.Errorf("after 15 seconds: %+v", r)
	}
	if list := c.leader().Roles(); len(list) != 1 || list[0].Left > 0 {
		t.Errorf("%+v", list)
	}
	c.ok("PUT", "/api/v1/links", overriding(set("", strings.Replace(strictSource, `,"role_ms":10000`, "", 1))))
	c.step(2 * time.Second)
	if !c.nodes[1].takesWrites(c.now) {
		t.Error("without a strict fence it takes no writes")
	}
	c.refused("PUT", "/api/v1/links", set("", strings.Replace(strictSource, "10000", "-1", 1)), 400, "-1 ms")
	c.ok("PUT", "/api/v1/links", set("", fmt.Sprintf(`{"name":"b","table":"v","remote":"rome","stream":{"name":"k"},"inbound":{"source":"v"},"role_ms":%d}`, 10000)))
	c.refused("POST", "/api/v1/links/b/given-up", `{"given_up":true}`, http.StatusConflict, "--risk-two-writers")
}

// Disks from before a switchover make the remote cluster serve too.
func TestOnlyTheEarlierOfTwoWritersHasALease(t *testing.T) {
	for _, earlier := range []bool{true, false} {
		p := newFencedPair(t, 1)
		p.calm, p.cut = true, !earlier
		for i := range 15 {
			p.step(i)
		}
		p.target.ok("PUT", "/api/v1/links", set("", strictSource))
		p.target.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":["gone"]}`)
		p.cut = false
		for i := range 15 {
			p.step(i)
		}
		if takes := p.source.nodes[1].takesWrites(p.source.now); takes != earlier {
			t.Errorf("earlier %t: it takes writes: %t", earlier, takes)
		}
	}
}

func TestOnlyAFailoverThatWasRevertedFencesNoMore(t *testing.T) {
	for name, next := range map[string]func(p *fencedPair){
		"after the failback": func(p *fencedPair) { p.target.ok("POST", "/api/v1/links/a/given-up", `{"given_up":false}`) },
		"on old disks":       func(*fencedPair) {},
		"with a lower number": func(p *fencedPair) { // an earlier one was made while a clock was ahead
			p.target.ok("POST", "/api/v1/links/a/given-up", `{"given_up":false}`)
			p.source.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":["serving"]}`)
			p.source.ok("POST", "/api/v1/links/a/yield", fmt.Sprintf(`{"number":%d}`, p.target.now.Add(time.Hour).Unix()))
			p.source.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":["gone"]}`)
		},
	} {
		p := newFencedPair(t, 1)
		p.calm = true
		p.source.ok("PUT", "/api/v1/links", overriding(set("", standby)))
		settle := func(want metaapi.Turn) *link {
			t.Helper()
			for i := range 10 {
				p.step(i)
			}
			k := p.source.leader().lead.state.Links["a"]
			if k.Token.SwitchoverState() != want || k.PeerFailoverID > k.FailbackID != (want == metaapi.TurnGone) {
				t.Fatalf("%s: the source is %+v, want %q", name, k.State, want)
			}
			return k
		}
		for range 2 {
			p.target.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true}`)
			owed := settle(metaapi.TurnGone).PeerFailoverID
			for range 2 {
				p.source.ok("POST", "/api/v1/links/a/yield", fmt.Sprintf(`{"number":%d}`, p.target.leader().lead.state.Links["a"].FailoverID))
			}
			p.source.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":["gone"]}`)
			if k := settle(metaapi.TurnServing); k.FailbackID != owed { // the target is as before the failback
				t.Errorf("%s: rolled back for %d, want once for %d", name, k.FailbackID, owed)
			}
			next(p)
		}
	}
}

// Old disks of the target may name any of these numbers.
func TestFailbackRemembersEveryNumber(t *testing.T) {
	p := newFencedPair(t, 1)
	p.source.ok("PUT", "/api/v1/links", overriding(set("", standby)))
	linkAt := func(c linkCluster) *link { return c.leader().lead.state.Links["a"] }
	var numbers []int64
	for range 3 {
		p.target.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true}`)
		numbers = slices.Insert(numbers, 0, linkAt(p.target).FailoverID)
	}
	if got := p.target.link("a").Failovers; !slices.Equal(got.Repeats, numbers[1:]) {
		t.Errorf("%+v after the failovers %v", got, numbers)
	}
	const beforeUpgrade = 7
	linkAt(p.source).FailbackID = beforeUpgrade
	p.source.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":["","gone"]}`)
	for _, n := range numbers {
		p.source.ok("POST", "/api/v1/links/a/yield", fmt.Sprintf(`{"number":%d}`, n))
	}
	for _, n := range append(numbers, beforeUpgrade) {
		if k := linkAt(p.source); !k.HasFailedBack(n) || k.FailbackID != numbers[0] {
			t.Errorf("failover %d: %+v", n, k.State)
		}
	}
}

// The target has lost the failover that the source heard of, and fails back the one before it.
func TestFailbackSettlesAHigherNumberThatIsOwed(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""],"owed":900}`)
	c.ok("POST", "/api/v1/links/a/yield", `{"number":800}`)
	if why := c.table("u").Inbound[0].Paused; why != "" {
		t.Errorf("the rollback cannot start: %s", why)
	}
}

// Each cluster has failed over from the other. The source has earlier failed back a number from a clock
// that was ahead.
func TestOneOfTwoFailoversCounts(t *testing.T) {
	for ahead, want := range map[int64]metaapi.Turn{-5: "", 0: "", 1: metaapi.TurnGone} { // 0: the lower id
		p := newFencedPair(t, 1)
		p.calm = true
		p.source.ok("PUT", "/api/v1/links", overriding(set("", standby)))
		linkAt := func(c linkCluster) *link { return c.leader().lead.state.Links["a"] }
		reverted := p.source.now.Add(time.Hour).Unix()
		linkAt(p.source).FailbackID, p.source.leader().lead.state.Remotes["rome"].ID = reverted, 127
		for _, c := range []linkCluster{p.source, p.target} {
			c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true}`)
		}
		linkAt(p.target).FailoverID = linkAt(p.source).FailoverID + ahead
		for i := range 10 {
			p.step(i)
		}
		k := linkAt(p.source)
		if k.Token.SwitchoverState() != want || k.FailoverID <= reverted || strings.Contains(k.TokenReason, "overruled") != (want != "") {
			t.Errorf("the target's is %d ahead: %+v", ahead, k.State)
		}
	}
}

func TestFailoverWithdrawsOnlyTheRollbackBeforeIt(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""]}`)
	for _, step := range []struct {
		path, body string
		withdrawn  bool
	}{
		{"yield", `{"number":7}`, false}, {"given-up", `{"given_up":true}`, true},
		{"given-up", `{"given_up":false}`, true}, {"yield", `{"number":8}`, false},
	} {
		c.ok("POST", "/api/v1/links/a/"+step.path, step.body)
		if in := c.table("u").Inbound[0]; in.Withdrawn != step.withdrawn {
			t.Errorf("after %s: %+v", step.body, in)
		}
	}
}

// A writer that is given a strict fence begins with a lease that nobody has granted (writelease.W5).
func TestSilenceUnderOtherTermsDoesNotCount(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, `{"name":"a","table":"u","remote":"rome","inbound":{"source":"u"},"read_only":"target",`+
		`"role_ms":10000,"witness":{"name":"third","cluster":"here","id":"w","max_loss_ms":5000}}`))
	s := c.leader()
	hear := func(terms admin.LeaseTerms) (unheard bool, lease time.Duration) {
		c.hear(PeerWord{Terms: map[string]admin.LeaseTerms{"a": terms}})
		c.step(time.Second)
		k := s.lead.state.Links["a"]
		return s.lead.links.Leases.LeaseState("a").PeerIsSilent(s.lead.links.Leases.LeaseLink(k), c.now), s.lead.links.Leases.RolesOf(k.TableID).PeerLeaseLeft(k)
	}
	hear(admin.LeaseTerms{})
	c.step(time.Minute)
	same := admin.LeaseTerms{LeaseMS: 10_000, Witness: "w"}
	if unheard, lease := hear(same); unheard || lease < 9*time.Second {
		t.Errorf("when the terms agree again: unheard %t, and the writer's lease ends in %s", unheard, lease)
	}
	c.step(time.Minute)
	if unheard, lease := hear(same); !unheard || lease > 0 {
		t.Errorf("an answer without a change is no request for a lease: unheard %t, lease %s", unheard, lease)
	}
}
