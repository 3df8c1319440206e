package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// M1: a leader that does not know that it was deposed changes nothing, and what it is asked is not lost in silence.
func TestDeposedLeaderIsFenced(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	old := c.metas[1]
	c.store.elect(2)
	c.step(2 * time.Second)
	rows := len(c.store.rows)
	// Both believe to lead: the store tells the first one that it still does.
	term := old.lead
	if term != nil {
		t.Fatal("the first leader noticed: the test must make it believe")
	}
	old.opts.Store = believer{&fakeStore{c.store, 2}}
	old.mu.Lock()
	old.begin(c.store.term, encodeRow(fenceRow{Number: 1, Node: 1, Term: 2}), c.metas[2].lead.state)
	old.mu.Unlock()
	var resp wire.CreateAppResponse
	o := wire.CreateAppOptions{PartitionCount: 4, ReplicaCount: 3, AppType: "pegasus"}
	c.callAt(old, wire.RPCCreateApp, &wire.CreateAppRequest{AppName: "t", Options: o}, &resp)
	if resp.Err == wire.ErrOK || len(c.store.rows) != rows || old.lead != nil {
		t.Errorf("answer %s, %d rows before and %d after, still leads: %t", resp.Err, rows, len(c.store.rows), old.lead != nil)
	}
	if c.metas[2].lead == nil {
		t.Error("the new leader was disturbed")
	}
}

// believer is the store of a member that thinks that it leads.
type believer struct{ *fakeStore }

func TestForwardNamesTheLeader(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(2 * time.Second)
	var q wire.QueryCfgResponse
	c.callAt(c.metas[2], wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "t"}, &q)
	if q.Err != wire.ErrForwardToOthers || len(q.Partitions) != 1 || q.Partitions[0].Primary.String() != "10.0.1.1:34601" || !q.IsStateful {
		t.Errorf("%+v", q)
	}
	var d wire.DropAppResponse
	if c.callAt(c.metas[2], wire.RPCDropApp, &wire.DropAppRequest{AppName: "t"}, &d); d.Err != wire.ErrForwardToOthers {
		t.Error(d.Err)
	}
	c.store.leader = 0
	if c.callAt(c.metas[2], wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "t"}, &q); q.Err != wire.ErrForwardToOthers || len(q.Partitions) != 0 {
		t.Errorf("%+v", q)
	}
	var not *metaapi.NotLeaderError
	c.store.elect(3)
	if _, err := c.metas[2].HeartbeatWait(context.Background(), c.heartbeat(c.nodes[1])); !errors.As(err, &not) || not.Leader != "meta3:34701" {
		t.Error(err)
	}
}

func TestLeaders(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	var q wire.QueryCfgResponse
	c.callAt(c.metas[1], wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: "t"}, &q)
	reply, err := c.metas[1].Leaders(&metaapi.LeadersQuery{Table: q.AppID})
	if err != nil || len(reply.Nodes) != 2 {
		t.Fatalf("%+v %v", reply, err)
	}
	for i, id := range reply.Nodes {
		if got, want := c.heartbeat(c.nodes[id]).ClientAddr, q.Partitions[i].Primary.String(); got != want {
			t.Errorf("partition %d: %s, want %s", i, got, want)
		}
	}
	if _, err := c.metas[1].Leaders(&metaapi.LeadersQuery{Table: 99}); err == nil || !strings.Contains(err.Error(), "99") {
		t.Error(err)
	}
	var not *metaapi.NotLeaderError
	if _, err := c.metas[2].Leaders(&metaapi.LeadersQuery{Table: q.AppID}); !errors.As(err, &not) || not.Leader != "meta1:34701" {
		t.Error(err)
	}
}

// A new leader does not tell clients of an old routing, nor of none: it asks them to wait until it has heard enough.
func TestWarmUp(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	c.store.elect(2)
	c.stepMetas()
	if got := c.query("t"); !strings.HasPrefix(got, "ERR_SERVICE_NOT_ACTIVE") {
		t.Error(got)
	}
	c.step(time.Second)
	if got := c.query("t"); !strings.HasPrefix(got, "ERR_OK") {
		t.Error(got)
	}
}

// A table that is being created can be dropped: its creator is told, nothing is left of it, and its name is free.
func TestDropWhileCreating(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.nodes[2].impaired, c.nodes[3].impaired = "its disk is full", "its disk is full"
	c.step(3 * time.Second)
	var told outcome
	q := &wire.CreateAppRequest{AppName: "t", Options: wire.CreateAppOptions{PartitionCount: 2, ReplicaCount: 3}}
	caller{Service: c.leader()}.create(q, func(_ int32, out outcome) { told = out })
	c.step(5 * time.Second)
	if told != (outcome{}) {
		t.Fatalf("a table that no nodes can take was made: %+v", told)
	}
	drop := func(hold string) {
		t.Helper()
		if got := c.command(transcript.Command{Verb: "drop", Args: []string{"t"}, Named: map[string]string{"hold": hold}}); got != "ERR_OK" {
			t.Fatal(got)
		}
	}
	drop("600")
	c.step(2 * time.Second)
	if told.code != wire.ErrAppDropped {
		t.Errorf("its creator is told %+v", told)
	}
	c.nodes[2].impaired, c.nodes[3].impaired = "", ""
	c.step(2 * time.Second)
	if got := c.command(cmd("create t 2 3")); got != "ERR_OK id 2" {
		t.Error(got)
	}
	drop("1")
	if got := c.command(cmd("recall 1")); got != "ERR_OK t" {
		t.Error(got)
	}
	c.calm(1)
}

