package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// asks sends a request about the node.
func (w *world) asks(name string, args, answer wire.Message) wire.ErrorCode {
	w.t.Helper()
	conn := &fakeConn{}
	w.handler.serve(conn, packed(w.t, &wire.Request{Name: name, AppID: -1, PartitionIndex: -2}, args))
	return conn.read(w.t, answer)
}

func (w *world) command(line string) string {
	w.t.Helper()
	words := strings.Fields(line)
	var resp wire.CommandResponse
	if code := w.asks(wire.RPCCommand, &wire.CommandRequest{Cmd: words[0], Arguments: words[1:]}, &resp); code != wire.ErrOK {
		w.t.Fatal(code)
	}
	return resp.Text
}

func TestRemoteCommands(t *testing.T) {
	w := newWorld(t)
	w.add(1).table = testTable(map[string]string{"default_ttl": "5"})
	w.add(2)
	w.beat()
	for line, want := range map[string]string{
		"help":                "replica.deny-client [true|false]",
		"server-info":         `{"version":"v1",`,
		"server-stat":         "replicas: 2 leaders, 0 followers",
		"perf-counters":       "replica*app.pegasus*get_qps@2.1",
		"perf-counters .*@.*": "replica*app.pegasus*get_qps@2.1",
		"perf-counters ( replica*app.pegasus*get_qps@2.1": "replica*app.pegasus*get_qps@2.1",
		"perf-counters-by-substr @2.2":                    "replica*app.pegasus*put_qps@2.2",
		"replica.query-app-envs 2.1":                      "{\n    \"2.1\": {\n        \"default_ttl\": \"5\"\n    }\n}\n",
		"replica.query-app-envs 3":                        "{}\n",
		"replica.query-app-envs x":                        "ERR:",
		"replica.query-progress 2":                        `"committed": 9`,
		"replica.digest 2.2":                              `"rows": 0`,
		"replica.digest 2.x":                              "ERR:",
		"replica.slow-request-threshold-ms":               `"replica.slow-request-threshold-ms": "0"`,
		"replica.release-all-reserved-memory":             "OK",
		"system.queue":                                    "queued reads: 0",
		"config-dump":                                     "no settings",
		"replica.deny-client":                             `"replica.deny-client": "false"`,
		"no-such":                                         "unknown command 'no-such'",
		"replica.slow-request-threshold-ms million":       "ERR:",
	} {
		if got := w.command(line); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

// A digest names the index that it stands at, and differs when a row does.
func TestDigestOfAReplica(t *testing.T) {
	w := newWorld(t)
	r := w.add(1)
	seen := map[string]bool{}
	for i, value := range []string{"", "one", "two"} {
		if value != "" {
			put(t, r.eng, uint64(i), "g", value)
		}
		var got map[string]digestOf
		if err := json.Unmarshal([]byte(w.command("replica.digest 2.1")), &got); err != nil {
			t.Fatal(err)
		}
		d := got["2.1"]
		if d.Error != "" || d.Applied != uint64(i) || d.Rows != uint64(min(i, 1)) || seen[d.Digest] {
			t.Errorf("after %d writes: %+v", i, d)
		}
		seen[d.Digest] = true
	}
}

func put(t *testing.T, e *engine.Engine, index uint64, key, value string) {
	t.Helper()
	b := e.NewBatch()
	defer b.Close()
	b.Put(enc(key, ""), mutation.Value{Data: []byte(value)})
	b.SetApplied(engine.Applied{Index: index, Term: 1})
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}
}

// The switch silences clients, not the operator who has to turn it back.
func TestDenyClient(t *testing.T) {
	w := newWorld(t)
	w.add(1)
	w.command("replica.deny-client true")
	conn := &fakeConn{}
	w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")}))
	if got := conn.state(t); got != dropped {
		t.Errorf("a client gets %q", got)
	}
	w.command("replica.deny-client false")
	conn = &fakeConn{}
	w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")}))
	if got := conn.state(t); got != "ERR_OK" {
		t.Errorf("afterwards a client gets %q", got)
	}
	if w.beat(); len(w.meta.last.Refusals) != 1 {
		t.Errorf("the next heartbeat reports %+v", w.meta.last.Refusals)
	}
}

func TestQuestionsOfTools(t *testing.T) {
	w := newWorld(t)
	w.add(1)
	w.add(2).status.Role = "follower"
	w.beat()
	var apps wire.QueryAppInfoResponse
	w.asks(wire.RPCQueryAppInfo, &wire.QueryAppInfoRequest{}, &apps)
	if len(apps.Apps) != 1 || apps.Apps[0].AppName != "temp" || apps.Apps[0].PartitionCount != 4 || apps.Apps[0].Status != wire.AppStatusAvailable || !apps.Apps[0].IsStateful {
		t.Errorf("tables %+v", apps)
	}
	var disks wire.QueryDiskInfoResponse
	w.asks(wire.RPCQueryDiskInfo, &wire.QueryDiskInfoRequest{AppName: "temp"}, &disks)
	if disks.Err != wire.ErrOK || disks.TotalCapacityMB != 100<<10 || len(disks.DiskInfos) != 1 || disks.DiskInfos[0].Tag != "data" ||
		fmt.Sprint(disks.DiskInfos[0].HoldingPrimaryReplicas) != "map[2:[2.1]]" || fmt.Sprint(disks.DiskInfos[0].HoldingSecondaryReplicas) != "map[2:[2.2]]" {
		t.Errorf("disks %+v", disks)
	}
	w.asks(wire.RPCQueryDiskInfo, &wire.QueryDiskInfoRequest{AppName: "other"}, &disks)
	if disks.Err != wire.ErrObjectNotFound {
		t.Errorf("unknown table: %s", disks.Err)
	}
	var replicas wire.QueryReplicaInfoResponse
	w.asks(wire.RPCQueryReplicaInfo, &wire.QueryReplicaInfoRequest{}, &replicas)
	want := "[{PID:2.1 Ballot:5 Status:3 LastCommittedDecree:9 LastPreparedDecree:10 LastDurableDecree:8 AppType:pegasus DiskTag:data ManualCompactStatus:<nil>} " +
		"{PID:2.2 Ballot:5 Status:4 LastCommittedDecree:9 LastPreparedDecree:10 LastDurableDecree:8 AppType:pegasus DiskTag:data ManualCompactStatus:<nil>}]"
	if got := fmt.Sprintf("%+v", replicas.Replicas); got != want {
		t.Errorf("replicas %s", got)
	}
	var decree wire.QueryPNDecreeResponse
	w.asks(wire.RPCQueryPNDecree, &wire.QueryPNDecreeRequest{PID: testPartition}, &decree)
	if decree.Err != wire.ErrOK || decree.LastDecree != 10 {
		t.Errorf("decree %+v", decree)
	}
	w.asks(wire.RPCQueryPNDecree, &wire.QueryPNDecreeRequest{PID: keys.PartitionID{Table: 8}}, &decree)
	if decree.Err != wire.ErrObjectNotFound {
		t.Errorf("decree of what is not here: %+v", decree)
	}
}

// Requests of what is not there yet are answered, with a hint.
func TestLaterFeaturesAnswerAHint(t *testing.T) {
	w := newWorld(t)
	var migrate wire.ReplicaDiskMigrateResponse
	var add wire.AddNewDiskResponse
	w.asks(wire.RPCReplicaDiskMigrate, &wire.ReplicaDiskMigrateRequest{}, &migrate)
	w.asks(wire.RPCAddNewDisk, &wire.AddNewDiskRequest{}, &add)
	for _, c := range []struct {
		code wire.ErrorCode
		hint string
	}{{migrate.Err, migrate.Hint}, {add.Err, add.ErrHint}} {
		if c.code == wire.ErrOK || c.hint == "" || !c.code.InBodies() {
			t.Errorf("%s %q", c.code, c.hint)
		}
	}
	conn := &fakeConn{}
	w.handler.serve(conn, &wire.Request{Name: wire.RPCCommand, Body: []byte{0x0c}})
	if got := conn.state(t); got != "ERR_INVALID_DATA" {
		t.Errorf("garbage: %s", got)
	}
}

func FuzzSelection(f *testing.F) {
	for _, s := range []string{"1", "2.0", "-1", "2.", "99999999999"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		id, table, err := selection(arg)
		if err == nil && !table && id.String() != arg && !strings.HasPrefix(arg, "+") && !strings.Contains(arg, "0") && !strings.Contains(arg, "+") {
			t.Fatalf("%q is read as %s", arg, id)
		}
	})
}

