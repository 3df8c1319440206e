package meta

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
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

func TestWhenAPeerBecomesSilent(t *testing.T) {
	for name, c := range map[string]struct {
		link    string
		answers bool // but without the link, as during its removal
		after   time.Duration
	}{
		"without an answer":  {link: standby, after: 4 * time.Second},
		"without its end":    {link: standby, answers: true, after: 10 * time.Second},
		"with a write lease": {link: strictSource, after: 4 * time.Second},
	} {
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
			if (got.Silent != "") != (passed > c.after) || got.Pending != (passed > 0 && passed <= c.after) {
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
