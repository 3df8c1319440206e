package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

type fixture struct {
	*clienttest.Cluster
	t       *testing.T
	table   *client.Table
	handler *handler
	url     string
}

func start(t *testing.T) *fixture {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	testenv.Must(t, cluster.CreateTable("t", 4))
	f := &fixture{Cluster: cluster, t: t}
	f.table = f.open()
	f.handler = New(Options{
		Table:     func(context.Context, string, string) (*client.Table, func(), error) { return f.table, func() {}, nil },
		Anonymous: true, Timeout: testenv.Patience, Observe: func(string, string, string, error) {},
	}).(*handler)
	server := httptest.NewServer(f.handler)
	t.Cleanup(func() {
		server.Close()
		if f.handler.buffered.Load() != 0 || !f.handler.readers.TryAcquire(parallelReads) {
			t.Error("a request has kept its share")
		}
	})
	f.url = server.URL
	return f
}

// open returns the table, through a new client.
func (f *fixture) open() *client.Table {
	sdk, err := client.Open(f.t.Context(), client.Options{Metas: f.Metas(), Timeout: testenv.Patience})
	testenv.Must(f.t, err)
	f.t.Cleanup(func() { _ = sdk.Close() })
	table, err := sdk.Table(f.t.Context(), "t")
	testenv.Must(f.t, err)
	return table
}

// want sends "METHOD PATH", with headers as "Name: value", and checks the status and a part of the body.
func (f *fixture) want(line, body string, status int, part string, headers ...string) (string, http.Header) {
	f.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	r, err := http.NewRequest(method, f.url+"/v1/"+path, strings.NewReader(body))
	testenv.Must(f.t, err)
	r.Header.Set("Content-Type", "application/json")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	response, err := http.DefaultClient.Do(r)
	testenv.Must(f.t, err)
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(got), part) {
		f.t.Fatalf("%.200s %.200s %q: %d %.300s (%v), want %d with %q", line, body, headers, response.StatusCode, got, err, status, part)
	}
	return string(got), response.Header
}

func (f *fixture) post(path string, request, answer any) {
	f.t.Helper()
	body, err := json.Marshal(request)
	testenv.Must(f.t, err)
	got, _ := f.want("POST "+path, string(body), 200, "")
	testenv.Must(f.t, json.Unmarshal([]byte(got), answer))
}

type object = map[string]any

func TestAnyBytesStayWhatTheyAre(t *testing.T) {
	f, rows := start(t), map[[2]string]string{}
	awkward := []string{"", "a", "..", "/a//b/../", "a b+c&d=e;%41", "\x00", "\xff\xfe", "\ufffd", `\ud800`, "é😀\u2028", "<script>", "null"}
	for i, h := range awkward {
		for j, s := range awkward {
			path, value := "row?"+url.Values{"hash_key": {h}, "sort_key": {s}}.Encode(), awkward[(i+j)%len(awkward)]
			f.want("PUT "+path, value, 204, "")
			stored, err := f.table.Get(t.Context(), []byte(h), []byte(s))
			var batch struct{ Values []blob }
			f.post("batch-get", batchRequest{[]key{{blob(h), blob(s)}}}, &batch)
			if got, _ := f.want("GET "+path, "", 200, ""); got != value || string(stored) != value || string(batch.Values[0]) != value {
				t.Fatalf("%q %q: put %q, got %q, %q and %q: %v", h, s, value, got, stored, batch.Values, err)
			}
			rows[[2]string{h, s}] = value
		}
	}
	scanned := map[[2]string]string{}
	for q := (object{"limit": 7}); q != nil; {
		var p page
		f.post("scan", q, &p)
		for _, r := range p.Rows {
			scanned[[2]string{string(r.HashKey), string(r.SortKey)}] = string(r.Value)
		}
		if q["after"] = p.Next; p.Next == nil {
			q = nil
		} else if len(scanned) == 7 {
			f.Split("t")
		}
	}
	if !maps.Equal(scanned, rows) {
		t.Errorf("the scan has %d of %d rows, or wrong ones", len(scanned), len(rows))
	}
}

