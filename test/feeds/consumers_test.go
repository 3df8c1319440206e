//go:build release && soak

package feeds

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const guide = "../../docs/guides/change-feeds.md"

// recipe returns the guide's block in a language, with some texts replaced by those after them.
func recipe(t *testing.T, language string, replacements ...string) string {
	page := testenv.ReadFile(t, guide)
	blocks := strings.Split(page, "```"+language+"\n")
	if len(blocks) != 2 {
		t.Fatalf("%s has %d blocks of %s, want one", guide, len(blocks)-1, language)
	}
	text, _, _ := strings.Cut(blocks[1], "```")
	for pair := range slices.Chunk(replacements, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("the %s of %s lacks %q", language, guide, pair[0])
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return text
}

// writeFile writes a file in a new folder, and returns its path.
func writeFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// consumer is a program that follows a feed. rows fails if it has no consistent result yet.
type consumer struct {
	name    string
	process *harness.Process
	rows    func(context.Context) (map[string]string, error)
}

// awaitScan waits until each consumer has the rows of a scan.
func (c *fed) awaitScan(when string, consumers []consumer) {
	want := c.scan()
	for _, consumer := range consumers {
		testenv.Eventually(c.TB, consumer.name+" has the table "+when, func(ctx context.Context) error {
			if err := consumer.process.Ended(); err != nil {
				c.TB.Fatal(err)
			}
			got, err := consumer.rows(ctx)
			if wrong := differences(got, want); err == nil && len(wrong) > 0 {
				err = fmt.Errorf("%d rows differ: %s", len(wrong), wrong[0])
			}
			return err
		})
		c.TB.Logf("report: %s has the %d rows of a scan %s", consumer.name, len(want), when)
	}
}

// The consumers run from the start, and are never restarted.
func TestFlinkAndConnectFollowTheTable(t *testing.T) {
	kafka := services.RunKafka(t, services.KafkaOptions{})
	c := start(t, kafka.Addresses[0], 2)
	c.fill("old", 1500, "first")
	c.fillOdd()
	ofRecipes := regexp.MustCompile(`(?m)^  - name: user-rows\n( .*\n)+`).FindString(testenv.ReadFile(t, guide))
	if !strings.Contains(ofRecipes, "name: user-schema") {
		t.Fatalf("%s lacks the feeds user-rows and user-schema in one block", guide)
	}
	feeds := "feeds:\n" + ofRecipes + `  - name: user-bytes
    table: users
    from: paris
    kafka: main
    format: connect
    replication_factor: 1
`
	apply := func(feeds string) {
		f := c.linksAs("paris")
		f.Verbatim = feeds
		c.Pegasus("link", "apply", "-f", c.save(f))
	}
	apply(feeds)
	eachFeed := func(do func(*fed)) {
		for _, name := range []string{"user-rows", "user-schema", "user-bytes"} {
			f := *c
			f.feed = name
			do(&f)
		}
	}
	awaitAll := func(state string) { eachFeed(func(f *fed) { f.await(f.feed+" is "+state, inState(state)) }) }
	awaitAll(admin.LinkRunning)
	consumers := append(startConnect(t, c.broker), startFlink(t, c.broker))
	c.awaitScan("after the snapshot", consumers)

	c.fill("short", 20, "lived", client.WithTTL(time.Second))
	stopWriters := c.startWriters()
	c.bulkLoad()
	c.split(4)
	c.feed = "user-rows"
	c.restart(c.await("the children publish", inState(admin.LinkRunning)).Reports[0].Node)
	awaitAll(admin.LinkRunning)
	if len(stopWriters()) == 0 {
		t.Fatal("no write was acknowledged")
	}
	testenv.Eventually(t, "the deletes of the expired rows", func(ctx context.Context) error {
		c.Pegasus("table", "compact", "users", "--wait") // removes those that expired a minute ago
		rows, err := consumers[0].rows(ctx)
		if err == nil && (rows["loaded7/"] == "" || slices.Contains(slices.Collect(maps.Values(rows)), "lived")) {
			err = fmt.Errorf("%s lacks them", consumers[0].name)
		}
		return err
	})
	c.awaitScan("after the faults", consumers)

	// The feeds lose the log of some deletes.
	apply(strings.ReplaceAll(feeds, "kafka: main\n", "kafka: main\n    retain_bytes: 1MiB\n"))
	eachFeed(func(f *fed) { f.Pegasus("link", "pause", f.feed) })
	awaitAll(admin.LinkPaused)
	testenv.Must(t, c.table.Delete(t.Context(), []byte("\xff\x00"), nil))
	for i := range 100 {
		testenv.Must(t, c.table.Delete(t.Context(), fmt.Append(nil, "loaded", i), nil))
	}
	c.fill("old", 100, strings.Repeat("x", 10_000))
	awaitAll(stream.StateStopped)
	for _, consumer := range consumers { // or the last check would prove nothing
		if rows, err := consumer.rows(t.Context()); err != nil || rows["loaded7/"] != "loaded" {
			t.Fatalf("%s has lost a row before the resync: %v", consumer.name, err)
		}
	}
	apply(feeds)
	eachFeed(func(f *fed) {
		f.expect(10, "DIFFERENT: 1101 keys", "link", "verify", f.feed)
		f.Pegasus("link", "resync", f.feed, "--yes")
	})
	awaitAll(admin.LinkRunning)
	c.awaitScan("after a resync", consumers)
	eachFeed(func(f *fed) { f.expect(0, "equal", "link", "verify", f.feed) })
}

// startProcess runs a program until the test ends.
func startProcess(t *testing.T, name string, cmd *exec.Cmd) *harness.Process {
	p, log := new(harness.Process), filepath.Join(t.TempDir(), "log")
	testenv.Must(t, p.Exec(name, log, cmd))
	t.Cleanup(func() {
		if p.Terminate(10 * time.Second); t.Failed() {
			t.Logf("end of the log of %s:\n%s", name, harness.Tail(log, 6000))
		}
	})
	return p
}
