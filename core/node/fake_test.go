package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unique"

	"github.com/cockroachdb/pebble/vfs"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeReplica is a group of one: what it is asked for happens at once, on a real engine, unless a test says otherwise.
type fakeReplica struct {
	id    keys.ReplicaID
	eng   *engine.Engine
	table metaapi.Table
	load  load.State // the active one, if it has an ID

	mu       sync.Mutex // guards what follows, and the order of writes
	refusal  error      // of TryRead, Read and Propose
	seeds    []stream.Seeding
	noLease  bool  // TryRead fails until Read was asked
	after    error // TryRead runs the read, then fails with it
	index    uint64
	proposed int
	swept    [][]mutation.Mutation
	outcome  error // of writes, instead of carrying them out
	clock    func() time.Time
	status   replica.Status
	steps    []string
	gate     []string
	stepErr  error
	tables   []string
	received []string
}

type fakeView struct{ eng *engine.Engine }

func (v fakeView) Get(key []byte) (mutation.Value, bool, error) { return v.eng.Get(key) }
func (v fakeView) Applied() uint64                              { return v.eng.Applied().Index }
func (v fakeView) Engine() *engine.Engine                       { return v.eng }

func (v fakeView) Settled(_, _ []byte, read func(*engine.Engine) error) (bool, error) {
	return true, read(v.eng)
}

func (r *fakeReplica) ActiveLoad() (load.State, bool) { return r.load, r.load.ID != "" }

func (r *fakeReplica) ID() keys.ReplicaID { return r.id }

func (r *fakeReplica) Table() json.RawMessage {
	raw, err := json.Marshal(r.table)
	if err != nil {
		panic(err)
	}
	return raw
}

func (r *fakeReplica) state() (refusal error, noLease bool, after error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refusal, r.noLease, r.after
}

func (r *fakeReplica) TryRead(fn func(replica.View) error) error {
	refusal, noLease, after := r.state()
	switch {
	case refusal != nil:
		return refusal
	case noLease:
		return replica.ErrNoLease
	}
	if err := fn(fakeView{r.eng}); err != nil {
		return err
	}
	return after
}

func (r *fakeReplica) Read(ctx context.Context, fn func(replica.View) error) error {
	refusal, _, _ := r.state()
	if refusal != nil {
		return refusal
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fn(fakeView{r.eng})
}

func (r *fakeReplica) ReadApplied(fn func(replica.View) error) error { return fn(fakeView{r.eng}) }
func (r *fakeReplica) ReadOld(fn func(replica.View) error) error     { return fn(fakeView{r.eng}) }

func (r *fakeReplica) Propose(w *replica.Write) { w.Done(r.write(w)) }

func (r *fakeReplica) write(w *replica.Write) replica.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.proposed++
	if r.refusal != nil {
		return replica.Result{Err: r.refusal}
	}
	muts := w.Mutations
	if w.Evaluate != nil {
		now := r.clock()
		var err error
		muts, err = w.Evaluate(fakeView{r.eng}, replica.Now{Wall: hlc.Of(now), Seconds: keys.ExpiryNow(now)})
		if err != nil {
			return replica.Result{Err: err}
		}
	}
	if r.outcome != nil {
		return replica.Result{Err: r.outcome}
	}
	if len(muts) == 0 {
		return replica.Result{Index: r.index}
	}
	return replica.Result{Index: r.commit(muts), Times: replica.Times{Start: 1, Queue: 2, Commit: 3, Apply: 4}}
}

// commit applies mutations; deletes leave tombstones, as on a table that is duplicated.
func (r *fakeReplica) commit(muts []mutation.Mutation) uint64 {
	r.index++
	b := r.eng.NewBatch()
	defer b.Close()
	for _, m := range muts {
		tag := hlc.NewTimetag(hlc.Timestamp(r.index), 1, m.Op == mutation.OpDelete)
		b.Put(bytes.Clone(m.Key), mutation.Value{ExpireTS: m.ExpireTS, Timetag: tag, Data: bytes.Clone(m.Value)})
	}
	b.SetApplied(engine.Applied{Index: r.index, Term: 1, HLC: hlc.Timestamp(r.index), MaxTimetag: hlc.NewTimetag(hlc.Timestamp(r.index), 1, true)})
	if err := r.eng.Commit(b); err != nil {
		panic(err)
	}
	return r.index
}

func (r *fakeReplica) set(change func(*fakeReplica)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
}

// manualClock stands still until it is moved.
type manualClock struct {
	mu  sync.Mutex // guards now
	now time.Time
}

func newManualClock() *manualClock { return &manualClock{now: time.Unix(1_700_000_000, 0)} }

func (c *manualClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *manualClock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

func (c *manualClock) seconds() uint32 { return keys.ExpiryNow(c.Now()) }

var testPartition = keys.PartitionID{Table: 2, Index: 1}

func testTable(envs map[string]string) metaapi.Table {
	return metaapi.Table{ID: 2, Name: "temp", Status: metaapi.TableAvailable, PartitionCount: 4, ReplicaCount: 3, Envs: envs, AppType: "pegasus"}
}

func openTestEngine(t testing.TB) *engine.Engine {
	t.Helper()
	eng, err := engine.Open("db", engine.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := eng.Close(); err != nil {
			t.Error(err)
		}
	})
	return eng
}

// fixture is a handler with one replica, on a clock that the test moves.
type fixture struct {
	*Handler
	t       testing.TB
	replica *fakeReplica
	clock   *manualClock
	conn    *fakeConn
}

