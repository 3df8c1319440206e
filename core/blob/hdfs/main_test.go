package hdfs

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// cluster is the HDFS that all tests share: a NameNode and two DataNodes.
var cluster *services.HDFS

// encryptionKey is known to the cluster's key provider.
const encryptionKey = "zone-key"

func TestMain(m *testing.M) {
	testenv.SlowMain()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	keys, err := os.MkdirTemp("", "hdfs-keys-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(keys)
	provider := "jceks://file" + (&url.URL{Path: filepath.Join(keys, "keys.jceks")}).String()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if _, err := services.HadoopTool(ctx, "org.apache.hadoop.crypto.key.KeyShell", "create", encryptionKey, "-provider", provider); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	h, end, err := services.MainHDFS(services.HDFSOptions{
		DataNodes: 2, DefaultTimers: true, Properties: map[string]string{"hadoop.security.key.provider.path": provider},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	cluster = h
	defer end()
	code := m.Run()
	// A unit that failed leaves this goroutine of the library behind, and nothing else.
	// The cluster's own processes are waited for until the end.
	if err := goleak.Find(goleak.IgnoreAnyFunction("github.com/colinmarc/hdfs/v2/internal/transfer.(*blockWriteStream).ackPackets"),
		goleak.IgnoreAnyFunction("os/exec.(*Cmd).Wait")); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

// folder is one of its own for each test.
func folder(t *testing.T) string { return "/test/" + strings.NewReplacer("/", "_").Replace(t.Name()) }

// options are for a patient test: blocks are small, so that a file has several.
func options(t *testing.T) Options {
	return Options{
		URL: "hdfs://" + cluster.Address + folder(t), User: "tester", BlockBytes: 1 << 20, CallTimeout: 10 * time.Second, RetryFor: 3 * time.Minute,
		Logger: slog.New(logHandler{t: t}),
	}
}

// logHandler shows what the adapter tells, and counts messages.
type logHandler struct {
	t    *testing.T
	seen func(slog.Record)
}

func (h logHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h logHandler) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h logHandler) WithGroup(string) slog.Handler            { return h }
func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	if h.seen != nil {
		h.seen(r)
	}
	if r.Level > slog.LevelDebug {
		text := r.Message
		r.Attrs(func(a slog.Attr) bool { text += fmt.Sprintf(" %v", a); return true })
		h.t.Log(text)
	}
	return nil
}

// superuser is the library itself, as the user whom HDFS allows everything.
func superuser(t *testing.T) (*hdfs.Client, namenode) {
	t.Helper()
	c, err := hdfs.NewClient(hdfs.ClientOptions{Addresses: []string{cluster.Address}, User: hadoop.OSUser()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	n, err := namenodeOf(c)
	if err != nil {
		t.Fatal(err)
	}
	return c, n
}

// open makes the test's folder, owned by the tester, and opens it.
func open(t *testing.T, opts Options) *Store {
	t.Helper()
	c, _ := superuser(t)
	if err := c.MkdirAll(folder(t), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := c.Chown(folder(t), "tester", "tester"); err != nil {
		t.Fatal(err)
	}
	s, err := Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// temporaries are the names in the store's folder of temporary files.
func temporaries(t *testing.T, s *Store) []string {
	t.Helper()
	c, _ := superuser(t)
	entries, err := c.ReadDir(s.path(temporaryDir))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// allNames lists the store.
func allNames(t *testing.T, s blob.Store) []string {
	t.Helper()
	var all []string
	for info, err := range s.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, info.Name)
	}
	return all
}

// counter is for what happens in several goroutines.
type counter struct{ atomic.Int64 }

// client returns the client of a store that is not shared.
func (s *Store) client(t testing.TB) (found *client) {
	t.Helper()
	testenv.Must(t, s.with(t.Context(), func(c *client) error { found = c; return nil }))
	return found
}
