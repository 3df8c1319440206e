package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

var group = keys.PartitionID{Table: 2, Index: 5}

func TestThreeNodesHearEachOther(t *testing.T) {
	nodes := loopbackNodes(t, 3, nil)
	const rounds = 50
	for round := range uint64(rounds) {
		for _, a := range nodes {
			for _, b := range nodes {
				if a != b {
					a.Send(b.opts.Self, []Envelope{heartbeat(group, round, int64(round)), appendMsg(group, round+1, []byte("v"))})
				}
			}
		}
	}
	for _, n := range nodes {
		next := map[keys.NodeID]int{}
		for range 2 * 2 * rounds {
			m := receive(t, "a message", n.got)
			at := next[m.from]
			next[m.from]++
			want := heartbeat(group, uint64(at/2), int64(at/2))
			if at%2 == 1 {
				want = appendMsg(group, uint64(at/2)+1, []byte("v"))
			}
			if !sameEnvelope(m.Envelope, want) { // I2
				t.Fatalf("message %d from node %d is %v", at, m.from, m.Envelope)
			}
		}
	}
	for began := time.Now(); time.Since(began) < patience; time.Sleep(time.Millisecond) { // they are counted once they were written
		if !slices.ContainsFunc(nodes[0].Stats(), func(s PeerStats) bool { return s.SentMessages < 2*rounds }) {
			break
		}
	}
	for _, s := range nodes[0].Stats() {
		if s.SentMessages != 2*rounds || s.ReceivedMessages != 2*rounds || s.DroppedMessages != 0 || !s.Connected {
			t.Errorf("counters: %+v", s)
		}
		if s.SentBytes == 0 || s.SentFrames == 0 || s.Writes == 0 || s.ReceivedBytes == 0 || s.ReceivedFrames == 0 || s.Streams != 1 {
			t.Errorf("counters: %+v", s)
		}
	}
}

func TestSendBeforeServeWaitsInTheQueue(t *testing.T) {
	book := newAddressBook()
	b := startNode(t, 2, book, loopback(t), nil)
	opts, _ := options(t, 1, book)
	a := New(opts)
	a.Send(2, []Envelope{appendMsg(group, 1, nil)})
	serve(t, a, loopback(t))
	receive(t, "the message", b.got)
}

func TestSendToSelfIsDropped(t *testing.T) {
	n := loopbackNodes(t, 1, nil)[0]
	n.Send(1, []Envelope{appendMsg(group, 1, nil)})
	if len(n.Stats()) != 0 {
		t.Error("a node keeps a queue for itself")
	}
}

func TestServeTwice(t *testing.T) {
	n := loopbackNodes(t, 1, nil)[0]
	if err := n.Call(t.Context(), n.addr, "/none", nil, nil); err == nil {
		t.Error("no such path, and no error")
	}
	if err := n.Serve(t.Context(), loopback(t)); err == nil {
		t.Error("served twice")
	}
}

func TestOptionsAreChecked(t *testing.T) {
	if err := New(Options{Handler: newRecorder("")}).Serve(t.Context(), loopback(t)); err == nil {
		t.Error("a transport without node and cluster was served")
	}
}

func TestClosedTransport(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	nodes[0].stop()
	nodes[0].Send(2, []Envelope{appendMsg(group, 1, nil)})
	if err := nodes[0].Call(t.Context(), nodes[1].addr, "/x", nil, nil); !errors.Is(err, ErrClosed) {
		t.Errorf("call: %v", err)
	}
	if err := nodes[0].SendSnapshot(t.Context(), 2, SnapshotHeader{}, ""); !errors.Is(err, ErrClosed) {
		t.Errorf("snapshot: %v", err)
	}
}

