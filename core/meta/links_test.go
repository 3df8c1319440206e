package meta

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// linkCluster is a cluster with two tables, u and v, of four partitions each.
type link = linkrole.Link

type linkCluster struct{ *fakeCluster }

func newLinkCluster(t *testing.T) linkCluster {
	c := linkCluster{newFakeCluster(t, 1, 3)}
	c.step(3 * time.Second)
	for _, name := range []string{"u", "v"} {
		c.ok("POST", "/api/v1/tables", `{"name":"`+name+`","partitions":4,"replicas":3}`)
	}
	c.step(5 * time.Second)
	return c
}

// ok makes a call that must work.
func (c linkCluster) ok(method, path, body string) string {
	c.t.Helper()
	status, text := c.request(c.metaLeader(), method, path, body)
	if status != http.StatusOK {
		c.t.Fatalf("%s %s %s: %d %s", method, path, body, status, text)
	}
	return text
}

// refused makes a call that must not.
func (c linkCluster) refused(method, path, body string, status int, want string) {
	c.t.Helper()
	if got, text := c.request(c.metaLeader(), method, path, body); got != status || !strings.Contains(strings.ReplaceAll(text, `\"`, `"`), want) {
		c.t.Errorf("%s %s %s: %d %s, want %d with %q", method, path, body, got, text, status, want)
	}
}

func (c linkCluster) table(name string) metaapi.Table {
	return *c.leader().lead.state.tableByName(name)
}

const rome, oslo = `{"name":"rome","id":2,"meta":["10.2.0.1:34601"],"config":{"token":{"file":"/t"}}}`, `{"name":"oslo","id":3,"meta":["10.3.0.1:34601"]}`

func set(remotes string, links ...string) string {
	return `{"remotes":[` + remotes + `],"links":[` + strings.Join(links, ",") + `]}`
}

func outbound(name, remote, more string) string {
	return `{"name":"` + name + `","table":"u","remote":"` + remote + `","spec":{"mode":"fresh"},"stream":{"name":"kafka/k/u","retain_bytes":100,"retain_seconds":60,"config":{"topic":"u"}` + more + `}}`
}

// What is applied reaches the tables in one write, and the nodes with their next heartbeat; the same again changes nothing.
func TestLinksApply(t *testing.T) {
	c := newLinkCluster(t)
	dry := c.ok("PUT", "/api/v1/links", `{"dry_run":true,"remotes":[`+rome+`],"links":[`+outbound("a", "rome", "")+`]}`)
	for _, want := range []string{`"kind":"remote","name":"rome","action":"add"`, `"kind":"link","name":"a","action":"add"`, `"what":"publish kafka/k/u"`} {
		if !strings.Contains(dry, want) {
			t.Errorf("dry run: no %s in %s", want, dry)
		}
	}
	if c.table("u").Linked || len(c.leader().lead.state.Links) != 0 {
		t.Fatal("a dry run changed something")
	}
	inbound := `{"name":"b","table":"v","remote":"rome","read_only":"it is filled by link b","inbound":{"source":"v","config":{"topic":"v"}}}`
	if done := c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", ""), inbound)); !strings.Contains(done, "from rome; read-only for clients here") {
		t.Errorf("it is not said that clients are shut out: %s", done)
	}
	u, v := c.table("u"), c.table("v")
	if !u.Linked || u.ReadOnly != "" || len(u.Streams) != 1 || len(u.Inbound) != 0 || u.Streams[0].Name != "kafka/k/u" || u.Streams[0].RetainBytes != 100 ||
		u.Streams[0].RetainSeconds != 60 || string(u.Streams[0].Config) != `{"topic":"u"}` || u.Streams[0].Generation == 0 {
		t.Errorf("u: %+v", u)
	}
	if !v.Linked || v.ReadOnly != "it is filled by link b" || len(v.Inbound) != 1 || v.Inbound[0].Cluster != 2 || v.Inbound[0].Link != "b" {
		t.Errorf("v: %+v", v)
	}
	c.step(2 * time.Second)
	for _, known := range c.nodes[2].known {
		if known.Name == "u" && len(known.Streams) != 1 {
			t.Errorf("a node was told %+v", known)
		}
	}
	if again := c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", ""), inbound)); again != `{"changes":[]}` {
		t.Errorf("again: %s", again)
	}
	generation := u.Streams[0].Generation

	// Another leader has all of it.
	c.store.elect(2)
	c.step(2 * time.Second)
	if again := c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", ""), inbound)); again != `{"changes":[]}` {
		t.Errorf("at another leader: %s", again)
	}

	// A second link on the same stream shares it.
	c.ok("PUT", "/api/v1/links", set(oslo, strings.Replace(outbound("c", "oslo", ""), `"retain_bytes":100`, `"retain_bytes":300`, 1)))
	if u = c.table("u"); len(u.Streams) != 1 || u.Streams[0].Generation != generation || u.Streams[0].RetainBytes != 300 {
		t.Errorf("shared: %+v", u.Streams)
	}
	// Other rows mean another generation, and removing and adding as well, also when the clock has gone back.
	c.refused("PUT", "/api/v1/links", set("", outbound("a", "rome", `,"carries":"eu"`)), 400, "with different settings")
	c.ok("DELETE", "/api/v1/links/c", "")
	if text := c.ok("PUT", "/api/v1/links", set("", outbound("a", "rome", `,"carries":"eu"`))); !strings.Contains(text, "in a new generation") {
		t.Error(text)
	}
	second := c.table("u").Streams[0].Generation
	c.ok("DELETE", "/api/v1/links/a", "")
	if u = c.table("u"); !u.Linked || len(u.Streams) != 0 {
		t.Errorf("without links: %+v", u)
	}
	c.now = c.now.Add(-1000 * time.Hour)
	c.step(3 * time.Second)
	c.ok("PUT", "/api/v1/links", set("", outbound("a", "rome", "")))
	if third := c.table("u").Streams[0].Generation; second <= generation || third <= second {
		t.Errorf("generations %d, %d, %d", generation, second, third)
	}
}

