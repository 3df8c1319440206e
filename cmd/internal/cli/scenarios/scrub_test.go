package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

func flipFirstByte(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	testenv.Must(t, err)
	var b [1]byte
	_, _ = f.ReadAt(b[:], 0)
	_, err = f.WriteAt([]byte{b[0] ^ 1}, 0)
	testenv.Must(t, errors.Join(err, f.Close()))
}

func awaitPage(t *testing.T, cfg config.Server, path, text string) {
	t.Helper()
	testenv.Eventually(t, path, func(ctx context.Context) error {
		page, err := get(ctx, cfg.Listen.Meta, path)
		return errors.Join(err, contains(page, text))
	})
}

// A new kind of file fails this test until the scrub covers it.
func TestScrubCoversEveryFileOfANode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfg, disk := configure(t, "127.0.0.1")[0], t.TempDir()
	cfg.Node.DataDirs, cfg.Storage.ScrubPause, cfg.Raft.ElectionTicks = []string{disk}, time.Second, 12
	node := inprocess.Start(t, cfg)
	operate(t, cfg, "cluster health --wait 1m")
	operate(t, cfg, "table create users --partitions 2")
	operate(t, cfg, "kv set users h s kept")
	testenv.Eventually(t, "the last file", func(context.Context) error {
		_, err := os.Stat(filepath.Join(cfg.Node.DataDir, "log-sequence"))
		return err
	})

	repaired := regexp.MustCompile(`/(\w+\.json|log-sequence|CURRENT|MANIFEST-\d+|OPTIONS-\d+|marker\..*|\d+\.seg|log/\d+\.log)$`)
	reported := regexp.MustCompile(`/(DATA_DIR|\d+\.sst)$`)
	needless := regexp.MustCompile(`/(LOCK|VERIFIED|audit\.\w+|db-\d+/\d+\.log|[^/]*tmp[^/]*)$`) // for a start
	for _, dir := range []string{cfg.Node.DataDir, disk} {
		testenv.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			switch {
			case err != nil || e.IsDir() || needless.MatchString(path) || reported.MatchString(path):
			case repaired.MatchString(path):
				if _, err := os.Stat(path); err == nil { // else a repair has just retired it
					flipFirstByte(t, path)
				}
			default:
				t.Errorf("no scrub is known for %s", path)
			}
			return err
		}))
	}
	flipFirstByte(t, filepath.Join(disk, "DATA_DIR"))
	rounds := func() (n int) {
		page, _ := get(t.Context(), cfg.Listen.Data, "/metrics")
		_, after, _ := strings.Cut(page, "\npegasus_scrub_rounds_total ")
		_, _ = fmt.Sscan(after, &n)
		return n
	}
	before := rounds()
	testenv.Await(t, "a whole scrub", func() bool { return rounds() >= before+2 })
	testenv.Eventually(t, "bad health", func(context.Context) error {
		_, out := pegasus(t, "cluster", "health", "--meta", cfg.Listen.Meta)
		return contains(out, "node 1 has damage that it cannot repair")
	})
	flipFirstByte(t, filepath.Join(disk, "DATA_DIR"))
	operate(t, cfg, "cluster health --wait 1m")
	testenv.Must(t, node.Stop())

	node = inprocess.Start(t, cfg)
	operate(t, cfg, "cluster health --wait 1m")
	testenv.Must(t, contains(operate(t, cfg, "kv get users h s"), "kept"))
	testenv.Must(t, contains(operate(t, cfg, "events"), "node 1 found damage on the disk of "))
	testenv.Must(t, node.Stop())

	tables, _ := filepath.Glob(filepath.Join(disk, "*.0.*", "db-*", "*.sst"))
	for _, path := range tables {
		flipFirstByte(t, path)
	}
	inprocess.Start(t, cfg)
	for count := range 2 { // increase() needs both
		awaitPage(t, cfg, "/metrics", fmt.Sprintf("pegasus_disk_damage_total{dir=%q} %d\n", disk, count))
	}
}

func TestRepairedDamageLeavesOneEvent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := configure(t, "127.0.0.1", "127.0.0.1", "127.0.0.1")
	member := &cfgs[2]
	member.Node.Roles, member.Storage.ScrubPause = []string{"meta"}, time.Second // it sends no heartbeats
	first := inprocess.Start(t, cfgs[0])
	inprocess.Start(t, cfgs[1])
	inprocess.Start(t, *member)
	operate(t, cfgs[0], "cluster health --wait 1m")
	tables, _ := filepath.Glob(filepath.Join(member.Node.DataDir, "replicas", "*", "db-*", "*.sst"))
	for _, path := range tables {
		flipFirstByte(t, path)
	}
	event := "node 3 found damage on the disk of " + member.Node.DataDir
	testenv.Eventually(t, "the event", func(context.Context) error { return contains(operate(t, cfgs[0], "events"), event) })
	awaitPage(t, *member, "/readyz", "")
	operate(t, cfgs[0], "cluster health --wait 1m")
	testenv.Must(t, first.Stop())
	inprocess.Start(t, cfgs[0])
	operate(t, cfgs[1], "cluster health --wait 1m")
	if events := operate(t, cfgs[1], "events"); strings.Count(events, event) != 1 {
		t.Error(events)
	}
}
