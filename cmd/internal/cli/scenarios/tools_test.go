package scenarios

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	nodeweb "github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// These tests send the requests of admin-cli, which no package registry has.

// perfCounters sums the counters of all partitions by name, as table-stat and node-stat do.
func perfCounters(t *testing.T, addr, filter string) map[string]float64 {
	t.Helper()
	var resp wire.CommandResponse
	req := &wire.CommandRequest{Cmd: "perf-counters-by-substr", Arguments: []string{filter}}
	testenv.Must(t, call(t.Context(), addr, wire.RPCCommand, req, &resp))
	var answer struct {
		Counters []struct {
			Name  string
			Value float64
		}
	}
	testenv.Must(t, json.Unmarshal([]byte(resp.Text), &answer))
	sums := map[string]float64{}
	for _, c := range answer.Counters {
		name, _, _ := strings.Cut(c.Name, "@")
		sums[name] += c.Value
	}
	return sums
}

func TestTableAndNodeStatistics(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const rows, valueBytes = 200, 1000
	cfg := configure(t, "127.0.0.1")[0]
	cfg.Node.DataDirs = []string{filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")}
	inprocess.Start(t, cfg).AwaitLog(t, "new node")
	operate(t, cfg, "cluster health --wait 1m")
	operate(t, cfg, "table create users --partitions 4")
	c, err := client.Open(t.Context(), client.Options{Metas: []string{cfg.Listen.Meta}})
	testenv.Must(t, err)
	defer c.Close()
	users, err := c.Table(t.Context(), "users")
	testenv.Must(t, err)
	for i := range rows {
		testenv.Must(t, users.Set(t.Context(), fmt.Append(nil, i), nil, bytes.Repeat([]byte("v"), valueBytes)))
	}
	const keyCount, memtable = "replica*app.pegasus*rdb.estimate_num_keys", "replica*app.pegasus*rdb.memtable.memory_usage"
	if got := perfCounters(t, cfg.Listen.Data, "@"); got[keyCount] != rows || got[memtable] < rows*valueBytes {
		t.Errorf("before a flush: %v rows, %v bytes in memtables", got[keyCount], got[memtable])
	}

	operate(t, cfg, "table compact users --wait")
	_, err = users.Get(t.Context(), []byte("7"), nil)
	testenv.Must(t, err)
	got := perfCounters(t, cfg.Listen.Data, "replica")
	if got[keyCount] != rows {
		t.Errorf("after a compaction: %v rows", got[keyCount])
	}
	for _, name := range []string{
		"app.pegasus*disk.storage.sst(MB)", "app.pegasus*disk.storage.sst.count", "server*memused.res(MB)",
		"app.pegasus*rdb.index_and_filter_blocks.memory_usage", "app.pegasus*rdb.block_cache.memory_usage",
		"eon.replica_stub*disk.capacity.total(MB)", "eon.replica_stub*disk.available.total(MB)",
		"eon.replica_stub*disk.available.total.ratio",
	} {
		if got["replica*"+name] <= 0 {
			t.Errorf("%s is %v", name, got["replica*"+name])
		}
	}

	var disks wire.QueryDiskInfoResponse
	testenv.Must(t, call(t.Context(), cfg.Listen.Data, wire.RPCQueryDiskInfo, &wire.QueryDiskInfoRequest{}, &disks))
	found := 0
	for _, d := range disks.DiskInfos {
		for _, partitions := range d.HoldingPrimaryReplicas {
			for _, p := range partitions {
				if dirs, _ := filepath.Glob(filepath.Join(d.FullDir, p.String()+"*")); len(dirs) == 1 {
					found++
				}
			}
		}
	}
	if found != 4 {
		t.Errorf("%d of 4 replicas are on the disk that lists them: %+v", found, disks.DiskInfos)
	}
}

func TestServerConfig(t *testing.T) {
	t.Parallel()
	cfg := configure(t, "127.0.0.1")[0]
	cfg.Protocol.Providers = []string{"a=hdfs://me:se,cret@nn/a", "b=hdfs://me:secret@nn/b"}
	cfg.Security.StorageURLs = []string{"hdfs://me:secret@nn/a"}
	inprocess.Start(t, cfg)
	for addr, section := range map[string]string{cfg.Listen.Meta: "meta_server", cfg.Listen.Data: "pegasus.server"} {
		var page string
		testenv.Eventually(t, "/configs", func(ctx context.Context) (err error) {
			page, err = get(ctx, addr, "/configs")
			return err
		})
		var all map[string]nodeweb.Setting
		testenv.Must(t, json.Unmarshal([]byte(page), &all))
		if s := all["log.level"]; s.Section != section || s.Tags != nodeweb.Mutable || s.Value != "info" {
			t.Errorf("admin-cli would not list %+v", s)
		}
		if s := all["raft.tick"]; s.Section != section || s.Tags != "" {
			t.Errorf("a key that needs a restart: %+v", s)
		}
		var dump wire.CommandResponse
		testenv.Must(t, call(t.Context(), addr, wire.RPCCommand, &wire.CommandRequest{Cmd: "config-dump"}, &dump))
		for _, text := range []string{page, dump.Text} {
			if strings.Contains(text, "cret@") || !strings.Contains(text, "a=hdfs://me@nn/a,b=hdfs://me@nn/b") {
				t.Errorf("a password is shown, or the URLs are not:\n%s", text)
			}
		}
		refusal, err := get(t.Context(), addr, "/updateConfig?security.mode=log")
		testenv.Must(t, err)
		testenv.Must(t, contains(refusal, "followed by SIGHUP"))
	}
}
