package meta

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/refusallog"
)

// refusalsOf returns the events of a table's writes, as "refused CODE" and "ended CODE".
func (c *fakeCluster) refusalsOf(table string) string {
	var got []string
	list, _ := c.events("table=" + table)
	for _, e := range list.Events {
		if e.Kind == admin.EventWrites {
			got = append(got, e.Action+" "+e.Code)
		}
	}
	return strings.Join(got, ", ")
}

func (c linkCluster) denyWrites(deny bool) {
	u := c.table("u")
	u.Envs = map[string]string{"replica.deny_client_request": map[bool]string{true: "timeout*write", false: "timeout*read"}[deny]}
	c.leader().command(func(tx *tx) { tx.putTable(&u) }, func(outcome) {})
}

func TestRefusedWritesLeaveEvents(t *testing.T) {
	const link = `{"name":"a","table":"u","remote":"rome","stream":{"name":"k"},"inbound":{"source":"u"}%s}`
	apply := func(more string) func(linkCluster, bool) {
		return func(c linkCluster, on bool) {
			c.ok("PUT", "/api/v1/links", set(rome, fmt.Sprintf(link, map[bool]string{true: more}[on])))
		}
	}
	turn := func(c linkCluster, to string) {
		c.ok("POST", "/api/v1/links/a/turn", `{"if":["","leaving"],"turn":`+to+`}`)
	}
	faults := map[string]func(c linkCluster, on bool){
		admin.CodeDenied:  linkCluster.denyWrites,
		admin.CodeStandby: apply(`,"read_only":"target"`),
		admin.CodeLeaseLapsed: func(c linkCluster, on bool) {
			if on {
				apply(`,"role_ms":10000`)(c, on)
			} else {
				c.hear(PeerWord{Roles: map[string]int64{"a": 10_000}})
			}
		},
		admin.CodeSwitchover: func(c linkCluster, on bool) {
			if on { // between two passes
				turn(c, `"leaving"`)
				turn(c, `"serving"`)
			}
		},
		admin.CodeFencedOff: func(c linkCluster, on bool) {
			if on {
				turn(c, `"gone","owed":5`)
			} else {
				c.ok("POST", "/api/v1/links/a/yield", `{"number":5}`)
			}
		},
		admin.CodeStartupFence: func(c linkCluster, on bool) {
			if l := c.leader().lead; on {
				l.links.Startup.Pending["rome"] = true
				l.tellTables(&metaapi.Heartbeat{Node: 1}, new(metaapi.HeartbeatReply))
			}
		},
		admin.CodeFilling: func(c linkCluster, on bool) {
			u := c.table("u")
			u.Filling = map[bool]string{true: "restore-1"}[on]
			c.leader().command(func(tx *tx) { tx.putTable(&u) }, func(outcome) {})
		},
		admin.CodeDiskFull: func(c linkCluster, on bool) {
			for _, n := range c.nodes {
				n.impaired = map[bool]string{true: admin.DiskFull}[on]
			}
		},
		admin.CodeNodeDenies: func(c linkCluster, on bool) {
			key := refusallog.Key{Table: c.table("u").ID, Cause: admin.CodeNodeDenies}
			c.nodes[c.nodeIDs()[0]].refusals = []refusallog.Period{{Key: key, BeganAgoMS: 30_000, Lasts: on}}
		},
		admin.CodeNoLeader: func(c linkCluster, on bool) {
			for _, id := range c.nodeIDs() {
				if on {
					c.kill(c.nodes[id])
				} else {
					c.start(c.nodes[id])
				}
			}
		},
	}
	for cause := range refusalCauses {
		t.Run(cause, func(t *testing.T) {
			c := newLinkCluster(t)
			apply("")(c, false)
			c.step(10 * time.Second)
			faults[cause](c, true)
			c.step(15 * time.Second)
			c.store.elect(2) // the new leader neither repeats nor ends the period
			c.step(15 * time.Second)
			faults[cause](c, false)
			c.step(8 * time.Second)
			want := "refused " + cause + ", ended " + cause
			if cause == admin.CodeFencedOff {
				want += ", refused standby"
			}
			if got := c.refusalsOf("u"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestLapseThatOnlyNodesSawLeavesEvents(t *testing.T) {
	c := newLinkCluster(t)
	journal := refusallog.Journal{}
	journal.Add(refusallog.Key{Table: c.table("u").ID, Cause: admin.CodeLeaseLapsed}, c.now.Add(-42*time.Second), c.now)
	for first := true; len(journal) > 0; first = false {
		c.leader().lead.notePastRefusals(c.now, journal.Report(c.now))
		if journal.Delivered(); first { // before it is logged
			c.store.elect(2)
		}
		c.step(time.Second)
	}
	c.step(5 * time.Second)
	if _, last := c.events("limit=1&table=u"); c.refusalsOf("u") != "refused lease-lapsed, ended lease-lapsed" || !strings.HasSuffix(last[0], "after 42s") {
		t.Errorf("got %s; %s", c.refusalsOf("u"), last)
	}
}

func TestFlappingIsCountedInFewEvents(t *testing.T) {
	const flaps = 100
	c := newLinkCluster(t)
	for i := range 2 * flaps {
		c.denyWrites(i%2 == 0)
		c.step(time.Second)
	}
	c.step(2 * refusalEvery)
	_, lines := c.events("table=u")
	ends, periods := regexp.MustCompile(`ended at .* after [^,\n]*(?:, in (\d+))?`).FindAllStringSubmatch(strings.Join(lines, "\n"), -1), 0
	for _, end := range ends {
		n, _ := strconv.Atoi(cmp.Or(end[1], "1"))
		periods += n
	}
	if periods != flaps || 2*len(ends) > refusalBurst+6 {
		t.Errorf("%d periods in %d pairs of events", periods, len(ends))
	}
}

func TestManyTablesShareEvents(t *testing.T) {
	c := newLinkCluster(t)
	for i := range 1000 {
		c.leader().lead.refusals.begin(admin.CodeSwitchover, fmt.Sprint("t", i), c.now)
	}
	c.step(4 * time.Second)
	if all := strings.Count(c.refusalsOf(""), "switchover"); all != 20 || c.refusalsOf("t999") != "refused switchover, ended switchover" {
		t.Errorf("%d events, and for the last table %q", all, c.refusalsOf("t999"))
	}
}

func TestShortRefusalOutlastsTheLeader(t *testing.T) {
	c := newLinkCluster(t)
	c.step(time.Second)
	c.denyWrites(true)
	c.denyWrites(false)
	c.store.elect(2)
	c.step(5 * time.Second)
	if got := c.refusalsOf("u"); got != "refused denied, ended denied" {
		t.Errorf("got %q", got)
	}
}
