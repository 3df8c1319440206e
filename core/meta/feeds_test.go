package meta

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func feedSet(name, table, more string) string {
	return `{"feeds":[{"name":"` + name + `","table":"` + table + `","stream":{"name":"feed/` + name + `","carries":"a"` + more + `}}]}`
}

func TestFeedKeepsItsGenerationUntilAResync(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", ""))
	first := c.table("u")
	if len(first.Streams) != 1 || first.Linked || first.Streams[0].Standing || first.Streams[0].Feed.Snapshot {
		t.Fatalf("%+v", first)
	}
	if text := c.ok("PUT", "/api/v1/links", feedSet("f", "u", "")); !strings.Contains(text, `"changes":[]`) {
		t.Errorf("the same again: %s", text)
	}
	c.ok("POST", "/api/v1/feeds/f/pause", `{"by":"ada"}`)
	c.step(2 * time.Second)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", `,"retain_bytes":7`))
	c.ok("PUT", "/api/v1/links", set(rome, outbound("k", "rome", "")))
	c.ok("POST", "/api/v1/links/k/renew", `{"generation":`+fmt.Sprint(c.table("u").Streams[1].Generation)+`}`)
	c.ok("DELETE", "/api/v1/links/k", "")
	c.ok("DELETE", "/api/v1/tables/u/linked", "")
	s := c.table("u").Streams
	if len(s) != 1 || s[0].Generation != first.Streams[0].Generation || s[0].Paused != "ada" || s[0].RetainBytes != 7 {
		t.Fatalf("after a change of settings, and a link that came and went: %+v", s)
	}
	c.ok("POST", "/api/v1/feeds/f/resume", "")
	if s := c.table("u").Streams[0]; s.Paused != "" {
		t.Errorf("after a resume: %+v", s)
	}
	c.ok("POST", "/api/v1/feeds/f/pause", `{}`)
	c.ok("POST", "/api/v1/feeds/f/resync", `{}`)
	if s := c.table("u").Streams[0]; s.Generation <= first.Streams[0].Generation || !s.Feed.Snapshot || s.Paused != "" ||
		s.Feed.Resync != metaapi.ResyncContinue {
		t.Errorf("after a resync: %+v", s)
	}
	for _, path := range []string{"/api/v1/feeds", "/api/v1/feeds/f"} {
		if text := c.ok("GET", path, ""); !strings.Contains(text, `"name":"f","table":"u"`) {
			t.Errorf("%s: %s", path, text)
		}
	}
	c.ok("DELETE", "/api/v1/feeds/f", "")
	c.refused("GET", "/api/v1/feeds/f", "", 404, `there is no feed "f"`)
}

func TestWhatAFeedRefuses(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", feedSet("f", "v", ""))
	c.ok("PUT", "/api/v1/links", set(rome, outbound("k", "rome", "")))
	c.refused("GET", "/api/v1/links/f", "", 404, "it is a change feed")
	c.refused("PUT", "/api/v1/links", feedSet("k", "v", ""), 409, "a link has this name")
	c.refused("PUT", "/api/v1/links", set(rome, outbound("f", "rome", "")), 409, "a feed has this name")
	c.refused("PUT", "/api/v1/links", feedSet("f", "u", ""), 409, "cannot change")
	c.refused("PUT", "/api/v1/links", strings.Replace(feedSet("f", "v", ""), `"a"`, `"b"`, 1), 409, "cannot change")
	c.refused("PUT", "/api/v1/links", feedSet("g", "none", ""), 404, `feed "g"`)
	c.refused("PUT", "/api/v1/links", feedSet("a b", "v", ""), 400, "want 1 to")
	c.refused("PUT", "/api/v1/tables/v/streams", `{"name":"feed/f"}`, 409, "or a feed")
	c.refused("DELETE", "/api/v1/tables/v", "", 409, "pegasus link rm f")
	c.refused("PUT", "/api/v1/tables/v/name", `{"name":"w"}`, 409, "pegasus link rm f")
	c.ok("DELETE", "/api/v1/links/k", "")
	c.refused("PUT", "/api/v1/tables/u/swap", `{"by":"v"}`, 409, "pegasus link rm f")
}

