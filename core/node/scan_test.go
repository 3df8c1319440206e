package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

func contextWithCancel(t *testing.T) (context.Context, context.CancelFunc) {
	return context.WithCancel(t.Context())
}

func putOf(hashKey, sortKey, value string) []mutation.Mutation {
	return []mutation.Mutation{{Op: mutation.OpPut, Key: enc(hashKey, sortKey), Value: []byte(value)}}
}

// scanAll scans the partition in batches, as a client does.
func (f *fixture) scanAll(batch int32) (rows []string) {
	f.t.Helper()
	var resp wire.ScanResponse
	f.mustOK(wire.RPCGetScanner, &wire.GetScannerRequest{StopKey: []byte{0xFF, 0xFF}, BatchSize: batch}, &resp)
	for {
		if resp.Error != 0 {
			f.t.Fatalf("scan: status %d", resp.Error)
		}
		for _, kv := range resp.KVs {
			rows = append(rows, string(kv.Key[2:]))
		}
		if resp.ContextID == wire.ScanCompleted {
			return rows
		}
		id := resp.ContextID
		resp = wire.ScanResponse{}
		f.mustOK(wire.RPCScan, &wire.ScanRequest{ContextID: id}, &resp)
		if resp.ContextID == id {
			f.t.Fatal("the id of a batch was not fresh")
		}
	}
}

func (f *fixture) startScan(batch int32) wire.ScanResponse {
	f.t.Helper()
	var resp wire.ScanResponse
	f.mustOK(wire.RPCGetScanner, &wire.GetScannerRequest{StopKey: []byte{0xFF, 0xFF}, BatchSize: batch}, &resp)
	return resp
}

func (f *fixture) scan(id int64) wire.ScanResponse {
	f.t.Helper()
	var resp wire.ScanResponse
	f.mustOK(wire.RPCScan, &wire.ScanRequest{ContextID: id}, &resp)
	return resp
}

// "A context pins a storage snapshot taken at get_scanner time, so writes made during the scan are not seen."
func TestScanSeesOneMoment(t *testing.T) {
	f := newFixture(t)
	for i := range 5 {
		f.put("g", fmt.Sprint(i), "v")
	}
	resp := f.startScan(2)
	f.put("g", "9", "new")
	f.put("g", "4", "changed")
	rows := len(resp.KVs)
	for resp.ContextID != wire.ScanCompleted {
		resp = f.scan(resp.ContextID)
		for _, kv := range resp.KVs {
			rows++
			if string(kv.Value) != "v" {
				t.Errorf("row %q = %q", kv.Key, kv.Value)
			}
		}
	}
	if rows != 5 {
		t.Errorf("%d rows", rows)
	}
	if got := strings.Join(f.scanAll(100), " "); got != "g0 g1 g2 g3 g4 g9" {
		t.Errorf("a new scan sees %s", got)
	}
	if f.contexts.Len() != 0 {
		t.Errorf("%d contexts left", f.contexts.Len())
	}
}

// "each SCAN consumes the id"; "Unknown or expired id => error 1 (frame error OK)"; "live 5 minutes from the reply that issued the id"
func TestScanContextsAreConsumedAndExpire(t *testing.T) {
	f := newFixture(t)
	for i := range 5 {
		f.put("g", fmt.Sprint(i), "v")
	}
	first := f.startScan(1)
	second := f.scan(first.ContextID)
	if again := f.scan(first.ContextID); again.Error != wire.StatusNotFound || again.ContextID != wire.ScanCompleted {
		t.Errorf("consumed id: %+v", again)
	}
	f.clock.Advance(5*time.Minute - time.Second)
	third := f.scan(second.ContextID)
	f.clock.Advance(5 * time.Minute)
	f.Housekeep()
	if late := f.scan(third.ContextID); late.Error != wire.StatusNotFound || f.contexts.Len() != 0 {
		t.Errorf("expired id: %+v, %d contexts left", late, f.contexts.Len())
	}
}

// "Do not reply" to CLEAR_SCANNER, in no case.
func TestClearScannerIsNeverAnswered(t *testing.T) {
	f := newFixture(t)
	f.put("g", "1", "v")
	f.put("g", "2", "v")
	id := f.startScan(1).ContextID
	for rule, req := range map[string]*wire.Request{
		"known":             {Name: wire.RPCClearScanner, AppID: 2, PartitionIndex: 1},
		"unknown partition": {Name: wire.RPCClearScanner, AppID: 9, PartitionIndex: 1},
	} {
		if got := f.send(req, &wire.ClearScannerRequest{ContextID: id}).state(t); got != dropped {
			t.Errorf("%s: %q", rule, got)
		}
	}
	if f.contexts.Len() != 0 {
		t.Error("the context is still there")
	}
	f.replica.refusal = &replica.NotLeaderError{}
	if got := f.send(&wire.Request{Name: wire.RPCClearScanner, AppID: 2, PartitionIndex: 1}, &wire.ClearScannerRequest{}).state(t); got != dropped {
		t.Errorf("not the leader: %q", got)
	}
	conn := &fakeConn{}
	f.serve(conn, &wire.Request{Name: wire.RPCClearScanner, AppID: 2, PartitionIndex: 1, Body: []byte("garbage")})
	if got := conn.state(t); got != dropped {
		t.Errorf("garbage: %q", got)
	}
}

// A scan whose answer is not sent leaves no context behind.
func TestAFailedScanHoldsNothing(t *testing.T) {
	f := newFixture(t)
	f.put("g", "1", "v")
	f.put("g", "2", "v")
	f.replica.set(func(r *fakeReplica) { r.after = &replica.NotLeaderError{} })
	if code := f.ask(wire.RPCGetScanner, &wire.GetScannerRequest{StopKey: []byte{0xFF, 0xFF}, BatchSize: 1}, &wire.ScanResponse{}); code != wire.ErrInvalidState {
		t.Error(code)
	}
	if f.contexts.Len() != 0 {
		t.Errorf("%d contexts", f.contexts.Len())
	}
}

// A snapshot of the leader replaces the storage: scans that began before start again.
func TestScanEndsWhenTheStorageIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.put("g", "1", "v")
	f.put("g", "2", "v")
	id := f.startScan(1).ContextID
	f.replica.eng = openTestEngine(t)
	if got := f.scan(id); got.Error != wire.StatusNotFound || f.contexts.Len() != 0 {
		t.Errorf("%+v, %d contexts", got, f.contexts.Len())
	}
}

func TestForgetDropsScans(t *testing.T) {
	f := newFixture(t)
	f.put("g", "1", "v")
	f.put("g", "2", "v")
	f.startScan(1)
	f.Forget(testPartition)
	if f.contexts.Len() != 0 {
		t.Errorf("%d contexts", f.contexts.Len())
	}
}