// testSettings is one setting that can be changed and one that cannot.
type testSettings struct{ changed string }

func (s *testSettings) List() []Setting {
	return []Setting{{Name: "a", Section: "pegasus.server", Tags: Mutable, Value: "1"}, {Name: "b", Value: "2"}}
}

func (s *testSettings) Set(name, value string) error {
	if value == "bad" {
		return fmt.Errorf("%s: bad value", name)
	}
	s.changed = name + "=" + value
	return nil
}

func TestHTTP(t *testing.T) {
	settings := &testSettings{}
	var notReady error
	w := newWorld(t, func(o *Options) {
		o.Settings, o.Pprof = settings, true
		o.Ready = func() error { return notReady }
	})
	w.add(1)
	web := w.HTTP(w.reg)
	get := func(path string) (int, string) {
		rec := httptest.NewRecorder()
		web.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, path, nil))
		return rec.Code, rec.Body.String()
	}
	if code, _ := get("/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("ready before it joined: %d", code)
	}
	w.beat()
	put := &fakeConn{}
	w.handler.serve(put, packed(t, &wire.Request{Name: wire.RPCPut, AppID: 2, PartitionIndex: 1}, &wire.UpdateRequest{Key: enc("g", "s")}))
	for _, c := range []struct {
		path, want string
		status     int
	}{
		{"/", `"/version":"Version of this build."`, 200},
		{"/version", `{"GitCommit":"abc","Version":"v1"}`, 200},
		{"/recentStartTime", `{"RecentStartTime":"` + w.started.Format(time.DateTime), 200},
		{"/config?name=a", `{"name":"a","section":"pegasus.server","type":"","tags":"flag_tag::FT_MUTABLE","description":"","value":"1"}`, 200},
		{"/config?name=x", "x is not found", 200},
		{"/configs", `"b":{"name":"b"`, 200},
		{"/updateConfig?a=9", `{"update_status":"OK"}`, 200},
		{"/updateConfig?a=bad", `{"update_status":"a: bad value"}`, 200},
		{"/updateConfig?b=9", "cannot be changed", 200},
		{"/updateConfig?x=9", "is not found", 200},
		{"/updateConfig?a=1&b=2", "exactly one", 200},
		{"/updateConfig?a=1&a=2", "given 2 values", 200},
		{"/updateConfig", "exactly one", 200},
		{"/metrics", `pegasus_request_duration_seconds_count{op="put",table="temp"} 1`, 200},
		{"/metrics", `pegasus_replicas{role="leader"} 1`, 200},
		{"/metrics", `pegasus_disk_available_bytes{dir="/data"}`, 200},
		{"/metrics?types=server", `{"name":"primary_replicas","value":1}`, 200},
		{"/metrics?types=disk", `"attributes":{"data_dir":"/data","tag":"data"}`, 200},
		{"/metrics?ids=replica@2.1&metrics=put_requests,rdb_total_sst_files", `"metrics":[{"name":"put_requests","value":1},{"name":"rdb_total_sst_files","value":0}]`, 200},
		{"/metrics?detail=maybe", "error_message", 400},
		{"/healthz", "ok", 200},
		{"/readyz", "ok", 200},
		{"/replica/data_version?app_id=2", `{"1":{"data_version":"1"}}`, 200},
		{"/replica/manual_compaction?app_id=2", `{"status":{"finished":"0","idle":"1","queuing":"0","running":"0"}}`, 200},
		{"/replica/duplication?appid=2", "{}", 200},
		{"/replica/data_version?app_id=x", "want exactly", 400},
		{"/replica/data_version?app_id=2&x=1", "want exactly", 400},
		{"/debug/pprof/cmdline", "", 200},
		{"/nope", "404", 404},
	} {
		status, body := get(c.path)
		if status != c.status || !strings.Contains(body, c.want) {
			t.Errorf("%s: %d %s\nwant %d %s", c.path, status, body, c.status, c.want)
		}
		if c.status == 200 && strings.HasPrefix(c.want, "{") && !json.Valid([]byte(body)) {
			t.Errorf("%s: no JSON", c.path)
		}
	}
	if settings.changed != "a=9" {
		t.Errorf("changed %q", settings.changed)
	}
	notReady = replica.ErrNotReady
	if code, body := get("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "not ready") {
		t.Errorf("%d %s", code, body)
	}
}

// What a node serves of *replica.Host leaves out the control plane's own group.
func TestControlPlaneIsNoTable(t *testing.T) {
	if (keys.PartitionID{}) != controlPlane || metaapi.PathHeartbeat == "" {
		t.Fatal("table 0 partition 0 is the control plane's own group")
	}
}

func TestDiskTagsDiffer(t *testing.T) {
	dirs := []string{"/mnt/disk1/pegasus", "/mnt/disk2/pegasus", "/ssd"}
	for i, want := range []string{"mnt_disk1_pegasus", "mnt_disk2_pegasus", "ssd"} {
		if got := diskTag(dirs[i], dirs); got != want {
			t.Errorf("the tag of %s is %q, want %q", dirs[i], got, want)
		}
	}
}
