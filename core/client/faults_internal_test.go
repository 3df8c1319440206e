package client

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// setUp returns a cluster in memory with the table "t" of one partition per node, and a handle of it.
func setUp(t testing.TB, opts Options) (*clienttest.Cluster, *Table) {
	t.Helper()
	net := newMemNet()
	cluster, err := clienttest.Start(clienttest.Options{Listen: net.listen})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	if err := cluster.CreateTable("t", 3); err != nil {
		t.Fatal(err)
	}
	opts.Metas, opts.Dial = cluster.Metas(), net.dial
	c, err := Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	tab, err := c.Table(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	return cluster, tab
}

// first applies an action to the first n requests at nodes and counts all of them.
type first struct {
	n      int64
	action clienttest.Action
	seen   atomic.Int64
	metas  atomic.Int64 // requests for routes
}

func (f *first) fault(r clienttest.Request) clienttest.Action {
	if r.Meta {
		f.metas.Add(1)
		return clienttest.Action{}
	}
	if f.seen.Add(1) <= f.n {
		return f.action
	}
	return clienttest.Action{}
}

// operations has one of each class. They work on rows of their own, so that what was done can be told from the rows.
var operations = map[class]func(ctx context.Context, t *Table) error{
	read: func(ctx context.Context, t *Table) error {
		_, err := t.SortKeyCount(ctx, []byte("h"))
		return err
	},
	idempotent: func(ctx context.Context, t *Table) error {
		return t.MultiSet(ctx, []byte("h"), []KeyValue{{SortKey: []byte("s"), Value: []byte("v")}})
	},
	once: func(ctx context.Context, t *Table) error {
		_, err := t.Incr(ctx, []byte("h"), []byte("c"), 1)
		return err
	},
}

func counter(t testing.TB, tab *Table) int {
	t.Helper()
	v, err := tab.Get(t.Context(), []byte("h"), []byte("c"))
	if errors.Is(err, ErrNotFound) {
		return 0
	}
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(string(v))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Every row of the retry table that a server can answer with, and every class.
func TestEachRowOfTheRetryTable(t *testing.T) {
	codes := []Code{Code(wire.ErrUnknown), Code(wire.ErrFileOperationFailed)}
	for code := range rules {
		if strings.HasPrefix(string(code), "ERR_") {
			codes = append(codes, code)
		}
	}
	cluster, tab := setUp(t, Options{})
	for _, code := range codes {
		for class, do := range operations {
			f := &first{n: 1, action: clienttest.Answer(wire.ErrorCode(code))}
			eventually(t, func() bool { return !tab.refreshing() }, "the query of the row before does not end")
			cluster.SetFault(f.fault)
			checkRow(t, code, class, tab, do, f)
		}
	}
}

func (t *Table) refreshing() bool {
	t.router.mu.Lock()
	defer t.router.mu.Unlock()
	return t.router.flight != nil
}

func checkRow(t *testing.T, code Code, class class, tab *Table, do func(context.Context, *Table) error, f *first) {
	t.Helper()
	want := decide(code, class, 1, false)
	err := do(t.Context(), tab)
	if want.again {
		if err != nil || f.seen.Load() != 2 {
			t.Errorf("%s, class %d: %v after %d attempts; want success with the second", code, class, err, f.seen.Load())
		}
	} else {
		var e *Error
		if !errors.As(err, &e) || e.Code != code || !errors.Is(err, want.outcome) || f.seen.Load() != 1 {
			t.Errorf("%s, class %d: %v after %d attempts; want %v with the first", code, class, err, f.seen.Load(), want.outcome)
		}
		if errors.Is(err, ErrOutcomeUnknown) != want.unknown {
			t.Errorf("I1: %s, class %d: %v; of unknown outcome: want %v", code, class, err, want.unknown)
		}
	}
	if want.refresh {
		eventually(t, func() bool { return f.metas.Load() > 0 }, "%s, class %d: the route was not refreshed", code, class)
	} else if f.metas.Load() > 0 {
		t.Errorf("%s, class %d: the route was refreshed", code, class)
	}
}

func eventually(t testing.TB, holds func() bool, format string, args ...any) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Errorf(format, args...)
			return
		}
	}
}

