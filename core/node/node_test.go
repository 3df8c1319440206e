package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/core/wire"
)

// The rest of fakeReplica: what makes it a Group.

func (r *fakeReplica) Status() replica.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

func (r *fakeReplica) SetTable(table json.RawMessage, done func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tables = append(r.tables, string(table))
	if err := json.Unmarshal(table, &r.table); err != nil {
		panic(err)
	}
	done(nil)
}

func (r *fakeReplica) order(format string, args ...any) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.steps = append(r.steps, fmt.Sprintf(format, args...))
	return r.stepErr
}

func (r *fakeReplica) AddLearner(m replica.Member, conf uint64) error {
	return r.order("add %d@%d %d", m.Number, m.Node, conf)
}
func (r *fakeReplica) Promote(member, conf uint64) error {
	return r.order("promote %d %d", member, conf)
}
func (r *fakeReplica) RemoveMember(member, conf uint64) error {
	return r.order("remove %d %d", member, conf)
}
func (r *fakeReplica) TransferLeader(to uint64) error { return r.order("transfer %d", to) }

func (r *fakeReplica) Admit() {
	r.set(func(r *fakeReplica) { r.gate = append(r.gate, "confirm") })
}

func (r *fakeReplica) Hold(reason error) {
	r.set(func(r *fakeReplica) { r.gate = append(r.gate, "hold: "+reason.Error()) })
}

func (r *fakeReplica) Sweepable(now uint32) func(mutation.Value) bool {
	return func(v mutation.Value) bool { return !v.Live(now) }
}

func (r *fakeReplica) ProposeSweep(rows []mutation.Mutation, done func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if bytes.Contains(debug.Stack(), []byte(".TryRead(")) {
		panic("ProposeSweep inside TryRead: a real replica can deadlock with its close")
	}
	r.swept = append(r.swept, rows)
	done(r.outcome)
}

// fakeHost holds fake replicas.
type fakeHost struct {
	t   testing.TB
	mu  sync.Mutex // guards what follows
	all map[keys.PartitionID]*fakeReplica
	log []string
	err error

	failed   map[keys.ReplicaID]string
	cluster  uint8
	diskFull bool
	noPlace  bool
	clock    func() time.Time
}

func (h *fakeHost) Create(spec replica.Spec) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = append(h.log, fmt.Sprintf("create %s initial %v campaign %v", spec.ID, spec.Initial, spec.Campaign))
	if h.all[spec.ID.Partition] != nil {
		return replica.ErrExists
	}
	if h.err != nil {
		return h.err
	}
	r := &fakeReplica{id: spec.ID, eng: openTestEngine(h.t), clock: h.clock, status: replica.Status{ID: spec.ID, Role: "follower"}}
	if err := json.Unmarshal(spec.Table, &r.table); err != nil {
		return err
	}
	h.all[spec.ID.Partition] = r
	return nil
}

func (h *fakeHost) Remove(id keys.ReplicaID) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = append(h.log, "remove "+id.String())
	if r := h.all[id.Partition]; r != nil && r.id == id {
		delete(h.all, id.Partition)
	}
	return h.err
}

func (h *fakeHost) Recover(id keys.ReplicaID, epoch uint64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log = append(h.log, fmt.Sprintf("recover %s epoch %d", id, epoch))
	return h.err
}

func (h *fakeHost) Find(p keys.PartitionID) Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.all[p]; r != nil {
		return r
	}
	return nil
}

func (h *fakeHost) All() (all []Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.all {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b Group) int { return int(a.ID().Partition.Index - b.ID().Partition.Index) })
	return all
}

func (h *fakeHost) Failed() map[keys.ReplicaID]string { return h.failed }
func (h *fakeHost) SetClusterID(id uint8)             { h.cluster = id }
func (h *fakeHost) ClusterID() uint8                  { return h.cluster }
func (h *fakeHost) SetDiskFull(full bool)             { h.diskFull = full }
func (h *fakeHost) HasPlace() bool                    { return !h.noPlace }

