package growth

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestManualCompaction(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")

	t.Run("frees overwritten rows", func(t *testing.T) {
		const groups = 200
		table := c.CreateTable("overwritten", 2)
		fill(t, table, groups)
		c.Pegasus("table", "compact", "overwritten", "--wait")
		fill(t, table, groups)
		out := c.Pegasus("table", "compact", "overwritten", "--wait")
		if size, live := c.diskUse().replicas, int64(3*groups*groupRows*valueBytes); size > live*3/2 || !strings.Contains(out, "went from") {
			t.Errorf("%d bytes on disk for %d of rows:\n%s", size, live, out)
		}
		if n, err := table.Count(t.Context(), client.ScanOptions{}); n != groups*groupRows {
			t.Errorf("%d rows are left: %v", n, err)
		}
	})

	t.Run("applies default_ttl only when told to", func(t *testing.T) {
		table := c.CreateTable("sessions", 2)
		fill(t, table, 20)
		must(t, table.Set(t.Context(), []byte("own"), nil, []byte("v"), client.WithTTL(100*time.Hour)))
		refused := func(want string, args ...string) {
			t.Helper()
			_, err := c.Try(t.Context(), append([]string{"table", "compact", "sessions"}, args...)...)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: got %v, want %q", args, err, want)
			}
		}
		refused("has no default_ttl", "--apply-default-ttl", "--yes")
		c.Pegasus("table", "env", "set", "sessions", "default_ttl=3600")
		refused("add --yes", "--apply-default-ttl")
		c.Pegasus("table", "compact", "sessions", "--wait")
		if ttl, err := table.TTL(t.Context(), groupKey(3), []byte{1}); err != nil || ttl > 0 {
			t.Errorf("after a plain compaction the TTL is %s: %v", ttl, err)
		}
		before, err := table.Get(t.Context(), groupKey(3), []byte{1})
		must(t, err)
		out := c.Pegasus("table", "compact", "sessions", "--apply-default-ttl", "--yes", "--wait")
		if want := fmt.Sprintf(" %d rows a TTL", 20*groupRows); !strings.Contains(out, want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
		after, err := table.Get(t.Context(), groupKey(3), []byte{1})
		must(t, err)
		applied, _ := table.TTL(t.Context(), groupKey(3), []byte{1})
		own, _ := table.TTL(t.Context(), []byte("own"), nil)
		if string(after) != string(before) || applied < 50*time.Minute || applied > time.Hour || own < 99*time.Hour {
			t.Errorf("TTLs are %s and %s; value kept: %v", applied, own, string(after) == string(before))
		}
		c.Pegasus("table", "env", "set", "sessions", "manual_compact.disabled=true")
		refused("is disabled")
	})

	t.Run("Apache tools", func(t *testing.T) {
		c.CreateTable("tools", 2)
		var status wire.QueryManualCompactStatusResponse
		query := func() {
			c.askMeta(t, wire.RPCQueryManualCompactStatus, &wire.QueryManualCompactStatusRequest{AppName: "tools"}, &status)
		}
		if query(); status.Err != wire.ErrInvalidState {
			t.Errorf("before any compaction: %+v", status)
		}
		negative := int32(-2)
		for want, q := range map[wire.ErrorCode]*wire.StartManualCompactRequest{
			wire.ErrAppNotExist:       {AppName: "none"},
			wire.ErrInvalidParameters: {AppName: "tools", TargetLevel: &negative},
			wire.ErrOperationDisabled: {AppName: "sessions"},
			wire.ErrOK:                {AppName: "tools"},
		} {
			var started wire.StartManualCompactResponse
			if c.askMeta(t, wire.RPCStartManualCompact, q, &started); started.Err != want {
				t.Errorf("%+v: got %+v, want %s", q, started, want)
			}
		}
		eventually(t, "progress 100", func(context.Context) error {
			if query(); status.Err != wire.ErrOK || *status.Progress != 100 {
				return fmt.Errorf("%+v", status)
			}
			return nil
		})

		c.CreateTable("daily", 2)
		body := fmt.Sprintf(`{"app_name":"daily","type":"periodic","trigger_time":%q}`, time.Now().Format("15:04"))
		resp, err := http.Post("http://"+c.Metas()[0]+"/meta/app/start_compaction", "application/json", strings.NewReader(body))
		must(t, err)
		must(t, resp.Body.Close())
		eventually(t, "one job for each trigger", func(ctx context.Context) error {
			jobs, err := c.Admin.Jobs(ctx)
			done := map[string]int{}
			for _, j := range jobs {
				if string(j.Phase) == string(job.Done) {
					done[string(j.Spec)]++
				}
			}
			if done[`{"table":"daily"}`] != 1 || done[`{"table":"tools"}`] != 1 {
				return fmt.Errorf("done: %v (%v)", done, err)
			}
			return nil
		})
	})
}

// askMeta makes a call of the Apache Pegasus tools to the leader of the control plane.
func (c *cluster) askMeta(t *testing.T, name string, args, result wire.Message) {
	t.Helper()
	eventually(t, name, func(ctx context.Context) error {
		for _, m := range c.Metas() {
			conn := rpc.NewClient(m, rpc.ClientOptions{})
			defer conn.Close()
			var list wire.ListAppsResponse
			if err := conn.Call(ctx, &wire.Request{Name: wire.RPCListApps}, &wire.ListAppsRequest{}, &list); err == nil && list.Err == wire.ErrOK {
				return conn.Call(ctx, &wire.Request{Name: name}, args, result)
			}
		}
		return fmt.Errorf("none of %v leads", c.Metas())
	})
}