// Ids tell rows of different clusters apart, and a table is duplicated by what it was asked for once.
func TestLinksRefused(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", "")))
	in := func(name string) string {
		return `{"name":"` + name + `","table":"v","remote":"rome","inbound":{"source":"w"}}`
	}
	for _, r := range []struct {
		body   string
		status int
		want   string
	}{
		{set(`{"name":"self","id":7,"meta":["a:1"]}`), 400, "id 7 is this cluster's own"},
		{set(`{"name":"other","id":2,"meta":["a:1"]}`), 409, `id 2 belongs to "rome"`},
		{set(`{"name":"rome","id":4,"meta":["a:1"]}`), 409, "known with id 2, not 4"},
		{set(`{"name":"x","id":128,"meta":["a:1"]}`), 400, "want 1 to 127"},
		{set(`{"name":"x","id":5,"meta":["a"]}`), 400, "not HOST:PORT"},
		{set(`{"name":"x","id":5}`), 400, "no addresses"},
		{set(`{"name":"a/b","id":5,"meta":["a:1"]}`), 400, `name "a/b"`},
		{set(`{"name":"..","id":5,"meta":["a:1"]}`), 400, `name ".."`},
		{set("", outbound("x", "nowhere", "")), 400, `no remote cluster "nowhere"`},
		{set("", `{"name":"x","table":"u","remote":"rome"}`), 400, "neither publishes nor receives"},
		{set("", `{"name":"x","table":"gone","remote":"rome","inbound":{"source":"u"}}`), 404, `there is no table "gone"`},
		{set("", `{"name":"x","table":"u","remote":"rome","inbound":{}}`), 400, "needs a source"},
		{set("", `{"name":"x","table":"u","remote":"rome","stream":{}}`), 400, "needs a name"},
		{set("", in("x"), in("y")), 409, "receives a table of rome by link"},
		{`{"links":[{"name":"x","colour":"red"}]}`, 400, "colour"},
	} {
		c.refused("PUT", "/api/v1/links", r.body, r.status, r.want)
	}
	c.refused("DELETE", "/api/v1/remotes/rome", "", 409, "is used by link")
	c.refused("DELETE", "/api/v1/remotes/oslo", "", 404, "no remote cluster")
	c.refused("DELETE", "/api/v1/tables/u", "", 409, "duplicated by link a")
	c.refused("PUT", "/api/v1/tables/u/name", `{"name":"w"}`, 409, "duplicated by link a")
	c.refused("DELETE", "/api/v1/tables/u/linked", "", 409, "duplicated by link a")
	c.refused("DELETE", "/api/v1/links/b", "", 404, "no link")
	c.refused("POST", "/api/v1/links/b/pause", "", 404, "no link")
	if len(c.leader().lead.state.Links) != 1 || len(c.leader().lead.state.Remotes) != 1 {
		t.Errorf("refused, and something is there: %+v", c.leader().lead.state.Links)
	}

	// Once the link is gone all that can be done; a table that is recalled is a table like any other.
	c.ok("DELETE", "/api/v1/links/a", "")
	c.ok("DELETE", "/api/v1/remotes/rome", "")
	c.ok("PUT", "/api/v1/links", set(`{"name":"other","id":2,"meta":["a:1"]}`))
	c.ok("PUT", "/api/v1/tables/u/name", `{"name":"w"}`)
	if !c.table("w").Linked {
		t.Error("it keeps its tombstones until it is asked not to")
	}
	c.ok("DELETE", "/api/v1/tables/w", "")
	c.ok("POST", "/api/v1/tables/recall", `{"id":1}`)
	if c.table("w").Linked {
		t.Error("recalled, and still linked")
	}
	c.ok("PUT", "/api/v1/links", set(rome[:len(`{"name":"rome","id":`)]+`5,"meta":["a:1"]}`, `{"name":"x","table":"v","remote":"rome","inbound":{"source":"v"}}`))
	c.ok("DELETE", "/api/v1/links/x", "")
	c.ok("DELETE", "/api/v1/tables/v/linked", "")
	if c.table("v").Linked {
		t.Error("asked to be linked no more, and still is")
	}
}

