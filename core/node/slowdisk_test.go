package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
)

const coldRowBytes = 8 << 10

// heldDisk makes the reads of data blocks wait until released is closed.
type heldDisk struct {
	vfs.FS
	released chan struct{}
	reading  atomic.Int32
}

type heldFile struct {
	vfs.File
	disk *heldDisk
}

func (d *heldDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return heldFile{f, d}, nil
}

func (f heldFile) ReadAt(p []byte, off int64) (int, error) {
	if len(p) >= coldRowBytes && f.disk.released != nil {
		f.disk.reading.Add(1)
		<-f.disk.released
	}
	return f.File.ReadAt(p, off)
}

// coldFixture has rows that are only on a slow disk.
type coldFixture struct {
	*fixture
	disk heldDisk
	sent []*fakeConn
}

func onSlowDisk(t *testing.T, test func(*testing.T, *coldFixture)) {
	onSlowDiskWith(t, 200, coldKey, test)
}

func onSlowDiskWith(t *testing.T, rows int, key func(i int) []byte, test func(*testing.T, *coldFixture)) {
	f := &coldFixture{fixture: newFixture(t), disk: heldDisk{FS: vfs.NewMem()}}
	eng, err := engine.Open("db", engine.Options{FS: &f.disk, MemTableBytes: 64 << 20, DisableAutomaticCompactions: true})
	if err != nil {
		t.Fatal(err)
	}
	defer eng.Close()
	f.replica.eng = eng
	for i := range rows + 1 {
		value := make([]byte, coldRowBytes)
		rand.Read(value)
		f.mustOK(wire.RPCPut, &wire.UpdateRequest{Key: key(i), Value: value}, new(wire.UpdateResponse))
	}
	if err := eng.Flush(); err != nil {
		t.Fatal(err)
	}
	// Pebble must open its files outside the bubble, because it keeps a channel for each.
	for i := rows; i > 0; i -= 200 {
		f.mustOK(wire.RPCGet, &wire.KeyRequest{Key: key(i)}, new(wire.ReadResponse))
	}
	synctest.Test(t, func(t *testing.T) {
		f.Handler, f.t, f.disk.released = NewHandler(f.opts), t, make(chan struct{})
		f.diskReads.lookups.Waiting = func() bool { return true }
		f.diskReads.note(time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go f.Run(ctx)
		synctest.Wait()
		test(t, f)
	})
}

func coldKey(i int) []byte { return keys.Encode(ownedHashKey(i), nil) }

// start serves a request on the test's goroutine, which stands for one connection.
func (f *coldFixture) start(name string, args wire.Message) *fakeConn {
	f.sent = append(f.sent, f.send(&wire.Request{Name: name, AppID: 2, PartitionIndex: 1, PartitionHash: 1}, args))
	synctest.Wait()
	return f.sent[len(f.sent)-1]
}

// release checks how many reads wait for the disk, and then lets all requests end.
func (f *coldFixture) release(want int32) {
	f.t.Helper()
	if got := f.disk.reading.Load(); got != want {
		f.t.Errorf("%d reads are in flight, want %d", got, want)
	}
	close(f.disk.released)
	synctest.Wait()
	for i, conn := range f.sent {
		if got := conn.state(f.t); got != string(wire.ErrOK) {
			f.t.Errorf("request %d: %q", i, got)
		}
	}
}

func TestColdWritesOverlapAndKeepTheirOrder(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		const cold = 40
		var sums []*fakeConn
		for i := range cold {
			f.start(wire.RPCCheckAndSet, &wire.CheckAndSetRequest{HashKey: ownedHashKey(i), CheckType: wire.CheckValueExist, SetValue: []byte("1")})
			sums = append(sums, f.start(wire.RPCIncr, &wire.IncrRequest{Key: coldKey(i), Increment: 1}))
			f.start(wire.RPCPut, &wire.UpdateRequest{Key: coldKey(i), Value: []byte("10")})
			sums = append(sums, f.start(wire.RPCIncr, &wire.IncrRequest{Key: coldKey(i), Increment: 1}))
		}
		f.start(wire.RPCPut, &wire.UpdateRequest{Key: coldKey(cold), Value: []byte("cached")})
		var cached wire.ReadResponse
		if f.start(wire.RPCGet, &wire.KeyRequest{Key: coldKey(cold)}).read(t, &cached); string(cached.Value) != "cached" {
			t.Errorf("meanwhile another row is %.20q", cached.Value)
		}
		f.release(3 * cold)
		for i, conn := range sums {
			var sum wire.IncrResponse
			if conn.read(t, &sum); sum.Error != wire.StatusOK || sum.NewValue != []int64{2, 11}[i%2] {
				t.Errorf("increment %d: %+v", i, sum)
			}
		}
		if left := f.partitions.get(testPartition).turns.count.Load(); left != 0 {
			t.Errorf("%d queues are left", left)
		}
	})
}

