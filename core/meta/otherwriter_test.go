package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (c linkCluster) turn(to string) {
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"`+to+`","if":["","leaving","gone"]}`)
}

func TestOtherWriterFollowsTheLinks(t *testing.T) {
	const head, out, in = `{"name":"a","table":"u","remote":"rome"`, `,"stream":{"name":"kafka/k/u"}`, `,"inbound":{"source":"u"}`
	const readOnly = `,"read_only":"a standby"`
	for name, want := range map[string]struct {
		link  string
		other bool
	}{
		"a source":              {out, false},
		"a target":              {in + readOnly, true},
		"a writable target":     {in, true},
		"a standby's writer":    {out + in, false},
		"a standby":             {out + in + readOnly, true},
		"one of two that write": {out + in + `,"spec":{"direction":"both"}`, true},
	} {
		c := newLinkCluster(t)
		c.ok("PUT", "/api/v1/links", set(rome, head+want.link+"}"))
		linked := c.now
		if got := c.table("u").OtherWriter; got.Continues() != want.other {
			t.Errorf("%s: %+v", name, got)
		}
		c.peerAnswers(&PeerWord{Cluster: "rome"})
		c.ok("DELETE", "/api/v1/links/a", "")
		if got := c.table("u").OtherWriter; got.Affects(linked) != want.other || got.Affects(c.now.Add(2*time.Second)) {
			t.Errorf("%s, without its link: %+v", name, got)
		}
	}
}

func TestOtherWriterOutlivesItsLink(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.turn("leaving")
	c.turn("gone")
	c.step(time.Minute)
	away := c.now
	c.turn("serving")
	c.ok("DELETE", "/api/v1/links/a", "")
	c.ok("DELETE", "/api/v1/tables/u/linked", "")
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.step(time.Minute)
	if got := c.table("u").OtherWriter; got.Cluster != "rome" || !got.Affects(away) || got.Affects(c.now) {
		t.Errorf("%+v", got)
	}
}

func TestOtherWriterIsRecordedWhenTheUpgradeIsFinalized(t *testing.T) {
	c := newLinkCluster(t)
	version := &c.leader().lead.state.version
	*version = versionRow{metaapi.Version4, metaapi.Version4}
	c.leader().lead.links = c.leader().links.NewLeader(c.leader().lead.linkEnv())
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.turn("leaving")
	c.turn("gone")
	away := c.now
	c.turn("serving")
	if got := c.table("u").OtherWriter; got != (writers.Other{}) {
		t.Errorf("release 0.4.0 would drop %+v", got)
	}
	*version = versionRow{metaapi.Version5, metaapi.Version5}
	c.step(time.Minute)
	if got := c.table("u").OtherWriter; !got.Affects(away) || got.Affects(c.now) {
		t.Errorf("%+v", got)
	}
}

func TestGoldenOtherWriter(t *testing.T) {
	for _, state := range []string{"since", "until"} {
		record := `"other_writer":{"cluster":"rome","` + state + `":"2027-01-15T08:00:00Z"}`
		table, err := decodeRow[metaapi.Table]([]byte(`{"v":1,"row":{` + record + `}}`))
		if err != nil || !strings.Contains(string(encodeRow(table)), record) || table.OtherWriter.Continues() != (state == "since") {
			t.Errorf("%s, %v", encodeRow(table), err)
		}
	}
}

func (c linkCluster) live(table string) writers.Live { return c.liveFor(table, c.now) }

// liveFor returns what must be noted for rows up to a time.
func (c linkCluster) liveFor(table string, newest time.Time) writers.Live {
	c.t.Helper()
	id := c.table(table).ID
	all, err := c.leader().Writers(writers.Query{Tables: []int32{id}, Age: c.now.Sub(newest)})
	if err != nil {
		c.t.Fatal(err)
	}
	return all[id]
}

// report is the answer of a peer that has created its end of link a at a time.
func report(created int64) (word PeerWord) {
	_ = json.Unmarshal(fmt.Appendf(nil, `{"tables":{"a":{"created_unix":%d,"version4":true}}}`, created), &word)
	return word
}

func TestOnlyAnAnswerEndsTheDoubtAboutASilentPeer(t *testing.T) {
	remove := func(c linkCluster) { c.ok("DELETE", "/api/v1/links/a", "") }
	unlink := func(c linkCluster) { c.ok("DELETE", "/api/v1/tables/u/linked", "") }
	relink := func(c linkCluster) { c.ok("PUT", "/api/v1/links", set(rome, standby)) }
	rebuild := func(c linkCluster) { c.rebuild(1, 2, 3); c.step(5 * time.Second) }
	answer := func(c linkCluster) { c.hear(report(7)) }
	fence := func(c linkCluster) { c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"rome burns"}`) }
	recall := func(c linkCluster) {
		id := c.table("u").ID
		c.command(cmd("drop u"))
		c.command(cmd(fmt.Sprint("recall ", id)))
		c.step(5 * time.Second)
	}
	for name, steps := range map[string][]func(linkCluster){
		"an answer":                  {answer},
		"the link is removed":        {remove},
		"the link is replaced":       {remove, relink, answer},
		"the peer replaces its end":  {func(c linkCluster) { c.hear(report(8)) }},
		"the peer is fenced off":     {fence},
		"a rebuild and an unlink":    {rebuild, unlink},
		"a rebuild and a new link":   {rebuild, relink, answer},
		"a rebuild, drop and recall": {rebuild, recall},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLinkCluster(t)
			relink(c)
			if got := c.live("u"); got.Silent != "" {
				t.Errorf("before the first answer is due: %+v", got)
			}
			answer(c)
			c.step(time.Minute)
			silent, present := c.now, writers.Notes{}.Next(c.live("u"), c.now)
			if got := present.Limit(writers.Other{}); !got.Silent || got.Cluster != "rome" {
				t.Fatalf("without an answer: %+v", got)
			}
			c.step(time.Second)
			for _, step := range steps {
				step(c)
				present = present.Next(c.live("u"), c.now)
			}
			absent := writers.Notes{}.Next(c.live("u"), c.now) // of a folder that was unavailable until now
			for _, notes := range []writers.Notes{present, absent} {
				if got := notes.Limit(writers.Other{}); got.Affects(silent) != (name != "an answer") || got.Affects(c.now.Add(5*time.Second)) {
					t.Errorf("%+v", notes)
				}
			}
			if got := c.live("v"); got != (writers.Live{}) {
				t.Errorf("a table without links: %+v", got)
			}
		})
	}
}

