package node

import (
	"math/rand/v2"
	"net"
	"testing"
	"time"
	"unique"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// blackHole answers writes without doing them: what is measured is the handler.
type blackHole struct{ *fakeReplica }

func (blackHole) Propose(w *replica.Write) { w.Done(replica.Result{Index: 1}) }

func (r blackHole) TryRead(fn func(replica.View) error) error { return fn(oneRow{}) }

// oneRow is a view that has any row.
type oneRow struct{ replica.View }

var someValue = make([]byte, 100)

func (oneRow) Get([]byte) (mutation.Value, bool, error) {
	return mutation.Value{Data: someValue}, true, nil
}

// encodingConn encodes into one buffer, as rpc.Conn does.
type encodingConn struct{ w wire.Writer }

func (c *encodingConn) Full() bool                            { return false }
func (c *encodingConn) RemoteAddr() net.Addr                  { return new(fakeConn).RemoteAddr() }
func (c *encodingConn) Identity() unique.Handle[rpc.Identity] { return fakeClient }

func (c *encodingConn) Reply(req *wire.Request, code wire.ErrorCode, result wire.Message) {
	c.w.Reset(c.w.Bytes()[:0])
	wire.AppendResponse(&c.w, req.Name, req.Seq, code, result)
}

func (c *encodingConn) Drop(*wire.Request) {}

func BenchmarkHandler(b *testing.B) {
	key := enc("hash key of some length", "sort key")
	for _, c := range []struct {
		name string
		args wire.Message
	}{
		{wire.RPCGet, &wire.KeyRequest{Key: key}},
		{wire.RPCPut, &wire.UpdateRequest{Key: key, Value: someValue}},
		{wire.RPCMultiPut, &wire.MultiPutRequest{HashKey: key[2:20], KVs: []wire.KeyValue{{Key: []byte("a"), Value: someValue}, {Key: []byte("b"), Value: someValue}}}},
	} {
		b.Run(c.name, func(b *testing.B) {
			r := blackHole{&fakeReplica{id: keys.ReplicaID{Partition: testPartition, Member: 1}, table: testTable(nil)}}
			h := NewHandler(HandlerOptions{
				Server: "127.0.0.1:34801", Find: func(keys.PartitionID) Replica { return r }, Clock: time.Now, Rand: rand.Uint64,
			})
			req, conn := packed(b, &wire.Request{Name: c.name, AppID: 2, PartitionIndex: 1}, c.args), &encodingConn{}
			b.ReportAllocs()
			for b.Loop() {
				h.serve(conn, req)
			}
		})
	}
}
