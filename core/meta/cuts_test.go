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
