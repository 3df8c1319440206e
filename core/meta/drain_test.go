package meta

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func newArchivedCluster(t *testing.T) (linkCluster, metaapi.Table) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/tables/u/streams", `{"name":"archive/x","retain_seconds":100,"config":{"to":"a"}}`)
	return c, c.table("u")
}

// reportArchive has every partition of a table report the same.
func (c linkCluster) reportArchive(t *metaapi.Table, r metaapi.LinkReport) {
	for _, n := range c.nodes {
		n.links = nil
		for i := range t.PartitionCount {
			r.Side, r.Name, r.Partition = metaapi.SideOut, "archive/x", keys.PartitionID{Table: t.ID, Index: i}
			n.links = append(n.links, r)
		}
	}
	c.step(3 * time.Second)
}

func TestDroppedTableIsKeptUntilItIsDrained(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		c, u := newArchivedCluster(t)
		kept := func() bool { return c.leader().lead.state.tables[u.ID] != nil }
		c.reportArchive(&u, metaapi.LinkReport{State: "failing", BehindEntries: 3})
		c.ok("DELETE", "/api/v1/tables/u?hold_seconds=1", "")
		if c.step(links.FinalCutFrom); len(c.leader().CutTables()) != 1 {
			t.Error("there is no final cut")
		}
		if c.step(10 * time.Second); len(c.leader().CutTables()) != 0 {
			t.Error("the log of the dropped table keeps growing")
		}
		if text := c.ok("GET", "/api/v1/streams?all=true", ""); !kept() || !strings.Contains(text, `"dropped":true`) {
			t.Fatalf("kept: %t; %s", kept(), text)
		}
		if recovers {
			c.reportArchive(&u, metaapi.LinkReport{State: metaapi.LinkRunning, ReachedMicros: uint64(c.leader().opts.Now().UnixMicro())})
		} else {
			c.step(100 * time.Second)
		}
		if c.step(3 * time.Second); kept() {
			t.Errorf("storage recovers: %t; the table is still kept", recovers)
		}
	}
}

func TestArchiveFollowsTheName(t *testing.T) {
	c, _ := newArchivedCluster(t)
	rename := func(from, to string, wantStreams int) {
		t.Helper()
		c.ok("PUT", "/api/v1/tables/"+from+"/name", `{"name":"`+to+`"}`)
		if got := c.table(to).Streams; len(got) != wantStreams {
			t.Fatalf("%s renamed to %s has the streams %+v", from, to, got)
		}
	}
	rename("u", "old", 1)
	rename("old", "older", 1)
	if text := c.ok("GET", "/api/v1/streams?all=true", ""); strings.Count(text, admin.StreamNoTable) != 2 {
		t.Error(text)
	}
	c.ok("DELETE", "/api/v1/tables/old/streams?name=archive/x", "")
	rename("v", "old", 0)
	rename("old", "u", 1)
}

func TestLaggingArchiveIsNotRunning(t *testing.T) {
	c, u := newArchivedCluster(t)
	for lagMS, want := range map[int64]string{2000: metaapi.LinkRunning, 76000: streamLagging} {
		c.reportArchive(&u, metaapi.LinkReport{State: metaapi.LinkRunning, LagMS: lagMS})
		if got := c.leader().lead.streams().apiStreams(false)[0].Out.State; got != want {
			t.Errorf("%d ms behind: %s, want %s", lagMS, got, want)
		}
	}
}
