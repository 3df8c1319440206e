package feeds

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// (stream.F7, F8) The topic must rebuild the table whenever the feed runs.
func TestFeedKeepsDeletesAndNoticesARollback(t *testing.T) {
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	defer kafka.Close()
	c := start(t, kafka.Addresses[0], 2)
	c.fill("row", 2, "first")
	c.Pegasus("link", "apply", "-f", c.file("encoding: text, resolved: 1s"))
	c.drain()

	c.Pegasus("link", "pause", "changes")
	c.await("the pause", inState(admin.LinkPaused))
	testenv.Must(t, c.table.Delete(t.Context(), []byte("row0"), []byte("0")))
	c.expect(0, "pending changes are still published", "link", "resync", "changes")
	r := c.drain()
	if report(t, "after a resync", differences(r.rows, c.scan())); r.ops["d"] == 0 {
		t.Errorf("the resync has dropped the delete: %v", r.ops)
	}

	images := t.TempDir()
	restart := func(meanwhile func(dir, image string) error) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			testenv.Must(t, meanwhile(n.DataDir, filepath.Join(images, strconv.Itoa(n.ID))))
			testenv.Must(t, n.Start())
		}
		for _, n := range c.Nodes {
			testenv.Eventually(t, "a node restarts", n.AwaitReady)
		}
	}
	restart(func(dir, image string) error { return os.CopyFS(image, os.DirFS(dir)) })
	c.drain() // a crash is no rollback
	c.fill("abandoned", 4, "second")
	c.drain()
	restart(func(dir, image string) error { return errors.Join(os.RemoveAll(dir), os.Rename(image, dir)) })
	rolledBack := time.Now()
	stopped := c.await("the feed stops", inState(stream.StateStopped))
	c.expect(10, "the cluster was rolled back to an earlier state", "link", "status", "changes")
	messages, err := readTopic(t.Context(), c.broker, topic)
	testenv.Must(t, err)
	for p, at := range consume(messages, stopped.Generation).resolved {
		if at.Micros > rolledBack.UnixMicro() {
			t.Errorf("partition %d has published a resolved timestamp after the rollback", p)
		}
	}
	c.cure()
	report(t, "after the rollback", differences(c.drain().rows, c.scan()))
	c.expect(0, "equal", "link", "verify", "changes") // the abandoned rows are deleted

	testenv.Must(t, kafka.Cluster.DeleteTopic(topic))
	c.await("the feed misses its topic", func(s *admin.LinkSide) bool { // at first it has only the broker's error
		return inState(stream.StateFailing)(s) && strings.Contains(s.Worst.Why, "link resync")
	})
	c.cure()
	report(t, "in a new topic", differences(c.drain().rows, c.scan()))
}
