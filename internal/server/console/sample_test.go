package console_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server/console"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// sample is a made-up cluster, as the admin API describes it.
type sample struct {
	pair       *admin.Pair
	protection admin.Protection
	timeline   admin.Timeline
	info       admin.InfoDetail
	nodes      []admin.NodeDetail
	partitions []admin.PartitionDetail
	jobs       []job.Job
	schedules  []admin.ScheduleDetail
	health     admin.Health
	traffic    admin.Traffic
	events     admin.EventList
	tables     []admin.Table
	usage      []admin.NodeUsage
	nodeLosses []admin.StopVerdict

	protectionErr error
}

const sampleFolder = "hdfs://namenode:8020/backups/paris"

var sampleTime = time.Date(2026, 12, 1, 10, 15, 0, 0, time.UTC)

func ago(d time.Duration) time.Time { return sampleTime.Add(-d) }

func emptySample() *sample {
	none := []admin.TrafficRow{}
	return &sample{
		protection: admin.Protection{
			Cluster: "paris", At: sampleTime,
			Tables: []admin.TableProtection{}, Flows: []admin.Flow{}, Folders: []admin.BackupFolder{},
		},
		info:  admin.InfoDetail{Info: admin.Info{Name: "paris", Metas: []admin.Meta{}}},
		nodes: []admin.NodeDetail{}, partitions: []admin.PartitionDetail{}, jobs: []job.Job{},
		tables:    []admin.Table{},
		schedules: []admin.ScheduleDetail{},
		health:    admin.Health{Cluster: "paris", Healthy: true, Outages: []admin.Outage{}, Problems: []string{}},
		traffic:   admin.Traffic{At: sampleTime, Tables: none, Partitions: none, Nodes: none, Clients: none, Problems: []string{}},
		events:    admin.EventList{Events: []admin.Event{}, Stored: true},
	}
}

func copyOf(kind, where string, age time.Duration) *admin.Copy {
	return &admin.Copy{Kind: kind, Where: where, Reaches: ago(age), AgeMS: age.Milliseconds()}
}