// A heartbeat that was overtaken on its way changes nothing; one of an earlier process is refused.
func TestOvertakenHeartbeats(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	n := c.nodes[1]
	late := c.heartbeat(n)
	late.Number, late.LogSequence, late.Replicas = 1, 1, nil
	beat := func() *metaapi.HeartbeatReply {
		r, err := c.metas[1].HeartbeatWait(context.Background(), late)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if r := beat(); r.Refused != "" || len(r.Remove) > 0 {
		t.Errorf("%+v", r)
	}
	if l := c.leader().lead; l.state.nodes[1].Generation != 1 || len(l.nodes.seen[1].reports) != 2 {
		t.Errorf("an overtaken heartbeat was believed: life %d, %d replicas", l.state.nodes[1].Generation, len(l.nodes.seen[1].reports))
	}
	c.kill(n)
	c.start(n)
	c.step(2 * time.Second)
	if r := beat(); !strings.Contains(r.Refused, "another process of node 1 has started") {
		t.Errorf("%+v", r)
	}
	if g := c.leader().lead.state.nodes[1].Generation; g != 1 {
		t.Errorf("a heartbeat of an earlier process began life %d", g)
	}
}

// What a heartbeat leaves out is what it was, and nothing of one is believed whose base is not the list that the leader has.
func TestDifferences(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	n := c.nodes[1]
	say := func(hb *metaapi.Heartbeat) *metaapi.HeartbeatReply {
		t.Helper()
		r, err := c.leader().HeartbeatWait(context.Background(), hb)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	next := func(base uint64) *metaapi.Heartbeat {
		n.number++
		hb := c.heartbeat(n)
		hb.Base, hb.Replicas = base, nil
		return hb
	}
	known := func() int { return len(c.leader().lead.nodes.seen[1].reports) }
	refused := func(what string, hb *metaapi.Heartbeat, want int) {
		t.Helper()
		hb.LogSequence += 1000
		r, l := say(hb), c.leader().lead
		if !r.Resend || r.Taken != 0 || len(r.Nodes) > 0 || known() != want || l.nodes.seen[1].hb.Number == hb.Number || l.nodes.sequence(1) >= hb.LogSequence {
			t.Fatalf("%s: answered %+v, %d replicas are known, want %d", what, r, known(), want)
		}
	}
	taken := func(what string, hb *metaapi.Heartbeat, want int) {
		t.Helper()
		if r := say(hb); r.Resend || r.Taken != hb.Number || known() != want {
			t.Fatalf("%s: answered %+v, %d replicas are known, want %d", what, r, known(), want)
		}
	}
	taken("all", c.heartbeatAnew(n), 2)
	first := n.number
	for range 30 { // longer than a replica may be missing
		base := n.number
		taken("nothing new", next(base), 2)
		c.now = c.now.Add(time.Second)
		c.stepMetas()
	}
	for _, p := range c.leader().lead.state.partitions {
		for _, m := range p.all() {
			if m.Lost {
				t.Fatal("a replica that was left out counts as lost:", p.ID, m)
			}
		}
	}
	refused("a base of long ago", next(first), 2)
	lost := next(n.number - 1) // its base is the newest, but it arrives after the next one
	taken("all, after one got lost", c.heartbeatAnew(n), 2)
	refused("it arrives late", lost, 2)
	refused("a base that the leader never had", next(n.number+5), 2)

	gone := next(0)
	whole := c.heartbeat(n)
	gone.Base, gone.Gone = n.number-3, []keys.ReplicaID{whole.Replicas[0].ID()}
	refused("a removal on a base of before", gone, 2)
	taken("all", c.heartbeatAnew(n), 2)
	gone = next(n.number)
	gone.Gone = []keys.ReplicaID{whole.Replicas[0].ID()}
	taken("a removal", gone, 1)
	back := next(n.number)
	back.Replicas = whole.Replicas[:1]
	taken("it is back", back, 2)

	stranger := next(n.number)
	stranger.Incarnation = "other"
	refused("another disk", stranger, 2)
	earlier := next(back.Number)
	earlier.StartUnixMS--
	refused("another process", earlier, 2)

	c.store.elect(2)
	c.stepMetas()
	if r := say(next(back.Number)); !r.Resend || known() != 0 {
		t.Fatalf("another leader: answered %+v, %d replicas are known", r, known())
	}
	taken("all, to another leader", c.heartbeatAnew(n), 2)
	taken("nothing new", next(n.number), 2)
}

func TestRefusals(t *testing.T) {
	c := newFakeCluster(t, 1, 1)
	c.step(2 * time.Second)
	for name, c2 := range map[string]struct {
		change func(*metaapi.Heartbeat)
		want   string
	}{
		"other cluster":   {func(h *metaapi.Heartbeat) { h.ClusterName = "west" }, `configured for "west"`},
		"other uuid":      {func(h *metaapi.Heartbeat) { h.ClusterUUID = "x" }, "belongs to another cluster"},
		"no id":           {func(h *metaapi.Heartbeat) { h.Node = 0 }, "needs a node id"},
		"name as address": {func(h *metaapi.Heartbeat) { h.ClientAddr = "db1:34801" }, "must be an IPv4 address"},
		"id in use":       {func(h *metaapi.Heartbeat) { h.Incarnation = "other" }, "is in use by the node at 10.0.0.1:34801"},
	} {
		hb := c.heartbeat(c.nodes[1])
		c2.change(hb)
		r, err := c.metas[1].HeartbeatWait(context.Background(), hb)
		if err != nil || !strings.Contains(r.Refused, c2.want) || len(r.Nodes) > 0 {
			t.Errorf("%s: %v %+v", name, err, r)
		}
	}
	c.kill(c.nodes[1])
	c.step(10 * time.Second)
	hb := c.heartbeat(c.nodes[1])
	hb.Incarnation, hb.Replicas = "other", []metaapi.ReplicaReport{{Partition: keys.PartitionID{Table: 1}, Member: 1}}
	if r, _ := c.metas[1].HeartbeatWait(context.Background(), hb); !strings.Contains(r.Refused, "and replicas of its own (1)") {
		t.Errorf("%+v", r)
	}
}

// Replicas that meta knows nothing of, because the number was never given out here, are left alone (M6).
func TestUnknownReplicasAreLeftAlone(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	hb := c.heartbeat(c.nodes[1])
	unassigned := hb.Replicas[0].Member + 77
	for _, rid := range []keys.ReplicaID{
		{Partition: keys.PartitionID{Table: 9}, Member: 1}, {Partition: keys.PartitionID{Table: 1}, Member: unassigned}, {Partition: keys.PartitionID{}, Member: 1},
	} {
		hb.Replicas = append(hb.Replicas, metaapi.ReplicaReport{Partition: rid.Partition, Member: rid.Member, Role: metaapi.RoleFollower})
	}
	hb.Number++
	r, err := c.metas[1].HeartbeatWait(context.Background(), hb)
	if err != nil || len(r.Remove) > 0 || len(r.Hold) > 0 {
		t.Errorf("%v %+v", err, r)
	}
}

// A leader whose configuration says another cluster does not touch the state.
func TestOtherIdentityDoesNotLead(t *testing.T) {
	c := newFakeCluster(t, 1, 1)
	c.step(2 * time.Second)
	opts := c.options(2)
	opts.ClusterID = 8
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	c.metas[2] = s
	c.store.elect(2)
	writes := c.store.writes
	c.step(3 * time.Second)
	var resp wire.ClusterInfoResponse
	c.call(wire.RPCClusterInfo, &wire.ClusterInfoRequest{}, &resp)
	if resp.Err != wire.ErrServiceNotActive || c.store.writes != writes || !strings.Contains(fmt.Sprint(s.trouble.Load()), "correct cluster.name and cluster.id") {
		t.Errorf("%s, %d writes, trouble %q", resp.Err, c.store.writes-writes, fmt.Sprint(s.trouble.Load()))
	}
}

// A row of a newer format, or of a kind that is not known, is an error, never skipped.
func TestNewerRowsAreNotSkipped(t *testing.T) {
	for name, value := range map[string]string{tableRow(1): `{"v":2,"row":{}}`, "future/1": `{"v":1,"row":{}}`, rowSettings: `{"v":1`} {
		c := newFakeCluster(t, 1, 1)
		c.step(2 * time.Second)
		c.store.rows[string(rowKey(name))] = []byte(value)
		c.store.elect(2)
		c.step(2 * time.Second)
		if s := c.metas[2]; s.lead != nil || !strings.Contains(fmt.Sprint(s.trouble.Load()), name) {
			t.Errorf("%s: leads %t, trouble %q", name, s.lead != nil, fmt.Sprint(s.trouble.Load()))
		}
	}
}

func TestClusterInfo(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(2 * time.Second)
	var resp wire.ClusterInfoResponse
	c.call(wire.RPCClusterInfo, &wire.ClusterInfoRequest{}, &resp)
	want := []string{"meta_servers", "primary_meta_server", "zookeeper_hosts", "zookeeper_root", "meta_function_level", "balance_operation_count",
		"primary_replica_count_stddev", "total_replica_count_stddev", "cluster_name"}
	if resp.Err != wire.ErrOK || !slices.Equal(resp.Keys, want) {
		t.Errorf("%s %v", resp.Err, resp.Keys)
	}
	if resp.Values[0] != "10.0.1.1:34601,10.0.1.2:34601,10.0.1.3:34601" || resp.Values[4] != "lively" || resp.Values[6] != "0.00" || resp.Values[8] != "fra1" {
		t.Errorf("%q", resp.Values)
	}
}

func TestListAppsPatterns(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(2 * time.Second)
	for _, name := range []string{"ab", "abc", "xab"} {
		c.command(cmd("create " + name + " 2 1"))
	}
	for how, want := range map[wire.MatchType]int{wire.MatchAll: 3, wire.MatchExact: 1, wire.MatchAnywhere: 3, wire.MatchPrefix: 2, wire.MatchPostfix: 2} {
		var resp wire.ListAppsResponse
		pattern := "ab"
		c.call(wire.RPCListApps, &wire.ListAppsRequest{AppNamePattern: &pattern, MatchType: &how}, &resp)
		if len(resp.Infos) != want {
			t.Errorf("match type %d finds %d tables, want %d", how, len(resp.Infos), want)
		}
	}
	for _, how := range []wire.MatchType{wire.MatchInvalid, wire.MatchRegex} {
		var resp wire.ListAppsResponse
		pattern := "ab"
		if c.call(wire.RPCListApps, &wire.ListAppsRequest{AppNamePattern: &pattern, MatchType: &how}, &resp); resp.Err != wire.ErrNotImplemented {
			t.Errorf("match type %d: %s", how, resp.Err)
		}
	}
}

// Every RPC of the protocol is answered, with a message that its clients can read.
func TestEveryMethodRefuses(t *testing.T) {
	for name, refuse := range refusals {
		var w wire.Writer
		refuse(outcome{code: wire.ErrBusy, hint: "h"}).Encode(&w)
		if !strings.Contains(string(w.Bytes()), "ERR_BUSY") {
			t.Errorf("%s: the refusal has no error", name)
		}
	}
	for name := range methods {
		if refusals[name] == nil && name != wire.RPCCommand {
			t.Errorf("%s has no refusal", name)
		}
	}
	c := newFakeCluster(t, 1, 1)
	var resp wire.StartRecoveryResponse
	if c.call(wire.RPCStartRecovery, &wire.StartRecoveryRequest{}, &resp); resp.Err != wire.ErrNotImplemented || !strings.Contains(resp.HintMessage, "raft group") {
		t.Errorf("%+v", resp)
	}
	c.metas[1].Handle("RPC_CM_NONSENSE", nil, func(code wire.ErrorCode, _ wire.Message) {
		if code != wire.ErrHandlerNotFound {
			t.Error(code)
		}
	})
	c.metas[1].Handle(wire.RPCDropApp, []byte{1, 2, 3}, func(code wire.ErrorCode, _ wire.Message) {
		if code != wire.ErrInvalidData {
			t.Error(code)
		}
	})
}

// request sends an HTTP request to a member that steps by itself, as Run does.
func (c *fakeCluster) request(id keys.NodeID, method, path, body string) (int, string) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		c.metas[id].HTTP().ServeHTTP(w, r)
	}()
	for {
		select {
		case <-answered:
			if err := conforms(r, w); err != nil {
				c.t.Errorf("%s %s differs from openapi.yaml: %v", method, path, err)
			}
			return w.Code, w.Header().Get("Location") + strings.TrimSpace(w.Body.String())
		case <-time.After(time.Millisecond):
			c.stepMetas()
		}
	}
}