func TestColdWritesWithoutAHashKeyOverlap(t *testing.T) {
	key := func(i int) []byte { return keys.Encode(nil, ownedHashKey(i)) }
	onSlowDiskWith(t, 200, key, func(t *testing.T, f *coldFixture) {
		const cold = 40
		for i := range cold {
			f.start(wire.RPCCheckAndSet, &wire.CheckAndSetRequest{CheckSortKey: ownedHashKey(i), CheckType: wire.CheckValueExist})
		}
		f.release(cold)
		for i, conn := range f.sent {
			var answer wire.CheckAndSetResponse
			if conn.read(t, &answer); answer.Error != wire.StatusOK || answer.Decree != int64(202+i) {
				t.Errorf("write %d has status %d and index %d", i, answer.Error, answer.Decree)
			}
		}
	})
}

func TestRowsThatWritesReadCountAsBytesInFlight(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		const size = 512 << 10
		f.start(wire.RPCPut, &wire.UpdateRequest{Key: coldKey(0), Value: make([]byte, size)})
		f.start(wire.RPCCheckAndSet, &wire.CheckAndSetRequest{HashKey: ownedHashKey(0), CheckType: wire.CheckValueExist})
		f.release(0)
		if got := f.diskReads.rowBytes.Load(); got != size {
			t.Errorf("workers are expected to hold %d bytes each, want %d", got, size)
		}
	})
}

func TestColdSwapThatLosesGetsItsTurn(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		swap := &wire.SwapRequest{HashKey: ownedHashKey(0), Ticket: 7}
		lost, put := f.start(wire.RPCSwap, swap), f.start(wire.RPCPut, &wire.UpdateRequest{Key: coldKey(0)})
		f.sent = nil
		f.release(1)
		var answer wire.VersionResponse
		if lost.read(t, &answer); answer.Error != wire.StatusTryAgain || put.state(t) != noAnswer {
			t.Fatalf("the swap has status %d, and the put %q", answer.Error, put.state(t))
		}
		swap.Version = answer.Version
		if f.start(wire.RPCSwap, swap).read(t, &answer); answer.Error != wire.StatusOK || put.state(t) != string(wire.ErrOK) {
			t.Errorf("the second swap has status %d, and the put %q", answer.Error, put.state(t))
		}
	})
}

func TestWritesThatHaveWaitedAreCheckedAgain(t *testing.T) {
	for want, meanwhile := range map[string]func(*coldFixture){
		"ERR_INVALID_STATE ERR_INVALID_STATE": func(f *coldFixture) { f.setEnvs(map[string]string{"replica.deny_client_request": "reconfig*write"}) },
		"ERR_BUSY ERR_BUSY":                   func(f *coldFixture) { f.clock.Advance(maxQueueWait + 1) },
		"ERR_OPERATION_DISABLED ERR_OPERATION_DISABLED": func(f *coldFixture) {
			p := f.partitions.get(testPartition)
			lapsed := *p.policy.Load()
			lapsed.role = new(role)
			p.policy.Store(&lapsed)
		},
	} {
		onSlowDisk(t, func(t *testing.T, f *coldFixture) {
			cold, next := f.start(wire.RPCIncr, &wire.IncrRequest{Key: coldKey(0)}), f.start(wire.RPCPut, &wire.UpdateRequest{Key: coldKey(0)})
			meanwhile(f)
			f.sent = nil
			f.release(1)
			if got := cold.state(t) + " " + next.state(t); got != want || f.replica.index != 201 {
				t.Errorf("got %s at index %d, want %s", got, f.replica.index, want)
			}
		})
	}
}

func coldBatch(rows int) *wire.BatchGetRequest {
	batch := new(wire.BatchGetRequest)
	for i := range rows {
		batch.Keys = append(batch.Keys, wire.FullKey{HashKey: ownedHashKey(i % 200)})
	}
	return batch
}

func TestColdBatchOverlapsAndSeesOneState(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		conn := f.start(wire.RPCBatchGet, coldBatch(100))
		f.start(wire.RPCRemove, &wire.KeyRequest{Key: coldKey(99)})
		f.clock.Advance(time.Millisecond)
		f.disk.released <- struct{}{} // the first row shows that the partition is cold
		synctest.Wait()
		f.release(1 + diskread.Width)
		var answer wire.BatchGetResponse
		if conn.read(t, &answer); len(answer.Data) != 100 || f.disk.reading.Load() != 100 {
			t.Errorf("%d rows after %d reads", len(answer.Data), f.disk.reading.Load())
		}
	})
}

