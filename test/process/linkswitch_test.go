package process

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// A table changes its side under load, and back: no increment is lost, and clients that only know the old side follow by themselves.
func TestLinkSwitchWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Direction: "standby"})
	a.set(0, 20, "before")
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	if err := b.table.Set(t.Context(), []byte("h"), []byte("s"), []byte("v")); err == nil {
		t.Error("the standby takes a write")
	}
	testenv.Eventually(t, "both directions keep up", func(context.Context) error {
		if code, out := b.link("why", "one"); code != exitOK || strings.Count(out, "every stage keeps up") != 2 || !strings.Contains(out, "configured correctly") {
			return fmt.Errorf("code %d\n%s", code, out)
		}
		return nil
	})
	if out := b.must("trace", "one", "h003", "s"); !strings.Contains(out, "Both clusters have the same version") || strings.Count(out, "written") != 2 {
		t.Error(out)
	}
	b.must("pause", "one")
	testenv.Eventually(t, "paused", func(context.Context) error {
		k, err := b.status("one")
		if err == nil && k.In.States[admin.LinkPaused] != 4 {
			err = fmt.Errorf("%+v", k.In)
		}
		return err
	})
	a.set(3, 4, "does not arrive")
	if code, out := a.link("trace", "one", "h003", "s"); code != exitUnhealthy || !strings.Contains(out, "in transit to site2") {
		t.Errorf("code %d\n%s", code, out)
	}
	b.must("resume", "one")
	b.runs("one")
	testenv.Eventually(t, "what a switch would do", func(context.Context) error { // site2 catches up first
		if code, out := a.link("switch", "one", "--dry-run"); code != exitOK || !strings.Contains(out, "from site1 to site2") {
			return fmt.Errorf("code %d\n%s", code, out)
		}
		return nil
	})
	var counted [4]atomic.Int64
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for i := range counted {
		wg.Go(func() { // it knows site1 alone, from beginning to end
			for retry.Sleep(ctx, 5*time.Millisecond) == nil {
				if _, err := a.table.Incr(ctx, fmt.Appendf(nil, "counter%d", i), []byte("s"), 1); err == nil {
					counted[i].Add(1)
				} else if ctx.Err() == nil {
					t.Errorf("increment: %v", err)
				}
			}
		})
	}
	for _, to := range []string{"site2", "site1", "site2"} {
		time.Sleep(300 * time.Millisecond)
		var v handover.SwitchoverReport
		out := b.does("switch", "one", "-o", "json")
		if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &v); err != nil || v.To != to || v.Gap <= 0 {
			t.Fatalf("%v\n%s", err, out)
		}
		t.Logf("to %s: no writes for %s, %s of it until all was there", to, v.Gap, v.Drained)
	}
	time.Sleep(300 * time.Millisecond)
	stop()
	wg.Wait()
	late, err := client.Open(t.Context(), client.Options{Metas: a.metas, Timeout: patience}) // one that comes only now
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	table, err := late.Table(t.Context(), "users")
	if err != nil || table.Partitions() != 8 {
		t.Fatalf("%v, %d partitions", err, table.Partitions())
	}
	for i := range counted {
		v, err := table.Get(t.Context(), fmt.Appendf(nil, "counter%d", i), []byte("s"))
		if n := counted[i].Load(); err != nil || string(v) != fmt.Sprint(n) && string(v) != fmt.Sprint(n+1) { // the last answer may have been lost
			t.Errorf("counter %d stands at %s (%v), %d were acknowledged", i, v, err, n)
		}
	}
	a.runs("one")
	b.runs("one")
}