// A shared stream stops when all of its links are paused; a table takes writes when one of its links allows them.
func TestLinksPause(t *testing.T) {
	c := newLinkCluster(t)
	readOnly := `{"name":"x","table":"u","remote":"rome","read_only":"filled by x","inbound":{"source":"u"}}`
	c.ok("PUT", "/api/v1/links", set(rome+","+oslo, outbound("a", "rome", ""), outbound("b", "oslo", ""), readOnly))
	if c.table("u").ReadOnly != "" {
		t.Error("it is written to by others as well")
	}
	c.ok("POST", "/api/v1/links/a/pause", `{"by":"ann","why":"a new broker"}`)
	if c.table("u").Streams[0].Paused != "" {
		t.Error("paused for a link that is not")
	}
	c.ok("POST", "/api/v1/links/b/pause", "")
	c.ok("POST", "/api/v1/links/x/pause", `{"by":"ann"}`)
	u := c.table("u")
	if u.Streams[0].Paused != "ann: a new broker" || u.Inbound[0].Paused != "ann" {
		t.Errorf("%+v", u)
	}
	c.ok("PUT", "/api/v1/links", set("", strings.Replace(outbound("a", "rome", ""), `"fresh"`, `"other"`, 1))) // stays paused
	var got admin.Link
	if err := json.Unmarshal([]byte(c.ok("GET", "/api/v1/links/a", "")), &got); err != nil || got.Paused != "ann: a new broker" || got.PausedAt.IsZero() || string(got.Spec) != `{"mode":"other"}` {
		t.Errorf("%+v %v", got, err)
	}
	for _, name := range []string{"a", "b", "x"} {
		c.ok("POST", "/api/v1/links/"+name+"/resume", "")
	}
	if u = c.table("u"); u.Streams[0].Paused != "" || u.Inbound[0].Paused != "" {
		t.Errorf("%+v", u)
	}
	c.ok("DELETE", "/api/v1/links/a", "")
	c.ok("DELETE", "/api/v1/links/b", "")
	if c.table("u").ReadOnly != "filled by x" {
		t.Error("nothing but x is left, and clients may write")
	}
	c.ok("DELETE", "/api/v1/links/x", "")
	if c.table("u").ReadOnly != "" {
		t.Error("nothing fills it any more")
	}
}