func TestBusyIsRetried(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	for _, code := range []wire.ErrorCode{wire.ErrBusy, wire.ErrCapacityExceeded} {
		for class, do := range operations {
			f := &first{n: some + 1, action: clienttest.Answer(code)}
			cluster.SetFault(f.fault)
			if err := do(t.Context(), tab); err != nil {
				t.Errorf("%s, class %d: %v after %d attempts", code, class, err, f.seen.Load())
			}
		}
	}
}

func TestBusyUntilTheContextEnds(t *testing.T) {
	testenv.Slow(t)
	cluster, tab := setUp(t, Options{})
	f := &first{n: 1000, action: clienttest.Answer(wire.ErrBusy)}
	cluster.SetFault(f.fault)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if err := operations[once](ctx, tab); !errors.Is(err, ErrBusy) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want ErrBusy and the deadline", err)
	}
}

func TestStatusesAreNotRepeated(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	for status := int32(1); status < int32(len(statusNames)); status++ {
		for class, do := range operations {
			f := &first{n: 1, action: clienttest.Action{Skip: true, Status: status}}
			cluster.SetFault(f.fault)
			err := do(t.Context(), tab)
			want := decide(statusCode(status), class, 1, false)
			if !errors.Is(err, want.outcome) || errors.Is(err, ErrOutcomeUnknown) != want.unknown || f.seen.Load() != 1 {
				t.Errorf("%s, class %d: %v after %d attempts; want %v", statusCode(status), class, err, f.seen.Load(), want.outcome)
			}
		}
	}
}

func TestConnectionLost(t *testing.T) {
	for name, action := range map[string]clienttest.Action{"before": clienttest.CutBefore, "after": clienttest.CutAfter} {
		t.Run(name, func(t *testing.T) {
			cluster, tab := setUp(t, Options{RepeatUnknown: true})
			for _, class := range []class{read, idempotent} {
				f := &first{n: 2, action: action}
				cluster.SetFault(f.fault)
				if err := operations[class](t.Context(), tab); err != nil || f.seen.Load() != 3 {
					t.Errorf("class %d: %v after %d attempts, want success with the third", class, err, f.seen.Load())
				}
			}
			f := &first{n: 1, action: action}
			cluster.SetFault(f.fault)
			err := operations[once](t.Context(), tab)
			if !errors.Is(err, ErrOutcomeUnknown) || f.seen.Load() != 1 {
				t.Errorf("I2: incr: %v after %d attempts, want ErrOutcomeUnknown with the first", err, f.seen.Load())
			}
			if n := counter(t, tab); n > 1 {
				t.Errorf("I2: counted %d times", n)
			}
		})
	}
}

// What never left is repeated whatever the operation: a node that is down when the request comes, and up again a little later.
func TestNotSentIsRepeatedForEveryClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		for i := range cluster.Nodes() {
			cluster.StopNode(i)
		}
		var up sync.WaitGroup
		up.Go(func() {
			time.Sleep(300 * time.Millisecond)
			for i := range cluster.Nodes() {
				if err := cluster.StartNode(i); err != nil {
					t.Error(err)
				}
			}
		})
		var calls sync.WaitGroup
		for class, do := range operations {
			calls.Go(func() {
				if err := do(t.Context(), tab); err != nil {
					t.Errorf("class %d: %v", class, err)
				}
			})
		}
		calls.Wait()
		up.Wait()
		if n := counter(t, tab); n != 1 {
			t.Errorf("counted %d times", n)
		}
	})
}

func TestNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		partition := int(tab.router.current.Load().of(keys.Hash([]byte("h"))))
		cluster.MoveLeader("t", partition, -1)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		for class, do := range operations {
			err := do(ctx, tab)
			if !errors.Is(err, ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("class %d: %v", class, err)
			}
		}
		var move sync.WaitGroup
		move.Go(func() {
			time.Sleep(100 * time.Millisecond)
			cluster.MoveLeader("t", partition, 2)
		})
		for class, do := range operations {
			if err := do(t.Context(), tab); err != nil {
				t.Errorf("class %d: %v", class, err)
			}
		}
		move.Wait()
	})
}

func TestMovedLeaderIsFoundAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		partition := int(tab.router.current.Load().of(keys.Hash([]byte("h"))))
		for range 8 {
			cluster.MoveLeader("t", partition, (cluster.Leader("t", partition)+1)%3)
			time.Sleep(refreshGap) // the least time between two queries is not what is measured
			start := time.Now()
			if _, err := tab.Incr(t.Context(), []byte("h"), []byte("c"), 1); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took > 80*time.Millisecond {
				t.Errorf("took %v", took)
			}
		}
		if n := counter(t, tab); n != 8 {
			t.Errorf("counted %d times, want 8", n)
		}
	})
}

func TestSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{RepeatUnknown: true, AttemptTimeout: 50 * time.Millisecond, Timeout: time.Second})
		for _, class := range []class{read, idempotent} {
			f := &first{n: 2, action: clienttest.Ignore}
			cluster.SetFault(f.fault)
			start := time.Now()
			if err := operations[class](t.Context(), tab); err != nil || f.seen.Load() != 3 {
				t.Errorf("class %d: %v after %d attempts", class, err, f.seen.Load())
			}
			if took := time.Since(start); took < 150*time.Millisecond || took > 900*time.Millisecond {
				t.Errorf("class %d: took %v, want 50 and 100 ms of patience and a little", class, took)
			}
		}
		f := &first{n: 1, action: clienttest.Ignore}
		cluster.SetFault(f.fault)
		err := operations[once](t.Context(), tab)
		if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) || f.seen.Load() != 1 {
			t.Errorf("I2: %v after %d attempts", err, f.seen.Load())
		}
	})
}

// A node that hangs without breaking its connections costs each of those who wait for it once, and nobody who comes later.
func TestHangingNodeIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{RepeatUnknown: true, AttemptTimeout: 50 * time.Millisecond, Timeout: 2 * time.Second})
		partition := int(tab.router.current.Load().of(keys.Hash([]byte("h"))))
		old := cluster.Leader("t", partition)
		cluster.SetFault(func(r clienttest.Request) clienttest.Action {
			if !r.Meta && r.Server == old {
				return clienttest.Ignore
			}
			return clienttest.Action{}
		})
		var waits sync.WaitGroup
		waits.Go(func() {
			if err := operations[once](t.Context(), tab); !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("the one that waits: %v", err)
			}
		})
		cluster.MoveLeader("t", partition, (old+1)%3)
		time.Sleep(300 * time.Millisecond)
		start := time.Now()
		if err := operations[once](t.Context(), tab); err != nil || time.Since(start) > 500*time.Millisecond {
			t.Errorf("one that comes later: %v after %v", err, time.Since(start))
		}
		waits.Wait()
	})
}

func TestGarbledAnswer(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	for class, do := range operations {
		f := &first{n: 1, action: clienttest.Action{Garble: true}}
		cluster.SetFault(f.fault)
		err := do(t.Context(), tab)
		if !errors.Is(err, ErrInternal) || errors.Is(err, ErrOutcomeUnknown) != (class != read) || f.seen.Load() != 1 {
			t.Errorf("class %d: %v after %d attempts", class, err, f.seen.Load())
		}
	}
}

func TestTooLargeIsNotSent(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	f := &first{}
	cluster.SetFault(f.fault)
	huge := make([]byte, maxRequestBytes+1)
	_, cas := tab.CheckAndSet(t.Context(), []byte("h"), Check{}, nil, huge)
	_, cam := tab.CheckAndMutate(t.Context(), []byte("h"), Check{}, []Mutation{PutRow(nil, huge)})
	_, _, get := tab.MultiGet(t.Context(), []byte("h"), [][]byte{huge}, ReadOptions{})
	for name, err := range map[string]error{
		"set": tab.Set(t.Context(), nil, nil, huge), "multi_set": tab.MultiSet(t.Context(), []byte("h"), []KeyValue{{Value: huge}}),
		"multi_delete": tab.MultiDelete(t.Context(), []byte("h"), [][]byte{huge}), "check_and_set": cas, "check_and_mutate": cam, "multi_get": get,
	} {
		if !errors.Is(err, ErrTooLarge) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if f.seen.Load() != 0 {
		t.Errorf("%d requests were sent", f.seen.Load())
	}
}

// I1: once an attempt may have been done, a definite refusal of the next one does not make the whole certain.
func TestUnknownOutcomeIsRemembered(t *testing.T) {
	cluster, tab := setUp(t, Options{RepeatUnknown: true})
	var n atomic.Int64
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		switch {
		case r.Meta:
			return clienttest.Action{}
		case n.Add(1) == 1:
			return clienttest.CutAfter
		}
		return clienttest.Answer(wire.ErrACLDeny)
	})
	err := operations[idempotent](t.Context(), tab)
	if !errors.Is(err, ErrDenied) || !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("I1: %v", err)
	}
}