// fakeMeta is the control plane: whoever listens at leader answers with reply.
type fakeMeta struct {
	mu     sync.Mutex // guards all
	leader string
	reply  metaapi.HeartbeatReply
	calls  []string
	last   metaapi.Heartbeat
	down   bool
	takes  bool // it knows of differences
	resend bool // it has lost the list
	detail bool // refusals name the leader as a transport does
}

func (m *fakeMeta) Call(_ context.Context, addr, path string, req, resp any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls = append(m.calls, addr)
	if path != metaapi.PathHeartbeat {
		return errors.New("unknown path")
	}
	switch {
	case m.down:
		return errors.New("connection refused")
	case addr != m.leader && m.detail:
		detail, err := json.Marshal(&metaapi.NotLeaderError{Leader: m.leader})
		return errors.Join(err, &transport.CallError{Status: http.StatusMisdirectedRequest, Detail: detail})
	case addr != m.leader:
		return &metaapi.NotLeaderError{Leader: m.leader}
	}
	m.last = *req.(*metaapi.Heartbeat)
	if m.resend {
		m.resend = false
		*resp.(*metaapi.HeartbeatReply) = metaapi.HeartbeatReply{Resend: true}
		return nil
	}
	*resp.(*metaapi.HeartbeatReply) = m.reply
	if m.takes {
		resp.(*metaapi.HeartbeatReply).Taken = m.last.Number
	}
	return nil
}

// memFiles is Files in memory.
type memFiles struct {
	mu    sync.Mutex // guards all
	files map[string]string
	err   error
	wrote int
}

func newMemFiles() *memFiles { return &memFiles{files: map[string]string{}} }

func (f *memFiles) Read(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if text, ok := f.files[name]; ok {
		return []byte(text), nil
	}
	return nil, fs.ErrNotExist
}

func (f *memFiles) Replace(name string, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	f.wrote++
	f.files[name] = string(data)
	return nil
}

// world is a node among fakes.
type world struct {
	*Node
	t     *testing.T
	clock *manualClock
	host  *fakeHost
	meta  *fakeMeta
	files *memFiles
	disk  metaapi.Disk
	reg   *prometheus.Registry
}

func newWorld(t *testing.T, change ...func(*Options)) *world {
	t.Helper()
	w := &world{t: t, clock: newManualClock(), files: newMemFiles(), reg: prometheus.NewPedanticRegistry()}
	w.host = &fakeHost{t: t, all: map[keys.PartitionID]*fakeReplica{}, clock: w.clock.Now}
	w.meta = &fakeMeta{leader: "m2", reply: metaapi.HeartbeatReply{ClusterUUID: "uuid", ClusterID: 7}}
	w.disk = metaapi.Disk{Dir: "/data", CapacityBytes: 100 << 30, AvailableBytes: 50 << 30}
	identity, err := OpenIdentity(w.files, "c1", 3, func() string { return "inc" })
	if err != nil {
		t.Fatal(err)
	}
	book, err := OpenAddressBook(w.files, []metaapi.NodeAddr{{Node: 1, PeerAddr: "m1"}})
	if err != nil {
		t.Fatal(err)
	}
	opts := Options{
		Cluster: "c1", Node: 3, ClientAddr: "127.0.0.1:34803", PeerAddr: "127.0.0.1:34703", Version: "v1", Commit: "abc", DataDirs: []string{"/data"},
		Host: w.host, Caller: w.meta, Metas: []string{"m1", "m2", "m3"}, Identity: identity, Book: book, LogSequence: func() uint64 { return 77 },
		DiskUsage: func(string) (metaapi.Disk, error) { return w.disk, nil },
		Clock:     w.clock.Now, Rand: rand.New(rand.NewPCG(1, 2)).Uint64,
		Handler: HandlerOptions{Registerer: w.reg},
	}
	for _, c := range change {
		c(&opts)
	}
	if w.Node, err = New(opts); err != nil {
		t.Fatal(err)
	}
	return w
}

// add puts a leader of testPartition with another index on the node.
func (w *world) add(index int32) *fakeReplica {
	w.t.Helper()
	id := keys.ReplicaID{Partition: keys.PartitionID{Table: 2, Index: index}, Member: 1}
	r := &fakeReplica{id: id, eng: openTestEngine(w.t), table: testTable(nil), clock: w.clock.Now, status: replica.Status{
		ID: id, Role: "leader", Serving: true, Term: 5, Commit: 9, Applied: 8, LastIndex: 10, ConfIndex: 4, Members: []replica.Member{{Number: 1, Node: 3}},
	}}
	w.host.all[id.Partition] = r
	return r
}