func TestEveryRangeInEveryPageSize(t *testing.T) {
	f, all := start(t), []string{"", "\x00", "a", "b", "\xff"}
	for _, k := range all {
		testenv.Must(t, f.table.Set(t.Context(), []byte("h"), []byte(k), nil))
	}
	bounds := []blob{nil, {}, blob("a"), blob("aa"), blob("\xff")}
	for i := range len(bounds) * len(bounds) * 6 {
		from, to, reverse := bounds[i/6%len(bounds)], bounds[i/6/len(bounds)], i%2 == 1
		q := object{"hash_key": "h", "start": from, "stop": to, "reverse": reverse, "limit": []int{1, 2, 5}[i/2%3]}
		maps.DeleteFunc(q, func(_ string, v any) bool { b, is := v.(blob); return is && b == nil })
		want := slices.DeleteFunc(slices.Clone(all), func(k string) bool { return k < string(from) || to != nil && k >= string(to) })
		if reverse {
			slices.Reverse(want)
		}
		var got []string
		for more := true; more && len(got) <= len(all); {
			var p page
			f.post("range", q, &p)
			for _, r := range p.Rows {
				got = append(got, string(r.SortKey))
			}
			q["after"], more = p.Next, p.Next != nil
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", q, got, want)
		}
	}
}

func TestRowsOfAHashKey(t *testing.T) {
	f := start(t)
	f.want("POST rows/put", `{"hash_key":"h","ttl":60,"rows":[{"sort_key":"","value":""},{"sort_key":"b","value":{"base64":"/wA="}}]}`, 204, "")
	f.want("POST rows/get", `{"hash_key":"h","sort_keys":["b","x",""]}`, 200, `{"rows":[{"sort_key":"b","value":{"base64":"/wA="}},{"sort_key":"","value":""}]}`)
	f.want("POST batch-get", `{"keys":[{"hash_key":"h"},{"hash_key":"x"}]}`, 200, `{"values":["",null]}`)
	f.want("PUT row?hash_key=h&ttl=60", "0", 204, "")
	f.want("POST increment", `{"hash_key":"h"}`, 200, `{"value":1}`)
	f.want("POST increment", `{"hash_key":"h","by":9223372036854775806}`, 200, `9223372036854775807`)
	f.want("POST increment", `{"hash_key":"h"}`, 409, "not_an_integer")
	if _, h := f.want("HEAD row?hash_key=h", "", 200, ""); h.Get(expiresHeader) <= fmt.Sprint(time.Now().Unix()) || h.Get("Content-Length") != "19" {
		t.Errorf("after an increment: %v", h)
	}
	f.want("POST rows/delete", `{"hash_key":"h","sort_keys":["","b"]}`, 204, "")
	f.want("POST range", `{"hash_key":"h"}`, 200, `{"rows":[]}`)
}

func TestConditions(t *testing.T) {
	f := start(t)
	const row = " row?hash_key=h"
	f.want("PUT"+row, "0", 412, "condition_failed", "If-Match: *")
	f.want("PUT"+row+"&ttl=60", "", 204, "", "If-None-Match: *")
	f.want("PUT"+row, "1", 412, "", "If-None-Match: *")
	_, first := f.want("GET"+row, "", 200, "")
	tag := first.Get("ETag")
	f.want("GET"+row, "", 304, "", "If-None-Match: W/"+tag)
	f.want("PUT"+row, "3", 400, "with its quotes", "If-Match: "+strings.Trim(tag, `"`))
	f.want("PUT"+row, "4", 400, "no entity tag", "If-Match: ") // as from a variable that is not set
	f.want("PUT"+row, "", 204, "", `If-Match: "other", `+tag)
	f.want("DELETE"+row, "", 412, "", "If-Match: "+tag) // although the value is the same
	_, second := f.want("GET"+row, "", 200, "")
	if first.Get(expiresHeader) == "" || second.Get(expiresHeader) != "" {
		t.Errorf("expiries: %v, and then %v", first, second)
	}
	f.want("DELETE"+row, "", 204, "", "If-Match: "+second.Get("ETag"))
	f.want("GET"+row, "", 404, "not_found")
	f.want("PUT row?hash_key=", "5", 400, "empty hash key", "If-None-Match: *")
	f.want("POST increment", `{"hash_key":"h"}`, 400, "no condition", "If-Match: *")
}

