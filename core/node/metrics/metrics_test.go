package metrics

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pegasuskv/pegasus/core/keys"
)

func TestBucketsHoldWhatTheyClaim(t *testing.T) {
	for i := range bucketCount - 1 {
		upper := upperNano(i)
		if got := bucketOf(time.Duration(upper - 1)); got != i {
			t.Fatalf("%d ns is in bucket %d, want %d", upper-1, got, i)
		}
		if got := bucketOf(time.Duration(upper)); got != i+1 {
			t.Fatalf("%d ns is in bucket %d, want %d", upper, got, i+1)
		}
	}
	for d, want := range map[time.Duration]int{-5: 0, 0: 0, 1024: 0, time.Hour: bucketCount - 1} {
		if got := bucketOf(d); got != want {
			t.Errorf("%v is in bucket %d, want %d", d, got, want)
		}
	}
}

func TestQuantilesAreWithinAQuarterAbove(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var h Histogram
	var all []uint64
	for range 10000 {
		d := time.Duration(rng.ExpFloat64() * float64(3*time.Millisecond))
		h.Observe(d)
		all = append(all, uint64(d))
	}
	slices.Sort(all)
	c := h.load()
	for _, q := range []float64{0.5, 0.9, 0.95, 0.99, 0.999} {
		exact, got := float64(all[int(q*float64(len(all)-1))]), float64(c.quantile(q))
		if got < exact || got > exact*1.26 {
			t.Errorf("quantile %v: %v ns, exact %v ns", q, got, exact)
		}
	}
	if (&counted{}).quantile(0.5) != 0 {
		t.Error("a quantile of nothing is not 0")
	}
}

func TestBoundsAreExact(t *testing.T) {
	var h Histogram
	h.Observe(1 << 16)   // just at a bound: counted above it
	h.Observe(1<<16 - 1) // just below
	h.Observe(time.Hour)
	c := h.load()
	got := c.bounds()
	if len(got) != lastBoundExponent-firstBoundExponent+1 || got[float64(1<<16)/1e9] != 1 || got[float64(1<<17)/1e9] != 2 || got[float64(1<<34)/1e9] != 2 {
		t.Errorf("bounds %v", got)
	}
}

var p20, p21 = keys.PartitionID{Table: 2, Index: 0}, keys.PartitionID{Table: 2, Index: 1}

func newTestRegistry() *Registry {
	return NewRegistry(func(table int32) string { return map[int32]string{2: "temp"}[table] })
}

func scrape(t *testing.T, g *Registry) string {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(g)
	w := httptest.NewRecorder()
	promhttp.HandlerFor(reg, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("scrape: %s", w.Body)
	}
	return w.Body.String()
}

// (M3) What Prometheus sees of a table never goes back when a replica leaves the node.
func TestTablesSumTheirReplicas(t *testing.T) {
	g := newTestRegistry()
	g.Replica(p20).Done(Get, time.Millisecond, 10)
	g.Replica(p21).Done(Get, time.Millisecond, 5000)
	g.Replica(p21).Done(Put, time.Millisecond, 1)
	g.Replica(p21).Failed(Get)
	g.Replica(p21).Delayed[Writes].Add(3)
	g.Replica(keys.PartitionID{Table: 9}).Done(TTL, 0, 0)
	want := []string{
		`pegasus_request_duration_seconds_count{op="get",table="temp"} 2`,
		`pegasus_request_bytes_total{op="get",table="temp"} 5010`,
		`pegasus_request_errors_total{op="get",table="temp"} 1`,
		`pegasus_request_duration_seconds_count{op="put",table="temp"} 1`,
		`pegasus_request_duration_seconds_count{op="ttl",table="9"} 1`,
		`pegasus_capacity_units_total{class="read",table="temp"} 3`,
		`pegasus_throttled_requests_total{class="write",table="temp",verdict="delayed"} 3`,
	}
	check := func(when string) {
		text := scrape(t, g)
		for _, line := range want {
			if !strings.Contains(text, line+"\n") {
				t.Errorf("%s: no line %s in\n%s", when, line, text)
			}
		}
	}
	check("before")
	g.Forget(p21)
	g.Forget(p21)
	check("after a replica left")
	if len(g.Entities()) != 2 {
		t.Errorf("%d replicas left", len(g.Entities()))
	}
}