func (w *world) beat() {
	w.t.Helper()
	if err := w.Beat(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

func TestHeartbeatFollowsTheLeader(t *testing.T) {
	for _, detail := range []bool{false, true} {
		w := newWorld(t)
		w.meta.detail = detail
		w.beat()
		if got := strings.Join(w.meta.calls, " "); got != "m2" && !strings.HasSuffix(got, " m2") || len(w.meta.calls) > 2 {
			t.Errorf("asked %s", got)
		}
		w.meta.calls = nil
		w.beat()
		if got := strings.Join(w.meta.calls, " "); got != "m2" {
			t.Errorf("a known leader: asked %s", got)
		}
		w.meta.leader, w.meta.calls = "m3", nil
		w.beat()
		if got := strings.Join(w.meta.calls, " "); got != "m2 m3" {
			t.Errorf("a moved leader: asked %s", got)
		}
		w.meta.leader, w.meta.calls = "", nil
		w.beat()
		if len(w.meta.calls) != 6 {
			t.Errorf("no leader: asked %v", w.meta.calls)
		}
	}
}

func TestHeartbeatReports(t *testing.T) {
	w := newWorld(t)
	w.add(1)
	w.add(2).status.Role = "follower"
	led := w.add(3)
	led.status.Role, led.status.Leader = "follower", 2
	w.host.failed = map[keys.ReplicaID]string{{Partition: keys.PartitionID{Table: 9}, Member: 4}: "torn"}
	w.beat()
	hb := w.meta.last
	if hb.ClusterName != "c1" || hb.Node != 3 || hb.Incarnation != "inc" || hb.ClientAddr != "127.0.0.1:34803" || hb.LogSequence != 77 || hb.ClusterUUID != "" {
		t.Errorf("heartbeat %+v", hb)
	}
	want := `[{"partition":{"Table":2,"Index":1},"member":1,"role":"leader","term":5,"applied":8,"serving":true,"members":[{"number":1,"node":3}],"conf_index":4},` +
		`{"partition":{"Table":2,"Index":2},"member":1,"role":"follower","term":5,"applied":8,"serving":true,"members":[{"number":1,"node":3}],"conf_index":4,"last_index":10},` +
		`{"partition":{"Table":2,"Index":3},"member":1,"role":"follower","term":5,"leader":2,"applied":8,"serving":true,"conf_index":4},` +
		`{"partition":{"Table":9,"Index":0},"member":4,"role":"follower","term":0,"applied":0,"quarantined":"torn"}]`
	if got, _ := json.Marshal(hb.Replicas); string(got) != want {
		t.Errorf("replicas %s", got)
	}
	if !w.Joined() || w.host.cluster != 7 || w.Ready() != nil {
		t.Errorf("joined %v, cluster id %d, ready %v", w.Joined(), w.host.cluster, w.Ready())
	}
	w.beat()
	if w.meta.last.ClusterUUID != "uuid" {
		t.Error("the cluster's uuid was not learned")
	}
	w.SetDraining(true)
	w.beat()
	if !w.meta.last.Draining {
		t.Error("draining is not told")
	}
}

// A heartbeat leaves out what the leader has taken, and nothing after any doubt.
func TestHeartbeatTellsDifferences(t *testing.T) {
	var lines bytes.Buffer
	w := newWorld(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&lines, nil)) })
	var list []*fakeReplica
	for i := range 3 {
		list = append(list, w.add(int32(i)))
	}
	told := func(what string, base uint64, want ...int32) {
		t.Helper()
		w.beat()
		var got []int32
		for _, r := range w.meta.last.Replicas {
			got = append(got, r.Partition.Index)
		}
		if !slices.Equal(got, want) || w.meta.last.Base != base {
			t.Fatalf("%s: told %v on base %d, want %v on %d", what, got, w.meta.last.Base, want, base)
		}
	}
	told("at first", 0, 0, 1, 2)
	told("to a leader that does not know of differences", 0, 0, 1, 2)
	w.meta.takes = true
	told("to one that does", 0, 0, 1, 2)
	told("nothing new", 3)
	list[1].set(func(r *fakeReplica) { r.status.Applied++ })
	told("one has applied something", 4, 1)
	list[2].set(func(r *fakeReplica) { r.status.Lagging = []uint64{2} })
	told("one has a laggard", 5, 2)
	delete(w.host.all, list[0].id.Partition)
	told("one has left", 6)
	if gone := w.meta.last.Gone; !slices.Equal(gone, []keys.ReplicaID{list[0].id}) {
		t.Fatal("gone:", gone)
	}
	w.meta.resend = true
	told("the leader has lost the list", 0, 1, 2)
	if n := len(w.meta.calls); w.meta.last.Number != 8 || w.meta.calls[n-1] != "m2" || w.meta.calls[n-2] != "m2" || !w.Joined() {
		t.Fatalf("heartbeat %d, asked %v", w.meta.last.Number, w.meta.calls)
	}
	told("nothing new", 8)
	w.meta.leader = "m3"
	told("another leader", 0, 1, 2)
	told("nothing new", 10)
	w.meta.down = true
	w.beat()
	w.meta.down = false
	told("after the leader was away", 0, 1, 2)
	told("nothing new", 13)
	for range detailAfter { // 15 s
		w.meta.down = true
		w.beat()
		w.clock.Advance(500 * time.Millisecond)
	}
	w.meta.down = false
	if n := strings.Count(lines.String(), "no member of the control plane accepts this node's heartbeats"); n != 1 {
		t.Errorf("%d lines in the log say that nobody takes heartbeats:\n%s", n, &lines)
	}
	told("after it was away for long", 0, 1, 2)
	if !w.meta.last.Detail {
		t.Fatal("without details")
	}
}

