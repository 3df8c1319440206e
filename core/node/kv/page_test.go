package kv

import (
	"fmt"
	"slices"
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
	var earlier []int64
	for range 10 {
		earlier = append(earlier, at)
		_, at = page(p, 4, at)
	}
	for i, from := range slices.Backward(earlier) {
		if got, _ := page(p, 4, from); got != fmt.Sprintf("s%03d", 2*i) {
			t.Errorf("page %d begins at %s when it is read again", i, got)
		}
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
	large := bookmark{next: make([]byte, 1<<16)}
	for range 3 * generationBytes >> 16 { // one long scan
		large.previous = marks.add(p, large)
		marks.use(bookmarkID{p, large.previous})
	}
	if got, _ := page(p, 4, at); got != "s020" {
		t.Errorf("after another scan, the newest bookmark goes on at %s", got)
	}
	for range 3 * generationBytes >> 16 {
		marks.add(p, large)
	}
	for _, set := range []bookmarkSet{marks.newest, marks.passed} {
		if n := len(set.young) + len(set.old); n > 2*generationBytes>>16+2 {
			t.Errorf("a set has %d large bookmarks", n)
		}
	}
	if got, _ := page(p, 4, at); got != "s000" {
		t.Errorf("a forgotten bookmark goes on at %s", got)
	}
}
