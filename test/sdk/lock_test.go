package sdk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/lock"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

const holderEnv = "PEGASUS_TEST_LOCK_HOLDER"

func TestMain(m *testing.M) {
	if meta := os.Getenv(holderEnv); meta != "" {
		hold(meta)
		return
	}
	m.Run()
}

// fencedWrite is a resource that refuses a token below the largest that it has seen.
func fencedWrite(ctx context.Context, table *client.Table, token int64) error {
	return table.Update(ctx, b("resource"), nil, func(row *client.Current) (bool, error) {
		if seen, _ := strconv.ParseInt(string(row.Value), 10, 64); seen > token {
			return false, errors.New("fenced")
		}
		row.Value = b(strconv.FormatInt(token, 10))
		return true, nil
	})
}

// hold is the process that is paused. It writes without a look at its context, once it is told to.
func hold(meta string) {
	ctx := context.Background()
	c, err := client.Open(ctx, client.Options{Metas: []string{meta}, Timeout: testenv.Patience})
	must(err)
	table, err := c.Table(ctx, "locks")
	must(err)
	l, err := lock.Acquire(ctx, table, b("l"), lock.Options{TTL: time.Second})
	must(err)
	fmt.Println(l.Token())
	_, _ = fmt.Scanln()
	wrote := fencedWrite(ctx, table, l.Token())
	<-l.Context().Done()
	fmt.Println(wrote, errors.Is(context.Cause(l.Context()), lock.ErrLost), errors.Is(l.Release(ctx), lock.ErrLost))
}

func TestPausedHolderIsFenced(t *testing.T) {
	t.Parallel()
	cfg := inprocess.Configure(t, "sdk", "127.0.0.1")[0]
	inprocess.Start(t, cfg)
	ctx, table := t.Context(), create(t, connect(t, cfg.Listen.Meta), "locks")
	holder := exec.CommandContext(ctx, os.Args[0])
	holder.Env, holder.Stderr = append(os.Environ(), holderEnv+"="+cfg.Listen.Meta), os.Stderr
	in, _ := holder.StdinPipe()
	out, _ := holder.StdoutPipe()
	testenv.Must(t, holder.Start())
	t.Cleanup(func() { _ = holder.Wait() })
	lines := bufio.NewScanner(out)
	lines.Scan()
	old, err := strconv.ParseInt(lines.Text(), 10, 64)
	testenv.Must(t, errors.Join(err, holder.Process.Signal(syscall.SIGSTOP)))

	l, err := lock.Acquire(ctx, table, b("l"), lock.Options{TTL: time.Hour})
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(fencedWrite(ctx, table, l.Token()), holder.Process.Signal(syscall.SIGCONT), in.Close()))
	if lines.Scan(); lines.Text() != "fenced true true" || l.Token() <= old {
		t.Errorf("tokens %d and %d; the old holder says %q", old, l.Token(), lines.Text())
	}
	if _, err := lock.TryAcquire(ctx, table, b("l"), lock.Options{}); !errors.Is(err, lock.ErrHeld) {
		t.Errorf("after the old holder's release: %v", err)
	}
	derived, cancel := context.WithCancel(l.Context())
	defer cancel()
	testenv.Must(t, l.Release(derived))
}

func TestLockExcludesAndCounts(t *testing.T) {
	t.Parallel()
	table := create(t, server(t), "locks")
	var holders, last atomic.Int64
	var all errgroup.Group
	for range 6 {
		all.Go(func() error {
			for range 5 {
				l, err := lock.Acquire(t.Context(), table, b("l"), lock.Options{TTL: time.Hour})
				if err != nil {
					return err
				}
				n, before := holders.Add(1), last.Swap(l.Token())
				if err := fencedWrite(l.Context(), table, l.Token()); n != 1 || before >= l.Token() || err != nil {
					t.Errorf("%d holders, token %d after %d: %v", n, l.Token(), before, err)
				}
				holders.Add(-1)
				if err := l.Release(t.Context()); err != nil || context.Cause(l.Context()) != lock.ErrReleased {
					return fmt.Errorf("release: %w, %w", err, context.Cause(l.Context()))
				}
			}
			return nil
		})
	}
	testenv.Must(t, all.Wait())
}

func TestLockIsRenewedUntilAnOutage(t *testing.T) {
	t.Parallel()
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	ctx, table := t.Context(), create(t, connect(t, cluster.Metas()...), "locks")
	var swaps atomic.Int64
	var down atomic.Bool
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		switch {
		case r.Name != wire.RPCSwap:
		case down.Load():
			return clienttest.Answer(wire.ErrBusy)
		case swaps.Add(1) == 1: // the lock is taken, and the holder does not learn it
			return clienttest.CutAfter
		}
		return clienttest.Action{}
	})
	l, err := lock.Acquire(ctx, table, b("l"), lock.Options{TTL: 6 * time.Second})
	testenv.Must(t, err)
	testenv.Await(t, "renewals for more than the TTL", func() bool { return swaps.Load() >= 6 || l.Context().Err() != nil })
	if _, err := lock.TryAcquire(ctx, table, b("l"), lock.Options{}); !errors.Is(err, lock.ErrHeld) {
		t.Fatalf("%v, %v", err, context.Cause(l.Context()))
	}
	down.Store(true)
	<-l.Context().Done()
	down.Store(false)
	if cause := context.Cause(l.Context()); !errors.Is(cause, lock.ErrLost) {
		t.Errorf("the context ends with %v", cause)
	}

	// As after a failover that has lost the row.
	testenv.Must(t, table.Delete(ctx, b("l"), b("lock")))
	next, err := lock.TryAcquire(ctx, table, b("l"), lock.Options{})
	testenv.Must(t, err)
	if next.Token() <= l.Token() || !errors.Is(l.Release(ctx), lock.ErrLost) || next.Release(l.Context()) != nil {
		t.Errorf("token %d after %d", next.Token(), l.Token())
	}
	testenv.Must(t, table.Set(ctx, b("data"), b("lock"), b("{}")))
	for name, opts := range map[string]lock.Options{"data": {}, "": {}, "l": {TTL: -1}} {
		if _, err := lock.Acquire(ctx, table, b(name), opts); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("lock %q with %+v: %v", name, opts, err)
		}
	}
}