func TestBadRequestsChangeNothing(t *testing.T) {
	f := start(t)
	for _, path := range []string{"", "sort_key=a", "hash_key=a&hash_key=b", "hashkey=a", "hash_key=a&b", "hash_key=a;b", "hash_key=%zz",
		"hash_key=a&ttl=0", "hash_key=a&ttl=1.5", "hash_key=a&ttl=", "hash_key=a&ttl=9999999999", "hash_key=" + strings.Repeat("k", 65535)} {
		f.want("PUT row?"+path, "v", 400, `"invalid"`)
	}
	for _, body := range []string{"", "null", "[]", "{}", `{"hash_key":null}`, `{"hash_key":"h","by":null}`, `{"hash_key":"h","by":1.5}`, `{"hash_key":"h","by":"1"}`,
		`{"hash_key":"h","by":9223372036854775808}`, `{"hash_key":"h","by":1e999999999}`, `{"hash_key":{"base64":[1]}}`, `{"hash_key":1}`, `{"hash_key":{}}`, `{"hash_key":{"base64":"!"}}`,
		`{"hash_key":"\ud800"}`, `{"hash_key":"\udc00\ud800"}`, "{\"hash_key\":\"\xff\"}", `{"hash_key":"a"} {}`, `{"hash_key":"a","sortkey":"b"}`,
		`{"hash_key":"a","by":1.5}`, `{"hash_key":"a","by":9223372036854775808}`, `{"hash_key":"a","ttl":-1}`} {
		f.want("POST increment", body, 400, `"invalid"`)
	}
	for _, body := range []string{
		`{"hash_key": "a", "hash_key": "b"}`, `{"hash_key": "a", "hash\u005fkey": "b"}`, `{"Hash_Key": "a"}`,
		`{"hash_key": "a", "rows": [{"value": "1"}, {"value": "1", "value": "2"}]}`,
	} {
		f.want("POST rows/put", body, 400, "is repeated, or not in lower case")
	}
	f.want("POST rows/get", `{"hash_key": "{\"a\":1,\"a\":\\", "sort_keys": ["}:"]}`, 200, "rows")
	f.want("POST rows/put", `{"hash_key":"a","rows":[{"sort_key":"a","value":"v"},{"sort_key":"b"}]}`, 400, "rows[1]")
	f.want("POST rows/get", `{"hash_key":"a","sort_keys":[]}`, 400, "sort_keys")
	f.want("POST range", `{"hash_key":"a","limit":1001}`, 400, "limit")
	f.want("POST scan", `{"after":"x"}`, 400, "first page")
	f.want("PUT row?hash_key=a", "v", 400, "Content-Encoding", "Content-Encoding: gzip")
	f.want("PUT row?hash_key=a", "v", 400, "Content-Range", "Content-Range: bytes 1-1/2")
	f.want("PUT row?hash_key=a", "v", 400, "the parameter ttl", "Pegasus-Expires: 3000000000")
	f.want("PUT row?hash_key=a", "v", 400, "If-Match", "If-Unmodified-Since: Fri, 01 Jan 2027 00:00:00 GMT")
	f.want("PUT row/?hash_key=a", "v", 400, "no_route")
	f.want("POST row?hash_key=a", "v", 405, "PUT")
	if f.Rows("t") != 0 {
		t.Errorf("%d rows were written", f.Rows("t"))
	}
	f.want("POST increment", `{"hash_key":"\ufffd\ud83d\ude00\\ud800"}`, 200, "1")
}

func TestBrowsers(t *testing.T) {
	f := start(t)
	f.want("PUT row?hash_key=a", "<html><script>1</script>", 204, "", "Content-Type: text/html")
	_, h := f.want("GET row?hash_key=a", "", 200, "<script>", "Accept: text/html", "Host: localhost:1")
	if h.Get("Content-Type") != "application/octet-stream" || h.Get("X-Content-Type-Options") != "nosniff" || !strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("H3: %v", h)
	}
	f.want("GET row?hash_key=a", "", 403, "denied", "Host: rebound.example")
	f.want("POST increment", `{"hash_key":"b"}`, 415, "not_json", "Content-Type: text/plain")
	if _, h := f.want("OPTIONS increment", "", 405, "", "Origin: http://example.com"); h.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("H3: %v", h)
	}
}