func healthySample() *sample {
	s := emptySample()
	for id := uint32(1); id <= 3; id++ {
		s.info.Metas = append(s.info.Metas, admin.Meta{Node: id, Leader: id == 1, Alive: true, Role: "voter"})
		s.nodes = append(s.nodes, admin.NodeDetail{Node: admin.Node{
			ID:        id,
			Addr:      fmt.Sprintf("10.0.0.%d:34801", id),
			State:     "alive",
			Labels:    map[string]string{"rack": fmt.Sprint("r", id)},
			Leaders:   43,
			Replicas:  128,
			Version:   "v1.0.0",
			Started:   ago(90 * time.Hour),
			DiskBytes: 2 << 40,
			FreeBytes: uint64(1000+100*id) << 30,
		}})
		s.health.Nodes++
		s.usage = append(s.usage, admin.NodeUsage{
			Node: id, Started: ago(90 * time.Hour), UptimeSeconds: 90 * 3600, CPUSeconds: 5000, Cores: 8,
			ResidentBytes: uint64(10+id) << 30, MemoryBytes: 32 << 30,
		})
	}
	s.addTable(
		"orders",
		64,
		copyOf(admin.CopyLink, "rome", 900*time.Millisecond),
		copyOf(admin.CopyArchive, sampleFolder, 3*time.Second),
	)
	s.addTable(
		"users",
		32,
		copyOf(admin.CopyLink, "rome", 1200*time.Millisecond),
		copyOf(admin.CopyArchive, sampleFolder, 4*time.Second),
	)
	s.addTable("invoices", 32, nil, copyOf(admin.CopyArchive, sampleFolder, 2600*time.Millisecond))
	s.addFlow("orders", "paris", "rome")
	s.addFlow("orders", "rome", "paris")
	s.addFlow("users", "paris", "rome")
	s.protection.Folders = []admin.BackupFolder{
		{URL: sampleFolder, State: admin.FolderOK, Checked: ago(time.Second), Backups: 6, Tables: []string{"invoices"}},
	}
	lane := admin.Lane{
		Folder:  sampleFolder,
		Source:  "invoices",
		TableID: 3,
		Command: "pegasus restore start --meta 10.0.0.1:34601 --from " + sampleFolder + " --source invoices --table invoices_restored --wait",
		Ranges: []admin.TimeRange{
			{From: ago(120 * time.Hour), To: ago(60 * time.Hour)},
			{From: ago(48 * time.Hour), To: ago(3 * time.Second)},
		},
		Gaps: []admin.Gap{{From: ago(60 * time.Hour), To: ago(48 * time.Hour), Why: "writes are missing"}},
	}
	for day := 6; day >= 1; day-- {
		at := ago(time.Duration(day) * 24 * time.Hour)
		lane.Backups = append(lane.Backups, admin.LaneBackup{
			ID: string(
				manifest.NewID(at.UnixMicro()),
			),
			At:       at,
			Rows:     new(uint64(48_200_000 - 310_417*day)),
			Bytes:    31 << 30,
			Schedule: "nightly",
		})
	}
	s.timeline = admin.Timeline{
		Table:   "invoices",
		At:      sampleTime,
		Lanes:   []admin.Lane{lane},
		Folders: []admin.BackupFolder{},
	}
	s.schedules = []admin.ScheduleDetail{{
		Schedule: &job.Schedule{Name: "nightly", Kind: "backup", Cron: "15 10 * * *", GoodUnix: ago(24 * time.Hour).Unix()},
		NextUnix: sampleTime.Add(24 * time.Hour).Unix(),
	}}
	s.jobs = []job.Job{
		{
			ID:         "nightly-20261201T1015",
			Kind:       "backup",
			Phase:      job.Running,
			State:      "storing",
			Why:        "uploading the checkpoints",
			Completed:  12 << 30,
			Total:      48 << 30,
			Unit:       "bytes",
			CreateUnix: sampleTime.Unix(),
		},
		{
			ID:         "weekly-20261129T0600",
			Kind:       "rehearsal",
			Phase:      job.Done,
			Why:        "restored and verified against their backups: orders",
			CreateUnix: ago(53 * time.Hour).Unix(),
			EndUnix:    ago(52 * time.Hour).Unix(),
		},
	}
	s.addTraffic()
	s.events.Events = []admin.Event{
		{Time: ago(time.Hour), Kind: "table", Tables: []string{"orders"}, What: "table orders was created", By: "ops at 10.0.0.9"},
		{Time: ago(time.Minute), Kind: "node", What: "node 3 is up"},
	}
	return s
}

// addTraffic adds half an hour of load, with a pause in it.
func (s *sample) addTraffic() {
	now := admin.Rates{Reads: 12_345.6, Writes: 42.42, Bytes: 3 << 20, Errors: 0.5, P99Micros: 2560}
	s.traffic.Tables = []admin.TrafficRow{{Table: "orders", Rates: now}}
	s.traffic.Partitions = []admin.TrafficRow{{Table: "orders", Partition: new(int32(0)), Node: 2, Rates: now}}
	s.traffic.Nodes = []admin.TrafficRow{{Node: 2, Rates: now}, {Node: 1}}
	s.traffic.Clients = []admin.TrafficRow{{Table: "orders", Host: "10.0.0.7", Identity: "carts", Rates: now}, {Table: "orders"}}
	for step := 60; step >= 0; step-- {
		point := admin.TrafficPoint{At: ago(time.Duration(step) * admin.HistoryStep), Rates: now}
		if step/10 == 3 {
			point.Rates = admin.Rates{}
		}
		s.traffic.History = append(s.traffic.History, point)
	}
}