// The state of a link belongs to the partition that holds it back, as the node says that leads it.
func TestLinksStatus(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", ""), `{"name":"b","table":"v","remote":"rome","inbound":{"source":"v"}}`))
	side := func(name string) (k admin.Link) {
		c.step(2 * time.Second)
		if err := json.Unmarshal([]byte(c.ok("GET", "/api/v1/links/"+name, "")), &k); err != nil {
			t.Fatal(err)
		}
		return k
	}
	if a, b := side("a"), side("b"); a.Out.State != "unreported" || a.Out.States["unreported"] != 4 || !a.Out.Retention.Unknown || a.In != nil || b.In.State != "unreported" || b.In.Partitions != 0 || b.Out != nil {
		t.Errorf("%+v %+v", a.Out, b.In)
	}
	u, v := c.table("u").ID, c.table("v").ID
	out := func(i int32, state string, more func(*metaapi.LinkReport)) metaapi.LinkReport {
		r := metaapi.LinkReport{Side: metaapi.SideOut, Name: "kafka/k/u", Partition: keys.PartitionID{Table: u, Index: i}, State: state, ReachedMicros: uint64(10 + i), LagMS: 500, Records: 2, HeldBytes: 30}
		if more != nil {
			more(&r)
		}
		return r
	}
	leader := c.leader().lead.parts.seen[keys.PartitionID{Table: u, Index: 1}].node
	for id, n := range c.nodes {
		n.links = []metaapi.LinkReport{out(1, "gap", func(r *metaapi.LinkReport) { r.ReachedMicros = 99 })}
		if id == leader {
			n.links = []metaapi.LinkReport{out(0, "running", nil), out(1, "running", nil), out(2, "running", func(r *metaapi.LinkReport) { r.LagMS = 9000 }), out(3, "running", nil)}
		}
	}
	a := side("a")
	if s := a.Out; s.State != "running" || s.States["running"] != 4 || s.Worst.Partition != 2 || s.LagMS < 9000 || s.Records != 8 || s.HeldBytes != 120 ||
		s.Reached.UnixMicro() != 10 || len(s.Reports) != 4 || s.Retention.Unknown || *s.Retention.BytesLeft != 0 || *s.Retention.SecondsLeft > 51 || *s.Retention.SecondsLeft < 45 {
		t.Errorf("%+v %+v", s, s.Worst)
	}
	c.nodes[leader].links[3] = out(3, "paused", func(r *metaapi.LinkReport) { r.LastError, r.LastErrorUnixMS = "later", 9 })
	c.nodes[leader].links[0] = out(0, "paused", func(r *metaapi.LinkReport) { r.Discarded, r.LastError = true, "discarded" })
	if s := side("a").Out; *s.Retention.SecondsLeft != 0 || s.LastError.LastError != "discarded" {
		t.Errorf("%d seconds are left of a log that was discarded: %+v", *s.Retention.SecondsLeft, s.LastError)
	}
	c.nodes[leader].links[0] = out(0, "running", nil)
	c.nodes[leader].links[3] = out(3, "gap", func(r *metaapi.LinkReport) { r.Why, r.LastError, r.LastErrorUnixMS = "it was seen", "no", 5 })
	if s := side("a").Out; s.State != "gap" || s.Worst.Why != "it was seen" || s.LastError.LastError != "no" || s.States["gap"] != 1 {
		t.Errorf("%+v", s)
	}
	// Of eight partitions at the source, four are reported.
	for i := range int32(4) {
		c.nodes[1].links = append(c.nodes[1].links, metaapi.LinkReport{
			Side: metaapi.SideIn, Name: "b", Partition: keys.PartitionID{Table: v, Index: i * 2}, Partitions: 8, State: "paused", Conflicts: 1,
		})
	}
	if s := side("b").In; s.Partitions != 8 || s.State != "unreported" || s.States["paused"] != 4 || s.Conflicts != 4 {
		t.Errorf("%+v", s)
	}
	// What a dead node said last is no news.
	c.kill(c.nodes[leader])
	c.step(10 * time.Second)
	if s := side("a").Out; s.States["running"] != 0 {
		t.Errorf("%+v", s)
	}
	list := c.ok("GET", "/api/v1/links", "")
	if strings.Contains(list, `"reports"`) || !strings.Contains(list, `"name":"b"`) {
		t.Error(list)
	}
	if text := c.ok("GET", "/api/v1/remotes", ""); !strings.Contains(text, `"id":2`) || !strings.Contains(text, `"token"`) {
		t.Error(text)
	}
}

