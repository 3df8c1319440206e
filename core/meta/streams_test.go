package meta

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// A stream that was asked for by itself stays whatever links come and go, and keeps its generation as long as it goes to the same place.
func TestStandingStreams(t *testing.T) {
	c := newLinkCluster(t)
	body := func(to string) string {
		return `{"name":"archive/x","retain_bytes":7,"config":{"to":"` + to + `"}}`
	}
	c.refused("PUT", "/api/v1/tables/u/streams", `{"name":""}`, 400, "needs a name")
	c.ok("PUT", "/api/v1/tables/u/streams", body("a"))
	first := c.table("u")
	if len(first.Streams) != 1 || first.Linked || first.Streams[0].Generation == 0 {
		t.Fatalf("%+v", first)
	}
	c.ok("PUT", "/api/v1/links", set(rome, outbound("k", "rome", "")))
	c.refused("PUT", "/api/v1/tables/u/streams", `{"name":"kafka/k/u"}`, 409, "for a link")
	c.step(time.Second)
	c.ok("PUT", "/api/v1/tables/u/streams", body("a"))
	if s := c.table("u").Streams; len(s) != 2 || s[0].Name != "archive/x" || s[0].Generation != first.Streams[0].Generation {
		t.Errorf("%+v", s)
	}
	c.ok("DELETE", "/api/v1/links/k", "")
	c.ok("DELETE", "/api/v1/tables/u/linked", "")
	if s := c.table("u").Streams; len(s) != 1 || s[0].Generation != first.Streams[0].Generation {
		t.Errorf("%+v", s)
	}
	c.ok("PUT", "/api/v1/tables/u/streams", body("b"))
	if s := c.table("u").Streams; len(s) != 1 || s[0].Generation <= first.Streams[0].Generation {
		t.Errorf("%+v", s)
	}
	if text := c.ok("GET", "/api/v1/streams", ""); !strings.Contains(text, `"name":"archive/x"`) || !strings.Contains(text, `"table":"u"`) {
		t.Error(text)
	}
	c.ok("DELETE", "/api/v1/tables/u/streams?name=archive/x", "")
	if s := c.table("u").Streams; len(s) != 0 {
		t.Errorf("%+v", s)
	}
}

// Whoever archives a table means its name: the table that takes its place is archived from then on.
func TestStandingStreamsOfASwap(t *testing.T) {
	c := newLinkCluster(t)
	for _, stream := range []string{"u archive/x", "u archive/y", "v archive/y"} {
		table, name, _ := strings.Cut(stream, " ")
		c.ok("PUT", "/api/v1/tables/"+table+"/streams", `{"name":"`+name+`","retain_bytes":7,"config":{"to":"a"}}`)
	}
	old, next := c.table("u"), c.table("v")
	c.ok("PUT", "/api/v1/tables/u/swap", `{"by":"v"}`)
	s := c.table("u").Streams
	if len(s) != 2 || s[0].Name != "archive/x" || s[0].Generation <= next.Streams[0].Generation || s[0].RetainBytes != 7 || !s[0].Standing {
		t.Fatalf("%+v", s)
	}
	if s[1].Generation != next.Streams[0].Generation || s[0].Generation == old.Streams[0].Generation {
		t.Errorf("%+v", s)
	}
}

// A recalled table was not there for a while: whoever reads what it publishes by itself has to see that.
func TestStandingStreamsOfARecall(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/tables/u/streams", `{"name":"archive/x","retain_bytes":7,"config":{"to":"a"}}`)
	old := c.table("u")
	c.ok("DELETE", "/api/v1/tables/u", "")
	c.step(time.Second)
	c.ok("POST", "/api/v1/tables/recall", fmt.Sprintf(`{"id":%d}`, old.ID))
	s := c.table("u").Streams
	if len(s) != 1 || s[0].Generation <= old.Streams[0].Generation || s[0].RetainBytes != 7 || !s[0].Standing {
		t.Errorf("%+v, was %+v", s, old.Streams)
	}
}

func TestStreamKeepsItsDestinationUnlessToldOtherwise(t *testing.T) {
	c := newLinkCluster(t)
	put := func(more string) *metaapi.Stream {
		c.step(time.Second)
		c.ok("PUT", "/api/v1/tables/u/streams", `{"name":"archive/x","config":{"to":"a"}`+more+`}`)
		return &c.table("u").Streams[0]
	}
	first := *put("")
	for _, more := range []string{"", `,"retain_bytes":7`} {
		if s := put(more); !first.Undecided() || s.Destination != first.Destination {
			t.Errorf("%+v, then %+v", first, s)
		}
	}
	if s := put(`,"new_destination":true`); !s.Undecided() || s.Destination == first.Destination || s.Generation != first.Generation {
		t.Errorf("%+v, then %+v", first, s)
	}
}

// Retention would take an empty answer for a table without lost writes.
func TestFollowerKnowsNoHistory(t *testing.T) {
	c := newLinkCluster(t)
	id := c.table("u").ID
	for node, s := range c.metas {
		_, silent := s.Timelines(id)
		created, err := s.CreationTimes()
		if leads := s == c.leader(); leads != (len(silent) == 0) || leads != (err == nil) || leads != (created[id] != 0) {
			t.Errorf("member %d: silent are %v; created %v, %v", node, silent, created, err)
		}
	}
}

func TestDroppedTableWithoutALeaderIsSilent(t *testing.T) {
	c := newLinkCluster(t)
	id := c.table("u").ID
	c.ok("DELETE", "/api/v1/tables/u", "")
	c.step(time.Minute)
	if _, silent := c.leader().Timelines(id); len(silent) > 0 {
		t.Errorf("with leaders, %v are silent", silent)
	}
	for _, n := range c.nodes {
		c.kill(n)
	}
	c.step(time.Minute)
	if _, silent := c.leader().Timelines(id); len(silent) != int(c.leader().lead.state.tables[id].PartitionCount) {
		t.Errorf("without leaders, %v are silent", silent)
	}
}
