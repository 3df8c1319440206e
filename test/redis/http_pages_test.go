package redis

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestCursorsAndETagsOfRealNodes(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, 3, "")
	c.CreateTable("cache", 2)
	var addr string
	var apis []api
	for range 2 {
		rows := testenv.FreeAddr(t)
		addr = testenv.FreeAddr(t)
		serve(t, c.Command(context.Background(), "redis", "--table", "cache", "--listen", addr, "--rows-listen", rows,
			"--timeout", testenv.Patience.String()), addr)
		apis = append(apis, api{url: "http://" + rows + "/v1"})
	}
	for i := range 40 {
		writeWithETags(t, apis[0], fmt.Sprint("k", i))
	}
	checkEarlierRedisCursors(t, goRedis(t, goredis.Options{Addr: addr}))

	pages := map[string]string{} // by request
	for request := `{"limit":3}`; ; {
		_, text, _, err := apis[0].do(t.Context(), "POST", "/scan", request)
		testenv.Must(t, err)
		pages[request] = text
		var page struct{ Next string }
		testenv.Must(t, json.Unmarshal([]byte(text), &page))
		if page.Next == "" {
			break
		}
		request = fmt.Sprintf(`{"limit":3,"after":%q}`, page.Next)
	}
	delete(pages, `{"limit":3}`) // a new scan follows the new partitions
	if len(pages) < 40/3 {
		t.Fatalf("the scan has only %d cursors", len(pages))
	}
	again := func() {
		for request, text := range pages {
			apis[1].want(t, "POST", "/scan", request, http.StatusOK, text)
		}
	}
	again()
	killLeader(t, c, "k0", again)
	split(t, c, 4)
	again()
}

// writeWithETags writes a row in each way, and compares the ETag of each write with that of a read.
func writeWithETags(t *testing.T, rows api, key string) {
	row := "/row?hash_key=" + key
	write := func(method, path, body string, header ...string) string {
		_, text, written, err := rows.do(t.Context(), method, path, body, header...)
		testenv.Must(t, err)
		if _, _, read, err := rows.do(t.Context(), "GET", row, ""); written == "" || written != read {
			t.Fatalf("%s %s returns the tag %q and %q, and a read %q: %v", method, path, written, text, read, err)
		}
		return written
	}
	write("PUT", row+"&ttl=3600", "1")
	tag := write("POST", "/increment", fmt.Sprintf(`{"hash_key":%q}`, key))
	write("PUT", row, "3", "If-Match", "W/"+tag)
}

func checkEarlierRedisCursors(t *testing.T, r *goredis.Client) {
	var cursors []uint64
	var pages [][]string
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		keys, next, err := r.Scan(t.Context(), cursor, "*", 3).Result()
		testenv.Must(t, err)
		cursors, pages = append(cursors, cursor), append(pages, keys)
		cursor = next
	}
	for i, cursor := range slices.Backward(cursors) {
		if keys, _, err := r.Scan(t.Context(), cursor, "*", 3).Result(); err != nil || !slices.Equal(keys, pages[i]) {
			t.Errorf("SCAN gives %q for the cursor of page %d, which was %q: %v", keys, i, pages[i], err)
		}
	}
}