// A node that comes back is dialed again within RedialMax, however long it was away; time is simulated.
func TestNodeThatIsBackIsFoundSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		nodes := memNodes(t, network, 2, nil)
		a, b := nodes[0], nodes[1]
		a.Send(2, []Envelope{appendMsg(group, 1, nil)})
		receive(t, "the first message", b.got)
		b.stop()
		receive(t, "word of the loss", a.unreachable)

		ctx, cancel := context.WithCancel(t.Context())
		var sender sync.WaitGroup
		sender.Go(func() { // as a leader does: a heartbeat now and then
			for ctx.Err() == nil {
				a.Send(2, []Envelope{heartbeat(group, 1, time.Now().UnixNano())})
				pause(ctx, wallClock{}, 50*time.Millisecond, nil)
			}
		})
		time.Sleep(time.Minute)
		told := drain(a.unreachable)
		if told < 60 || told > 121 {
			t.Errorf("told %d times in a minute without the node, want about two a second", told)
		}
		b = startMemNode(t, network, a.opts.Resolver.(*addressBook), 2, nil)
		back := time.Now()
		receive(t, "a heartbeat after the restart", b.got)
		if took := time.Since(back); took > 200*time.Millisecond {
			t.Errorf("found after %s", took)
		}
		cancel()
		sender.Wait()
	})
}

// A node that dials us is up: it is dialed without waiting for the pause to end.
func TestInboundStreamEndsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		a := memNodes(t, network, 1, func(o *Options) { o.RedialMin, o.RedialMax = time.Hour, time.Hour })[0]
		book := a.opts.Resolver.(*addressBook)
		book.set(2, memAddrOf(2))
		a.Send(2, []Envelope{appendMsg(group, 1, nil)})
		receive(t, "word of the failed dial", a.unreachable)
		a.Send(2, []Envelope{appendMsg(group, 2, nil)})
		b := startMemNode(t, network, book, 2, nil)
		begin := time.Now()
		b.Send(1, []Envelope{appendMsg(group, 3, nil)})
		receive(t, "the message that waited", b.got)
		if took := time.Since(begin); took > time.Second {
			t.Errorf("redialed after %s", took)
		}
	})
}

func TestOneWayDrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		nodes := memNodes(t, network, 3, nil)
		a, b, c := nodes[0], nodes[1], nodes[2]
		network.drop(a.addr, b.addr, true)
		for range 3 {
			a.Send(2, []Envelope{appendMsg(group, 1, nil)})
			a.Send(3, []Envelope{appendMsg(group, 2, nil)})
			b.Send(1, []Envelope{appendMsg(group, 3, nil)})
			receive(t, "a message of node 1 to node 3", c.got)
			receive(t, "a message of node 2 to node 1", a.got)
			if node := receive(t, "word of the loss", a.unreachable); node != 2 {
				t.Fatalf("node %d is called unreachable", node)
			}
		}
		if n := drain(b.got); n != 0 {
			t.Errorf("%d messages came through a link that is cut", n)
		}
		network.drop(a.addr, b.addr, false)
		a.Send(2, []Envelope{appendMsg(group, 4, nil)})
		if e := receive(t, "a message after the link was mended", b.got); e.Msg.GetIndex() != 3 {
			t.Errorf("message %v", e)
		}
	})
}

// A peer that accepts, and then reads nothing: Send does not block, memory is bounded, and the loss is told (I3, I4).
func TestStalledPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		const queueBytes = 1 << 20
		a := memNodes(t, network, 1, func(o *Options) { o.QueueBytes = queueBytes })[0]
		a.opts.Resolver.(*addressBook).set(2, memAddrOf(2))
		ln := network.listen(memAddrOf(2))
		accepted := make(chan net.Conn, 100)
		var stalled sync.WaitGroup
		stalled.Go(func() { acceptAndStall(t, ln, accepted) })
		begin := time.Now()
		for i := range uint64(100) { // ten times the queue, and the first in flight
			a.Send(2, []Envelope{appendMsg(group, i+1, make([]byte, 100_000))})
			synctest.Wait()
		}
		if took := time.Since(begin); took != 0 {
			t.Errorf("Send waited for %s", took)
		}
		s := a.Stats()[0]
		if s.QueuedBytes > queueBytes || s.DroppedMessages < 80 {
			t.Errorf("%d bytes queued, %d messages dropped", s.QueuedBytes, s.DroppedMessages)
		}
		receive(t, "word of the loss", a.unreachable)
		time.Sleep(a.opts.WriteTimeout + a.opts.HandshakeTimeout)
		s = a.Stats()[0]
		if s.Broken == 0 || s.LastError != nil && !errors.Is(s.LastError, ErrStalled) {
			t.Errorf("the connection is still in use: %+v", s)
		}
		ln.Close()
		stalled.Wait()
		for len(accepted) > 0 {
			(<-accepted).Close()
		}
	})
}