func newFixture(t testing.TB, change ...func(*HandlerOptions)) *fixture {
	t.Helper()
	clock := newManualClock()
	f := &fixture{t: t, clock: clock, conn: &fakeConn{}}
	f.replica = &fakeReplica{
		id: keys.ReplicaID{Partition: testPartition, Member: 1}, eng: openTestEngine(t), table: testTable(nil), clock: clock.Now,
		status: replica.Status{ID: keys.ReplicaID{Partition: testPartition, Member: 1}, Role: "leader", Serving: true},
	}
	rng := rand.New(rand.NewPCG(1, 2))
	opts := HandlerOptions{
		Server: "127.0.0.1:34801",
		Find: func(id keys.PartitionID) Replica {
			if id == testPartition {
				return f.replica
			}
			return nil
		},
		Clock: clock.Now, Rand: rng.Uint64, SlowRequest: 100 * time.Millisecond,
	}
	for _, c := range change {
		c(&opts)
	}
	f.Handler = NewHandler(opts)
	t.Cleanup(f.contexts.Close)
	return f
}

func (f *fixture) setEnvs(envs map[string]string) { f.SetTables([]metaapi.Table{testTable(envs)}) }

// steps does everything that can be done without time passing.
func (f *fixture) steps() {
	for f.Step(f.t.Context()) {
	}
}

// send serves a request and returns its answer, if there is one by now.
func (f *fixture) send(req *wire.Request, args wire.Message) *fakeConn {
	f.t.Helper()
	conn := &fakeConn{}
	f.serve(conn, packed(f.t, req, args))
	return conn
}

// ask sends a request for testPartition, and works until it is answered.
func (f *fixture) ask(name string, args, answer wire.Message) wire.ErrorCode {
	f.t.Helper()
	conn := f.send(&wire.Request{Name: name, AppID: 2, PartitionIndex: 1, PartitionHash: 1}, args)
	f.steps()
	return conn.read(f.t, answer)
}

// packed is a request as it comes out of a frame.
func packed(t testing.TB, req *wire.Request, args wire.Message) *wire.Request {
	t.Helper()
	w := wire.NewWriter(nil)
	wire.AppendRequest(&w, req, args)
	out := new(wire.Request)
	if err := wire.ParseRequest(w.Bytes(), out); err != nil {
		t.Fatal(err)
	}
	return out
}

// fakeConn keeps the answer to one request.
type fakeConn struct {
	full    atomic.Bool
	mu      sync.Mutex // guards what follows
	ended   int
	dropped bool
	code    wire.ErrorCode
	frame   []byte
}

var fakeClient = unique.Make(rpc.Identity{Host: "10.0.0.9", Name: "shop"})

func (*fakeConn) Identity() unique.Handle[rpc.Identity] { return fakeClient }
func (*fakeConn) RemoteAddr() net.Addr                  { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 4711} }

func (c *fakeConn) Full() bool { return c.full.Load() }

func (c *fakeConn) Reply(req *wire.Request, code wire.ErrorCode, result wire.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := wire.NewWriter(nil)
	wire.AppendResponse(&w, req.Name, req.Seq, code, result)
	c.ended++
	c.code, c.frame = code, w.Bytes()
}

func (c *fakeConn) Drop(*wire.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended++
	c.dropped = true
}

// state is "" while there is no answer, "dropped", or the error of the frame.
func (c *fakeConn) state(t testing.TB) string {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ended > 1:
		t.Fatalf("ended %d times", c.ended)
	case c.ended == 0:
		return ""
	case c.dropped:
		return "dropped"
	}
	if !c.code.InFrames() {
		t.Errorf("error %s is not one that every client takes in a frame", c.code)
	}
	return string(c.code)
}

// read decodes the answer; what was not answered is an error.
func (c *fakeConn) read(t testing.TB, answer wire.Message) wire.ErrorCode {
	t.Helper()
	if s := c.state(t); s == "" || s == "dropped" {
		t.Fatalf("no answer: %q", s)
	}
	var resp wire.Response
	if err := wire.ParseResponse(c.frame, &resp); err != nil {
		t.Fatal(err)
	}
	if len(resp.Body) == 0 {
		return resp.Err
	}
	if err := wire.DecodeResult(resp.Body, answer); err != nil {
		t.Fatal(err)
	}
	return resp.Err
}

// mustOK fails unless the frame says OK.
func (f *fixture) mustOK(name string, args, answer wire.Message) {
	f.t.Helper()
	if code := f.ask(name, args, answer); code != wire.ErrOK {
		f.t.Fatalf("%s: %s", name, code)
	}
}

func (f *fixture) put(hashKey, sortKey, value string) {
	f.t.Helper()
	var resp wire.UpdateResponse
	f.mustOK(wire.RPCPut, &wire.UpdateRequest{Key: keys.Encode([]byte(hashKey), []byte(sortKey)), Value: []byte(value)}, &resp)
	if resp.Error != 0 {
		f.t.Fatalf("put: status %d", resp.Error)
	}
}

func (f *fixture) get(hashKey, sortKey string) string {
	f.t.Helper()
	var resp wire.ReadResponse
	f.mustOK(wire.RPCGet, &wire.KeyRequest{Key: keys.Encode([]byte(hashKey), []byte(sortKey))}, &resp)
	if resp.Error != 0 {
		return fmt.Sprintf("status %d", resp.Error)
	}
	return string(resp.Value)
}