// Nothing is left of a table, whether it goes before its last replica or after it.
func TestTablesThatAreGone(t *testing.T) {
	for _, tableFirst := range []bool{false, true} {
		name := "temp"
		g := NewRegistry(func(int32) string { return name })
		g.Replica(p20).Done(Get, time.Millisecond, 10)
		if !tableFirst {
			g.Forget(p20)
		}
		name = ""
		g.Keep(func(int32) bool { return false })
		if tableFirst {
			g.Forget(p20)
		}
		if text := scrape(t, g); text != "" {
			t.Errorf("table first: %v: left is\n%s", tableFirst, text)
		}
	}
}

// (M4) A percentile or a rate covers the last one to two windows; totals cover the replica's life.
func TestWindows(t *testing.T) {
	g, now := newTestRegistry(), time.Unix(1000, 0)
	roll := func() {
		now = now.Add(10 * time.Second)
		g.Roll(now)
	}
	r := g.Replica(p20)
	r.Done(Get, time.Second, 100)
	roll()
	if p := value(t, g, "get_latency_ns").P99; p < uint64(time.Second) {
		t.Errorf("p99 %d in the first window", p)
	}
	roll()
	for range 20 {
		r.Done(Get, time.Millisecond, 100)
	}
	roll()
	if p := value(t, g, "get_latency_ns").P99; p > uint64(2*time.Millisecond) {
		t.Errorf("p99 %d ns, though the slow call is two windows back", p)
	}
	got := map[string]float64{}
	for _, c := range g.PerfCounters() {
		got[c.Name] = c.Value
		if !strings.Contains(c.Name, "@") {
			t.Errorf("%s is of no replica: tools would count it twice", c.Name)
		}
	}
	for name, want := range map[string]float64{
		"replica*app.pegasus*get_qps@2.0": 2, "replica*app.pegasus*get_bytes@2.0": 200, "replica*app.pegasus*put_qps@2.0": 0,
		"replica*app.pegasus*recent.read.cu@2.0": 20,
	} {
		if got[name] != want {
			t.Errorf("%s = %v, want %v", name, got[name], want)
		}
	}
}

func value(t *testing.T, g *Registry, metric string) *Percentiles {
	t.Helper()
	for _, m := range g.Entities()[0].Metrics {
		if m.Name == metric {
			return m.Percentiles
		}
	}
	t.Fatalf("no metric %s", metric)
	return nil
}

func testEntities() []Entity {
	server := Entity{Type: "server", ID: "server", Metrics: []Metric{Gauge("total_replicas", "Replicas", "all", 3)}}
	a, b := ReplicaEntity(2, 0), ReplicaEntity(3, 0)
	a.Metrics = []Metric{Counter("get_requests", "Requests", "gets", 7), {Name: "get_latency_ns", Type: "Percentile", Unit: "NanoSeconds", Percentiles: &Percentiles{1, 2, 3, 4, 5}}}
	b.Metrics = []Metric{Counter("put_requests", "Requests", "puts", 9)}
	return []Entity{server, a, b}
}

