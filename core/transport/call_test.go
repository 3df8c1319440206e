package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/tcp"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

type ask struct{ Text string }

type told struct {
	Text string
	From keys.NodeID
}

const testPath = "/internal/v1/test"

// callNodes are two nodes; fn answers at the first.
func callNodes(t *testing.T, fn func(context.Context, keys.NodeID, *ask) (*told, error), change func(*Options)) []*node {
	nodes := loopbackNodes(t, 2, change)
	nodes[0].Handle(testPath, HandleCall(fn))
	return nodes
}

func TestCall(t *testing.T) {
	var dials atomic.Int32
	nodes := callNodes(t, func(ctx context.Context, from keys.NodeID, req *ask) (*told, error) {
		return &told{Text: req.Text + ", " + Caller(ctx).Incarnation, From: from}, nil
	}, func(o *Options) {
		o.Incarnation = fmt.Sprint("disk ", o.Self)
		o.Dial = tcp.Dial(o.WriteTimeout)
		dial := o.Dial
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			return dial(ctx, addr)
		}
	})
	for i := range 10 {
		var got told
		if err := nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{Text: fmt.Sprint(i)}, &got); err != nil {
			t.Fatal(err)
		}
		if want := (told{Text: fmt.Sprint(i, ", disk 2"), From: 2}); got != want {
			t.Errorf("%+v", got)
		}
	}
	if dials.Load() != 1 {
		t.Errorf("%d connections for ten calls", dials.Load())
	}
	if err := nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{}, nil); err != nil {
		t.Errorf("answer ignored: %v", err)
	}
}

func TestCallErrors(t *testing.T) {
	nodes := callNodes(t, func(_ context.Context, _ keys.NodeID, req *ask) (*told, error) {
		if req.Text == "typed" {
			return nil, fmt.Errorf("wrapped: %w", &CallError{Status: 421, Message: "ask another", Detail: json.RawMessage(`{"leader":"x:1"}`)})
		}
		return nil, errors.New("no luck")
	}, nil)
	for _, v := range []struct {
		path, text string
		want       CallError
	}{
		{testPath, "", CallError{Status: 500, Message: "no luck"}},
		{testPath, "typed", CallError{Status: 421, Message: "ask another", Detail: json.RawMessage(`{"leader":"x:1"}`)}},
		{"/nowhere", "", CallError{Status: 404, Message: "404 page not found\n"}},
	} {
		err := nodes[1].Call(t.Context(), nodes[0].addr, v.path, &ask{Text: v.text}, nil)
		var got *CallError
		if !errors.As(err, &got) || got.Status != v.want.Status || got.Message != v.want.Message || !bytes.Equal(got.Detail, v.want.Detail) {
			t.Errorf("%s %q: %v", v.path, v.text, err)
		}
	}
}

func TestCallBytes(t *testing.T) {
	nodes := loopbackNodes(t, 2, func(o *Options) { o.MaxCallBytes = 10_000 })
	nodes[0].Handle(testPath, HandleBytes(func(_ context.Context, from keys.NodeID, body []byte) ([]byte, error) {
		if len(body) == 0 {
			return nil, &CallError{Status: 421, Message: "ask another", Detail: json.RawMessage(`{"node":3}`)}
		}
		return append(bytes.Repeat(body, 2), byte(from)), nil
	}))
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	got, err := nodes[1].CallBytes(t.Context(), nodes[0].addr, testPath, every)
	if err != nil || !bytes.Equal(got, slices.Concat(every, every, []byte{2})) {
		t.Errorf("%x, %v", got, err)
	}
	var call *CallError
	if _, err := nodes[1].CallBytes(t.Context(), nodes[0].addr, testPath, nil); !errors.As(err, &call) || call.Status != 421 || string(call.Detail) != `{"node":3}` {
		t.Errorf("%v", err)
	}
	for _, n := range []int{6_000, 11_000} { // the answer is twice as long
		if _, err := nodes[1].CallBytes(t.Context(), nodes[0].addr, testPath, make([]byte, n)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

func TestCallIntoAnotherCluster(t *testing.T) {
	nodes := callNodes(t, func(context.Context, keys.NodeID, *ask) (*told, error) {
		t.Error("the handler was called")
		return &told{}, nil
	}, func(o *Options) { o.ClusterName = fmt.Sprint("cluster ", o.Self) })
	var refusal *RefusedError
	if err := nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{}, nil); !errors.As(err, &refusal) || refusal.Reason != ReasonCluster {
		t.Errorf("%v", err)
	}
	answer, err := http.Post("http://"+nodes[0].addr+testPath, "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	http.DefaultClient.CloseIdleConnections()
	if answer.StatusCode != http.StatusForbidden {
		t.Errorf("without a handshake: %s", answer.Status)
	}
}

func TestCallLimits(t *testing.T) {
	long := strings.Repeat("x", 20_000)
	nodes := callNodes(t, func(_ context.Context, _ keys.NodeID, req *ask) (*told, error) {
		return &told{Text: strings.Repeat(req.Text, 100)}, nil
	}, func(o *Options) {
		if o.Self == 2 {
			o.MaxCallBytes = 10_000
		} else {
			o.MaxCallBytes = 5_000
		}
	})
	for _, v := range []struct{ name, text string }{{"request", long}, {"answer", long[:1000]}} {
		if err := nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{Text: v.text}, nil); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", v.name, err)
		}
	}
	var refusal *CallError
	err := nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{Text: long[:7000]}, nil)
	if !errors.As(err, &refusal) || refusal.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("request above the other's limit: %v", err)
	}
}

