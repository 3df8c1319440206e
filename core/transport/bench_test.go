package transport

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// echoer answers on the goroutine that brought the messages: with the same messages, when it echoes.
type echoer struct {
	t    atomic.Pointer[Transport]
	got  atomic.Int64
	want atomic.Int64
	done chan struct{}
	echo bool
}

func (e *echoer) HandleRaft(from keys.NodeID, msgs []Envelope) {
	if e.echo {
		e.t.Load().Send(from, msgs)
	}
	if got := e.got.Add(int64(len(msgs))); got >= e.want.Load() && got-int64(len(msgs)) < e.want.Load() {
		e.done <- struct{}{}
	}
}

func (e *echoer) BeginSnapshot(keys.NodeID, SnapshotHeader) (string, error) { return "", errInjected }
func (e *echoer) FinishSnapshot(keys.NodeID, SnapshotHeader, string, error) {}
func (e *echoer) Unreachable(keys.NodeID)                                   {}
func (e *echoer) expect(n int)                                              { e.want.Add(int64(n)) }

// benchPair are two nodes on loopback; the second answers everything with the same messages.
func benchPair(b *testing.B, tls bool) (*Transport, *echoer) {
	ends := []*echoer{{done: make(chan struct{}, 1)}, {done: make(chan struct{}, 1), echo: true}}
	a := newAuthority(b)
	nodes := loopbackNodes(b, 2, func(o *Options) {
		o.Handler, o.QueueBytes = ends[o.Self-1], 256<<20
		if tls {
			o.TLS = a.issue(b, b.TempDir(), int64(o.Self), inAnHour())
		}
	})
	for i, n := range nodes {
		ends[i].t.Store(n.Transport)
	}
	return nodes[0].Transport, ends[0]
}

// roundTrips runs b.N round trips of these messages with some of them in flight.
func roundTrips(b *testing.B, tr *Transport, e *echoer, msgs []Envelope, inFlight int) {
	run := func(n int) {
		for n > 0 {
			burst := min(n, inFlight)
			e.expect(burst * len(msgs))
			for range burst {
				tr.Send(2, msgs)
			}
			<-e.done
			n -= burst
		}
	}
	run(10)
	before, writes := testenv.CPUTime(), tr.Stats()[0].Writes
	b.ReportAllocs()
	b.ResetTimer()
	run(b.N)
	b.StopTimer()
	b.ReportMetric(float64(b.N*len(msgs))/b.Elapsed().Seconds(), "msgs/s")
	b.ReportMetric(float64(testenv.CPUTime()-before)/float64(b.N*len(msgs))/2, "cpu-ns/msg") // a round trip is two messages
	b.ReportMetric(float64(b.N*len(msgs))/float64(tr.Stats()[0].Writes-writes), "msgs/write")
}

func BenchmarkAppends300(b *testing.B) {
	for _, tls := range []bool{false, true} {
		for _, inFlight := range []int{1, 16, 256} {
			b.Run(fmt.Sprintf("tls=%v/inflight=%d", tls, inFlight), func(b *testing.B) {
				tr, e := benchPair(b, tls)
				roundTrips(b, tr, e, []Envelope{appendMsg(group, 12345, bytes.Repeat([]byte("x"), 300))}, inFlight)
			})
		}
	}
}

func BenchmarkHeartbeats(b *testing.B) {
	for _, groups := range []int32{16, 1000} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			tr, e := benchPair(b, false)
			var msgs []Envelope
			for i := range groups {
				msgs = append(msgs, heartbeat(keys.PartitionID{Table: 2, Index: i}, 1e6+uint64(i%9), 3.6e12+int64(i)*1000))
			}
			roundTrips(b, tr, e, msgs, 1)
		})
	}
}

func BenchmarkEncodeAppend300(b *testing.B) {
	out := roomyOutbox()
	e := appendMsg(group, 12345, bytes.Repeat([]byte("x"), 300))
	var space []byte
	b.ReportAllocs()
	for i := range b.N {
		if err := out.add(e); err != nil {
			b.Fatal(err)
		}
		if i%100 == 99 {
			batch := out.take(space)
			batch.seal()
			space = batch.space()
		}
	}
}

func BenchmarkDecodeAppend300(b *testing.B) {
	out := roomyOutbox()
	for range 100 {
		if err := out.add(appendMsg(group, 12345, bytes.Repeat([]byte("x"), 300))); err != nil {
			b.Fatal(err)
		}
	}
	batch := out.take(nil)
	batch.seal()
	b.ReportAllocs()
	for range b.N / 100 {
		if _, _, err := decode(bytes.NewReader(batch.buf)); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkSnapshot64MiB(b *testing.B) {
	dir := b.TempDir()
	content := bytes.Repeat([]byte("snapshot"), 8<<20)
	if err := os.WriteFile(filepath.Join(dir, "a"), content, 0o600); err != nil {
		b.Fatal(err)
	}
	h := SnapshotHeader{Group: group, TotalBytes: 64 << 20, Files: []FileInfo{{Name: "a", Bytes: 64 << 20}}}
	nodes := loopbackNodes(b, 2, nil)
	b.SetBytes(64 << 20)
	b.ReportAllocs()
	for i := range b.N {
		nodes[1].dir = filepath.Join(dir, fmt.Sprint(i))
		if err := nodes[0].SendSnapshot(b.Context(), 2, h, dir); err != nil {
			b.Fatal(err)
		}
		<-nodes[1].finished
		if err := os.RemoveAll(nodes[1].dir); err != nil {
			b.Fatal(err)
		}
	}
}