func TestOrdersAreCarriedOut(t *testing.T) {
	w := newWorld(t)
	leader, follower := w.add(1), w.add(2)
	follower.status.Role = "follower"
	step := func(kind metaapi.StepKind, index int32, conf uint64) metaapi.Step {
		return metaapi.Step{Partition: keys.PartitionID{Table: 2, Index: index}, Kind: kind, Member: metaapi.Member{Number: 6, Node: 4}, ConfIndex: conf}
	}
	p3 := keys.PartitionID{Table: 2, Index: 3}
	w.meta.reply.Create = []metaapi.CreateReplica{{
		Partition: p3, Member: 2, Table: testTable(map[string]string{"default_ttl": "5"}), Initial: []metaapi.Member{{Number: 2, Node: 3}, {Number: 3, Node: 4}},
	}}
	w.meta.reply.Remove = []metaapi.RemoveReplica{{Partition: keys.PartitionID{Table: 2, Index: 2}, Member: 99}}
	w.meta.reply.Recover = []metaapi.RecoverReplica{{Partition: keys.PartitionID{Table: 2, Index: 2}, Member: 1, Epoch: 7}}
	w.meta.reply.Steps = []metaapi.Step{
		step(metaapi.StepAddLearner, 1, 4), step(metaapi.StepPromote, 1, 4), step(metaapi.StepRemove, 1, 4), step(metaapi.StepTransferLeader, 1, 4),
		step(metaapi.StepRemove, 1, 3),     // for an older configuration
		step(metaapi.StepRemove, 2, 4),     // not the leader
		step(metaapi.StepRemove, 7, 4),     // not here
		step("dance", 1, 4),                // of a newer control plane
		step(metaapi.StepAddLearner, 1, 5), // for a newer configuration
	}
	w.beat()
	if len(leader.steps) != 0 || w.host.log != nil {
		t.Error("orders were carried out by Beat, which must not take long")
	}
	w.Obey()
	if got := strings.Join(leader.steps, ", "); got != "add 6@4 4, promote 6 4, remove 6 4, transfer 6" || len(follower.steps) != 0 {
		t.Errorf("leader did %s, follower %v", got, follower.steps)
	}
	if got := strings.Join(w.host.log, ", "); got != "remove 2.2/99, recover 2.2/1 epoch 7, create 2.3/2 initial [{2 3 false} {3 4 false}] campaign true" {
		t.Errorf("host did %s", got)
	}
	if w.host.all[p3].table.Envs["default_ttl"] != "5" || w.host.all[keys.PartitionID{Table: 2, Index: 2}] == nil {
		t.Error("the descriptor did not arrive, or another member's replica was removed")
	}
	select {
	case <-w.wake:
	default:
		t.Error("no heartbeat at once after replicas were made")
	}
	// (N6) Orders may be repeated.
	w.host.log = nil
	w.beat()
	w.Obey()
	if got := strings.Join(w.host.log, ", "); got != "remove 2.2/99, recover 2.2/1 epoch 7" {
		t.Errorf("repeated orders: host did %s", got)
	}
	if w.Obey() {
		t.Error("orders are carried out twice")
	}
}

