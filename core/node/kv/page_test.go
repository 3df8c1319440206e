package kv

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestBookmarks(t *testing.T) {
	m := filled("h", 100)
	var marks Bookmarks
	page := func(p keys.PartitionID, count int32, from int64) (first string, next int64) {
		var resp wire.PageResponse
		req := wire.PageRequest{Scan: wire.GetScannerRequest{StopKey: keys.OwnPrefix, BatchSize: 2}, Bookmark: from}
		if err := marks.Page(m, reading(), p, count, nil, &req, &resp); err != nil {
			t.Fatal(err)
		}
		return string(resp.KVs[0].Key[3:]), resp.Bookmark
	}
	p := keys.PartitionID{Table: 1}
	var at int64
	for range 10 {
		_, at = page(p, 4, at)
	}
	if len(marks.young) != 2 {
		t.Errorf("one scan has %d bookmarks", len(marks.young))
	}
	for _, c := range []struct {
		p     keys.PartitionID
		count int32
		want  string
	}{{p, 4, "s020"}, {p, 8, "s020"}, {p, 2, "s000"}, {keys.PartitionID{Table: 2}, 4, "s000"}} {
		if got, _ := page(c.p, c.count, at); got != c.want {
			t.Errorf("%v of %d partitions goes on at %s, want %s", c.p, c.count, got, c.want)
		}
	}
	for range 3 * generationBytes >> 16 {
		marks.add(p, bookmark{next: make([]byte, 1<<16)})
	}
	if got, _ := page(p, 4, at); got != "s000" || len(marks.young)+len(marks.old) > 2*generationBytes>>16+2 {
		t.Errorf("an old bookmark goes on at %s, among %d", got, len(marks.young)+len(marks.old))
	}
}
