package meta

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
)

// A table is cut as often as the most eager of its streams wants it, and never if none does.
func TestTablesAreCutForTheirStreams(t *testing.T) {
	c := newLinkCluster(t)
	every := func(want time.Duration) {
		t.Helper()
		list := c.leader().CutTables()
		if want == 0 && len(list) == 0 {
			return
		}
		if u := c.table("u"); len(list) != 1 || list[0] != (checkpoint.Table{ID: u.ID, Partitions: u.PartitionCount, Every: want}) {
			t.Errorf("%+v, want every %s", list, want)
		}
	}
	every(0)
	archived := func(ms int) string { return fmt.Sprintf(`{"name":"archive/x","cut_every_ms":%d}`, ms) }
	c.refused("PUT", "/api/v1/tables/u/streams", archived(5), 400, "must be at least 100")
	c.ok("PUT", "/api/v1/tables/u/streams", archived(5000))
	every(5 * time.Second)
	c.ok("PUT", "/api/v1/links", set(rome, strings.Replace(outbound("k", "rome", ""), `"stream":{`, `"stream":{"cut_every_ms":2000,`, 1)))
	every(2 * time.Second)
	c.ok("PUT", "/api/v1/tables/u/streams", archived(0))
	every(2 * time.Second)
	if text := c.ok("GET", "/api/v1/streams", ""); strings.Contains(text, "cut_every_ms") {
		t.Error(text)
	}
	c.ok("DELETE", "/api/v1/links/k", "")
	every(0)
}

// The other tables of a group still accept writes, which each cut pauses.
func TestSwitchoverAsksForOneCut(t *testing.T) {
	c := newLinkCluster(t)
	const link = `{"name":%q,"table":%[1]q,"remote":"rome","group":"g","stream":{"name":"kafka/k/%[1]s","cut_every_ms":5000},"inbound":{"source":%[1]q}}`
	c.ok("PUT", "/api/v1/links", set(rome, fmt.Sprintf(link, "u"), fmt.Sprintf(link, "v")))
	turn := func(body string, asked bool) {
		t.Helper()
		c.ok("POST", "/api/v1/links/u/turn", body)
		if list := c.leader().CutGroups(); len(list) != 1 || list[0].Every != 5*time.Second || list[0].Asked.IsZero() == asked {
			t.Errorf("after %s: %+v", body, list)
		}
	}
	const ask = `{"turn":"leaving","if":["leaving"],"run":"a","wrote_micros":1}`
	turn(`{"turn":"leaving","if":[""],"run":"a"}`, false)
	turn(ask, true)
	turn(`{"turn":"leaving","if":["leaving"],"run":"b"}`, false)
	c.refused("POST", "/api/v1/links/u/turn", ask, 409, "another switchover")
}

func TestStreamHasOnlyCutsUntilAFreshLinkSharesIt(t *testing.T) {
	c := newLinkCluster(t)
	consistent := outbound("k", "rome", `,"cut_every_ms":5000`)
	c.ok("PUT", "/api/v1/links", set(rome, consistent))
	alone := c.table("u").Streams[0].OnlyCuts
	c.ok("PUT", "/api/v1/links", set(rome+","+oslo, consistent, outbound("f", "oslo", "")))
	if shared := c.table("u").Streams; !alone || len(shared) != 1 || shared[0].OnlyCuts {
		t.Errorf("alone: %t, shared: %+v", alone, shared)
	}
}