func TestAPI(t *testing.T) {
	c := newFakeCluster(t, 1, 4)
	c.step(3 * time.Second)
	for _, call := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"POST", "/api/v1/tables", `{"name":"t","partitions":4,"replicas":3,"envs":{"default_ttl":"60"}}`, 200, `"status":"creating"`},
		{"POST", "/api/v1/tables", `{"name":"t","partitions":4}`, 409, `ERR_BUSY_CREATING`},
		{"POST", "/api/v1/tables", `{"name":"t","partitoins":4}`, 400, `unknown field`},
		{"POST", "/api/v1/tables", `{"name":"u","partitions":4294967300}`, 400, `partition count`},
		{"POST", "/api/v1/tables", `{"name":"t/u","partitions":4}`, 400, `only ASCII letters`},
		{"STEP", "", "", 0, ""},
		{"POST", "/api/v1/tables", `{"name":"t","partitions":4,"envs":{"default_ttl":"60"},"if_not_exists":true}`, 200, `"id":1`},
		{"GET", "/api/v1/tables", "", 200, `"name":"t","status":"available","partitions":4,"replicas":3,"envs":{"default_ttl":"60"}`},
		{"GET", "/api/v1/tables/t", "", 200, `"id":1`},
		{"GET", "/api/v1/tables/none", "", 404, `ERR_APP_NOT_EXIST`},
		{"POST", "/api/v1/tables/t/envs", `{"set":{"rocksdb.usage_scenario":"normal"},"unset":["default_ttl","x"]}`, 200, `{}`},
		{"GET", "/api/v1/tables/t", "", 200, `"envs":{"rocksdb.usage_scenario":"normal"}`},
		{"PUT", "/api/v1/tables/t/replicas", `{"replicas":9}`, 400, `want 1 to 5`},
		{"PUT", "/api/v1/tables/t/replicas", `{"replicas":2}`, 200, `{}`},
		{"PUT", "/api/v1/tables/t/name", `{"name":"u"}`, 200, `{}`},
		{"GET", "/api/v1/partitions?table=u", "", 200, `"table":"u","table_id":1,"index":0,"replicas_wanted":2,"serving":true`},
		{"GET", "/api/v1/partitions?table=u", "", 200, `"healthy":true,"term":2,"conf_index":1},{"table":"u","table_id":1,"index":1,`},
		{"GET", "/api/v1/partitions?down=true", "", 200, `{"partitions":[]}`},
		{"GET", "/api/v1/partitions?table=none", "", 404, ``},
		{"GET", "/api/v1/nodes", "", 200, `"id":1,"addr":"10.0.0.1:34801","state":"alive"`},
		{"GET", "/api/v1/nodes", "", 200, `"peer_addr":"node1:34701","life":1},{"id":2,`},
		{"PUT", "/api/v1/nodes/1/draining", `{"draining":true}`, 200, `{}`},
		{"GET", "/api/v1/nodes", "", 200, `"draining":true`},
		{"DELETE", "/api/v1/nodes/1", "", 409, `run pegasus node drain 1 first`},
		{"DELETE", "/api/v1/nodes/x", "", 400, `want a positive whole number`},
		{"DELETE", "/api/v1/nodes/99", "", 404, ``},
		{"PUT", "/api/v1/cluster/level", `{"level":"steady"}`, 200, `{}`},
		{"PUT", "/api/v1/cluster/level", `{"level":"busy"}`, 400, `want stopped`},
		{"PUT", "/api/v1/knobs/meta.live_percentage", `{"value":"60"}`, 200, `{}`},
		{"PUT", "/api/v1/knobs/meta.live_percentage", `{"value":"600"}`, 400, `from 0 to 100`},
		{"PUT", "/api/v1/knobs/none", `{"value":"1"}`, 400, `no knob`},
		{"GET", "/api/v1/cluster", "", 200, `"level":"steady"`},
		{"POST", "/api/v1/partitions/1.0/operator", `{"lead":77}`, 400, `has no healthy voting replica`},
		{"POST", "/api/v1/partitions/1.x/operator", `{"lead":1}`, 400, `is not a number`},
		{"GET", "/api/v1/jobs", "", 200, `{"jobs":[]}`},
		{"GET", "/api/v1/jobs/1", "", 404, `no such job`},
		{"POST", "/api/v1/jobs/1/cancel", "", 404, `no such job`},
		{"DELETE", "/api/v1/tables/u?hold_seconds=x", "", 400, `hold_seconds`},
		{"DELETE", "/api/v1/tables/u?hold_seconds=9223372036854775807", "", 400, `the limit is 9460800000`},
		{"DELETE", "/api/v1/tables/u?hold_seconds=30", "", 200, `{}`},
		{"GET", "/api/v1/tables", "", 200, `{"tables":[]}`},
		{"GET", "/api/v1/tables?dropped=true", "", 200, `"status":"dropped"`},
		{"POST", "/api/v1/tables/recall", `{"id":1,"name":"v"}`, 200, `"name":"v"`},
		{"POST", "/api/v1/tables", `{"name":"w","partitions":4}`, 200, `"id":2`},
		{"STEP", "", "", 0, ""},
		{"PUT", "/api/v1/tables/v/swap", `{"by":"none"}`, 404, `there is no table`},
		{"PUT", "/api/v1/tables/v/swap", `{"by":"v"}`, 400, `replace itself`},
		{"PUT", "/api/v1/tables/v/swap", `{"by":"w"}`, 200, `{}`},
		{"GET", "/api/v1/tables/v", "", 200, `"id":2`},
		{"GET", "/api/v1/tables/w", "", 404, ``},
		{"POST", "/api/v1/tables/recall", `{"id":1}`, 200, `"name":"w"`},
	} {
		if call.method == "STEP" {
			c.step(5 * time.Second)
			continue
		}
		status, body := c.request(1, call.method, call.path, call.body)
		if status != call.status || !strings.Contains(body, call.want) {
			t.Errorf("%s %s %s: %d %s\nwant %d %s", call.method, call.path, call.body, status, body, call.status, call.want)
		}
	}
}

