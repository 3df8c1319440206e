package rest

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

func (f *fixture) header(row, name string) string {
	f.t.Helper()
	_, h := f.want("HEAD row?"+row, "", 200, "")
	return h.Get(name)
}

func TestAWriteReturnsItsETag(t *testing.T) {
	f := start(t)
	tag := ""
	written := func(_ string, h http.Header) {
		t.Helper()
		got := h.Get("ETag")
		if want := f.header("hash_key=h", "ETag"); got != want || got == tag {
			t.Errorf("the write returns %s and a read %s, after %s", got, want, tag)
		}
		tag = got
	}
	written(f.want("PUT row?hash_key=h", "1", 204, "", "If-None-Match: *"))
	written(f.want("PUT row?hash_key=h&ttl=60", "1", 204, ""))
	written(f.want("PUT row?hash_key=h", "1", 204, "", "If-Match: "+tag))
	written(f.want("POST increment", `{"hash_key":"h"}`, 200, "2"))
	written(f.want("POST increment", `{"hash_key":"h"}`, 200, "3"))
	written(f.want("POST increment", `{"hash_key":"h","ttl_on_create":60}`, 200, "4"))
	for _, line := range []string{"PUT row?hash_key=", "DELETE row?hash_key=h"} {
		if _, h := f.want(line, "", 204, ""); h.Get("ETag") != "" {
			t.Errorf("%s returns %s", line, h.Get("ETag"))
		}
	}
}

func TestTagsOfACompressingProxy(t *testing.T) {
	f := start(t)
	const row = " row?hash_key=h"
	for _, form := range []string{`W/"%s"`, `"%s-gzip"`, `"%s--gzip"`, `W/"%s-zstd"`, `"%s-br"`} {
		f.want("PUT"+row, "1", 204, "")
		tag := fmt.Sprintf(form, strings.Trim(f.header("hash_key=h", "ETag"), `"`))
		f.want("GET"+row, "", 304, "", "If-None-Match: "+tag)
		f.want("PUT"+row, "2", 204, "", "If-Match: "+tag)
		f.want("PUT"+row, "3", 412, "", "If-Match: "+tag)
	}
}

func TestTTLOnCreate(t *testing.T) {
	f := start(t)
	f.want("POST increment", `{"hash_key":"new","by":5,"ttl_on_create":600}`, 200, `{"value":5}`)
	first := f.header("hash_key=new", expiresHeader)
	if at, _ := strconv.ParseInt(first, 10, 64); at <= time.Now().Unix() || at > time.Now().Unix()+601 {
		t.Errorf("a new row expires at %q", first)
	}
	f.want("POST increment", `{"hash_key":"new","ttl_on_create":9000}`, 200, `{"value":6}`)
	f.want("PUT row?hash_key=old", "0", 204, "")
	f.want("POST increment", `{"hash_key":"old","ttl_on_create":600}`, 200, `{"value":1}`)
	if got := f.header("hash_key=new", expiresHeader) + f.header("hash_key=old", expiresHeader); got != first {
		t.Errorf("rows that existed have the expiries %s, want %s and none", got, first)
	}
	f.want("POST increment", `{"hash_key":"x","ttl":1,"ttl_on_create":1}`, 400, "give only one")
	f.want("POST increment", `{"hash_key":"x","ttl_on_create":0}`, 400, "ttl_on_create 0: want 1 to 1261440000 seconds, or no ttl_on_create")
	f.want("POST increment", `{"hash_key":"","ttl_on_create":1}`, 400, "not empty")
}

func TestWhatCountsAsANumber(t *testing.T) {
	f := start(t)
	const refused = ""
	for stored, sum := range map[string]string{
		"0": "1", "-1": "0", "10": "11", "-9223372036854775808": "-9223372036854775807",
		"": refused, "+15": refused, " 15": refused, "007": refused, "-0": refused,
		"010": refused, "-010": refused, " +010": refused, "08": refused, "0x10": refused, "1 ": refused, " ": refused,
		"1.0": refused, "1e1": refused, "9223372036854775807": refused,
	} {
		for request, row := range map[string]string{
			`{"hash_key":"h"}`: "h", `{"hash_key":""}`: "", `{"hash_key":"h","ttl_on_create":60}`: "h",
		} {
			f.want("PUT row?hash_key="+row, stored, 204, "")
			want := sum
			if sum == refused {
				want = stored
				f.want("POST increment", request, 409, "not_an_integer")
			} else {
				f.want("POST increment", request, 200, `{"value":`+sum+`}`)
			}
			if got, _ := f.want("GET row?hash_key="+row, "", 200, ""); got != want {
				t.Errorf("%s turns %q into %q", request, stored, got)
			}
		}
	}
}