// peerAnswers sets the answer to all further polls, or none. It returns the number of those polls.
func (c linkCluster) peerAnswers(word *PeerWord) (polls *int) {
	polls = new(int)
	c.leader().links.AskPeer = convertAskPeer(func(context.Context, []string) (PeerWord, error) {
		if *polls++; word == nil {
			return PeerWord{}, errors.New("no answer")
		}
		return *word, nil
	})
	return polls
}

// pairedWithRome returns the writer of a pair, whose table u has link a.
func pairedWithRome(t *testing.T) linkCluster {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.leader().lead.links.Pairs = struct{ pairing.Expander }{}
	c.ok("PUT", "/api/v1/links", strings.Replace(pairWithRome, `"first":"rome"`, `"first":"fra1"`, 1))
	catalog := &admin.Catalog{Terms: "same", CatalogState: admin.CatalogState{Owner: "fra1"}}
	c.leader().lead.links.PairWatch.RecordAnswer(admin.CatalogAnswer{Catalog: catalog}, c.now, nil)
	c.text(func(tx *tx) outcome { tx.links().NextPairStep(map[string]bool{}); return done })
	c.hear(report(7))
	return c
}

// The peer may have taken over and accepted writes since its last answer, although that answer is only a second old.
func TestLinkEndsWithoutDoubtOnlyAfterANewAnswer(t *testing.T) {
	unchanged, tookOver := report(7), report(7)
	tookOver.GivenUp = map[string]GivenUp{"a": {Number: 1, Why: "a failover"}}
	for request, end := range map[string]func(linkCluster){
		"link rm":       func(c linkCluster) { c.ok("PUT", "/api/v1/links", `{"remove":["a"],"unpair":true}`) },
		"a drop":        func(c linkCluster) { c.request(c.metaLeader(), "DELETE", "/api/v1/tables/u", "") },
		"a drop by RPC": func(c linkCluster) { c.dropByRPC("u") },
		"a swap":        func(c linkCluster) { c.request(c.metaLeader(), "PUT", "/api/v1/tables/u/swap", `{"by":"v"}`) },
	} {
		for peer, answer := range map[string]*PeerWord{
			"is unchanged": &unchanged, "is down": nil, "has taken over": &tookOver, "has no end": {Cluster: "rome"},
		} {
			t.Run(request+", and the peer "+peer, func(t *testing.T) {
				c := pairedWithRome(t)
				c.step(time.Second)
				id, before := c.table("u").ID, c.now
				c.peerAnswers(answer)
				end(c)
				state := c.leader().lead.state
				if got := state.tables[id].OtherWriter; got.Affects(before) != (peer != "is unchanged") {
					t.Errorf("%+v", got)
				}
				if state.Links["a"] != nil && peer != "has taken over" {
					t.Error("the link is left")
				}
			})
		}
	}
}