// acceptAndStall is node 2 up to the end of each handshake.
func acceptAndStall(t *testing.T, ln net.Listener, accepted chan<- net.Conn) {
	tr := New(Options{Self: 2, ClusterName: "test", Handler: newRecorder("")})
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		accepted <- conn
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err != nil {
			t.Errorf("read handshake: %v", err)
		}
		if err := tr.writeWelcome(conn, Hello{From: 1, Protocol: 1}, raftStream); err != nil {
			t.Errorf("answer handshake: %v", err)
		}
	}
}

func TestReplacedStream(t *testing.T) {
	nodes := loopbackNodes(t, 1, nil)
	opts, _ := options(t, 2, nodes[0].opts.Resolver.(*addressBook))
	stranger := New(opts)
	var conns []net.Conn
	for range 2 {
		conn, err := stranger.dialStream(t.Context(), 1, raftStream)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	if err := conns[0].SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	if n, err := conns[0].Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the older stream goes on: %d bytes, %v", n, err)
	}
	out := roomyOutbox()
	if err := out.add(appendMsg(group, 1, nil)); err != nil {
		t.Fatal(err)
	}
	b := out.take(nil)
	b.seal()
	if _, err := conns[1].Write(b.buf); err != nil {
		t.Fatal(err)
	}
	receive(t, "a message on the newer stream", nodes[0].got)
}

// A frame that arrives damaged ends its connection, nothing of it is delivered, and the next connection works (I1).
func TestDamagedFrameEndsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		var dials int
		nodes := memNodes(t, network, 2, func(o *Options) {
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				if dials++; err != nil || dials > 1 {
					return conn, err
				}
				return &faultyConn{Conn: conn, flipAt: 1500, endAt: -1}, nil
			}
		})
		a, b := nodes[0], nodes[1]
		a.Send(2, []Envelope{appendMsg(group, 1, nil)})
		receive(t, "the message before the damage", b.got)
		a.Send(2, []Envelope{appendMsg(group, 2, make([]byte, 5000))})
		receive(t, "word of the loss", a.unreachable)
		a.Send(2, []Envelope{appendMsg(group, 3, nil)})
		if e := receive(t, "a message on the next connection", b.got); e.Msg.GetIndex() != 2 {
			t.Errorf("the damaged message was delivered: %v", e)
		}
	})
}

func TestRefusals(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	book := nodes[0].opts.Resolver.(*addressBook)
	book.set(9, nodes[0].addr)
	for _, v := range []struct {
		name   string
		change func(*Options)
		to     keys.NodeID
		reason Reason
	}{
		{"another cluster", func(o *Options) { o.ClusterName = "production é\n" }, 1, ReasonCluster},
		{"another node at that address", func(*Options) {}, 9, ReasonNode},
		{"a node with the number of the one it dials", func(o *Options) { o.Self = 1 }, 1, ReasonNode},
	} {
		opts, _ := options(t, 3, book)
		v.change(&opts)
		_, err := New(opts).dialStream(t.Context(), v.to, raftStream)
		var refusal *RefusedError
		if !errors.As(err, &refusal) || refusal.Reason != v.reason || refusal.Addr == "" {
			t.Errorf("%s: %v", v.name, err)
		}
	}
}

