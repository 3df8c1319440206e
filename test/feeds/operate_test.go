package feeds

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// expect runs a command, and checks its exit status and that it prints want. It returns the output.
func (c *fed) expect(status int, want string, args ...string) string {
	c.TB.Helper()
	out, err := c.Try(c.TB.Context(), args...)
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got, out = exit.ExitCode(), out+err.Error()
	}
	if got != status || !strings.Contains(out, want) {
		c.TB.Errorf("%v: status %d, want %d and %q in:\n%s", args, got, status, want, out)
	}
	return out
}

// cure runs the command that link why prints.
func (c *fed) cure() {
	c.TB.Helper()
	out, err := c.Try(c.TB.Context(), "link", "why", "changes")
	_, command, found := strings.Cut(out[max(0, strings.LastIndex(out, "pegasus link")):]+fmt.Sprintln(err), "pegasus ")
	if !found {
		c.TB.Fatalf("link why prints no command: %s, %v", out, err)
	}
	command, _, _ = strings.Cut(command, " --meta")
	c.Pegasus(strings.Fields(command)...)
}

func TestFeedStopsAtAGapUntilItIsResynced(t *testing.T) {
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	defer kafka.Close()
	c := start(t, kafka.Addresses[0], 2)
	c.fill("before", 1, "not in the feed")
	const settings = "snapshot: never, resolved: 1s, retain_bytes: 1MiB, "
	file := c.file(settings + "encoding: text")
	c.expect(0, "without its existing rows", "link", "apply", "-f", file)
	c.expect(0, "nothing to change", "link", "diff", "-f", file)
	c.expect(3, "encoding: base64) while consumers read it", "link", "plan", "-f", c.file(settings+"encoding: base64"))
	moved := *c
	moved.broker = "127.0.0.1:1" // link diff does not connect to it
	c.expect(10, "config.kafka.brokers", "link", "diff", "-f", moved.file(settings+"encoding: text, linger: 30ms"))
	c.expect(3, "does not divide", "link", "plan", "-f", c.file("partitions: 3"))
	c.expect(3, "has the change feed changes", "table", "drop", "users", "--yes")
	c.expect(3, "is a change feed", "link", "resolve", "changes", "--keep")
	c.await("the feed runs", inState(admin.LinkRunning))
	c.fill("first", 1, "published")
	first := c.drain()
	if len(first.rows) != 10 || first.rows["first0/0"] != "published" {
		t.Fatalf("without a snapshot: %v", first.rows)
	}

	c.expect(10, "UNDECIDED: 10 keys", "link", "verify", "changes") // those from before the feed

	c.Pegasus("link", "pause", "changes", "--why", "a test")
	c.await("the pause", inState(admin.LinkPaused))
	testenv.Must(t, c.table.Delete(t.Context(), []byte("first0"), []byte("0")))
	c.fill("lost", 40, strings.Repeat("x", 10_000))
	stopped := c.await("the gap", inState(stream.StateStopped))
	c.Pegasus("link", "resume", "changes")
	c.fill("after", 1, "behind the gap")
	c.expect(10, "pegasus link resync changes --yes", "link", "status")
	c.expect(10, "were lost before they were published", "link", "why", "changes")

	c.expect(10, "DIFFERENT: 1 key", "link", "verify", "changes")
	c.expect(3, "consumers miss their lost changes", "link", "resync", "changes")
	c.cure()
	c.await("the new generation", func(s *admin.LinkSide) bool {
		if s.Generation == stopped.Generation || s.States[stream.StateStopped] > 0 {
			t.Errorf("the status after a resync shows the generation before: %+v", s)
		}
		return true
	})
	r := c.drain()
	report(t, "order", r.faults)
	report(t, "after the resync", differences(r.rows, c.scan()))
	if r.ops["d"] != 1 {
		t.Errorf("the resync has not published the lost delete alone: %v", r.ops)
	}
	c.expect(0, "equal", "link", "verify", "changes")
	messages, err := readTopic(t.Context(), c.broker, topic)
	testenv.Must(t, err)
	report(t, "the stopped generation", differences(consume(messages, stopped.Generation).rows, first.rows))

	dir := t.TempDir()
	c.Pegasus("backup", "create", "--cluster", "--to", "file://"+dir+"/backups", "--wait")
	c.Pegasus("link", "rm", "changes", "--yes")
	c.expect(0, "get no delete for the rows deleted since", "link", "plan", "-f", file)
	c.Pegasus("table", "drop", "users", "--yes")
	c.Pegasus("restore", "cluster", "--from", "file://"+dir+"/backups", "--links", dir+"/links.yaml", "--wait")
	if text, err := os.ReadFile(dir + "/links.yaml"); err != nil || !strings.Contains(string(text), "partitions: 2") {
		t.Errorf("the restored links file: %s, %v", text, err)
	}
	c.expect(0, "without its existing rows", "link", "plan", "-f", dir+"/links.yaml")
}