// An older node would drop a feed's state from the records that it applies.
func TestFeedNeedsClusterVersion2(t *testing.T) {
	old, _ := oldCluster(t)
	c := linkCluster{old}
	c.ok("POST", "/api/v1/tables", `{"name":"u","partitions":2,"replicas":1}`)
	c.step(5 * time.Second)
	c.refused("PUT", "/api/v1/links", feedSet("f", "u", ""), 409, "pegasus cluster upgrade finalize")
}

func TestForcedRecoveryMarksFeeds(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", ""))
	c.kill(c.nodes[2])
	c.kill(c.nodes[3])
	c.step(time.Minute)
	if text := c.recoveries(true); !strings.Contains(text, "done: 200") {
		t.Fatal(text)
	}
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", `,"retain_bytes":7`))
	if got := c.table("u").Streams[0].Feed.Recovered; fmt.Sprint(got) != "[0 1 2 3]" {
		t.Errorf("recovered partitions %v", got)
	}
	accept := fmt.Sprintf(`{"accept_loss":%d}`, c.table("u").Streams[0].Generation)
	c.refused("POST", "/api/v1/feeds/f/resync", `{}`, 409, "4 of 4 partitions have stopped: consumers miss their lost changes")
	c.ok("POST", "/api/v1/feeds/f/resync", accept)
	if got := c.table("u").Streams[0].Feed; got.Recovered != nil || got.Resync != metaapi.ResyncSkip {
		t.Errorf("after a resync: %+v", got)
	}
	c.refused("POST", "/api/v1/feeds/f/resync", accept, 409, "the loss was accepted for generation")
	c.ok("POST", "/api/v1/feeds/f/resync", `{}`)
	if got := c.table("u").Streams[0].Feed; got.Resync != metaapi.ResyncContinue || accept != fmt.Sprintf(`{"accept_loss":%d}`, got.Accepted) {
		t.Errorf("a second resync has forgotten %s: %+v", accept, got)
	}
}

func TestFeedRemembersItsGenerationFromBeforeVersion3(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", ""))
	feed := func() *metaapi.Stream { return &c.table("u").Streams[0] }
	if s := feed(); !s.Feed.Named || s.UnnamedGeneration() != 0 {
		t.Errorf("a feed that was added at version 3: %+v", s.Feed)
	}
	feed().Feed.Named = false // as an earlier release has stored it
	first := feed().Generation
	for range 3 {
		if s := feed(); s.UnnamedGeneration() != first || s.Feed.Named == (s.Generation == first) {
			t.Errorf("in generation %d, after %d: %+v", s.Generation, first, s.Feed)
		}
		c.ok("POST", "/api/v1/feeds/f/resync", `{}`)
	}
}

func TestSolePublisherHoldsForOneResync(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", ""))
	for _, sole := range []bool{true, false} {
		c.ok("POST", "/api/v1/feeds/f/resync", fmt.Sprintf(`{"sole_publisher":%t}`, sole))
		if got := c.table("u").Streams[0].Feed; got.SolePublisher != sole {
			t.Errorf("after a resync with %t: %+v", sole, got)
		}
	}
}

func TestSolePublisherNeedsClusterVersion3(t *testing.T) {
	old, third := oldCluster(t)
	c := linkCluster{old}
	c.restartWith(1, false)
	c.restartWith(2, false)
	*third = metaapi.Versions{Supported: metaapi.Version3, Stored: metaapi.Version2}
	c.ok("POST", finalize, `{"cluster_version":2}`)
	c.ok("POST", "/api/v1/tables", `{"name":"u","partitions":2,"replicas":1}`)
	c.step(5 * time.Second)
	c.ok("PUT", "/api/v1/links", feedSet("f", "u", ""))
	c.refused("POST", "/api/v1/feeds/f/resync", `{"sole_publisher":true}`, 409, "upgrade finalize first")
}
