package node

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// serveNode runs a handler behind a real server, and returns a client of it.
func serveNode(t *testing.T, f *fixture) *rpc.Client {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serverCtx, stopServer := context.WithCancel(context.Background())
	handlerCtx, stopHandler := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f.Run(handlerCtx); err != nil {
			t.Error(err)
		}
	})
	server := rpc.NewServer(rpc.ServerOptions{Handler: f.Handler})
	running.Go(func() {
		defer stopHandler() // the handler outlives the listener
		if err := server.Serve(serverCtx, ln); err != nil {
			t.Error(err)
		}
	})
	client, err := rpc.Dial(t.Context(), ln.Addr().String(), rpc.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		stopServer()
		running.Wait()
	})
	return client
}

func callOn(t *testing.T, client *rpc.Client, name string, args, answer wire.Message) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req := &wire.Request{Name: name, AppID: 2, PartitionIndex: 1}
	if err := client.Call(ctx, req, args, answer); err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// Many goroutines on one connection: every kind of way through the handler at the same time, under the race detector.
func TestCallsSideBySide(t *testing.T) {
	f := newFixture(t)
	f.replica.clock, f.opts.Clock = time.Now, time.Now
	client := serveNode(t, f)
	const workers, rounds = 8, 60
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range rounds {
				mixedCalls(t, client, w, i)
			}
		})
	}
	wg.Wait()
	var counter wire.IncrResponse
	callOn(t, client, wire.RPCIncr, &wire.IncrRequest{Key: enc("i", "counter")}, &counter)
	if counter.NewValue != workers*rounds {
		t.Errorf("counter %d, want %d", counter.NewValue, workers*rounds)
	}
	if f.contexts.Len() != 0 {
		t.Errorf("%d scans left", f.contexts.Len())
	}
}

// mixedCalls is one round of one worker, which has a hash key of its own.
func mixedCalls(t *testing.T, client *rpc.Client, worker, round int) {
	hashKey, sortKey := ownedHashKey(worker), []byte(fmt.Sprintf("%03d", round))
	key := keys.Encode(hashKey, sortKey)
	var update wire.UpdateResponse
	callOn(t, client, wire.RPCPut, &wire.UpdateRequest{Key: key, Value: sortKey}, &update)
	var get wire.ReadResponse
	callOn(t, client, wire.RPCGet, &wire.KeyRequest{Key: key}, &get)
	if string(get.Value) != string(sortKey) {
		t.Errorf("worker %d reads %q, wrote %q", worker, get.Value, sortKey)
	}
	callOn(t, client, wire.RPCIncr, &wire.IncrRequest{Key: enc("i", "counter"), Increment: 1}, &wire.IncrResponse{})
	var count wire.CountResponse
	callOn(t, client, wire.RPCSortkeyCount, &wire.KeyRequest{Key: hashKey}, &count)
	if count.Count != int64(round+1) {
		t.Errorf("worker %d counts %d rows in round %d", worker, count.Count, round)
	}
	var multi wire.MultiGetResponse
	callOn(t, client, wire.RPCMultiGet, &wire.MultiGetRequest{HashKey: hashKey, StartInclusive: true}, &multi)
	if len(multi.KVs) != round+1 {
		t.Errorf("worker %d gets %d rows in round %d", worker, len(multi.KVs), round)
	}
	if rows := scanOn(t, client, hashKey); rows != round+1 {
		t.Errorf("worker %d scans %d rows in round %d", worker, rows, round)
	}
}

// scanOn counts the rows of a hash key in batches of 25.
func scanOn(t *testing.T, client *rpc.Client, hashKey []byte) (rows int) {
	lower, upper := keys.HashKeyBounds(hashKey)
	var batch wire.ScanResponse
	callOn(t, client, wire.RPCGetScanner, &wire.GetScannerRequest{StartKey: lower, StopKey: upper, BatchSize: 25}, &batch)
	for {
		rows += len(batch.KVs)
		if batch.ContextID == wire.ScanCompleted || batch.Error != 0 {
			return rows
		}
		id := batch.ContextID
		batch = wire.ScanResponse{}
		callOn(t, client, wire.RPCScan, &wire.ScanRequest{ContextID: id}, &batch)
	}
}

// ownedHashKey returns the nth hash key of testPartition.
func ownedHashKey(n int) []byte {
	for i := 0; ; i++ {
		hashKey := []byte("h" + strconv.Itoa(i))
		if keys.PartitionOf(keys.Hash(hashKey), testTable(nil).PartitionCount) == testPartition.Index {
			if n--; n < 0 {
				return hashKey
			}
		}
	}
}