func TestSizes(t *testing.T) {
	f, large := start(t), strings.Repeat("v", 1000<<10)
	var sortKeys []string
	var keys []key
	for i := range 10 {
		sortKeys, keys = append(sortKeys, fmt.Sprint(i)), append(keys, key{blob("h"), blob(fmt.Sprint(i))})
		f.want(fmt.Sprint("PUT row?hash_key=h&sort_key=", i), large, 204, "")
	}
	for path, request := range map[string]any{"rows/get": object{"hash_key": "h", "sort_keys": sortKeys}, "batch-get": batchRequest{keys}} {
		body, _ := json.Marshal(request)
		f.want("POST "+path, string(body), 413, "too_large")
	}
	var p page
	if f.post("range", object{"hash_key": "h"}, &p); len(p.Rows) != 9 || string(p.Next) != "8" {
		t.Errorf("%d rows, and next is %q", len(p.Rows), p.Next)
	}
	f.want("PUT row?hash_key=h", large+large, 413, `"too_large","error":"the write exceeds`)
	f.want("PUT row?hash_key=h", strings.Repeat(large, 9), 413, "8 MiB", "Expect: 100-continue")
	f.handler.buffered.Add(bufferBytes - 100)
	defer f.handler.buffered.Add(100 - bufferBytes)
	f.want("GET row?hash_key=h&sort_key=0", "", 503, "unavailable")
	f.want("PUT row?hash_key=h", large[:200], 503, "unavailable")
	f.want("POST increment", `{"hash_key":"h"}`, 200, "1")
}

func TestOnlyAnUnknownOutcomeHasChangedARow(t *testing.T) {
	f := start(t)
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if slices.Contains([]string{wire.RPCIncr, wire.RPCSwap, wire.RPCPut}, r.Name) {
			return clienttest.CutAfter
		}
		return clienttest.Action{}
	})
	f.want("POST increment", `{"hash_key":"a"}`, 424, "outcome_unknown")
	f.want("PUT row?hash_key=b", "2", 424, "outcome_unknown")
	f.want("PUT row?hash_key=c", "3", 424, "outcome_unknown", "If-None-Match: *")
	f.want("POST batch-get", `{"keys":[{"hash_key":"a"},{"hash_key":"b"},{"hash_key":"c"}]}`, 200, `["1","2","3"]`)
	for _, o := range outcomes {
		if got := failureOf(&client.Error{Outcome: o.err, Unknown: true}, true).Code; got != codeOutcomeUnknown {
			t.Errorf("%v after a lost attempt is %s", o.err, got)
		}
	}
	if failureOf(client.ErrInternal, true).Code != codeOutcomeUnknown || failureOf(client.ErrInternal, false).Code != codeInternal {
		t.Error("H1: an unexplained failure")
	}
}

func TestDocsHaveAllRoutesAndCodes(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/rows-openapi.yaml")
	testenv.Must(t, err)
	guide := testenv.ReadFile(t, "../../../../docs/guides/http.md")
	raw, err := yamltext.ToJSON(text)
	testenv.Must(t, err)
	var spec struct{ Paths map[string]object }
	testenv.Must(t, json.Unmarshal(raw, &spec))
	for path, methods := range operations {
		for method := range methods {
			if spec.Paths[path][strings.ToLower(method)] == nil || len(spec.Paths) != len(operations) {
				t.Errorf("%s %s is not described, or another path does not exist", method, path)
			}
		}
	}
	lines := strings.Split(guide, "\n")
	for c, status := range statuses {
		inRow := func(line string) bool {
			return strings.Contains(line, "`"+string(c)+"`") && strings.Contains(line, fmt.Sprint(status))
		}
		if !strings.Contains(string(text), "- "+string(c)+"\n") || !slices.ContainsFunc(lines, inRow) {
			t.Errorf("code %s with status %d is not described", c, status)
		}
	}
}