// Nodes learn of a resync, or of a link that is added again, a moment after the control plane.
func TestReportsFromBeforeAResyncDoNotCount(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, `{"name":"b","table":"v","remote":"rome","inbound":{"source":"v"}}`))
	report := func() {
		v := c.table("v")
		c.nodes[1].links = []metaapi.LinkReport{{
			Side: metaapi.SideIn, Name: "b", Partition: keys.PartitionID{Table: v.ID}, Partitions: 1, State: "running", Generation: uint32(v.Inbound[0].Seed),
		}}
	}
	want := func(state string) {
		t.Helper()
		c.step(2 * time.Second)
		if l := c.leader().lead; l.links.Status(l.state.Links["b"], false).In.State != state {
			t.Errorf("the link is not %s: %s", state, c.ok("GET", "/api/v1/links/b", ""))
		}
	}
	report()
	want("running")
	c.ok("POST", "/api/v1/links/b/seed", `{}`)
	want("unreported")
	report()
	want("running")
}

// What a link brings begins with a seed when the link is added, also once more, and when somebody asks for one; not when its settings change, nor
// when a control plane that was rebuilt hears of it again.
func TestSeedNumbers(t *testing.T) {
	c := newLinkCluster(t)
	add := func(config string) int64 {
		c.ok("PUT", "/api/v1/links", set(rome, `{"name":"b","table":"v","remote":"rome","inbound":{"source":"v","config":{"topic":"`+config+`"}}}`))
		return c.table("v").Inbound[0].Seed
	}
	first := add("v")
	if again := add("w"); first == 0 || again != first {
		t.Errorf("number %d, and %d after a change", first, again)
	}
	c.ok("DELETE", "/api/v1/links/b", "")
	second := add("w")
	c.ok("POST", "/api/v1/links/b/seed", `{"by":"ann","why":"a test"}`)
	third := c.table("v").Inbound[0].Seed
	if second <= first || third <= second {
		t.Errorf("numbers %d, %d, %d", first, second, third)
	}
	l := c.leader().lead
	for name := range l.state.Links {
		l.state.SetLink(name, nil)
	}
	if rebuilt := add("w"); rebuilt != third {
		t.Errorf("number %d after a rebuild, was %d", rebuilt, third)
	}
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", "")))
	c.refused("POST", "/api/v1/links/a/seed", `{}`, 409, "run the command at its target")
}

// A control plane that was rebuilt goes on with what the tables publish, and gives out no generation twice.
func TestLinksAfterRebuild(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", "")))
	c.step(2 * time.Second)
	generation := c.table("u").Streams[0].Generation
	list := map[keys.NodeID]gathered{}
	for id, n := range c.nodes {
		list[id] = gathered{c.now, c.detailed(n)}
	}
	opts := c.options(1)
	opts.setDefaults()
	got := rebuildFrom(c.now, &opts, list)
	if len(got.out.Problems) != 1 || !strings.Contains(got.out.Problems[0], "run pegasus link apply to restore them") || got.state.settings.LastGeneration != generation {
		t.Errorf("%+v %+v", got.out.Problems, got.state.settings)
	}
	l := c.leader().lead
	l.state.SetLink("a", nil)
	l.state.Links, l.state.Remotes, l.state.settings = map[string]*link{}, map[string]*admin.Remote{}, got.state.settings
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", "")))
	if now := c.table("u").Streams[0].Generation; now != generation {
		t.Errorf("the same stream: generation %d, was %d", now, generation)
	}
}