// A hold time that seems to mean "for ever" must not turn into one that is over, nor into a moment that cannot be shown.
func TestDropWithALongHoldKeepsTheData(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	create := func(name string) {
		c.request(1, "POST", "/api/v1/tables", fmt.Sprintf(`{"name":%q,"partitions":2,"replicas":3}`, name))
		c.step(5 * time.Second)
	}
	drop := func(name string, hold int64) wire.ErrorCode {
		var resp wire.DropAppResponse
		c.call(wire.RPCDropApp, &wire.DropAppRequest{AppName: name, Options: wire.DropAppOptions{ReserveSeconds: hold}}, &resp)
		c.step(5 * time.Second)
		return resp.Err
	}
	create("t")
	for _, hold := range []int64{maxHoldSeconds + 1, 300_000_000_000, math.MaxInt64} {
		if err := drop("t", hold); err != wire.ErrInvalidParameters {
			t.Errorf("drop with a hold of %d s: %s", hold, err)
		}
	}
	if err := drop("t", maxHoldSeconds); err != wire.ErrOK {
		t.Errorf("drop with the longest hold: %s", err)
	}
	if status, body := c.request(1, "GET", "/api/v1/tables?dropped=true", ""); status != 200 || !strings.Contains(body, `"status":"dropped"`) {
		t.Errorf("list of tables: %d %s", status, body)
	}
	if has, err := c.leader().HasTable(1); !has || err != nil {
		t.Errorf("a table that can be recalled: %v %v", has, err) // a load that was decided goes on
	}
	if status, body := c.request(1, "POST", "/api/v1/tables/recall", `{"id":1}`); status != 200 {
		t.Errorf("recall: %d %s", status, body)
	}
	if has, err := c.leader().HasTable(2); has || err != nil {
		t.Errorf("a table that there never was: %v %v", has, err)
	}
}