func TestJSONForm(t *testing.T) {
	text := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "text") })
	h := Handler(text, Source{Cluster: "c1", Role: "replica", Addr: func() string { return "10.0.0.1:34801" }, Clock: func() time.Time { return time.Unix(0, 77) }, Entities: testEntities})
	all := `{"type":"server","id":"server","attributes":{},"metrics":[{"name":"total_replicas","value":3}]},` +
		`{"type":"replica","id":"replica@2.0","attributes":{"partition_id":"0","table_id":"2"},"metrics":[{"name":"get_requests","value":7},{"name":"get_latency_ns","p50":1,"p90":2,"p95":3,"p99":4,"p999":5}]},` +
		`{"type":"replica","id":"replica@3.0","attributes":{"partition_id":"0","table_id":"3"},"metrics":[{"name":"put_requests","value":9}]}`
	gets := `{"type":"replica","id":"replica@2.0","attributes":{"partition_id":"0","table_id":"2"},"metrics":[{"name":"get_requests","value":7}]}`
	for _, c := range []struct {
		rule, query, want string
		status            int
	}{
		{"Prometheus by default", "", "text", 200},
		{"parameters of others leave it so", "?name[]=x", "text", 200},
		{"detail false", "?detail=false", all, 200},
		{"empty lists ask for everything", "?types=", all, 200},
		{"types and metrics; entities without matching metrics are omitted", "?types=replica&metrics=get_requests", gets, 200},
		{"ids", "?ids=replica@2.0,x&metrics=get_requests", gets, 200},
		{"attributes", "?attributes=table_id,2,table_id,9&metrics=get_requests,put_requests", gets, 200},
		{"nothing matches", "?types=disk", "", 200},
		{"fields", "?metrics=get_latency_ns&with_metric_fields=name,p99", `{"type":"replica","id":"replica@2.0","attributes":{"partition_id":"0","table_id":"2"},"metrics":[{"name":"get_latency_ns","p99":4}]}`, 200},
		{"detail = all metric fields", "?metrics=put_requests&detail=true", `{"type":"replica","id":"replica@3.0","attributes":{"partition_id":"0","table_id":"3"},"metrics":[{"name":"put_requests","value":9,"type":"Counter","unit":"Requests","desc":"puts"}]}`, 200},
		{"unknown => 400", "?detail=true&x=1", `{"error_message":"unknown parameter x"}`, 400},
		{"malformed => 400", "?detail=yes", `{"error_message":"parameter detail is \"yes\", want true or false"}`, 400},
		{"malformed => 400", "?attributes=table_id", `{"error_message":"parameter attributes has 1 elements, want pairs of a name and a value"}`, 400},
		{"malformed => 400", "?types=a&types=b", `{"error_message":"parameter types is given 2 times"}`, 400},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics"+c.query, nil))
		want := c.want
		if c.status == 200 && want != "text" {
			want = `{"cluster":"c1","role":"replica","host":"10.0.0.1","port":34801,"timestamp_ns":77,"entities":[` + c.want + `]}`
		}
		if w.Code != c.status || !sameJSON(t, w.Body.String(), want) {
			t.Errorf("%s (%s): status %d\n%s\nwant %d\n%s", c.rule, c.query, w.Code, w.Body, c.status, want)
		}
	}
}

func sameJSON(t *testing.T, a, b string) bool {
	t.Helper()
	if a == b {
		return true
	}
	var x, y any
	if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil {
		return false
	}
	return fmt.Sprint(x) == fmt.Sprint(y)
}

func FuzzQuery(f *testing.F) {
	f.Add("types=a,b&detail=true")
	f.Add("attributes=a,b,c&x=%zz")
	f.Fuzz(func(t *testing.T, raw string) {
		h := Handler(http.NotFoundHandler(), Source{Clock: time.Now, Entities: testEntities})
		r := httptest.NewRequest(http.MethodGet, "/metrics", nil)
		r.URL.RawQuery = raw
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != http.StatusNotFound && !json.Valid(w.Body.Bytes()) {
			t.Fatalf("%q: %d %s", raw, w.Code, w.Body)
		}
	})
}

// (M1) Counting is lock-free and allocates nothing.
func TestDoneAllocatesNothing(t *testing.T) {
	r := newTestRegistry().Replica(p20)
	r.Done(Get, time.Millisecond, 1)
	if n := testing.AllocsPerRun(100, func() { r.Done(Get, time.Millisecond, 1) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