func TestOrdersThatFailAreNoReasonToStop(t *testing.T) {
	w := newWorld(t)
	w.add(1).stepErr = replica.ErrStaleOrder
	w.host.err = errors.New("disk on fire")
	w.meta.reply.Remove = []metaapi.RemoveReplica{{Partition: testPartition, Member: 1}}
	w.meta.reply.Create = []metaapi.CreateReplica{{Partition: keys.PartitionID{Table: 2, Index: 3}, Member: 2}, {Partition: keys.PartitionID{Table: 2, Index: 4}, Member: 2}}
	w.beat()
	w.Obey()
	if len(w.host.log) != 3 {
		t.Errorf("host did %v", w.host.log)
	}
}

// Settings take effect with the heartbeat that brings them, and are written to the log by leaders.
func TestTablesTakeEffectAtOnce(t *testing.T) {
	w := newWorld(t)
	leader, follower := w.add(1), w.add(2)
	follower.status.Serving = false
	w.meta.reply.TablesVersion, w.meta.reply.Tables = 5, []metaapi.Table{testTable(map[string]string{"replica.deny_client_request": "reconfig*all"})}
	w.beat()
	conn := &fakeConn{}
	w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")}))
	if got := conn.state(t); got != "ERR_INVALID_STATE" {
		t.Errorf("deny takes no effect: %s", got)
	}
	if len(leader.tables) != 1 || len(follower.tables) != 0 {
		t.Errorf("descriptors written: leader %d, follower %d", len(leader.tables), len(follower.tables))
	}
	w.meta.reply.Tables = nil
	w.beat()
	if w.meta.last.TablesVersion != 5 || len(leader.tables) != 1 {
		t.Errorf("version %d told, %d descriptors written", w.meta.last.TablesVersion, len(leader.tables))
	}
	follower.set(func(r *fakeReplica) { r.status.Serving = true })
	w.beat()
	if len(follower.tables) != 1 {
		t.Error("a new leader does not write the descriptor")
	}
}

// Features hear of tables when there is news, and what they say of them is told with each heartbeat.
func TestFeaturesHearOfTables(t *testing.T) {
	var told [][]metaapi.Table
	var goals []metaapi.LinkGoal
	report := metaapi.LinkReport{Side: metaapi.SideOut, Name: "s", Partition: testPartition, State: metaapi.LinkRunning}
	w := newWorld(t, func(o *Options) {
		o.OnTables = func(tables []metaapi.Table) { told = append(told, tables) }
		o.LinkReports = func() []metaapi.LinkReport { return []metaapi.LinkReport{report} }
		o.OnGoals = func(list []metaapi.LinkGoal) { goals = append(goals, list...) }
	})
	table := testTable(nil)
	table.Streams = []metaapi.Stream{{Name: "s", Generation: 1}}
	w.meta.reply.TablesVersion, w.meta.reply.Tables = 5, []metaapi.Table{table}
	w.beat()
	w.meta.reply.Goals = []metaapi.LinkGoal{{Table: 2, Link: "k"}}
	w.beat() // nothing new of tables
	if len(told) != 1 || len(told[0]) != 1 || told[0][0].Streams[0].Name != "s" {
		t.Errorf("told %+v", told)
	}
	if len(goals) != 1 || goals[0].Link != "k" {
		t.Errorf("goals %+v", goals)
	}
	if got := w.meta.last.Links; len(got) != 1 || !reflect.DeepEqual(got[0], report) {
		t.Errorf("reported %+v", got)
	}
}