func TestAdmit(t *testing.T) {
	var seen Hello
	nodes := loopbackNodes(t, 2, func(o *Options) {
		o.Incarnation = fmt.Sprint("disk of ", o.Self)
		if o.Self == 1 {
			o.Admit = func(h Hello) error { seen = h; return errors.New("that node was removed") }
		}
	})
	_, err := nodes[1].dialStream(t.Context(), 1, raftStream)
	var refusal *RefusedError
	if !errors.As(err, &refusal) || refusal.Reason != ReasonNotAdmitted || refusal.Message != "that node was removed" {
		t.Errorf("%v", err)
	}
	if want := (Hello{Cluster: "test", From: 2, To: 1, Protocol: protocolNewest, Incarnation: "disk of 2"}); seen != want {
		t.Errorf("handshake %+v", seen)
	}
}

func TestUnknownNode(t *testing.T) {
	n := loopbackNodes(t, 1, nil)[0]
	n.Send(7, []Envelope{appendMsg(group, 1, nil)})
	if node := receive(t, "word of the loss", n.unreachable); node != 7 {
		t.Errorf("node %d", node)
	}
	if s := n.Stats()[0]; !errors.Is(s.LastError, ErrUnknownNode) || s.FailedDials == 0 || s.DroppedMessages == 0 {
		t.Errorf("%+v", s)
	}
}

// Whatever is sent to the port, the connection ends, nothing is delivered, and the node goes on.
func TestGarbageAtThePort(t *testing.T) {
	nodes := loopbackNodes(t, 2, func(o *Options) { o.HandshakeTimeout = 500 * time.Millisecond })
	rnd := rand.New(rand.NewPCG(5, 6))
	noise := make([]byte, 300_000)
	for i := range noise {
		noise[i] = byte(rnd.Uint32())
	}
	longHeader := append([]byte("GET / HTTP/1.1\r\nX: "), make([]byte, 1<<20)...)
	for i, in := range [][]byte{noise, noise[:50], {}, []byte("GET / HTTP/1.1\r\n\r\n"), []byte("THFT\x00\x00\x00\x30"), longHeader} {
		conn, err := net.Dial("tcp", nodes[0].addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write(in) // may fail: the other side may have had enough
		if tcp := conn.(*net.TCPConn); i%2 == 0 {
			_ = tcp.CloseWrite()
		}
		awaitEnd(t, conn)
	}
	if n := len(nodes[0].got); n != 0 {
		t.Errorf("%d messages made of garbage", n)
	}
	for began := time.Now(); len(nodes[0].got) == 0 && time.Since(began) < patience; time.Sleep(10 * time.Millisecond) { // a handshake may be late
		nodes[1].Send(1, []Envelope{appendMsg(group, 1, nil)})
	}
	receive(t, "a message after the garbage", nodes[0].got)
}

func awaitEnd(t *testing.T, conn net.Conn) {
	t.Helper()
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	_, err := io.Copy(io.Discard, conn)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		t.Error("the connection stays open")
	}
}