// Environments are told to every node in one answer, which has a bound.
func TestEnvsAreBounded(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	big := strings.Repeat("x", maxEnvBytes-len("replica.slow_query_threshold"))
	create := func(name, value string) (int, string) {
		body := fmt.Sprintf(`{"name":%q,"partitions":2,"replicas":3,"envs":{"replica.slow_query_threshold":%q}}`, name, value)
		defer c.step(3 * time.Second)
		return c.request(1, "POST", "/api/v1/tables", body)
	}
	if status, body := create("t", big+"x"); status != 400 || !strings.Contains(body, "at most 16384 for one table") {
		t.Errorf("create with more than a table may have: %d %s", status, body)
	}
	if status, body := create("t", big); status != 200 {
		t.Errorf("create with as much as a table may have: %d %s", status, body)
	}
	set := func(value string) wire.UpdateAppEnvResponse {
		var resp wire.UpdateAppEnvResponse
		c.call(wire.RPCUpdateAppEnv, &wire.UpdateAppEnvRequest{
			AppName: "t", Op: wire.EnvSet, Keys: []string{"rocksdb.usage_scenario"}, Values: []string{value},
		}, &resp)
		return resp
	}
	if resp := set("y"); resp.Err != wire.ErrInvalidParameters {
		t.Errorf("one more pair: %s %s", resp.Err, resp.HintMessage)
	}
	if resp := set("\xff"); resp.Err != wire.ErrInvalidParameters || !strings.Contains(resp.HintMessage, "UTF-8") {
		t.Errorf("a value that is no text: %s %s", resp.Err, resp.HintMessage)
	}
	leading := c.leader().lead
	for id := int32(1000); ; id++ { // other tables, stored as they are
		if leading.state.checkEnvBytes(nil, map[string]string{"k": big}).ok() {
			leading.state.tables[id] = &metaapi.Table{ID: id, Envs: map[string]string{"k": big}}
			continue
		}
		if all := int(id-1000) * len(big); all < maxAllEnvBytes-2*maxEnvBytes || all > maxAllEnvBytes {
			t.Errorf("refused at %d bytes of all tables together", all)
		}
		break
	}
}