func TestCachedRowsAreNotReadAheadWhileOtherReadsWait(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		f.release(0)
		c, batch := &call{h: f.Handler, p: f.partitions.get(testPartition)}, coldBatch(100)
		c.p.cold.Store(true)
		for _, want := range []int32{diskread.Width, 0} {
			var fetched atomic.Int32
			key := func(i int) wire.FullKey { fetched.Add(1); return batch.Keys[i] }
			err := c.inOneState(fakeView{f.replica.eng}, len(batch.Keys), key, func(r kv.Reader) error {
				return kv.BatchGet(r, kv.Reading{}, batch, new(wire.BatchGetResponse))
			})
			if err != nil || fetched.Load() != want {
				t.Errorf("%d rows were looked up twice, want %d: %v", fetched.Load(), want, err)
			}
		}
	})
}

func TestColdBatchesLeaveWorkersForPointReads(t *testing.T) {
	onSlowDisk(t, func(_ *testing.T, f *coldFixture) {
		f.partitions.get(testPartition).cold.Store(true)
		for range 100 {
			f.start(wire.RPCBatchGet, coldBatch(40))
		}
		f.start(wire.RPCGet, &wire.KeyRequest{Key: coldKey(199)})
		f.release(int32(f.opts.ReadWorkers) + slowDiskWorkers + diskread.MaxHelpers + 1)
	})
}

func TestLargeAnswersWaitForRoom(t *testing.T) {
	onSlowDisk(t, func(t *testing.T, f *coldFixture) {
		f.release(0)
		room := f.partitions.get(testPartition).policy.Load().shared.largeReads
		for range cap(room) {
			room <- struct{}{}
		}
		small, large := f.start(wire.RPCBatchGet, coldBatch(100)), f.start(wire.RPCBatchGet, coldBatch(520))
		large.full.Store(true) // one of the usual workers completes its answer all the same
		f.diskReads.long.Add(int32(f.opts.ReadWorkers))
		unread := f.start(wire.RPCBatchGet, coldBatch(520))
		unread.full.Store(true)
		before := large.state(t)
		<-room
		synctest.Wait()
		if got := fmt.Sprintf("%s,%s,%s,%d", small.state(t), before, large.state(t), cap(room)-len(room)); got != "ERR_OK,,ERR_OK,1" {
			t.Errorf("small, large before and after, and free places: %s", got)
		}
		if unread.state(t) != string(wire.ErrBusy) || f.reads.widened() {
			t.Errorf("a client that does not read gets %s; the pool is wide: %v", unread.state(t), f.reads.widened())
		}
	})
}

func TestLargeAnswersFollowReadWorkers(t *testing.T) {
	f := newFixture(t, func(o *HandlerOptions) { o.ReadWorkers = 20 })
	if places := cap(f.partitions.get(testPartition).policy.Load().shared.largeReads); places != 20 {
		t.Errorf("20 workers build %d large answers at a time", places)
	}
}

func TestAnswersStopGrowingOnceTheirConnectionIsFull(t *testing.T) {
	hashKey := ownedHashKey(0)
	key := func(i int) []byte { return keys.Encode(hashKey, fmt.Appendf(nil, "%04d", i)) }
	const rows, batch = 1400, 700 // 5.5 MiB a batch
	onSlowDiskWith(t, rows, key, func(t *testing.T, f *coldFixture) {
		held := f.disk.released
		f.disk.released = nil
		var first, second, third wire.ScanResponse
		lower, upper := keys.HashKeyBounds(hashKey)
		f.start(wire.RPCGetScanner, &wire.GetScannerRequest{StartKey: lower, StopKey: upper, BatchSize: batch}).read(t, &first)
		f.disk.released = held
		f.diskReads.long.Add(int32(f.opts.ReadWorkers))

		multi := f.start(wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: hashKey, StartSortKey: []byte("0750")})
		f.sent = nil
		scan := f.start(wire.RPCScan, &wire.ScanRequest{ContextID: first.ContextID})
		multi.full.Store(true)
		scan.full.Store(true)
		f.release(2)
		if scan.read(t, &second); kvBytes(second.KVs) > 5<<20 || multi.state(t) != string(wire.ErrBusy) {
			t.Fatalf("the scan has queued %d bytes, and the multi-get is %s", kvBytes(second.KVs), multi.state(t))
		}
		f.start(wire.RPCScan, &wire.ScanRequest{ContextID: second.ContextID}).read(t, &third)
		if got := len(first.KVs) + len(second.KVs) + len(third.KVs); got != rows+1 {
			t.Errorf("the scan has returned %d rows", got)
		}
	})
}
