//suite:norace
package feeds

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

const topic = "pegasus.feed.changes"

// fed is a cluster whose table users gets the feed changes.
type fed struct {
	*rig.Cluster
	broker string
	table  *client.Table
}

func start(tb testing.TB, broker string, partitions int) *fed {
	needTool(tb, "kcat")
	c := &fed{Cluster: rig.Start(tb, 3, ""), broker: broker}
	c.table = c.CreateTable("users", partitions)
	return c
}

// file writes a links file whose feed has further settings.
func (c *fed) file(settings string) string {
	info, err := c.Admin.Info(c.TB.Context())
	testenv.Must(c.TB, err)
	path := filepath.Join(c.TB.TempDir(), "links.yaml")
	testenv.Must(c.TB, os.WriteFile(path, fmt.Appendf(nil, `clusters:
  - {name: east, id: %d, meta: [%s]}
kafka:
  - {name: main, brokers: [%q]}
feeds:
  - {name: changes, table: users, from: east, kafka: main, replication_factor: 1, %s}
`, info.ID, `"`+strings.Join(c.Metas(), `", "`)+`"`, c.broker, settings), 0o644))
	return path
}

// await waits until the feed's status satisfies ok.
func (c *fed) await(what string, ok func(*admin.LinkSide) bool) (status admin.LinkSide) {
	c.TB.Helper()
	testenv.Eventually(c.TB, what, func(ctx context.Context) error {
		f, err := c.Admin.Feed(ctx, "changes")
		if status = f.Out; err == nil && !ok(&status) {
			err = fmt.Errorf("states %v, lag %d ms, worst %+v", status.States, status.LagMS, status.Worst)
		}
		return err
	})
	return status
}

func inState(state string) func(*admin.LinkSide) bool {
	return func(s *admin.LinkSide) bool { return s.States[state] == s.Partitions }
}

// drain returns what a consumer has once the resolved timestamps have passed the present.
func (c *fed) drain() (r *replay) {
	c.TB.Helper()
	now := time.Now()
	status := c.await("the feed catches up", func(s *admin.LinkSide) bool {
		return s.State == admin.LinkRunning && s.Reached.After(now)
	})
	testenv.Eventually(c.TB, "resolved timestamps", func(ctx context.Context) error {
		messages, err := readTopic(ctx, c.broker, topic)
		if r = consume(messages, status.Generation); err == nil && r.resolvedTo() < now.UnixMicro() {
			err = fmt.Errorf("resolved %v, want %d", r.resolved, now.UnixMicro())
		}
		return err
	})
	return r
}

func (c *fed) scan() map[string]string {
	rows := map[string]string{}
	for r, err := range c.table.ScanAll(c.TB.Context(), client.ScanOptions{}) {
		testenv.Must(c.TB, err)
		rows[string(r.HashKey)+"/"+string(r.SortKey)] = string(r.Value)
	}
	return rows
}

// fill writes ten rows under each of some hash keys.
func (c *fed) fill(prefix string, hashKeys int, value string, opts ...client.WriteOption) {
	var rows []client.Row
	for i := range hashKeys * 10 {
		rows = append(rows, client.Row{HashKey: fmt.Append(nil, prefix, i/10), SortKey: fmt.Append(nil, i%10), Value: []byte(value)})
	}
	testenv.Must(c.TB, c.table.BatchSet(c.TB.Context(), rows, opts...))
}
