package process

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

func newProxy(t *testing.T, to string) *tcpproxy.Proxy {
	p, err := tcpproxy.New(to)
	testenv.Must(t, err)
	t.Cleanup(p.Close)
	return p
}

// ackedWrites records which writes a site acknowledges, and the last refusal.
type ackedWrites struct {
	mu      sync.Mutex // guards what follows
	first   time.Time  // when the first one was acknowledged
	last    time.Time  // when the last one was begun
	refusal error
}

func (w *ackedWrites) run(ctx context.Context, s *linkSite) {
	for i := 0; retry.Sleep(ctx, 2*time.Millisecond) == nil; i++ {
		began := time.Now()
		try, cancel := context.WithTimeout(ctx, time.Second)
		err := s.table.Set(try, fmt.Appendf(nil, "%s%05d", s.name, i), []byte("s"), []byte("v"))
		cancel()
		w.mu.Lock()
		if err == nil {
			w.last = began
			if w.first.IsZero() {
				w.first = time.Now()
			}
		} else if ctx.Err() == nil {
			w.refusal = err
		}
		w.mu.Unlock()
	}
}

func (w *ackedWrites) seen() (first, last time.Time, refusal error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.first, w.last, w.refusal
}

// Two sites are cut off from each other, and clients reach both. With a strict fence the source stops to take writes before the target, which is told to
// take over, begins to; healed, the source sends its clients there.
func TestLinkStrictFenceWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8)
	a, b := sites[0], sites[1]
	toA, toB := newProxy(t, a.metas[0]), newProxy(t, b.metas[0])
	file.Clusters[0].Metas, file.Clusters[1].Metas = []string{toA.Addr}, []string{toB.Addr}
	file.add(linksfile.Link{Name: "one", Direction: "standby", Keys: "fence: strict, fence_timeout: 15s"})
	a.set(0, 50, "shipped")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	equal(t, 50, a, b)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	var there, here ackedWrites
	wg.Go(func() { there.run(ctx, a) })
	wg.Go(func() { here.run(ctx, b) })
	testenv.Eventually(t, "the source takes writes", func(context.Context) error {
		_, last, refusal := there.seen()
		if last.IsZero() {
			return fmt.Errorf("none yet: %w", refusal)
		}
		return nil
	})

	toA.Set(tcpproxy.PassNothing)
	toB.Set(tcpproxy.PassNothing)
	cut := time.Now()
	if out := b.must("failover", "one", "--dry-run"); !strings.Contains(out, "the fence is strict") {
		t.Error(out)
	}
	out := b.must("failover", "one", "--yes", "--why", "cut off")
	testenv.Eventually(t, "the target takes writes", func(context.Context) error {
		first, _, refusal := here.seen()
		if first.IsZero() {
			return fmt.Errorf("none yet: %w", refusal)
		}
		return nil
	})
	testenv.Eventually(t, "the source refuses writes", func(context.Context) error {
		if _, _, refusal := there.seen(); !errors.Is(refusal, client.ErrDisabled) {
			return fmt.Errorf("with %w", refusal)
		}
		return nil
	})
	first, _, _ := here.seen()
	_, last, refusal := there.seen()
	t.Logf("cut off; the source took its last write after %s, the target its first after %s\n%s", last.Sub(cut), first.Sub(cut), out)
	if !last.Before(first) || last.Before(cut) {
		t.Errorf("the source took a write %s before the target did, and refuses them with %v", first.Sub(last), refusal)
	}
	if code, out := a.link("status"); code != exitUnhealthy || !strings.Contains(out, "WRITES ARE REJECTED") {
		t.Errorf("status: code %d\n%s", code, out)
	}
	if code, out := a.link("why", "one"); code != exitUnhealthy || !strings.Contains(out, "blocked at: "+linkverdict.StageWrite) {
		t.Errorf("why: code %d\n%s", code, out)
	}

	toA.Set(tcpproxy.PassAll)
	toB.Set(tcpproxy.PassAll)
	testenv.Eventually(t, "the source has heard of it", func(context.Context) error {
		k, err := a.status("one")
		if err == nil && k.Turn != "gone" {
			err = fmt.Errorf("its turn is %q", k.Turn)
		}
		return err
	})
	cancel()
	wg.Wait()
	a.set(70, 80, "at the old address")
	t.Log(a.must("failback", "one", "--yes"))
	a.runs("one")
	b.runs("one")
	a.does("switch", "one") // back: the other one needs a role from now on
	a.set(80, 90, "at home again")
	if out := b.must("verify", "-f", file.save()); !strings.Contains(out, "equal") {
		t.Error(out)
	}
}
