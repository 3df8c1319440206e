package meta

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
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

func TestLinkThatIsRemovedInSilenceLeavesTheDoubt(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	live := func() writers.Live {
		all, err := c.leader().Writers()
		if err != nil {
			t.Fatal(err)
		}
		return all[c.table("u").ID].Live
	}
	if got := live(); got != (writers.Live{}) {
		t.Errorf("before the first answer is due: %+v", got)
	}
	c.step(time.Minute)
	if got := live(); got != (writers.Live{Silent: "rome"}) {
		t.Errorf("without an answer: %+v", got)
	}
	silent := c.now
	c.ok("DELETE", "/api/v1/links/a", "")
	if got := live(); got.Silent != "" || got.Other.Continues() || !got.Other.Affects(silent) {
		t.Errorf("without the link: %+v", got)
	}
}

func TestClusterThatIsFencedOffIsNotSilent(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""]}`)
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"rome burns"}`)
	c.turn("serving")
	c.step(time.Minute)
	all, err := c.leader().Writers()
	if got := all[c.table("u").ID]; err != nil || got.Silent != "" || got.Other.Affects(c.now) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestRebuiltControlPlaneKeepsTheDoubt(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	c.step(5 * time.Second)
	c.rebuild(1, 2, 3)
	c.step(5 * time.Second)
	all, err := c.leader().Writers()
	if err != nil || all[c.table("u").ID].Silent == "" || all[c.table("v").ID].Silent != "" {
		t.Errorf("%+v, %v", all, err)
	}
}
