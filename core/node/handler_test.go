package node

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

func enc(hashKey, sortKey string) []byte { return keys.Encode([]byte(hashKey), []byte(sortKey)) }

// "Every response has error, app_id, partition_index, writes also decree and server"
func TestEveryCallAnswersWithWhereItComesFrom(t *testing.T) {
	f := newFixture(t)
	h, s := []byte("g"), []byte("s")
	key := enc("g", "s")
	const server = "127.0.0.1:34801"
	one := int64(1)
	update := func(decree int64) wire.UpdateResponse {
		return wire.UpdateResponse{AppID: 2, PartitionIndex: 1, Decree: decree, Server: server}
	}
	for _, c := range []struct {
		name         string
		args         wire.Message
		answer, want fmt.Stringer
	}{
		{wire.RPCPut, &wire.UpdateRequest{Key: key, Value: []byte("7")}, shown(&wire.UpdateResponse{}), shown(update(1))},
		{wire.RPCGet, &wire.KeyRequest{Key: key}, shown(&wire.ReadResponse{}), shown(wire.ReadResponse{Value: []byte("7"), AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCGet, &wire.KeyRequest{Key: enc("g", "x")}, shown(&wire.ReadResponse{}), shown(wire.ReadResponse{Error: 1, Value: []byte{}, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCTTL, &wire.KeyRequest{Key: key}, shown(&wire.TTLResponse{}), shown(wire.TTLResponse{TTLSeconds: -1, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCIncr, &wire.IncrRequest{Key: key, Increment: one}, shown(&wire.IncrResponse{}), shown(wire.IncrResponse{NewValue: 8, AppID: 2, PartitionIndex: 1, Decree: 2, Server: server})},
		{wire.RPCMultiPut, &wire.MultiPutRequest{HashKey: h, KVs: []wire.KeyValue{{Key: []byte("t"), Value: []byte("v")}}}, shown(&wire.UpdateResponse{}), shown(update(3))},
		{wire.RPCSortkeyCount, &wire.KeyRequest{Key: h}, shown(&wire.CountResponse{}), shown(wire.CountResponse{Count: 2, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: h, StartInclusive: true}, shown(&wire.MultiGetResponse{}), shown(wire.MultiGetResponse{KVs: []wire.KeyValue{{Key: s, Value: []byte("8")}, {Key: []byte("t"), Value: []byte("v")}}, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCBatchGet, &wire.BatchGetRequest{Keys: []wire.FullKey{{HashKey: h, SortKey: s}}}, shown(&wire.BatchGetResponse{}), shown(wire.BatchGetResponse{Data: []wire.FullData{{HashKey: h, SortKey: s, Value: []byte("8")}}, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCMultiRemove, &wire.MultiRemoveRequest{HashKey: h, SortKeys: [][]byte{[]byte("t")}}, shown(&wire.MultiRemoveResponse{}), shown(wire.MultiRemoveResponse{Count: 1, AppID: 2, PartitionIndex: 1, Decree: 4, Server: server})},
		{wire.RPCCheckAndSet, &wire.CheckAndSetRequest{HashKey: h, CheckSortKey: s, CheckType: wire.CheckValueExist, SetValue: []byte("w"), ReturnCheckValue: true}, shown(&wire.CheckAndSetResponse{}), shown(wire.CheckAndSetResponse{CheckValueReturned: true, CheckValueExist: true, CheckValue: []byte("8"), AppID: 2, PartitionIndex: 1, Decree: 5, Server: server})},
		// "decree is set also when the check failed"
		{wire.RPCCheckAndSet, &wire.CheckAndSetRequest{HashKey: h, CheckSortKey: s, CheckType: wire.CheckValueNotExist}, shown(&wire.CheckAndSetResponse{}), shown(wire.CheckAndSetResponse{Error: 13, CheckValue: []byte{}, AppID: 2, PartitionIndex: 1, Decree: 5, Server: server})},
		{wire.RPCCheckAndMutate, &wire.CheckAndMutateRequest{HashKey: h, CheckSortKey: s, MutateList: []wire.Mutate{{SortKey: s, Operation: wire.MutateDelete}}}, shown(&wire.CheckAndMutateResponse{}), shown(wire.CheckAndMutateResponse{CheckValue: []byte{}, AppID: 2, PartitionIndex: 1, Decree: 6, Server: server})},
		{wire.RPCRemove, &wire.KeyRequest{Key: key}, shown(&wire.UpdateResponse{}), shown(update(7))},
		{wire.RPCMultiPut, &wire.MultiPutRequest{HashKey: h}, shown(&wire.UpdateResponse{}), shown(wire.UpdateResponse{Error: 4, AppID: 2, PartitionIndex: 1, Decree: 7, Server: server})},
		{wire.RPCGetScanner, &wire.GetScannerRequest{StopKey: []byte{0xFF, 0xFF}}, shown(&wire.ScanResponse{}), shown(wire.ScanResponse{KVs: []wire.KeyValue{}, ContextID: -1, AppID: 2, PartitionIndex: 1, Server: server})},
		{wire.RPCScan, &wire.ScanRequest{ContextID: 5}, shown(&wire.ScanResponse{}), shown(wire.ScanResponse{Error: 1, KVs: []wire.KeyValue{}, ContextID: -1, AppID: 2, PartitionIndex: 1, Server: server})},
	} {
		f.mustOK(c.name, c.args, c.answer.(show).v.(wire.Message))
		if c.answer.String() != c.want.String() {
			t.Errorf("%s:\n got %s\nwant %s", c.name, c.answer, c.want)
		}
	}
}

// show prints a message without its pointer.
type show struct{ v any }

func shown(v any) show { return show{v} }

func (s show) String() string { return strings.TrimPrefix(fmt.Sprintf("%+v", s.v), "&") }

const (
	noAnswer = ""
	dropped  = "dropped"
)

// The tables of checks, with what a later check would say made to fail as well: the first one decides.
func TestChecksHaveOneOrder(t *testing.T) {
	type setting struct {
		envs    map[string]string
		deny    bool
		unknown bool
		refusal error
		disk    bool
		large   bool
		hash    uint64
		learner bool
		linked  bool // the target of a link
	}
	notLeader := error(&replica.NotLeaderError{Member: 2})
	silent := map[string]string{"replica.deny_client_request": "timeout*all", "replica.split.validate_partition_hash": "true"}
	reconfig := map[string]string{"replica.deny_client_request": "reconfig*all", "replica.split.validate_partition_hash": "true"}
	split := map[string]string{"replica.split.validate_partition_hash": "true", "replica.read_throttling": "0*reject*0", "replica.write_throttling": "0*reject*0"}
	throttled := map[string]string{"replica.read_throttling": "0*reject*0", "replica.write_throttling": "0*reject*0"}
	bytesUsed := map[string]string{"replica.read_throttling_by_size": "0*reject*0"}
	for _, c := range []struct {
		rule        string
		setting     setting
		read, write string
	}{
		{"fine", setting{}, "ERR_OK", "ERR_OK"},
		{"remote command replica.deny-client is on: no reply at all, before anything about the partition", setting{deny: true, unknown: true}, dropped, dropped},
		{"no replica of that gpid on this node", setting{unknown: true, envs: silent}, "ERR_OBJECT_NOT_FOUND", "ERR_OBJECT_NOT_FOUND"},
		{"... or it is closing", setting{refusal: replica.ErrClosed}, "ERR_OBJECT_NOT_FOUND", "ERR_OBJECT_NOT_FOUND"},
		{"deny, timeout form: no reply", setting{envs: silent, hash: 2, refusal: notLeader, large: true}, dropped, dropped},
		{"deny, reconfig form: ERR_INVALID_STATE", setting{envs: reconfig, hash: 2, refusal: replica.ErrBusy, large: true}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"deny covers reads only", setting{envs: map[string]string{"replica.deny_client_request": "reconfig*read"}}, "ERR_INVALID_STATE", "ERR_OK"},
		{"deny covers writes only", setting{envs: map[string]string{"replica.deny_client_request": "timeout*write"}}, "ERR_OK", dropped},
		{"body larger than max_allowed_write_size, before the split check", setting{envs: split, large: true, hash: 2, refusal: notLeader, disk: true}, "ERR_PARENT_PARTITION_MISUSED", "ERR_INVALID_DATA"},
		{"split check before leadership and throttle", setting{envs: split, hash: 2, refusal: notLeader, disk: true}, "ERR_PARENT_PARTITION_MISUSED", "ERR_PARENT_PARTITION_MISUSED"},
		{"split check passes the right hash", setting{envs: map[string]string{"replica.split.validate_partition_hash": "true"}, hash: 5}, "ERR_OK", "ERR_OK"},
		{"a learner: ERR_INVALID_STATE before the read throttle", setting{learner: true, envs: throttled, refusal: notLeader}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"read throttle before leadership, write throttle behind it", setting{envs: throttled, refusal: notLeader}, "ERR_BUSY", "ERR_INVALID_STATE"},
		{"new primary not yet caught up: ERR_INVALID_STATE", setting{refusal: replica.ErrNotReady}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"not primary, before disk space", setting{refusal: notLeader, disk: true}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"the target of a link, behind leadership", setting{linked: true, refusal: notLeader}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"the target of a link, before disk space", setting{linked: true, disk: true, envs: split}, "ERR_BUSY", "ERR_OPERATION_DISABLED"},
		{"disk space low, before the throttle", setting{disk: true, envs: throttled}, "ERR_BUSY", "ERR_DISK_INSUFFICIENT"},
		{"disk space low on the replica's own word", setting{refusal: replica.ErrDiskFull}, "ERR_DISK_INSUFFICIENT", "ERR_DISK_INSUFFICIENT"},
		{"write throttle", setting{envs: throttled}, "ERR_BUSY", "ERR_BUSY"},
		{"read size throttle behind leadership", setting{envs: bytesUsed, refusal: notLeader}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"busy", setting{refusal: replica.ErrBusy}, "ERR_BUSY", "ERR_BUSY"},
		{"aborted by a view change", setting{refusal: replica.ErrAborted}, "ERR_INVALID_STATE", "ERR_INVALID_STATE"},
		{"unknown outcome", setting{refusal: replica.ErrUnknownOutcome}, "ERR_TIMEOUT", "ERR_TIMEOUT"},
		{"too large on the replica's own word", setting{refusal: replica.ErrTooLarge}, "ERR_INVALID_DATA", "ERR_INVALID_DATA"},
		{"anything else may have happened", setting{refusal: errors.New("odd")}, "ERR_TIMEOUT", "ERR_TIMEOUT"},
	} {
		for _, call := range []struct {
			name string
			args wire.Message
			want string
		}{
			{wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}, c.read},
			{wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: []byte("g")}, c.read},
			{wire.RPCPut, &wire.UpdateRequest{Key: enc("g", "s")}, c.write},
			{wire.RPCIncr, &wire.IncrRequest{Key: enc("g", "s")}, c.write},
		} {
			f := newFixture(t)
			f.setEnvs(c.setting.envs)
			if c.setting.linked {
				table := testTable(c.setting.envs)
				table.ReadOnly = "it is filled by link a"
				f.SetTables([]metaapi.Table{table})
			}
			f.partitions.get(testPartition).learner.Store(c.setting.learner)
			f.replica.refusal = c.setting.refusal
			f.deny.Store(c.setting.deny)
			f.SetDiskFull(c.setting.disk)
			req := &wire.Request{Name: call.name, AppID: 2, PartitionIndex: 1, PartitionHash: 1}
			if c.setting.hash != 0 {
				req.PartitionHash = c.setting.hash
			}
			if c.setting.unknown {
				req.PartitionIndex = 3
			}
			if put, ok := call.args.(*wire.UpdateRequest); ok && c.setting.large {
				put.Value = make([]byte, 1<<20)
			} else if c.setting.large && call.want == "ERR_INVALID_DATA" {
				continue // only a put has so much to say
			}
			conn := f.send(req, call.args)
			f.steps()
			if got := conn.state(t); got != call.want {
				t.Errorf("%s: %s answers %q, want %q", c.rule, call.name, got, call.want)
			}
		}
	}
}

// A table that needs a role takes writes while it has one, also if the answer comes later than that: reads go on.
func TestRole(t *testing.T) {
	f := newFixture(t)
	table := testTable(nil)
	table.NeedsRole = true
	f.SetTables([]metaapi.Table{table})
	put := func() wire.ErrorCode {
		return f.ask(wire.RPCPut, &wire.UpdateRequest{Key: enc("g", "s")}, &wire.UpdateResponse{})
	}
	want := func(when string, want wire.ErrorCode) {
		t.Helper()
		if got := put(); got != want {
			t.Errorf("%s: a write is answered with %s, want %s", when, got, want)
		}
	}
	want("before anything was said", wire.ErrOperationDisabled)
	f.SetRoles(f.clock.Now(), map[int32]int64{table.ID: 5000, 77: 1})
	want("with a role", wire.ErrOK)
	f.clock.Advance(4 * time.Second)
	f.SetRoles(f.clock.Now(), map[int32]int64{table.ID: 10}) // an answer of who knows less
	want("after 4 of 5 seconds", wire.ErrOK)
	f.replica.clock = func() time.Time { f.clock.Advance(2 * time.Second); return f.clock.Now() }
	if got := f.ask(wire.RPCIncr, &wire.IncrRequest{Key: enc("g", "i"), Increment: 1}, &wire.IncrResponse{}); got != wire.ErrTimeout {
		t.Errorf("a write that was stored too late is answered with %s", got)
	}
	want("after 6 of 5 seconds", wire.ErrOperationDisabled)
	if got := f.ask(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "i")}, &wire.ReadResponse{}); got != wire.ErrOK {
		t.Errorf("a read is answered with %s", got)
	}
	table.NeedsRole = false
	f.SetTables([]metaapi.Table{table})
	want("once it needs none", wire.ErrOK)
}

func TestOnlyAWriterWithoutItsLeaseIsDeposed(t *testing.T) {
	now := time.Now()
	for name, table := range map[string]metaapi.Table{
		"writer": {}, "restarted writer": {ReadOnly: "just started", Turn: metaapi.TurnLeaving}, "standby": {ReadOnly: "a target"},
	} {
		p := policy{table: table, role: new(role)}
		p.role.extend(now.Add(time.Second))
		if held, expired := p.deposed(now), p.deposed(now.Add(time.Second)); held || expired == (name == "standby") {
			t.Errorf("%s: deposed with a lease: %t, and without: %t", name, held, expired)
		}
	}
}

// later is t, which is of time.Now, after its two clocks have moved apart. Package time has no way to make such a one.
func later(t time.Time, wall, mono time.Duration) time.Time {
	t = t.Add(wall)
	(*struct{ _, mono time.Duration })(unsafe.Pointer(&t)).mono += mono - wall
	return t
}

func TestRoleEndsByEitherClock(t *testing.T) {
	p, told := policy{role: new(role)}, time.Now()
	p.role.extend(told.Add(10 * time.Second))
	for name, c := range map[string]struct {
		wall, mono time.Duration
		over       bool
	}{
		"suspended for a moment": {5 * time.Second, time.Second, false},
		"suspended for long":     {time.Hour, time.Second, true},
		"wall clock set back":    {-time.Hour, 11 * time.Second, true},
	} {
		now := later(told, c.wall, c.mono)
		if now.Sub(told) != c.mono || now.Round(0).Sub(told) != c.wall {
			t.Fatal("time.Time is not laid out as it was")
		}
		if got := p.over(now); got != c.over {
			t.Errorf("%s: over is %v", name, got)
		}
	}
}

// "RPC name not known at all: ERR_HANDLER_NOT_FOUND", whatever else is on.
func TestUnknownNames(t *testing.T) {
	f := newFixture(t)
	f.deny.Store(true)
	for _, name := range []string{"RPC_RRDB_RRDB_DUPLICATE", "RPC_RRDB_RRDB_BULK_LOAD", "RPC_NO_SUCH", wire.RPCQueryCfg} {
		conn := f.send(&wire.Request{Name: name, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{})
		if got := conn.state(t); got != string(wire.ErrHandlerNotFound) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestGarbageArgumentsAreRefused(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{wire.RPCGet, wire.RPCPut, wire.RPCScan, wire.RPCIncr} {
		conn := &fakeConn{}
		f.serve(conn, &wire.Request{Name: name, AppID: 2, PartitionIndex: 1, FrameBytes: 1, Body: []byte{0x0c, 0, 1, 0xff}})
		if got := conn.state(t); got != string(wire.ErrInvalidData) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestRepeatedHashKeyIsRefusedBeforeItIsExpanded(t *testing.T) {
	f, long := newFixture(t), make([]byte, 60_000)
	for name, args := range map[string]wire.Message{
		wire.RPCMultiPut:       &wire.MultiPutRequest{HashKey: long, KVs: make([]wire.KeyValue, 600)},
		wire.RPCMultiRemove:    &wire.MultiRemoveRequest{HashKey: long, SortKeys: make([][]byte, 600)},
		wire.RPCCheckAndMutate: &wire.CheckAndMutateRequest{HashKey: long, MutateList: make([]wire.Mutate, 600)},
		wire.RPCSwapRows:       &wire.SwapRowsRequest{Select: wire.SelectRequest{HashKey: long}, Renewals: make([]wire.Mutate, 600)},
	} {
		conn := f.send(&wire.Request{Name: name, AppID: 2, PartitionIndex: 1}, args)
		if got := conn.state(t); got != string(wire.ErrInvalidData) || f.replica.proposed > 0 {
			t.Errorf("%s: %s, after %d proposals", name, got, f.replica.proposed)
		}
	}
}

func TestRequestsOfATableThatIsNotOpenFindNothing(t *testing.T) {
	for _, change := range []func(*metaapi.Table){
		func(t *metaapi.Table) { t.Status = metaapi.TableDropped },
		func(t *metaapi.Table) { t.Filling = "job" },
	} {
		f := newFixture(t)
		table := testTable(nil)
		change(&table)
		f.SetTables([]metaapi.Table{table})
		if code := f.ask(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}, &wire.ReadResponse{}); code != wire.ErrObjectNotFound {
			t.Error(code)
		}
		if code := f.ask(wire.RPCPut, &wire.UpdateRequest{Key: enc("g", "s")}, &wire.UpdateResponse{}); code != wire.ErrObjectNotFound {
			t.Error(code)
		}
	}
}

// "Over the delay mark: request waits the ms value; over the reject mark: answered ERR_BUSY after the ms value; both waits capped at
// client_timeout/2 when client_timeout is given."
func TestThrottleDelaysAndRejects(t *testing.T) {
	for _, c := range []struct {
		name, env string
		args      wire.Message
	}{
		{wire.RPCGet, "replica.read_throttling", &wire.KeyRequest{Key: enc("g", "s")}},
		{wire.RPCMultiGet, "replica.read_throttling", &wire.MultiGetRequest{HashKey: []byte("g")}},
		{wire.RPCPut, "replica.write_throttling", &wire.UpdateRequest{Key: enc("g", "s")}},
		{wire.RPCPut, "replica.write_throttling_by_size", &wire.UpdateRequest{Key: enc("g", "s")}},
	} {
		f := newFixture(t)
		f.put("g", "s", "v")
		f.clock.Advance(time.Second)
		mark := "4*delay*100,8*reject*200" // 1 and 2 of this partition
		if strings.HasSuffix(c.env, "size") {
			body := len(packed(t, &wire.Request{Name: c.name}, c.args).Body)
			mark = fmt.Sprintf("%d*delay*100,%d*reject*200", 4*body, 8*body)
		}
		f.setEnvs(map[string]string{c.env: mark})
		req := func(timeout int32) *wire.Request {
			return &wire.Request{Name: c.name, AppID: 2, PartitionIndex: 1, TimeoutMS: timeout}
		}
		conns := []*fakeConn{f.send(req(0), c.args), f.send(req(0), c.args), f.send(req(100), c.args)}
		f.steps()
		expect := func(when string, want ...string) {
			t.Helper()
			for i, conn := range conns {
				if got := conn.state(t); got != want[i] {
					t.Errorf("%s %s, %s: request %d is %q, want %q", c.name, c.env, when, i, got, want[i])
				}
			}
		}
		expect("at once", "ERR_OK", noAnswer, noAnswer)
		f.clock.Advance(49 * time.Millisecond)
		f.steps()
		expect("after 49 ms", "ERR_OK", noAnswer, noAnswer)
		f.clock.Advance(time.Millisecond)
		f.steps()
		expect("half of the client's 100 ms", "ERR_OK", noAnswer, "ERR_BUSY")
		f.clock.Advance(50 * time.Millisecond)
		f.steps()
		expect("after 100 ms", "ERR_OK", "ERR_OK", "ERR_BUSY")
	}
}

// "7 read size throttle env exhausted: ERR_BUSY with a body"
func TestReadSizeThrottleAnswersWithABody(t *testing.T) {
	f := newFixture(t)
	f.put("g", "s", strings.Repeat("v", 100))
	f.setEnvs(map[string]string{"replica.read_throttling_by_size": "40*reject*0"})
	if f.get("g", "s") == "" {
		t.Fatal("the first read passes: its size is not known before")
	}
	var resp wire.ReadResponse
	if code := f.ask(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}, &resp); code != wire.ErrBusy || resp.AppID != 2 {
		t.Errorf("%s, answer %+v", code, resp)
	}
	f.clock.Advance(20 * time.Second)
	if f.get("g", "s") == "" {
		t.Error("the bucket does not fill up again")
	}
}

// "backup request [...] skips 5 and 6, so secondaries serve it; env replica.backup_request_throttling exceeded => silently dropped"
func TestBackupRequests(t *testing.T) {
	f := newFixture(t)
	f.put("g", "s", "v")
	f.replica.refusal = &replica.NotLeaderError{}
	f.setEnvs(map[string]string{"replica.read_throttling": "0*reject*0", "replica.backup_request_throttling": "8*reject*0"})
	send := func(name string, args wire.Message) *fakeConn {
		conn := f.send(&wire.Request{Version: 1, Name: name, AppID: 2, PartitionIndex: 1, Backup: true}, args)
		f.steps()
		return conn
	}
	var get wire.ReadResponse
	if code := send(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}).read(t, &get); code != wire.ErrOK || string(get.Value) != "v" {
		t.Errorf("get: %s %q", code, get.Value)
	}
	var multi wire.MultiGetResponse
	if code := send(wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: []byte("g")}).read(t, &multi); code != wire.ErrOK || len(multi.KVs) != 1 {
		t.Errorf("multi_get: %s %d rows", code, len(multi.KVs))
	}
	if got := send(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}).state(t); got != dropped {
		t.Errorf("over the throttle: %q", got)
	}
	f.clock.Advance(time.Second)
	f.partitions.get(testPartition).learner.Store(true)
	if got := send(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}).state(t); got != "ERR_INVALID_STATE" {
		t.Errorf("of a learner: %q", got)
	}
}

func TestVersionWithoutAKeyIsTheAppliedIndex(t *testing.T) {
	f := newFixture(t)
	f.put("g", "s", "v")
	f.replica.refusal = &replica.NotLeaderError{}
	check := func(change func(*metaapi.Table), want wire.ErrorCode, index uint64) {
		t.Helper()
		table := testTable(nil)
		change(&table)
		f.SetTables([]metaapi.Table{table})
		req := &wire.Request{Version: 1, Name: wire.RPCGetVersion, AppID: 2, PartitionIndex: 1, Backup: true, Leased: true}
		var answer wire.VersionResponse
		if code := f.send(req, &wire.KeyRequest{}).read(t, &answer); code != want || answer.Version != int64(index) {
			t.Errorf("%s with index %d, want %s with %d", code, answer.Version, want, index)
		}
	}
	check(func(t *metaapi.Table) { t.OriginalPartitionCount, t.PartitionCount = 4, 16 }, wire.ErrOK, f.replica.index)
	check(func(t *metaapi.Table) { t.Split = &metaapi.TableSplit{Phase: metaapi.SplitDividing, From: 4} }, wire.ErrOK, 0)
	check(func(t *metaapi.Table) { t.NeedsRole = true }, wire.ErrOperationDisabled, 0)
}

// (N4) Without a lease a read waits for the quorum, elsewhere; and where the lease ran out while it was read, it is read again.
func TestReadsWithoutALease(t *testing.T) {
	for _, lost := range []func(*fakeReplica){
		func(r *fakeReplica) { r.noLease = true },
		func(r *fakeReplica) { r.after = replica.ErrNoLease },
	} {
		f := newFixture(t)
		f.put("g", "s", "v")
		f.replica.set(lost)
		conn := f.send(&wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")})
		if got := conn.state(t); got != noAnswer {
			t.Errorf("answered %q without a lease", got)
		}
		f.replica.mu.Lock()
		f.replica.commit(putOf("g", "s", "w"))
		f.replica.mu.Unlock()
		f.steps()
		var resp wire.ReadResponse
		if code := conn.read(t, &resp); code != wire.ErrOK || string(resp.Value) != "w" {
			t.Errorf("%s %q, want the row as it is when the quorum answers", code, resp.Value)
		}
		if rows := f.scanAll(3); len(rows) != 1 {
			t.Errorf("scan without a lease: %v", rows)
		}
	}
}

func TestLongReadsAreBounded(t *testing.T) {
	f := newFixture(t, func(o *HandlerOptions) { o.MaxQueuedReads = 2 })
	var conns []*fakeConn
	for range 3 {
		conns = append(conns, f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")}))
	}
	if conns[0].state(t) != noAnswer || conns[2].state(t) != "ERR_BUSY" {
		t.Errorf("queue of two: %q, %q", conns[0].state(t), conns[2].state(t))
	}
	f.steps()
	if conns[0].state(t) != "ERR_OK" || conns[1].state(t) != "ERR_OK" {
		t.Errorf("after steps: %q, %q", conns[0].state(t), conns[1].state(t))
	}
}

// A client that does not read its answers gets no more large ones: what it asked for while it waited is refused.
func TestNoLargeAnswerForAFullConnection(t *testing.T) {
	f := newFixture(t)
	f.put("g", "s", "v")
	full := f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	other := f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	full.full.Store(true)
	f.steps()
	if full.state(t) != "ERR_BUSY" || other.state(t) != "ERR_OK" {
		t.Errorf("on a full connection %q, on another one %q", full.state(t), other.state(t))
	}
}

// A replica that was removed and made again is found by the next request.
func TestAReplacedReplicaIsFound(t *testing.T) {
	var current Replica
	f := newFixture(t, func(o *HandlerOptions) { o.Find = func(keys.PartitionID) Replica { return current } })
	current = f.replica
	f.put("g", "s", "v")
	f.replica.refusal = replica.ErrClosed
	next := &fakeReplica{id: f.replica.id, eng: openTestEngine(t), table: testTable(nil), clock: f.clock.Now}
	current = next
	if code := f.ask(wire.RPCGet, &wire.KeyRequest{Key: enc("g", "s")}, &wire.ReadResponse{}); code != wire.ErrObjectNotFound {
		t.Errorf("the closed one answers %s", code)
	}
	if got := f.get("g", "s"); got != "status 1" {
		t.Errorf("the new one answers %q", got)
	}
}

func TestSlowRequestsNameTheirStage(t *testing.T) {
	var lines bytes.Buffer
	f := newFixture(t, func(o *HandlerOptions) { o.Logger = slog.New(slog.NewTextHandler(&lines, nil)) })
	conn := f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	f.clock.Advance(99 * time.Millisecond)
	f.steps()
	if conn.state(t) != "ERR_OK" || lines.Len() > 0 {
		t.Errorf("99 ms are not slow: %s", &lines)
	}
	f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	f.clock.Advance(150 * time.Millisecond)
	f.steps()
	for _, want := range []string{"slow request", "table=temp", "partition=2.1", "op=multi_get", "took=150ms", "queue=150ms", "slowest=queue", "client=10.0.0.9:4711", "identity=shop"} {
		if !strings.Contains(lines.String(), want) {
			t.Errorf("no %s in %s", want, &lines)
		}
	}
	lines.Reset()
	f.setEnvs(map[string]string{"replica.slow_query_threshold": "20"})
	f.replica.clock = func() time.Time { f.clock.Advance(30 * time.Millisecond); return f.clock.Now() }
	f.mustOK(wire.RPCIncr, &wire.IncrRequest{Key: enc("g", "s"), Increment: 1}, &wire.IncrResponse{})
	for _, want := range []string{"op=incr", "evaluate=30ms", "slowest=evaluate"} {
		if !strings.Contains(lines.String(), want) {
			t.Errorf("no %s in %s", want, &lines)
		}
	}
}

func TestRunAnswersWhatIsLeft(t *testing.T) {
	f := newFixture(t)
	f.setEnvs(map[string]string{"replica.read_throttling": "0*delay*60000"})
	delayedConn := f.send(&wire.Request{Name: wire.RPCGet, AppID: 2, PartitionIndex: 1}, &wire.KeyRequest{Key: enc("g", "s")})
	f.setEnvs(nil)
	queued := f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	ctx, cancel := contextWithCancel(t)
	cancel()
	if err := f.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if a, b := delayedConn.state(t), queued.state(t); a != "ERR_INVALID_STATE" || b == noAnswer {
		t.Errorf("delayed %q, queued %q", a, b)
	}
	late := f.send(&wire.Request{Name: wire.RPCMultiGet, AppID: 2, PartitionIndex: 1}, &wire.MultiGetRequest{HashKey: []byte("g")})
	if got := late.state(t); got != "ERR_INVALID_STATE" {
		t.Errorf("after the end: %q", got)
	}
}

// Rows that were written together are read together, while more are applied: a read of several rows is one state.
func TestReadsOfSeveralRowsAreOneState(t *testing.T) {
	f := newFixture(t)
	names := []string{"a", "b", "c", "d"}
	var sortKeys [][]byte
	var rows []wire.FullKey
	for _, name := range names {
		sortKeys = append(sortKeys, []byte(name))
		rows = append(rows, wire.FullKey{HashKey: []byte("g"), SortKey: []byte(name)})
	}
	write := func(index uint64) error {
		b := f.replica.eng.NewBatch()
		defer b.Close()
		for _, name := range names {
			b.Put(enc("g", name), mutation.Value{Data: fmt.Append(nil, index)})
		}
		b.SetApplied(engine.Applied{Index: index, Term: 1})
		return f.replica.eng.Commit(b)
	}
	if err := write(1); err != nil {
		t.Fatal(err)
	}
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for index := uint64(2); ; index++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
				if err := write(index); err != nil {
					stopped <- err
					return
				}
			}
		}
	}()
	for range 2000 {
		var multi wire.MultiGetResponse
		f.mustOK(wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: []byte("g"), SortKeys: sortKeys}, &multi)
		var batch wire.BatchGetResponse
		f.mustOK(wire.RPCBatchGet, &wire.BatchGetRequest{Keys: rows}, &batch)
		if len(multi.KVs) != len(names) || len(batch.Data) != len(names) {
			t.Fatalf("%d and %d rows, want %d", len(multi.KVs), len(batch.Data), len(names))
		}
		for i := range names {
			if !bytes.Equal(multi.KVs[i].Value, multi.KVs[0].Value) || !bytes.Equal(batch.Data[i].Value, batch.Data[0].Value) {
				t.Fatalf("rows of different writes: %+v, %+v", multi.KVs, batch.Data)
			}
		}
	}
	close(stop)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
