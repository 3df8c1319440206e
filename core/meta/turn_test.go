package meta

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

const standby = `{"name":"a","table":"u","remote":"rome","remote_table":"far","stream":{"name":"kafka/k/u"},"inbound":{"source":"far"}}`

// Whose turn it is outlives what is applied, is changed by one at a time, and decides what clients may do and where they are sent.
func TestTurns(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	turn := func(to, from string) string {
		return `{"turn":"` + to + `","if":[` + from + `],"by":"ann","why":"a test"}`
	}
	c.refused("POST", "/api/v1/links/a/turn", turn("asleep", `""`), http.StatusBadRequest, "asleep")
	c.ok("POST", "/api/v1/links/a/turn", turn("leaving", `""`))
	if u := c.table("u"); u.ReadOnly == "" || u.Turn != metaapi.TurnLeaving {
		t.Errorf("%+v", u)
	}
	c.refused("POST", "/api/v1/links/a/turn", turn("serving", `"gone"`), http.StatusConflict, "ann: a test")
	c.ok("POST", "/api/v1/links/a/turn", turn("gone", `"leaving"`))
	c.ok("PUT", "/api/v1/links", set(rome, strings.Replace(standby, "kafka/k/u", "kafka/k/v", 1)))
	if u := c.table("u"); u.Turn != metaapi.TurnGone || u.Streams[0].Name != "kafka/k/v" {
		t.Errorf("after another file was applied: %+v", u)
	}

	var resp wire.QueryCfgResponse
	c.callAt(c.leader(), wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "u"}, &resp)
	if resp.Err != wire.ErrServiceNotActive {
		t.Errorf("before the other cluster was asked: %+v", resp)
	}
	far := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: 77, PartitionCount: 8}
	for i := range int32(8) {
		far.Partitions = append(far.Partitions, wire.PartitionConfiguration{PID: keys.PartitionID{Table: 77, Index: i}})
	}
	if list := c.leader().redirects.Refresh(c.leader().lead.links); len(list) != 1 || list[0].Name != "far" || list[0].Metas[0] != "10.2.0.1:34601" {
		t.Errorf("%+v", list)
	}
	c.leader().redirects.Routing[c.table("u").ID] = far
	c.callAt(c.leader(), wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "u", PartitionIndices: []int32{3}}, &resp)
	if resp.AppID != 77 || resp.PartitionCount != 8 || len(resp.Partitions) != 1 || resp.Partitions[0].PID.Index != 3 {
		t.Errorf("%+v", resp)
	}
	c.callAt(c.leader(), wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "u", Here: true}, &resp)
	if resp.AppID != c.table("u").ID || len(resp.Partitions) != 4 {
		t.Errorf("a tool is sent away: %+v", resp)
	}
}

// A cluster took over, and is lost in its turn: this one takes over from it, whatever it said before, and gives way itself when it hears of a later time.
func TestGivenUpInTurn(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	link := func() *link { return c.leader().lead.state.Links["a"] }
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""],"owed":5}`)
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"rome burns"}`)
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":["gone"]}`)
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":["serving"],"owed":5}`)
	if k := link(); k.Token != linkrole.Promoted || k.FenceReason == "" || k.PeerFailoverID != 0 {
		t.Errorf("it gives way to a cluster that it has given up since: %+v", k)
	}
	later, seed := link().FailoverID+1, link().SyncID
	c.ok("POST", "/api/v1/links/a/turn", fmt.Sprintf(`{"turn":"gone","if":["serving"],"owed":%d}`, later))
	if k := link(); k.Token != linkrole.Redirecting || k.FenceReason != "" || k.PeerFailoverID != later || k.SyncID <= seed {
		t.Errorf("it was given up later than it has given the other one up: %+v", k)
	}
}

// Of two switches of one link the later one goes on, and the other one can neither end nor undo it.
func TestTurnsOfTwoSwitches(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	turn := func(to, run string) string {
		return `{"turn":"` + to + `","if":["","leaving","serving"],"run":"` + run + `","by":"ann","why":"switch ` + run + `"}`
	}
	c.ok("POST", "/api/v1/links/a/turn", turn("leaving", "1"))
	c.ok("POST", "/api/v1/links/a/turn", turn("leaving", "2"))
	for _, to := range []string{"left", "serving"} {
		c.refused("POST", "/api/v1/links/a/turn", turn(to, "1"), http.StatusConflict, "switch 2")
	}
	c.ok("POST", "/api/v1/links/a/turn", turn("left", "2"))
	if u := c.table("u"); u.ReadOnly == "" || u.Turn != metaapi.TurnLeaving {
		t.Errorf("to clients it is %+v", u)
	}
	c.refused("POST", "/api/v1/links/a/turn", turn("serving", "2"), http.StatusConflict, "is left here")
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":["left"],"by":"ann","why":"a failover"}`)
}

// A cluster that was given up hears of it, takes nothing of the other before it gives way, and does so once.
func TestGivenUp(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, standby))
	l := c.leader().lead
	l.links.Startup.Pending = map[string]bool{"rome": true}
	if u := l.links.Startup.Apply(l.state.tableByName("u")); u.ReadOnly == "" || u.Inbound[0].Paused == "" {
		t.Errorf("before rome was heard: %+v", u)
	}
	if v := l.links.Startup.Apply(l.state.tableByName("v")); v.ReadOnly != "" {
		t.Errorf("a table without a link waits: %+v", v)
	}
	before := l.tables
	l.links.LiftStartupFence("rome")
	if u := l.links.Startup.Apply(l.state.tableByName("u")); u.ReadOnly != "" || l.tables == before {
		t.Errorf("after it was: %+v", u)
	}

	c.refused("POST", "/api/v1/links/a/yield", `{"number":5}`, http.StatusConflict, "must redirect its clients")
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""],"owed":5}`)
	if in := c.table("u").Inbound[0]; !strings.Contains(in.Paused, "failback") || in.Yield != 0 {
		t.Errorf("%+v", in)
	}
	c.ok("POST", "/api/v1/links/a/yield", `{"number":5}`)
	if in := c.table("u").Inbound[0]; in.Paused != "" || in.Yield != 5 {
		t.Errorf("%+v", in)
	}
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"under water"}`)
	first := c.leader().lead.state.Links["a"].FailoverID
	if in := c.table("u").Inbound[0]; !strings.Contains(in.Paused, "under water") {
		t.Errorf("%+v", in)
	}
	if got := c.ok("GET", "/api/v1/given-up/2", ""); !strings.Contains(got, `"a":{"number":`) || strings.Contains(c.ok("GET", "/api/v1/given-up/3", ""), "number") {
		t.Error(got)
	}
	seed := c.table("u").Inbound[0].Seed
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":false}`)
	if in := c.table("u").Inbound[0]; in.Seed <= seed || in.Paused != "" {
		t.Errorf("heard again, by seed %d, was %d: %+v", in.Seed, seed, in)
	}
	c.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true}`)
	if k := c.leader().lead.state.Links["a"]; k.FailoverID <= first {
		t.Errorf("the second time has number %d, the first had %d", k.FailoverID, first)
	}
}
