package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/internal/server/clock"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Every administrative command once, over HTTP, against a node as it is shipped.
func TestVerbsOnANode(t *testing.T) {
	cfg := clitest.OneNode(t)
	for _, row := range []struct {
		line string
		code int
		want string
	}{
		{"cluster health --wait 2m", 0, "1 of 1 alive"},
		{"cluster info", 0, "cluster        single"},
		{"node ls", 0, "rack=r1"},
		{"table create users -p 4 -e default_ttl=0", 0, "4 partitions, 1 replica"},
		{"table create users -p 4", 3, "users"},
		{"table create users -p 4 -e default_ttl=0 --if-not-exists", 0, "has id 1"},
		{"table create more -p 4 -r 3", 3, "replica"},
		{"table ls", 0, "users  available           4         1     1"},
		{"table env set users default_ttl=600 replica.slow_query_threshold=50", 0, "done"},
		{"table env set users default_ttl=soon", 3, "default_ttl"},
		{"table env set users no.such.env=1", 3, "not supported"},
		{"table env get users", 0, "replica.slow_query_threshold  50"},
		{"table env unset users replica.slow_query_threshold", 0, "done"},
		{"kv set users alice name Alice", 0, ""},
		{"kv get users alice name", 0, "Alice"},
		{"kv count users", 0, "1"},
		{"partition ls users", 0, "users  1.0        healthy  1       -"},
		{"partition ls --down", 0, "no matching partitions"},
		{"table describe users", 0, "healthy partitions      4"},
		{"table rename users people", 0, "done"},
		{"kv get users alice name", 3, "does not exist: see pegasus table ls"},
		{"kv get people alice name", 0, "Alice"},
		{"table drop people --hold 1h --yes", 0, "of cluster single"},
		{"table ls", 0, "no tables"},
		{"table ls --all", 0, "people  dropped"},
		{"table recall 1 --as users", 0, "done"},
		{"kv get users alice name", 0, "Alice"},
		{"node drain 1 --dry-run", 0, "4 replicas"},
		{"node remove 1 --yes", 3, "is alive and has 4 replicas"},
		{"cluster health --wait 2m", 0, "verdict        healthy"},
	} {
		words, err := shell.Split(row.line)
		if err != nil {
			t.Fatal(err)
		}
		var stdout, stderr bytes.Buffer
		words = append([]string{"--meta", cfg.Listen.Meta}, words...)
		code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(context.Background(), words)
		if said := stdout.String() + stderr.String(); code != row.code || !strings.Contains(said, row.want) {
			t.Errorf("%s: code %d, want %d with %q:\n%s", row.line, code, row.code, row.want, said)
		}
	}
	scrape(t, cfg)
	before := time.Now().Truncate(time.Microsecond)
	if theirs, err := clock.Ask(context.Background(), cfg.Listen.Meta); err != nil || theirs.Before(before) || theirs.After(time.Now()) {
		t.Errorf("clock: %s, %v, asked at %s", theirs, err, before)
	}
}

// scrape looks whether both ports show what each part of a node counts, and what tools of the clients' protocol ask for.
func scrape(t *testing.T, cfg config.Server) {
	t.Helper()
	for address, section := range map[string]string{cfg.Listen.Meta: "meta_server", cfg.Listen.Data: "pegasus.server"} {
		expectPage(t, address, "/metrics",
			"\npegasus_log_batch_seconds_count", "\npegasus_raft_groups", "\npegasus_engine_files", "\npegasus_connections", "\npegasus_replicas",
			"\npegasus_request_duration_seconds_count", "\npegasus_archive_merged_segments_total 0", "\ngo_goroutines")
		expectPage(t, address, "/version", `"Version":"test"`)
		expectPage(t, address, "/config?name=node.id", `"section":"`+section+`"`, `"value":"1"`)
		expectPage(t, address, "/configs", `"raft.tick":{`)
		expectPage(t, address, "/updateConfig?node.id=2", `{"update_status":"node.id cannot be changed while the node runs"}`)
		expectPage(t, address, "/metrics?color=red&detail=true", `{"error_message":"unknown parameter color"}`)
		expectPage(t, address, "/", `"/metrics":`)
	}
	expectPage(t, cfg.Listen.Meta, "/metrics?types=table", `"role":"meta"`, `"id":"table@1"`, `{"name":"healthy_partitions","value":4}`)
	expectPage(t, cfg.Listen.Meta, "/metrics?types=server", `{"name":"alive_replica_servers","value":1}`)
	expectPage(t, cfg.Listen.Data, "/metrics?types=replica&ids=replica@1.0", `"role":"replica"`, `{"name":"read_expired_values","value":0}`, `"name":"rdb_total_sst_files"`)
}

// expectPage asks a page until its answer has the texts: after a pause a node counts as dead until it was heard again.
func expectPage(t *testing.T, address, path string, texts ...string) {
	t.Helper()
	testenv.Eventually(t, address+path, func(context.Context) error {
		resp, err := http.Get("http://" + address + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		raw, err := io.ReadAll(resp.Body)
		for _, text := range texts {
			if err == nil && !strings.Contains(string(raw), text) {
				err = fmt.Errorf("it shows no %q:\n%.300s", text, raw)
			}
		}
		return err
	})
}
