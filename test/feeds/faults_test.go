//go:build release

package feeds

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var rounds = flag.Int("feed.rounds", 1, "how often a node and the broker are killed after the split")

// Spark follows a feed through a snapshot, a bulk load, a split and expiring rows, while nodes and
// the broker are killed. It must end with the rows of a scan.
func TestSparkRebuildsTheTableUnderFaults(t *testing.T) {
	needTool(t, "jq")
	kafka := services.RunKafka(t, services.KafkaOptions{})
	broker := kafka.Brokers[0]
	c := start(t, kafka.Addresses[0], 2)
	c.fill("old", 1500, strings.Repeat("x", 100))

	// The rate keeps the snapshot running until its leader is killed.
	const settings = "encoding: text, resolved: 1s"
	c.Pegasus("link", "apply", "-f", c.file(settings+", rate_bytes: 32KiB"))
	status := c.await("the snapshot begins", func(s *admin.LinkSide) bool { return inState(stream.StateBackfilling)(s) && s.Records > 0 })
	c.fill("short", 20, "lived", client.WithTTL(time.Second))
	stopWriters := c.startWriters()
	c.restart(status.Reports[0].Node)
	finishSpark := startSpark(t, c.broker)

	// Without the broker, the parents cannot publish the load or pass their splits.
	testenv.Must(t, broker.Kill())
	c.Pegasus("link", "apply", "--no-kafka-check", "-f", c.file(settings))
	c.bulkLoad()
	c.split(4)
	c.await("the children wait", func(s *admin.LinkSide) bool {
		return s.States[stream.StateWaiting] == 2 && s.States[stream.StateFailing] == 2
	})
	testenv.Must(t, broker.Start())
	status = c.await("the feed recovers", inState(admin.LinkRunning))

	for round := range *rounds {
		// The request of a frozen leader waits in the frozen broker's socket while a successor is elected.
		leader := c.Nodes[status.Reports[round%4].Node-1]
		testenv.Must(t, broker.Pause())
		c.await("a backlog", func(s *admin.LinkSide) bool { return s.BehindEntries > 0 && s.LagMS > 1500 })
		leader.Pause()
		c.await("a successor", func(s *admin.LinkSide) bool {
			node := s.Reports[round%4].Node
			return node != 0 && node != uint32(leader.ID)
		})
		if round%2 == 0 {
			testenv.Must(t, broker.Resume())
		} else {
			testenv.Must(t, broker.Kill())
			testenv.Must(t, broker.Start())
		}
		leader.Resume()
		status = c.await("the feed recovers", inState(admin.LinkRunning))
		c.restart(status.Reports[(round+3)%4].Node)
		status = c.await("the feed recovers", inState(admin.LinkRunning))
	}
	acked := stopWriters()
	var r *replay
	testenv.Eventually(t, "the deletes of the expired rows", func(context.Context) error {
		c.Pegasus("table", "compact", "users", "--wait") // removes those that expired a minute ago
		if r = c.drain(); slices.Contains(slices.Collect(maps.Values(r.rows)), "lived") {
			return errors.New("some have not arrived")
		}
		return nil
	})
	want := c.scan()
	r.checkAcknowledged(acked)
	t.Logf("%d rows; events %v, of which %d arrived again", len(want), r.ops, r.replayed)
	report(t, "order", r.faults)
	report(t, "kcat", differences(r.rows, want))
	report(t, "Spark", differences(finishSpark(), want))
	if r.ops["r"] == 0 || r.ops["d"] < 200 || want["loaded7/"] != "loaded" || want["old7/0"] != "loaded" || len(acked) == 0 {
		t.Errorf("the run missed a kind of change: %v", r.ops)
	}
	const pipeline = `kcat -C -b "$0" -t "$1" -e -q | jq -r 'select(.after.hash_key == "loaded7") | .after.value'`
	out, err := harness.Output(exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", pipeline, c.broker, topic))
	if err != nil || !strings.HasPrefix(string(out), "loaded\n") {
		t.Errorf("kcat | jq: %q, %v", out, err)
	}
}

func (c *fed) restart(id uint32) {
	n := c.Nodes[id-1]
	n.Kill()
	testenv.Must(c.TB, n.Start())
	testenv.Eventually(c.TB, "a node restarts", n.AwaitReady)
}

// bulkLoad adds rows, and replaces some that the snapshot may have published.
func (c *fed) bulkLoad() {
	dir, text := c.TB.TempDir(), []byte("hash_key,sort_key,value\n")
	for i := range 1000 {
		text = fmt.Appendf(text, "loaded%d,,loaded\nold%[1]d,0,loaded\n", i)
	}
	input, dataset := filepath.Join(dir, "rows.csv"), "file://"+filepath.Join(dir, "set")
	testenv.Must(c.TB, os.WriteFile(input, text, 0o644))
	c.Pegasus("bulkload", "build", "--input", input, "--table", "users", "--to", dataset)
	c.Pegasus("bulkload", "start", dataset, "--table", "users", "--wait")
}

// startSpark runs the example in spark/feed until it has caught up. finish has it read the rest, and returns its table.
func startSpark(t *testing.T, broker string) (finish func() map[string]string) {
	const project = "../../spark/feed"
	dir := t.TempDir()
	_, err := harness.Output(exec.CommandContext(t.Context(), "mvn", "-q", "-B", "-ntp", "-f", project+"/pom.xml", "compile",
		"org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath", "-Dmdep.outputFile="+dir+"/classpath"))
	testenv.Must(t, err)
	jars := testenv.ReadFile(t, dir+"/classpath")
	job := exec.CommandContext(t.Context(), "java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens=java.base/java.nio=ALL-UNNAMED", "-Djava.io.tmpdir="+dir,
		"-Dspark.master=local[2]", "-Dspark.log.level=WARN", "-Dspark.ui.enabled=false", "-Dspark.sql.shuffle.partitions=1",
		"-Dspark.sql.warehouse.dir="+dir, "-cp", project+"/target/classes:"+jars,
		"io.github.pegasuskv.examples.RebuildTable", broker, topic, dir+"/table")
	job.Env = append(os.Environ(), "SPARK_LOCAL_IP=127.0.0.1")
	log, err := os.Create(dir + "/log")
	testenv.Must(t, err)
	defer log.Close()
	job.Stdout, job.Stderr = log, log
	output := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text[max(0, len(text)-8000):])
	}
	input, err := job.StdinPipe()
	testenv.Must(t, err)
	testenv.Must(t, job.Start())
	wait := sync.OnceValue(job.Wait)
	t.Cleanup(func() { _ = wait() }) // the test's context has killed it
	testenv.Eventually(t, "Spark follows the topic", func(context.Context) error {
		if text := output(); !strings.Contains(text, "following "+topic) {
			return errors.New(text)
		}
		return nil
	})

	return func() map[string]string {
		testenv.Must(t, input.Close())
		limit := time.AfterFunc(testenv.Patience, func() { _ = job.Process.Kill() })
		defer limit.Stop()
		if err := wait(); err != nil {
			t.Fatalf("Spark: %v\n%s", err, output())
		}
		_, batches, _ := strings.Cut(output(), "batches: ")
		t.Logf("Spark ran %s batches", strings.Fields(batches + " ?")[0])
		parts, err := filepath.Glob(dir + "/table/part-*.json")
		if err != nil || len(parts) != 1 {
			t.Fatalf("Spark wrote %v: %v", parts, err)
		}
		data, err := os.ReadFile(parts[0])
		testenv.Must(t, err)
		rows := map[string]string{}
		for d := json.NewDecoder(bytes.NewReader(data)); ; {
			var r row
			if err := d.Decode(&r); err == io.EOF {
				return rows
			} else {
				testenv.Must(t, err)
			}
			rows[r.key()] = r.Value
		}
	}
}