func (c linkCluster) dropByRPC(table string) {
	replied := make(chan struct{})
	var w wire.Writer
	wire.AppendRequest(&w, &wire.Request{Name: wire.RPCDropApp}, &wire.DropAppRequest{AppName: table})
	var req wire.Request
	testenv.Must(c.t, wire.ParseRequest(w.Bytes(), &req))
	c.leader().Handle(req.Name, req.Body, func(wire.ErrorCode, wire.Message) { close(replied) })
	testenv.Await(c.t, "the reply", func() bool {
		c.stepMetas()
		select {
		case <-replied:
			return true
		default:
			return false
		}
	})
}

func TestDropDoesNotWaitForASilentPeer(t *testing.T) {
	c := pairedWithRome(t)
	c.step(time.Minute)
	id, polls := c.table("u").ID, c.peerAnswers(nil)
	c.ok("DELETE", "/api/v1/tables/u", "")
	if got := c.leader().lead.state.tables[id].OtherWriter; *polls > 0 || !got.Continues() {
		t.Errorf("after %d polls: %+v", *polls, got)
	}
}

func TestChangesThatAskNoPeerLeaveADoubt(t *testing.T) {
	for name, change := range map[string][3]string{
		"the peer is fenced off":   {"POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"rome burns"}`},
		"the link's table changes": {"PUT", "/api/v1/links", set(rome, strings.Replace(standby, `"u"`, `"v"`, 1))},
		"the link's peer changes":  {"PUT", "/api/v1/links", set(oslo, strings.Replace(standby, "rome", "oslo", 1))},
	} {
		c := newLinkCluster(t)
		c.ok("PUT", "/api/v1/links", set(rome, standby))
		c.hear(report(7))
		c.step(time.Second)
		before := c.now
		c.ok(change[0], change[1], change[2])
		if got := c.table("u").OtherWriter; got.Cluster != "rome" || !got.Affects(before) || got.Continues() {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestWhichAnswersWithoutTheLinkConfirm(t *testing.T) {
	for name, c := range map[string]struct {
		earlier  map[string]admin.LinkWord
		answer   PeerWord
		confirms bool
	}{
		"the peer's end is still to come":  {answer: PeerWord{Cluster: "rome"}, confirms: true},
		"release 0.4.0 has other links":    {answer: PeerWord{Tables: map[string]admin.LinkWord{"b": {}}}, confirms: true},
		"release 0.3.0 reports on no link": {answer: PeerWord{Terms: map[string]admin.LeaseTerms{}}},
		"the peer has removed its end":     {earlier: report(7).Tables, answer: PeerWord{Cluster: "rome"}},
		"likewise, below cluster version 4": {
			earlier: map[string]admin.LinkWord{"a": {PeerFacts: admin.PeerFacts{CreatedUnix: 7}}}, answer: PeerWord{Cluster: "rome"},
		},
	} {
		cluster := newLinkCluster(t)
		cluster.ok("PUT", "/api/v1/links", set(rome, standby))
		cluster.hear(PeerWord{Tables: c.earlier})
		cluster.step(time.Minute)
		cluster.peerAnswers(&c.answer)
		cluster.poll()
		if got := cluster.live("u"); (got.Silent == "") != c.confirms {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestWhenAPeerBecomesSilent(t *testing.T) {
	for name, c := range map[string]struct {
		link    string
		answers bool // but without the link, as during its removal
	}{
		"without an answer":  {link: standby},
		"without its end":    {link: standby, answers: true},
		"with a write lease": {link: strictSource},
	} {
		const after = 4 * time.Second
		cluster := newLinkCluster(t)
		cluster.ok("PUT", "/api/v1/links", set(rome, c.link))
		cluster.step(time.Minute)
		word := report(7)
		word.Roles = map[string]int64{"a": 10000}
		cluster.hear(word)
		for heard := cluster.now; cluster.now.Sub(heard) < 12*time.Second; cluster.step(700 * time.Millisecond) {
			if c.answers {
				cluster.hear(PeerWord{})
			}
			passed, got := cluster.now.Sub(heard), cluster.live("u")
			if (got.Silent != "") != (passed > after) || got.Pending != (passed > 0 && passed <= after) {
				t.Errorf("%s, after %v: %+v", name, passed, got)
			}
		}
	}
}

func TestOnlyALaterAnswerConfirmsARow(t *testing.T) {
	for _, link := range []string{standby, strictSource} {
		c := newLinkCluster(t)
		c.ok("PUT", "/api/v1/links", set(rome, link))
		c.step(time.Minute)
		earlier := c.now
		c.hear(report(7))
		c.step(time.Second)
		later, pollWake := c.now, c.leader().links.PollWake
		if got := c.liveFor("u", earlier); got.Pending || got.Silent != "" || len(pollWake) > 0 {
			t.Errorf("for a row from before the answer: %+v", got)
		}
		if got := c.liveFor("u", later); !got.Pending || len(pollWake) == 0 {
			t.Errorf("for a row from after the answer: %+v", got)
		}
		c.step(time.Second)
		c.hear(report(7))
		if got := c.liveFor("u", later); got.Pending || got.Silent != "" {
			t.Errorf("after the next answer: %+v", got)
		}
	}
}

// Without its end, the peer's table has accepted writes, which the new end may merge into this table.
func TestPeerThatQuicklyReplacesItsEndLeavesADoubt(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.hear(report(7))
	if got := c.live("u"); got.Other != (writers.Other{}) {
		t.Errorf("after the first report: %+v", got)
	}
	c.step(time.Second)
	unlinked := c.now
	c.step(time.Second)
	c.hear(report(8))
	if got := c.live("u"); !got.Other.Affects(unlinked) || got.Other.Continues() {
		t.Errorf("%+v", got)
	}
}

func TestLinkFromTheFutureConfirmsNothing(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.leader().lead.links.Links["a"].CreatedUnix += 3600
	if got := c.live("u"); got.Silent != "rome" {
		t.Errorf("%+v", got)
	}
}

// This cluster has missed a failover to oslo, and has no link with oslo any more.
func TestStandbyThatNamesAnotherWriterLeavesADoubt(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	var word PeerWord
	testenv.Must(t, json.Unmarshal([]byte(`{"tables":{"a":{"created_unix":7,"version4":true,"writer":{"name":"oslo","id":3}}}}`), &word))
	var notes writers.Notes
	for range 3 {
		c.step(2 * time.Second)
		c.hear(word)
		notes = notes.Next(c.live("u"), c.now)
		if got := notes.Limit(writers.Other{}); got.Cluster != "oslo" || !got.Continues() {
			t.Fatalf("%+v", got)
		}
	}
	named := c.now
	c.step(time.Second)
	c.hear(report(7))
	if got := notes.Next(c.live("u"), c.now).Limit(writers.Other{}); got.Continues() || !got.Affects(named) {
		t.Errorf("afterwards: %+v", got)
	}
}

func TestClusterThatIsFencedOffIsNotSilent(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""]}`)
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"rome burns"}`)
	c.turn("serving")
	c.step(time.Minute)
	if got := c.live("u"); got.Silent != "" || got.Other.Affects(c.now) {
		t.Errorf("%+v", got)
	}
}

func TestLinksThatARebuildHasLostCountOnceTheUpgradeIsFinalized(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.step(5 * time.Second)
	c.rebuild(1, 2, 3)
	c.step(5 * time.Second)
	lead := c.leader().lead
	lead.state.tables[c.table("u").ID].OtherWriter = writers.Other{} // as below cluster version 5
	lead.links = c.leader().links.NewLeader(lead.linkEnv())
	c.step(5 * time.Second)
	if got := c.live("u"); !got.Other.Continues() {
		t.Errorf("%+v", got)
	}
}