func (s *sample) addTable(name string, partitions int, duplicate, restorable *admin.Copy) *admin.TableProtection {
	t := admin.TableProtection{
		Table: name, TableID: int32(len(s.protection.Tables) + 1), Status: admin.Protected,
		Survivor: restorable, Duplicate: duplicate, Restorable: restorable, Problems: []admin.Problem{},
	}
	if duplicate != nil {
		t.Survivor, t.Links = duplicate, []string{name}
	}
	if restorable != nil {
		t.Verified = ago(52 * time.Hour)
	}
	s.tables = append(s.tables, admin.Table{
		ID: t.TableID, Name: name, Status: "available", Partitions: partitions, Replicas: 3, Created: ago(200 * time.Hour), Linked: duplicate != nil,
	})
	s.health.Partitions += partitions
	for i := range partitions {
		p := admin.PartitionDetail{Healthy: true, Partition: admin.Partition{
			Table: name, TableID: t.TableID, Index: int32(i), Wanted: 3, Serving: true,
			SizeBytes: uint64(300+i*i*37%700) << 20, LogBytes: uint64(i%16) << 20,
		}}
		for n, role := range []string{"leader", "follower", "follower"} {
			p.Replicas = append(
				p.Replicas,
				admin.ReplicaDetail{Replica: admin.Replica{Node: uint32((i+n)%3 + 1), Role: role, Alive: true}},
			)
		}
		s.partitions = append(s.partitions, p)
	}
	s.protection.Tables = append([]admin.TableProtection{t}, s.protection.Tables...)
	return &s.protection.Tables[0]
}

func (s *sample) addFlow(table, from, to string) {
	side := func() *admin.LinkSide {
		return &admin.LinkSide{
			State: admin.LinkRunning, States: map[string]int{admin.LinkRunning: 32}, LagMS: 900, Reached: sampleTime,
			Bytes: 41 << 30, Records: 18_204_117,
		}
	}
	s.protection.Flows = append(s.protection.Flows, admin.Flow{
		Diagnosis: admin.Diagnosis{Link: table, From: from, To: to, What: "every stage keeps up", LagMS: 900, Writers: []string{"paris"}},
		Table:     table, Out: side(), In: side(), Notes: []string{},
	})
}

// exposedSample is healthy, but for a paused link and a table that nobody has protected.
func exposedSample() *sample {
	s := healthySample()
	t := s.addTable(
		"carts",
		8,
		copyOf(admin.CopyLink, "rome", 14*time.Minute),
		copyOf(admin.CopyBackup, sampleFolder, 7*time.Hour),
	)
	s.addFlow("carts", "paris", "rome")
	f := &s.protection.Flows[3]
	f.Stage, f.What, f.Fix = "log read", "the link is paused: broker maintenance", "pegasus link resume carts --meta 10.0.0.1:34601"
	f.Out.States, f.In.LagMS = map[string]int{admin.LinkPaused: 32}, t.Duplicate.AgeMS
	t.Status, t.Problems = admin.AtRisk, []admin.Problem{{What: "link carts from paris to rome: " + f.What, Fix: f.Fix}}
	t = s.addTable("sessions", 8, nil, nil)
	t.Status, t.Problems = admin.Unprotected, []admin.Problem{
		{
			What: "no backup and no copy in another cluster was found",
			Fix:  "pegasus backup create --tables sessions --to hdfs://HOST:PORT/PATH",
		},
	}
	return s
}

var deadNode = admin.Finding{Code: "node-down", Severity: admin.SeverityDegraded, Subject: "node 3", What: "node 3 is dead", Fix: "start node 3 again"}

// degradedSample has also lost a node, a folder and a linked cluster.
func degradedSample() *sample {
	s := exposedSample()
	s.nodes[2].State, s.nodes[2].Reason, s.info.Metas[2].Alive = "dead", "no heartbeat for 2m10s", false
	for i := range s.partitions[:6] {
		p := &s.partitions[i]
		p.Healthy, p.Serving, p.Replicas[2].Alive = false, i > 1, false
	}
	s.usage = s.usage[:2]
	s.tables[0].Envs = map[string]string{"default_ttl": "86400", "business.info": "carts"}
	s.health.Healthy, s.health.DeadNodes, s.health.Unavailable, s.health.Degraded = false, 1, 2, 4
	s.health = health.With(s.health, deadNode, admin.Finding{
		Code: admin.CodeNoLeader, Severity: admin.SeverityCritical, Subject: "table orders", CausedBy: "node 3",
		What: "table orders is unavailable in 2 of 64 partitions", Since: ago(2 * time.Minute), Why: "node 3 is dead: no heartbeat",
		Fix: "start node 3 again", Command: "pegasus partition ls --down",
	})
	s.traffic.Problems, s.events.Stored = []string{"node 3 is left out: it is dead"}, false
	lost := admin.BackupFolder{
		URL:    "hdfs://old:8020/b",
		State:  admin.FolderUnreadable,
		Error:  "connection refused",
		Tables: []string{},
	}
	s.protection.Folders, s.timeline.Folders = append(s.protection.Folders, lost), []admin.BackupFolder{lost}
	t := s.addTable("stock", 8, nil, nil)
	t.Status, t.Links = admin.ProtectionUnknown, []string{"stock"}
	s.addFlow("stock", "paris", "oslo")
	f := &s.protection.Flows[4]
	f.In, f.Stage, f.What, f.Fix = nil, "apply", "one cluster is unreachable", "start cluster oslo"
	s.timeline.Lanes[0].Backups[5].Damage = "file 000012.sst of partition 3 was found damaged"
	s.jobs[1].Phase, s.jobs[1].Why = job.Failed, "1 of 3 tables cannot be restored"
	return s
}