// The first answer that does not refuse opens the gate, for all replicas but those on hold (P5). Until it comes the node asks often, says how
// old its disk was when it started, and is not ready.
func TestGate(t *testing.T) {
	sequence := uint64(40)
	w := newWorld(t, func(o *Options) {
		o.StartSequence = 33
		o.LogSequence = func() uint64 { return sequence }
	})
	good, old, leaving := w.add(1), w.add(2), w.add(3)
	w.meta.down = true
	w.beat()
	if err := w.Ready(); err == nil || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("ready: %v", err)
	}
	w.meta.down = false
	w.meta.reply.Refused, w.meta.reply.RefusedForNow = "node id 3 is in use", true
	w.beat()
	if err := w.Ready(); err == nil || !strings.Contains(err.Error(), "in use") || w.Joined() {
		t.Errorf("ready: %v, joined %t", err, w.Joined())
	}
	if len(good.gate)+len(old.gate) != 0 {
		t.Fatalf("the gate opened without a confirmation: %v %v", good.gate, old.gate)
	}
	if hb := w.meta.last; hb.LogSequence != 33 || !hb.CanHold {
		t.Errorf("first heartbeats say sequence %d, can hold %t", hb.LogSequence, hb.CanHold)
	}
	number := w.meta.last.Number
	w.meta.reply = metaapi.HeartbeatReply{ClusterUUID: "uuid", ClusterID: 7, Hold: []keys.ReplicaID{old.id}, Remove: []metaapi.RemoveReplica{{Partition: leaving.id.Partition, Member: 1}}}
	w.beat()
	if got := strings.Join(good.gate, ", "); got != "confirm" {
		t.Errorf("the good replica: %s", got)
	}
	if len(old.gate) != 1 || !strings.HasPrefix(old.gate[0], "hold: this node's disk was lost") {
		t.Errorf("the old replica: %v", old.gate)
	}
	if len(leaving.gate) != 0 {
		t.Errorf("the replica that is to be removed: %v", leaving.gate)
	}
	w.beat()
	if hb := w.meta.last; hb.LogSequence != 40 || hb.Number != number+2 {
		t.Errorf("after it was confirmed: sequence %d, number %d after %d", hb.LogSequence, hb.Number, number)
	}
	if w.Ready() != nil {
		t.Error(w.Ready())
	}
	// What is refused once it runs must stop, whether or not the reason may pass.
	w.meta.reply = metaapi.HeartbeatReply{ClusterUUID: "uuid", Refused: "in use", RefusedForNow: true}
	if err := w.Beat(t.Context()); !errors.Is(err, metaapi.ErrRefused) {
		t.Errorf("refused while it runs: %v", err)
	}
}

func TestRefusedNodesStop(t *testing.T) {
	for name, c := range map[string]struct {
		reply metaapi.HeartbeatReply
		want  error
	}{
		"refused":         {metaapi.HeartbeatReply{ClusterUUID: "uuid", Refused: "node id taken"}, metaapi.ErrRefused},
		"another cluster": {metaapi.HeartbeatReply{ClusterUUID: "other"}, ErrForeign},
	} {
		w := newWorld(t)
		w.add(1)
		w.beat()
		w.meta.reply = c.reply
		if err := w.Run(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s: Run ends with %v", name, err)
		}
		conn := &fakeConn{}
		w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")}))
		if conn.state(t) == "ERR_OK" || w.Ready() == nil {
			t.Errorf("%s: still serves", name)
		}
	}
}