func TestHTTPGoesToTheLeader(t *testing.T) {
	c := newFakeCluster(t, 1, 1)
	c.step(2 * time.Second)
	for _, path := range []string{"/api/v1/nodes", "/meta/app?name=t&detail", "/meta/cluster"} {
		if status, body := c.request(2, "GET", path, ""); status != http.StatusTemporaryRedirect || body != "http://10.0.1.1:34601"+path {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	if status, body := c.request(2, "POST", "/api/v1/tables", `{"name":"t","partitions":2}`); status != http.StatusTemporaryRedirect {
		t.Error(status, body)
	}
	if status, body := c.request(2, "GET", "/envs/list", ""); status != 200 || !strings.Contains(body, `"default_ttl":{"type":"int","limitation":"\u003e= 0","sample":"86400"}`) || strings.Contains(body, "access") {
		t.Error(status, body)
	}
	c.store.leader = 0
	if status, body := c.request(2, "GET", "/api/v1/nodes", ""); status != http.StatusServiceUnavailable || !strings.Contains(body, "no meta leader is known") {
		t.Error(status, body)
	}
}

// What tools read: objects of strings, with the keys that they look for.
func TestToolPages(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.step(5 * time.Second)
	for path, want := range map[string][]string{
		"/meta/cluster":      {`"zookeeper_hosts":"none (raft)"`, `"primary_meta_server":"10.0.1.1:34601"`, `"balance_operation_count":"{\n  \"move_pri\": 0,`},
		"/meta/nodes":        {`"details":{"10.0.0.1:34801":{"address":"10.0.0.1:34801","status":"ALIVE"}`, `"summary":{"total_node_count":"3","alive_node_count":"3","unalive_node_count":"0"}`},
		"/meta/nodes?detail": {`"replica_count":"2"`, `"primary_count":"1"`},
		"/meta/apps":         {`"general_info":{"1":{"app_id":"1","status":"AVAILABLE","app_name":"t","app_type":"pegasus","partition_count":"2"`, `"drop_time":"-"`},
		"/meta/apps?detail":  {`"healthy_info":{"1":{"app_id":"1","app_name":"t","partition_count":"2","fully_healthy":"2","unhealthy":"0"`, `"total_app_count":"1"`},
		"/meta/app?name=t":   {`{"general":{"app_name":"t","app_id":"1","partition_count":"2","max_replica_count":"3"}}`},
		"/meta/app?name=t&detail": {
			`"replicas":{"0":{"pidx":"0","ballot":"2","replica_count":"3/3","primary":"10.0.0.1:34801","secondaries":"[10.0.0.2:34801,10.0.0.3:34801]"}`,
			`"total":{"node":"total","primary":"2","secondary":"4","total":"6"}}`, `"fully_healthy_partition_count":"2"`},
		"/meta/app_envs?name=t": {`{}`},
		"/meta/backup_policy":   {`{}`}, "/meta/app/duplication?name=t": {`{}`}, "/meta/app/query_bulk_load?name=t": {`"app_status":"BLS_INVALID"`},
	} {
		status, body := c.request(1, "GET", path, "")
		for _, w := range want {
			if status != 200 || !strings.Contains(body, w) {
				t.Errorf("%s: %d %s\nlacks %s", path, status, body, w)
			}
		}
		checkStrings(t, path, body)
	}
	for path, want := range map[string]int{"/meta/app": 400, "/meta/app?name=none": 404, "/meta/nodes?x=1": 400, "/meta/app_envs?name=none": 404, "/meta/none": 404, "/meta/app/duplication?name=none": 404} {
		if status, _ := c.request(1, "GET", path, ""); status != want {
			t.Errorf("%s: %d, want %d", path, status, want)
		}
	}
}

// checkStrings wants every value that is no object to be a string.
func checkStrings(t *testing.T, path, body string) {
	d := json.NewDecoder(strings.NewReader(body))
	for {
		tok, err := d.Token()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		switch tok.(type) {
		case json.Delim, string:
		default:
			t.Errorf("%s has the value %v, which is no string", path, tok)
		}
	}
}

// Run steps by itself, answers who waits when it ends, and leaves no goroutine.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 1, 3)
		opts := c.options(1)
		opts.Now = time.Now
		s, err := New(opts)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- s.Run(ctx) }()
		synctest.Wait()
		hb := c.heartbeat(c.nodes[1])
		hb.Number = 1
		if r, err := s.HeartbeatWait(ctx, hb); err != nil || r.ClusterID != 7 || r.ClusterUUID == "" {
			t.Errorf("%v %+v", err, r)
		}
		answers := make(chan wire.ErrorCode, 1)
		caller{Service: s}.create(&wire.CreateAppRequest{AppName: "t", Options: wire.CreateAppOptions{PartitionCount: 2, ReplicaCount: 1}}, func(_ int32, out outcome) { answers <- out.code })
		if code := <-answers; code != wire.ErrOK {
			t.Error(code)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func TestOptionsAreChecked(t *testing.T) {
	_, err := New(Options{ClusterID: 200})
	for _, want := range []string{"Store", "ClusterName", "ClusterID", "Members"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not complain about %s", err, want)
		}
	}
}

func TestStats(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 2 3"))
	c.amend = func(_ *fakeNode, r *metaapi.ReplicaReport) { r.Leader = 1 }
	c.step(5 * time.Second)
	want := TableStats{ID: 1, Name: "t", Healthy: 2, Survival: spread.Survival{Rack: spread.Verdict{Survives: spread.Yes, KeepsWrites: true}}}
	if s := c.leader().Stats(); !s.Leads || s.NodesAlive != 3 || s.NodesDead != 0 || len(s.Tables) != 1 || s.Tables[0] != want {
		t.Errorf("%+v", s)
	}
	c.kill(c.nodes[1])
	c.step(10 * time.Second)
	if s := c.leader().Stats(); s.NodesDead != 1 || s.Tables[0].Ill != 2 {
		t.Errorf("%+v", s)
	}
	c.kill(c.nodes[2])
	c.step(10 * time.Second)
	if s := c.leader().Stats(); s.NodesDead != 2 || s.Tables[0].Dead != 2 || s.Tables[0].Unwritable != 2 {
		t.Errorf("%+v", s)
	}
	if s := c.metas[2].Stats(); s.Leads || s.Tables != nil {
		t.Errorf("%+v", s)
	}
}

func TestMoreCommands(t *testing.T) {
	c := newFakeCluster(t, 1, 1)
	c.metas[1].opts.MoreCommands = func(name string, _ []string) (string, bool) { return "counted", name == "perf-counters" }
	for name, want := range map[string]string{"perf-counters": "counted", "nonsense": "unknown command 'nonsense'"} {
		c.metas[1].Command(name, nil, func(got string) {
			if got != want {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}

// A large table is placed in several writes, each of them bounded.
func TestLargeTable(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	if got := c.command(cmd("create t 256 3")); got != "ERR_OK id 1" {
		t.Fatal(got)
	}
	if l := c.leader().lead; !l.state.placed(l.state.tables[1]) {
		t.Error("the answer came before all partitions were stored")
	}
	c.step(10 * time.Second)
	if l := c.leader().lead; l.state.tables[1].Status != metaapi.TableAvailable {
		t.Error("not available")
	}
	byNode := c.leader().lead.parts.countsOf(nil)
	for id, n := range byNode {
		if n.total() != 256 || n.leaders < 85 || n.leaders > 86 {
			t.Errorf("node %d has %+v", id, n)
		}
	}
}

// The checker itself: a planted fault in what meta promises is found by the modelled cluster.
func TestPlantedFaults(t *testing.T) {
	found := func(plant func(c *fakeCluster)) bool {
		rec := &recorder{TB: t}
		c := newFakeCluster(rec, 1, 4)
		c.step(3 * time.Second)
		c.command(cmd("create t 4 3"))
		c.step(5 * time.Second)
		plant(c)
		return rec.failed
	}
	if found(func(c *fakeCluster) { c.step(30 * time.Second) }) {
		t.Error("the checker complains about a sound history")
	}
	if !found(func(c *fakeCluster) { // forget that a replica was confirmed, and lose it
		for _, p := range c.leader().lead.state.partitions {
			for i := range p.Members {
				p.Members[i].Confirmed = false
			}
			p.Initial = []metaapi.Member{{Number: 1, Node: p.Members[0].Node}}
			c.leader().lead.parts.agenda.add(p.ID)
		}
		clear(c.nodes[1].disk.replicas)
		clear(c.leader().lead.nodes.seen[1].reports)
		c.step(5 * time.Second)
	}) {
		t.Error("a replica was made twice, and nobody noticed")
	}
	if !found(func(c *fakeCluster) { // take a member for a stray
		for _, p := range c.leader().lead.state.partitions {
			p.Members = p.Members[:2]
			c.leader().lead.parts.changed()
		}
		c.step(5 * time.Second)
	}) {
		t.Error("a member was ordered away, and nobody noticed")
	}
}

// recorder takes note of failures instead of failing.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }

func cmd(line string) (c transcript.Command) {
	f := strings.Fields(line)
	return transcript.Command{Verb: f[0], Args: f[1:], Named: map[string]string{}}
}

// What a process said last may arrive after its successor was admitted, at a leader that never heard of it before. It must not take the
// successor's place, nor pass for an old copy of the disk.
func TestLastWordsOfAnEarlierProcess(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	n := c.nodes[2]
	say := func(hb *metaapi.Heartbeat) (out *metaapi.HeartbeatReply) {
		c.metas[c.metaLeader()].Heartbeat(hb, func(reply *metaapi.HeartbeatReply, err error) {
			if err != nil {
				t.Fatal(err)
			}
			out = reply
		})
		c.stepMetas()
		return out
	}
	late := c.heartbeat(n)
	late.StartUnixMS, late.LogSequence = n.start-100, 1
	if reply := say(late); reply == nil || reply.Refused == "" || !reply.RefusedForNow {
		t.Fatalf("the earlier process: %+v", reply)
	}
	n.number++
	if reply := say(c.heartbeat(n)); reply == nil || reply.Refused != "" {
		t.Fatalf("its successor: %+v", reply)
	}
	if got := c.showNodes(); !strings.Contains(got, "node 2 life 1 alive true") {
		t.Error(got)
	}
}

// A failed write is answered without the lock, while the next take-over may fail under it.
func TestFailedWriteIsAnsweredDuringATakeOver(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	s, answer := c.leader(), make(chan outcome)
	go func() { answer <- s.outcomeOf(ErrNotWritten) }()
	s.mu.Lock()
	s.complain(errors.New("the disk is slow"))
	s.unlock()
	if out := <-answer; out.code != wire.ErrServiceNotActive {
		t.Errorf("%+v", out)
	}
	if out := s.outcomeOf(ErrNotWritten); !strings.Contains(out.hint, "the disk is slow") {
		t.Errorf("%+v", out)
	}
}