// fakeAPI serves the real console with the API of a sample.
type fakeAPI struct {
	url string

	mu       sync.Mutex // guards what follows
	sample   *sample
	override http.HandlerFunc    // answers instead of the API
	rewrite  func(string) string // changes each answer
}

func serve(t *testing.T, s *sample) *fakeAPI { return serveWith(t, s, console.Handler()) }

func serveWith(t *testing.T, s *sample, files http.Handler) *fakeAPI {
	t.Parallel()
	api := &fakeAPI{sample: s}
	mux := http.NewServeMux()
	mux.Handle("GET "+console.Path, files)
	mux.Handle("GET /api/v1/", http.StripPrefix("/api/v1/", api))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	api.url = server.URL + console.Path
	return api
}

func (api *fakeAPI) change(edit func()) {
	api.mu.Lock()
	defer api.mu.Unlock()
	edit()
}

func (api *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	api.mu.Lock()
	body, _ := json.Marshal(api.sample.answer(r.URL.Path, r.URL.Query()))
	override, rewrite := api.override, api.rewrite
	api.mu.Unlock()
	switch {
	case override != nil:
		override(w, r)
	case rewrite != nil:
		fmt.Fprint(w, rewrite(string(body)))
	default:
		_, _ = w.Write(body)
	}
}

func (s *sample) overview() admin.Overview {
	f := overview.Facts{
		Health: s.health, NodeLosses: s.nodeLosses, Protection: s.protection, ProtectionErr: s.protectionErr, Usage: s.usage,
		Flag: "--meta 10.0.0.1:34601", Stamp: func(t time.Time) string { return t.Format(time.DateTime) },
	}
	return f.Overview()
}

func (s *sample) eventsFor(query url.Values) admin.EventList {
	list, table := s.events, query.Get("table")
	age, _ := time.ParseDuration(query.Get("since"))
	list.Events = slices.DeleteFunc(slices.Clone(list.Events), func(e admin.Event) bool {
		return table != "" && !slices.Contains(e.Tables, table) || age > 0 && e.Time.Before(ago(age))
	})
	if limit, _ := strconv.Atoi(query.Get("limit")); limit > 0 && len(list.Events) > limit {
		list.Events, list.More = list.Events[len(list.Events)-limit:], true
	}
	return list
}

func (s *sample) answer(path string, query url.Values) any {
	if strings.HasSuffix(path, "/timeline") {
		return s.timeline
	}
	return map[string]any{
		"cluster/protection": s.protection,
		"cluster/overview":   s.overview(),
		"tables":             admin.TableList{Tables: s.tables},
		"cluster/traffic":    s.traffic,
		"events":             s.eventsFor(query),
		"cluster":            s.info,
		"pair":               admin.PairAnswer{Pair: s.pair},
		"nodes":              admin.NodeList[admin.NodeDetail]{Nodes: s.nodes},
		"partitions":         admin.PartitionList[admin.PartitionDetail]{Partitions: s.partitions},
		"jobs":               admin.JobList[job.Job]{Jobs: s.jobs},
		"schedules":          admin.ScheduleList[admin.ScheduleDetail]{Schedules: s.schedules},
	}[path]
}