// (N7) Nothing about a node depends on the control plane being there.
func TestWithoutAControlPlane(t *testing.T) {
	w := newWorld(t)
	w.add(1)
	w.meta.reply.Nodes = []metaapi.NodeAddr{{Node: 1, ClientAddr: "c1"}, {Node: 5, PeerAddr: "p5", ClientAddr: "c5"}}
	w.beat()
	w.meta.down = true
	w.beat()
	conn := &fakeConn{}
	w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")}))
	if got := conn.state(t); got != "ERR_OK" {
		t.Errorf("serves %s", got)
	}
	book, err := OpenAddressBook(w.files, nil)
	if err != nil {
		t.Fatal(err)
	}
	for node, want := range map[keys.NodeID]string{1: "m1", 5: "p5", 6: ""} {
		if got, ok := book.PeerAddr(node); got != want || ok != (want != "") {
			t.Errorf("after a restart node %d is at %q", node, got)
		}
	}
	if got, _ := book.ClientAddr(1); got != "c1" {
		t.Errorf("client address %q", got)
	}
	wrote := w.files.wrote
	w.meta.down = false
	w.beat()
	if w.files.wrote != wrote {
		t.Error("an address book without news is written again")
	}
}

func TestIdentity(t *testing.T) {
	files := newMemFiles()
	open := func(cluster string, node keys.NodeID) (*Identity, error) {
		return OpenIdentity(files, cluster, node, func() string { return fmt.Sprint("inc", files.wrote) })
	}
	first, err := open("c1", 3)
	if err != nil || first.Incarnation() != "inc0" {
		t.Fatalf("%v %v", first, err)
	}
	again, err := open("c1", 3)
	if err != nil || again.Incarnation() != "inc0" {
		t.Errorf("the incarnation changed to %s: %v", again.Incarnation(), err)
	}
	files.err = errors.New("read-only")
	if err := again.join("u1"); err == nil || again.ClusterUUID() != "" {
		t.Error("a uuid that was not written is remembered")
	}
	files.err = nil
	if err := again.join("u1"); err != nil {
		t.Error(err)
	}
	if third, err := open("c1", 3); err != nil || third.ClusterUUID() != "u1" || !errors.Is(third.join("u2"), ErrForeign) {
		t.Errorf("after a restart: %v %v", third, err)
	}
	for _, c := range []struct {
		cluster string
		node    keys.NodeID
	}{{"c2", 3}, {"c1", 4}} {
		if _, err := open(c.cluster, c.node); !errors.Is(err, ErrForeign) {
			t.Errorf("%v: %v", c, err)
		}
	}
	for _, text := range []string{"", "{}", `{"version":99,"cluster":"c1","node":3,"incarnation":"x"}`, `{"version":1,"cluster":"c1","node":3}`} {
		files.files[identityFile] = text
		if _, err := open("c1", 3); err == nil || errors.Is(err, ErrForeign) {
			t.Errorf("identity %q: %v", text, err)
		}
	}
}

func TestDiskWatchRefusesWritesUntilThereIsRoom(t *testing.T) {
	reclaimed := 0
	w := newWorld(t, func(o *Options) { o.Reclaim = func() error { reclaimed++; return nil } })
	w.add(1)
	put := func() string {
		conn := &fakeConn{}
		w.handler.serve(conn, packed(t, &wire.Request{Name: wire.RPCPut, AppID: 2, PartitionIndex: 1}, &wire.UpdateRequest{Key: enc("g", "s")}))
		return conn.state(t)
	}
	for _, c := range []struct {
		freeGiB float64
		want    string
	}{{5.1, "ERR_OK"}, {4.9, "ERR_DISK_INSUFFICIENT"}, {6, "ERR_DISK_INSUFFICIENT"}, {6.3, "ERR_OK"}, {5.1, "ERR_OK"}} {
		w.disk.AvailableBytes = uint64(c.freeGiB * (1 << 30))
		w.beat()
		reclaimed = 0
		if w.StepReclaim(); (reclaimed == 1) != (c.want != "ERR_OK") {
			t.Errorf("with %v GiB of 100 free space is reclaimed %d times", c.freeGiB, reclaimed)
		}
		if got := put(); got != c.want || w.host.diskFull != (c.want != "ERR_OK") {
			t.Errorf("with %v GiB of 100 free: %s, host told %v", c.freeGiB, got, w.host.diskFull)
		}
	}
	if w.meta.last.Disks[0].AvailableBytes == 0 {
		t.Error("disks are not reported")
	}
}