// Garbage behind a good handshake ends the stream as well, and costs no more memory than it is long.
func TestGarbageBehindTheHandshake(t *testing.T) {
	nodes := loopbackNodes(t, 1, nil)
	opts, _ := options(t, 2, nodes[0].opts.Resolver.(*addressBook))
	stranger := New(opts)
	head := newFrame(30 << 20)
	sealFrame(head, kindMessages)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, stream := range []string{raftStream, snapshotStream} {
		for range 20 {
			conn, err := stranger.dialStream(t.Context(), 1, stream)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write(head[:1000])
			_ = conn.(*net.TCPConn).CloseWrite()
			awaitEnd(t, conn)
		}
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 20<<20 {
		t.Errorf("%d MiB allocated for streams that announce much and send little", used>>20)
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	n := loopbackNodes(t, 1, func(o *Options) { o.MaxConns = 3; o.HandshakeTimeout = patience })[0]
	var conns []net.Conn
	for range 4 {
		conn, err := net.Dial("tcp", n.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	awaitEnd(t, conns[3])
	conns[0].Close() // makes room again, once the node has noticed
	for begin := time.Now(); ; {
		err := n.Call(t.Context(), n.addr, "/none", nil, nil)
		var call *CallError
		if errors.As(err, &call) && call.Status == http.StatusNotFound {
			return
		}
		if time.Since(begin) > patience {
			t.Fatalf("no room again: %v", err)
		}
		runtime.Gosched()
	}
}

func FuzzHello(f *testing.F) {
	f.Add("test", "1", "2", "1", "x")
	f.Add("te%st", "-1", "4294967296", "99999", "")
	tr := &Transport{opts: Options{Self: 2, ClusterName: "test"}}
	f.Fuzz(func(t *testing.T, cluster, from, to, protocol, incarnation string) {
		header := http.Header{}
		header.Set(headerCluster, cluster)
		header.Set(headerFrom, from)
		header.Set(headerTo, to)
		header.Set(headerProtocol, protocol)
		header.Set(headerIncarnation, incarnation)
		h, refusal := readHello(header)
		if refusal != nil || tr.checkCaller(h, true) != nil {
			return
		}
		if name, err := url.QueryUnescape(cluster); err != nil || name != "test" || h.To != 2 || h.From == 0 || h.From == 2 || h.Protocol < 1 {
			t.Errorf("let in %+v", h)
		}
		again := http.Header{}
		h.put(again)
		if h2, refusal := readHello(again); refusal != nil || h2 != h {
			t.Errorf("%+v came back as %+v, %v", h, h2, refusal)
		}
	})
}

func TestBackoffDoublesToItsBound(t *testing.T) {
	for _, v := range []struct {
		rand float64
		want []time.Duration
	}{
		{0, []time.Duration{5, 10, 20, 40, 75, 75}},
		{0.999, []time.Duration{9, 19, 39, 79, 149, 149}},
	} {
		b := backoff{min: 10 * time.Millisecond, max: 150 * time.Millisecond, rand: func() float64 { return v.rand }}
		for i, want := range v.want {
			if got := b.next().Truncate(time.Millisecond); got != want*time.Millisecond {
				t.Errorf("random %v, pause %d: %s, want %dms", v.rand, i, got, want)
			}
		}
		b.Reset()
		if got := b.next(); got > 10*time.Millisecond {
			t.Errorf("after reset: %s", got)
		}
	}
}

// I4: a loss that comes right after one was told is told later.
func TestAlarmForgetsNothing(t *testing.T) {
	clock := &handClock{now: time.Unix(1000, 0)}
	var told []keys.NodeID
	a := newAlarm(func(n keys.NodeID) { told = append(told, n) }, clock)
	a.raise(1)
	a.raise(1)
	if _, more := a.step(); more || len(told) != 1 {
		t.Fatalf("told %v, more %v", told, more)
	}
	a.raise(1)
	a.raise(2)
	wait, more := a.step()
	if !more || wait != unreachableEvery || len(told) != 2 || told[1] != 2 {
		t.Fatalf("told %v, the next in %s (%v)", told, wait, more)
	}
	clock.now = clock.now.Add(unreachableEvery)
	if _, more := a.step(); more || len(told) != 3 || told[2] != 1 {
		t.Fatalf("told %v, more %v", told, more)
	}
}

// handClock is moved by hand; its timers never fire.
type handClock struct{ now time.Time }

func (c *handClock) Now() time.Time { return c.now }

func (c *handClock) Timer(time.Duration) (<-chan time.Time, func() bool) {
	return nil, func() bool { return true }
}

// The same as in simulated time, over real sockets: what arrives counts here, not when.
func TestRestartOnTheSamePort(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	a, b := nodes[0], nodes[1]
	a.Send(2, []Envelope{appendMsg(group, 1, nil)})
	receive(t, "the first message", b.got)
	b.stop()
	receive(t, "word of the loss", a.unreachable)
	ln, err := net.Listen("tcp", b.addr)
	if err != nil {
		t.Fatal(err)
	}
	b = startNode(t, 2, a.opts.Resolver.(*addressBook), ln, nil)
	again := time.NewTicker(10 * time.Millisecond)
	defer again.Stop()
	for begin := time.Now(); ; {
		a.Send(2, []Envelope{heartbeat(group, 1, 1)})
		select {
		case <-b.got:
			return
		case <-again.C:
			if time.Since(begin) > patience {
				t.Fatal("the node is back, and nothing arrives")
			}
		}
	}
}