func TestResolutionCountsForOneSeed(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", ""),
		`{"name":"b","table":"v","remote":"rome","read_only":"a target","inbound":{"source":"v"}}`))
	c.refused("POST", "/api/v1/links/b/resolve", `{"resolution":""}`, 400, "keep or discard")
	c.refused("POST", "/api/v1/links/a/resolve", `{"resolution":"keep"}`, 409, "at its target")
	before := c.table("v").Inbound[0]
	c.ok("POST", "/api/v1/links/b/resolve", `{"resolution":"discard"}`)
	if in := c.table("v").Inbound[0]; in.Resolution != metaapi.ResolveDiscard || in.Seed <= before.Seed {
		t.Errorf("%+v", in)
	}
	c.ok("POST", "/api/v1/links/b/seed", `{}`)
	if in := c.table("v").Inbound[0]; in.Resolution != "" {
		t.Errorf("the next seed: %+v", in)
	}
}

func TestStreamsAreRenewedOnce(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, outbound("a", "rome", "")))
	c.refused("POST", "/api/v1/links/a/renew", `{"generation":4294967295}`, 400, "ahead")
	seen := c.table("u").Streams[0].Generation + 100 // in the history that was lost
	for range 2 {
		c.ok("POST", "/api/v1/links/a/renew", fmt.Sprintf(`{"generation":%d}`, seen))
		if got := c.table("u").Streams[0].Generation; got != seen+1 {
			t.Errorf("generation %d, want %d", got, seen+1)
		}
	}
}

func TestDecisionIsBoundOnce(t *testing.T) {
	c := newLinkCluster(t)
	target := `{"name":"b","table":"v","remote":"rome","read_only":"a target","inbound":{"source":"v","config":{"on_existing":"replace"}}}`
	c.ok("PUT", "/api/v1/links", set(rome, target))
	link := func() *link { return c.leader().lead.state.Links["b"] }
	bind := func(seed int64, incarnation string, index int) string {
		return fmt.Sprintf(`{"seed":%d,"history":{"incarnation":%q,"partitions":[{"index":%d,"timestamp":1}]}}`, seed, incarnation, index)
	}
	c.ok("POST", "/api/v1/links/b/resolve", `{"resolution":"discard","decided_for":{"incarnation":"shown"}}`)
	seed := link().SyncID
	c.refused("POST", "/api/v1/links/b/bind", bind(seed-1, "shown", 1), 409, "is at resync number")
	for _, body := range []string{bind(seed, "rebuilt", 2), bind(seed, "shown", 3), bind(seed, "shown", 4)} {
		c.ok("POST", "/api/v1/links/b/bind", body)
	}
	if h := link().DecidedFor; h.Incarnation != "shown" || len(h.Partitions) != 1 || h.Partitions[0].Index != 3 {
		t.Errorf("bound to %+v", h)
	}
	c.ok("PUT", "/api/v1/links", `{"decided_for":{"b":{"incarnation":"new"}},`+set(rome, strings.Replace(target, `"replace"`, `"replace","topic":"new"`, 1))[1:])
	if k := link(); k.Resolution != "" || k.DecidedFor.Incarnation != "new" {
		t.Errorf("after a new decision, %q holds for %+v", k.Resolution, k.DecidedFor)
	}
	c.ok("POST", "/api/v1/links/b/resolve", `{"resolution":"discard"}`)
	c.ok("PUT", "/api/v1/links", set(rome, strings.Replace(target, `"read_only":"a target",`, "", 1)))
	if r := link().Resolution; r != "" {
		t.Errorf("%s holds for the rows that clients write later", r)
	}
	c.ok("POST", "/api/v1/links/b/resolve", `{"resolution":"keep"}`)
	if h := link().DecidedFor; h.Incarnation != admin.Unconfirmed {
		t.Errorf("after keep: %+v", h)
	}
	c.ok("DELETE", "/api/v1/links/b", "")
	if got := c.leader().lead.state.settings.RemovedLinks; len(got) != 1 || got[0].Table != "v" || !strings.Contains(string(got[0].Config), "replace") {
		t.Errorf("remembered %+v", got)
	}
}