func TestSweepRemovesExpiredRows(t *testing.T) {
	w := newWorld(t)
	r := w.add(1)
	w.add(2).refusal = &replica.NotLeaderError{}
	now := w.clock.seconds()
	r.commit([]mutation.Mutation{
		{Op: mutation.OpPut, Key: enc("g", "expired"), ExpireTS: now - sweepGraceSeconds},
		{Op: mutation.OpPut, Key: enc("g", "just"), ExpireTS: now - sweepGraceSeconds + 1},
		{Op: mutation.OpPut, Key: enc("g", "live")},
	})
	if !w.StepSweep() || len(r.swept) != 1 {
		t.Fatalf("%d proposals", len(r.swept))
	}
	rows := r.swept[0]
	if len(rows) != 2 || rows[0].Op != mutation.OpSweep || string(rows[0].Key) != string(enc("g", "expired")) || rows[0].Timetag == 0 || !keys.IsOwn(rows[1].Key) {
		t.Errorf("proposed %+v", rows)
	}
	if w.StepSweep() {
		t.Error("a finished partition is swept again at once, or a follower is swept")
	}
	w.clock.Advance(10 * time.Minute)
	r.set(func(r *fakeReplica) { r.outcome = replica.ErrAborted })
	if !w.StepSweep() || len(r.swept) != 2 {
		t.Error("no second pass after the pause")
	}
	w.StepSweep() // sees that the proposal failed
	if !w.StepSweep() || len(r.swept) != 3 {
		t.Error("what was not removed is not tried again")
	}
	release := w.HoldSweep(testPartition)
	w.clock.Advance(20 * time.Minute)
	w.StepSweep()
	if w.StepSweep() {
		t.Error("a held partition is swept")
	}
	release()
	release()
	table := testTable(nil)
	table.Filling = "job"
	w.Handler().SetTables([]metaapi.Table{table})
	w.clock.Advance(sweepIdlePause)
	if w.StepSweep() {
		t.Error("a table is swept whose rows are still being brought")
	}
	w.Handler().SetTables([]metaapi.Table{testTable(nil)})
	w.clock.Advance(sweepIdlePause)
	if !w.StepSweep() {
		t.Error("a released partition is not swept")
	}
}

func TestSweepGoesOnWhereItStopped(t *testing.T) {
	w := newWorld(t)
	r := w.add(1)
	var muts []mutation.Mutation
	for i := range sweepChunkRows + 10 {
		muts = append(muts, mutation.Mutation{Op: mutation.OpPut, Key: enc("g", fmt.Sprintf("%05d", i)), ExpireTS: 1})
	}
	r.commit(muts)
	w.StepSweep()
	w.StepSweep()
	if len(r.swept) != 2 || len(r.swept[0]) != sweepChunkRows+1 || len(r.swept[1]) != 11 {
		t.Errorf("%d chunks", len(r.swept))
	}
}

func TestOptionsAreChecked(t *testing.T) {
	_, err := New(Options{})
	for _, want := range []string{"Cluster", "Node", "Host", "Metas", "Identity", "Rand"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("no complaint about %s: %v", want, err)
		}
	}
}

func TestRunStopsWithItsContext(t *testing.T) {
	w := newWorld(t)
	w.add(1)
	w.meta.reply.Create = []metaapi.CreateReplica{{Partition: keys.PartitionID{Table: 2, Index: 3}, Member: 2}}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- w.Run(ctx) }()
	for w.host.Find(keys.PartitionID{Table: 2, Index: 3}) == nil {
		time.Sleep(time.Millisecond)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestDirReplacesWhole(t *testing.T) {
	d := Dir(t.TempDir())
	if _, err := d.Read("f"); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	for _, text := range []string{"one", "two"} {
		if err := d.Replace("f", []byte(text)); err != nil {
			t.Fatal(err)
		}
		if got, err := d.Read("f"); err != nil || string(got) != text {
			t.Errorf("%q %v", got, err)
		}
	}
	if err := Dir(string(d)+"/missing").Replace("f", nil); err == nil {
		t.Error("no error in a directory that is not there")
	}
	usage, err := DiskUsage(string(d))
	if err != nil || usage.CapacityBytes == 0 {
		t.Errorf("%+v %v", usage, err)
	}
}