func TestWritesAreNotRepeatedByDefault(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	for _, class := range []class{idempotent, once} {
		f := &first{n: 1, action: clienttest.CutAfter}
		cluster.SetFault(f.fault)
		if err := operations[class](t.Context(), tab); !errors.Is(err, ErrOutcomeUnknown) || f.seen.Load() != 1 {
			t.Errorf("class %d: %v after %d attempts", class, err, f.seen.Load())
		}
		f = &first{n: 2, action: clienttest.Answer(wire.ErrInvalidState)}
		cluster.SetFault(f.fault)
		if err := operations[class](t.Context(), tab); err != nil {
			t.Errorf("class %d, refused for certain: %v", class, err)
		}
	}
}

func TestEndOfContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, tab := setUp(t, Options{})
		f := &first{n: 1000, action: clienttest.Ignore}
		cluster.SetFault(f.fault)
		for class, do := range operations {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(50*time.Millisecond, cancel)
			err := do(ctx, tab)
			if !errors.Is(err, context.Canceled) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) != (class != read) {
				t.Errorf("class %d, cancelled under way: %v", class, err)
			}
			f.seen.Store(0)
			if err := do(ctx, tab); !errors.Is(err, context.Canceled) || errors.Is(err, ErrOutcomeUnknown) || f.seen.Load() != 0 {
				t.Errorf("class %d, cancelled before: %v, %d attempts", class, err, f.seen.Load())
			}
		}
	})
}

func TestClosedClient(t *testing.T) {
	cluster, tab := setUp(t, Options{})
	f := &first{n: 1000, action: clienttest.Ignore}
	cluster.SetFault(f.fault)
	var calls sync.WaitGroup
	for class, do := range operations {
		calls.Go(func() {
			err := do(t.Context(), tab)
			if class != read && errors.Is(err, ErrOutcomeUnknown) {
				return
			}
			if !errors.Is(err, ErrClosed) {
				t.Errorf("class %d under way: %v", class, err)
			}
		})
	}
	eventually(t, func() bool { return f.seen.Load() == 3 }, "the requests did not arrive")
	if err := errors.Join(tab.client.Close(), tab.client.Close()); err != nil {
		t.Error(err)
	}
	calls.Wait()
	for class, do := range operations {
		if err := do(t.Context(), tab); !errors.Is(err, ErrClosed) {
			t.Errorf("class %d after Close: %v", class, err)
		}
	}
	if _, err := tab.client.Table(t.Context(), "other"); !errors.Is(err, ErrClosed) {
		t.Errorf("table after Close: %v", err)
	}
	if _, err := tab.client.Nodes(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("nodes after Close: %v", err)
	}
}

func TestCodeOf(t *testing.T) {
	for _, c := range []struct {
		err  error
		want Code
	}{
		{&rpc.Error{Code: wire.ErrBusy}, "ERR_BUSY"},
		{&rpc.ConnLostError{MayHaveBeenSent: true}, CodeLost},
		{&rpc.ConnLostError{}, CodeNotSent},
		{rpc.ErrQueueFull, CodeQueueFull},
		{ErrClosed, CodeNotSent},
		{context.Canceled, CodeNoAnswer},
		{context.DeadlineExceeded, CodeNoAnswer},
		{wire.ErrMalformed, CodeGarbled},
	} {
		if got := codeOf(c.err); got != c.want {
			t.Errorf("%v: %s, want %s", c.err, got, c.want)
		}
	}
}