func TestConditionalWriteOfSeveralRows(t *testing.T) {
	f := start(t)
	f.want("POST rows/put", `{"hash_key":"h","rows":[{"sort_key":"a","value":"1"},{"sort_key":"b","value":""}],"conditions":[]}`, 204, "")
	tag := strconv.Quote("W/" + f.header("hash_key=h&sort_key=a", "ETag"))
	all := `{"sort_key":"a","etag":` + tag + `},{"sort_key":"b","value":""},{"sort_key":"b","exists":true},{"sort_key":"c","exists":false}`
	put := func(conditions string) string {
		return `{"hash_key":"h","ttl":60,"rows":[{"sort_key":"c","value":"2"},{"sort_key":"c","value":""}],"delete":["a"],"conditions":[` + conditions + `]}`
	}
	for _, failing := range []string{`"a","exists":false`, `"c","exists":true`, `"a","value":"2"`, `"c","value":""`, `"b","etag":` + tag, `"c","etag":` + tag} {
		f.want("POST rows/put", put(all+`,{"sort_key":`+failing+`}`), 412, "conditions[4]")
	}
	for _, bad := range []string{`{"sort_key":"a"}`, `{"exists":true}`, `{"sort_key":"a","exists":true,"value":"1"}`, `{"sort_key":"a","etag":"1"}`,
		`{"sort_key":"a","exists":true,"version":1}`, `{"sort_key":"a","value":null}`, `null`, strings.Repeat(all+",", 25) + all} {
		f.want("POST rows/put", put(bad), 400, `"invalid"`)
	}
	f.want("POST rows/put", `{"hash_key":"h","rows":[{"sort_key":"a","value":""}],"delete":["a"]}`, 400, "delete[0] is also in rows")
	f.want("POST rows/put", `{"hash_key":"h","rows":[{"sort_key":"a","value":""}],"conditions":null}`, 400, "null")
	f.want("POST rows/get", `{"hash_key":"h","sort_keys":["a"],"conditions":[]}`, 400, "unknown field")
	f.want("POST rows/delete", `{"hash_key":"h","sort_keys":["a"],"conditions":[{"sort_key":"b","value":"x"}]}`, 412, "conditions[0]")
	f.want("POST range", `{"hash_key":"h"}`, 200, `{"rows":[{"sort_key":"a","value":"1"},{"sort_key":"b","value":""}]}`)

	f.want("POST rows/put", put(all), 204, "")
	f.want("POST rows/delete", `{"hash_key":"h","sort_keys":["b","b"],"conditions":[{"sort_key":"b","value":""}]}`, 204, "")
	f.want("POST range", `{"hash_key":"h"}`, 200, `{"rows":[{"sort_key":"c","value":""}]}`)
	if f.header("hash_key=h&sort_key=c", expiresHeader) == "" {
		t.Error("the ttl was not applied")
	}
}

func TestAWriteAfterTheTestOfAnETagFailsTheCondition(t *testing.T) {
	f := start(t)
	_, h := f.want("PUT row?hash_key=h", "same", 204, "")
	other := f.open() // because the fault holds up the connection of its request
	interfere := sync.OnceFunc(func() {
		if err := other.Set(t.Context(), []byte("h"), nil, []byte("same")); err != nil {
			t.Error(err)
		}
	})
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCSwapRows {
			interfere()
		}
		return clienttest.Action{}
	})
	f.want("POST rows/put", fmt.Sprintf(`{"hash_key":"h","rows":[{"sort_key":"b","value":""}],"conditions":[{"sort_key":"","etag":%q}]}`, h.Get("ETag")), 412, "")
	f.want("GET row?hash_key=h&sort_key=b", "", 404, "")
}