// A call ends with its context, with either node, and with nothing left behind.
func TestCallEnds(t *testing.T) {
	began := make(chan struct{}, 10)
	nodes := callNodes(t, func(ctx context.Context, _ keys.NodeID, _ *ask) (*told, error) {
		began <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	for _, v := range []struct {
		end  func()
		want error
	}{{cancel, context.Canceled}, {nodes[1].stop, ErrClosed}} {
		result := make(chan error, 1)
		go func() { result <- nodes[1].Call(ctx, nodes[0].addr, testPath, &ask{}, nil) }()
		receive(t, "the call to arrive", began)
		v.end()
		if err := receive(t, "the call to end", result); !errors.Is(err, v.want) {
			t.Errorf("%v, want %v", err, v.want)
		}
		ctx = t.Context()
	}
}

// flippedConn flips one bit of what is written, or of what is read.
type flippedConn struct {
	net.Conn
	*flip
}

// flip says which, and counts.
type flip struct {
	write   bool
	at      int64 // of the byte in its direction
	in, out atomic.Int64
}

func (c *flippedConn) Write(p []byte) (int, error) {
	q := bytes.Clone(p)
	if at := c.at - c.out.Add(int64(len(p))) + int64(len(p)); c.write && at >= 0 && at < int64(len(q)) {
		q[at] ^= 1 << (c.at % 7)
	}
	return c.Conn.Write(q)
}

func (c *flippedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if at := c.at - c.in.Add(int64(n)) + int64(n); !c.write && at >= 0 && at < int64(n) {
		p[at] ^= 1 << (c.at % 7)
	}
	return n, err
}

// Whichever bit of a call or its answer is flipped, what was understood is right, or it is an error on the side that did not understand.
func TestDamagedCallsAreNotUnderstood(t *testing.T) {
	testenv.Slow(t)
	var now atomic.Pointer[flip]
	want := told{Text: "ask: node 2, disk 2", From: 2}
	nodes := callNodes(t, func(ctx context.Context, from keys.NodeID, req *ask) (*told, error) {
		got := told{Text: fmt.Sprintf("%s: node %d, %s", req.Text, from, Caller(ctx).Incarnation), From: from}
		if got != want {
			t.Errorf("a damaged call was understood: bit of byte %d flipped: %+v", now.Load().at, got)
		}
		return &got, nil
	}, func(o *Options) {
		o.Incarnation, o.HandshakeTimeout = fmt.Sprint("disk ", o.Self), time.Second
		dial := tcp.Dial(o.WriteTimeout)
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			raw, err := dial(ctx, addr)
			return &flippedConn{raw, now.Load()}, err
		}
	})
	whole := &flip{at: -1}
	now.Store(whole)
	if got := new(told); nodes[1].Call(t.Context(), nodes[0].addr, testPath, &ask{Text: "ask"}, got) != nil || *got != want {
		t.Fatalf("nothing was flipped, and the answer is %+v", got)
	}
	damaged := 0
	for write, bytes := range map[bool]int64{true: whole.out.Load(), false: whole.in.Load()} {
		for at := range bytes {
			nodes[1].calls.CloseIdleConnections()
			f := &flip{write: write, at: at}
			now.Store(f)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond) // a flipped length waits for bytes that do not come
			var got told
			err := nodes[1].Call(ctx, nodes[0].addr, testPath, &ask{Text: "ask"}, &got)
			cancel()
			if err == nil && got != want {
				t.Errorf("a damaged answer was understood: bit of byte %d flipped: %+v", at, got)
			}
			if err != nil {
				damaged++
			}
		}
	}
	if damaged < 100 {
		t.Errorf("only %d calls failed: were bits flipped at all?", damaged)
	}
}
