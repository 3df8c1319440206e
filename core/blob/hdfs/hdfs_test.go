package hdfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

func TestConformance(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blob.Store { return open(t, options(t)) })
}

// Every unit is checked against the DataNodes' checksum; one that differs is written again, and given up in the end.
func TestChecksumIsCompared(t *testing.T) {
	s := open(t, options(t))
	u := &unit{store: s, path: s.path("file")}
	err := errors.Join(u.create(t.Context()), u.write(t.Context(), blob.Bytes(blobtest.Pattern(1, 3<<20+700))), u.close(t.Context()), u.verify())
	if err != nil {
		t.Fatal(err)
	}
	sum := *u.sum
	for what, differ := range map[string]func(){
		"another byte": func() { u.sum.inBlock = 1; u.sum.endChunk() },
		"a block less": func() { u.sum.blocks = u.sum.blocks[16:] },
		"a byte less":  func() { u.bytes-- },
	} {
		*u.sum = sum
		u.sum.blocks = slices.Clone(sum.blocks)
		whole := u.bytes
		differ()
		if err := u.verify(); !errors.Is(err, blob.ErrCorrupt) {
			t.Errorf("%s: got %v", what, err)
		}
		u.bytes = whole
	}
}

// hook is content that calls at each of its starts, and once at an offset.
type hook struct {
	data   []byte
	offset int
	at     func()
	once   sync.Once
	starts counter
}

func (h *hook) open() (io.ReadCloser, error) {
	h.starts.Add(1)
	pause := reading(func([]byte) (int, error) { h.once.Do(h.at); return 0, io.EOF })
	return io.NopCloser(io.MultiReader(bytes.NewReader(h.data[:h.offset]), pause, bytes.NewReader(h.data[h.offset:]))), nil
}

type reading func([]byte) (int, error)

func (f reading) Read(p []byte) (int, error) { return f(p) }

// whole holds a store to one file with this content, and no trace of other attempts.
func whole(t *testing.T, s *Store, name string, data []byte) {
	t.Helper()
	if err := blobtest.Verify(t.Context(), s, name, data); err != nil {
		t.Error(err)
	}
	if all := allNames(t, s); !slices.Equal(all, []string{name}) {
		t.Errorf("files: %q", all)
	}
	noTemporaries(t, s)
}

// noTemporaries waits for what goes on in the background.
func noTemporaries(t *testing.T, s *Store) {
	t.Helper()
	var left []string
	for limit := time.Now().Add(time.Minute); time.Now().Before(limit); time.Sleep(20 * time.Millisecond) {
		if left = temporaries(t, s); len(left) == 0 {
			return
		}
	}
	t.Errorf("temporary files are left: %q", left)
}

func restart(t *testing.T, daemons ...interface{ Start() error }) {
	t.Helper()
	for _, d := range daemons {
		if err := d.Start(); err != nil {
			t.Error(err)
		}
	}
}

func ready(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := cluster.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}

// dials remembers who was connected to.
type dials struct {
	mu   sync.Mutex
	last string
}

func (d *dials) wrap(c net.Conn) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	if address := c.RemoteAddr().String(); address != cluster.Address {
		d.last = address
	}
	return c
}

// dataNode returns the number of the DataNode that was connected to last: the head of the pipeline.
func (d *dials) dataNode(t *testing.T) int {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.Index(cluster.DataAddresses, d.last)
	if i < 0 {
		t.Fatalf("no DataNode has the address %q", d.last)
	}
	return i
}

// A DataNode of the pipeline dies in the middle of a unit: the unit is written again, nothing of it is visible before.
func TestDataNodeKilledMidWrite(t *testing.T) {
	for _, c := range []struct {
		name   string
		copies int
		head   bool
		stays  bool // dead until the file is there
	}{
		{"the only one", 1, true, true},
		{"the head of two", 2, true, false},
		// The library notices nothing before it has sent all.
		{"the second of two", 2, false, false},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "_"), func(t *testing.T) {
			var connected dials
			victim := -1
			opts := options(t)
			opts.Replication, opts.dialed = c.copies, connected.wrap
			var back sync.Once
			opts.Logger = slog.New(logHandler{t, func(r slog.Record) {
				if victim >= 0 && !c.stays && r.Level > slog.LevelDebug {
					back.Do(func() { restart(t, cluster.DataNodes[victim]) })
				}
			}})
			s := open(t, opts)
			data := blobtest.Pattern(2, 4<<20)
			content := &hook{data: data, offset: 3<<20 + 300<<10, at: func() {
				victim = connected.dataNode(t)
				if !c.head {
					victim = 1 - victim
				}
				if err := cluster.DataNodes[victim].Kill(); err != nil {
					t.Error(err)
				}
				if all := allNames(t, s); len(all) > 0 {
					t.Errorf("visible while it is written: %q", all)
				}
			}}
			start := time.Now()
			if _, err := s.Create(t.Context(), "folder/file", content.open); err != nil {
				t.Fatal(err)
			}
			t.Logf("report: kill -9 of %s: %d attempts, %v", c.name, content.starts.Load(), time.Since(start).Round(100*time.Millisecond))
			if content.starts.Load() < 2 {
				t.Error("the loss of the DataNode was not noticed")
			}
			whole(t, s, "folder/file", data)
			if !cluster.DataNodes[victim].Running() {
				restart(t, cluster.DataNodes[victim])
			}
			ready(t)
		})
	}
}

// Without a DataNode a unit fails by ErrUnavailable and leaves nothing, not even an empty file; when one is back it succeeds.
func TestNoDataNode(t *testing.T) {
	opts := options(t)
	impatient := opts
	impatient.RetryFor = time.Millisecond
	hasty := open(t, impatient)
	for _, d := range cluster.DataNodes {
		if err := d.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := hasty.Create(t.Context(), "file", blob.Bytes(blobtest.Pattern(3, 2<<20))); !errors.Is(err, blob.ErrUnavailable) {
		t.Errorf("got %v, want %v", err, blob.ErrUnavailable)
	}
	if all := allNames(t, hasty); len(all) > 0 {
		t.Errorf("files: %q", all)
	}
	noTemporaries(t, hasty)
	hasty.Close()

	var back sync.Once
	opts.Logger = slog.New(logHandler{t, func(slog.Record) {
		back.Do(func() { restart(t, cluster.DataNodes[0], cluster.DataNodes[1]) })
	}})
	s := open(t, opts)
	data := blobtest.Pattern(3, 2<<20)
	if _, err := s.Create(t.Context(), "file", blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	whole(t, s, "file", data)
	ready(t)
}

// DataNodes that do not answer: the caller's deadline holds, and what was begun ends by itself.
func TestDataNodesPaused(t *testing.T) {
	opts := options(t)
	opts.CallTimeout = 2 * time.Second
	s := open(t, opts)
	data := blobtest.Pattern(4, 4<<20)
	if _, err := s.Create(t.Context(), "before", blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	for _, d := range cluster.DataNodes {
		if err := d.Pause(); err != nil {
			t.Fatal(err)
		}
		defer d.Resume()
	}
	for what, call := range map[string]func(context.Context) error{
		"create": func(ctx context.Context) error {
			_, err := s.Create(ctx, "file", blob.Bytes(data))
			return err
		},
		"read": func(ctx context.Context) error {
			r, err := s.Open(ctx, "before", 0, -1)
			if err != nil {
				return err
			}
			defer r.Close()
			_, err = io.Copy(io.Discard, r)
			return err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		start := time.Now()
		if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: got %v", what, err)
		}
		cancel()
		if took := time.Since(start); took > opts.RetryFor/2 {
			t.Errorf("%s took %v, its limit was 1 s", what, took)
		}
	}
	start := time.Now()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if took := time.Since(start); took > 2*time.Minute {
		t.Errorf("close took %v", took)
	}
	for _, d := range cluster.DataNodes {
		if err := d.Resume(); err != nil {
			t.Error(err)
		}
	}
	ready(t)
}

// A NameNode that does not answer: every call ends, by the caller's deadline or by our own, and works as soon as it answers again.
func TestNameNodePaused(t *testing.T) {
	opts := options(t)
	patient := open(t, opts)
	if _, err := patient.Create(t.Context(), "file", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	opts.CallTimeout, opts.RetryFor = 500*time.Millisecond, time.Second
	s, err := Open(t.Context(), opts)
	for began := time.Now(); err != nil && time.Since(began) < time.Minute; { // it tries once, and the NameNode may be busy
		s, err = Open(t.Context(), opts)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	if err := cluster.NameNode.Pause(); err != nil {
		t.Fatal(err)
	}
	defer cluster.NameNode.Resume()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	start := time.Now()
	if _, err := s.Stat(ctx, "file"); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > time.Minute {
		t.Errorf("the caller's limit of 200 ms: %v after %v", err, time.Since(start))
	}
	start = time.Now()
	if _, err := s.Stat(t.Context(), "file"); !errors.Is(err, blob.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
	t.Logf("report: a call gave up %v after the NameNode had stopped answering", time.Since(start).Round(100*time.Millisecond))
	start = time.Now()
	closing, err := s.closeWithin(time.Minute)
	if err != nil || !closing {
		t.Errorf("close: %v after %v", err, time.Since(start))
	}
	if err := cluster.NameNode.Resume(); err != nil {
		t.Fatal(err)
	}
	if _, err := patient.Stat(t.Context(), "file"); err != nil {
		t.Error(err)
	}
}

// closeWithin says whether Close ended in time.
func (s *Store) closeWithin(limit time.Duration) (bool, error) {
	done := make(chan error, 1)
	go func() { done <- s.Close() }()
	select {
	case err := <-done:
		return true, err
	case <-time.After(limit):
		return false, nil
	}
}

// The NameNode dies in the middle of a unit: the same store carries on when it is back.
func TestNameNodeKilledMidWrite(t *testing.T) {
	s := open(t, options(t))
	data := blobtest.Pattern(5, 4<<20)
	content := &hook{data: data, offset: 2 << 20, at: func() {
		if err := cluster.NameNode.Kill(); err != nil {
			t.Error(err)
		}
		restart(t, cluster.NameNode)
	}}
	start := time.Now()
	if _, err := s.Create(t.Context(), "file", content.open); err != nil {
		t.Fatal(err)
	}
	t.Logf("report: %d attempts, %v with the NameNode killed and started again", content.starts.Load(), time.Since(start).Round(100*time.Millisecond))
	if content.starts.Load() < 2 {
		t.Error("the loss of the NameNode was not noticed")
	}
	ready(t)
	if err := blobtest.Verify(t.Context(), s, "file", data); err != nil {
		t.Error(err)
	}
	if all := allNames(t, s); !slices.Equal(all, []string{"file"}) {
		t.Errorf("files: %q", all)
	}
}

func setSafeMode(t *testing.T, n namenode, action protoreflect.EnumNumber) {
	t.Helper()
	if err := execute(n, "setSafeMode", "SetSafeMode", map[string]any{"action": action}); err != nil {
		t.Error(err)
	}
}

// In safe mode reads work and writes wait.
func TestSafeMode(t *testing.T) {
	const leave, enter = 1, 2
	_, n := superuser(t)
	opts := options(t)
	var repeated counter
	opts.Logger = slog.New(logHandler{t, func(r slog.Record) {
		if repeated.Add(1) == 2 {
			setSafeMode(t, n, leave)
		}
	}})
	s := open(t, opts)
	if _, err := s.Create(t.Context(), "before", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	repeated.Store(0)
	setSafeMode(t, n, enter)
	defer setSafeMode(t, n, leave)
	if err := blobtest.Verify(t.Context(), s, "before", []byte("x")); err != nil {
		t.Error(err)
	}
	if err := s.Remove(t.Context(), "before"); err != nil {
		t.Error(err)
	}
	if repeated.Load() < 2 {
		t.Errorf("the remove was repeated %d times in safe mode", repeated.Load())
	}
	impatient := opts
	impatient.RetryFor = time.Millisecond
	impatient.Logger = nil
	hasty := open(t, impatient)
	setSafeMode(t, n, enter)
	if _, err := hasty.Create(t.Context(), "file", blob.Bytes(nil)); !errors.Is(err, blob.ErrUnavailable) || !strings.Contains(err.Error(), "safe mode") {
		t.Errorf("got %v", err)
	}
}

// A quota cuts a file in the middle, and the library's Close says nothing of it.
func TestQuota(t *testing.T) {
	_, n := superuser(t)
	s := open(t, options(t))
	const unchanged = uint64(1<<63 - 1)
	if err := execute(n, "setQuota", "SetQuota", map[string]any{"path": s.opts.root, "namespaceQuota": unchanged, "storagespaceQuota": uint64(5 << 20)}); err != nil {
		t.Fatal(err)
	}
	_, err := s.Create(t.Context(), "file", blob.Bytes(blobtest.Pattern(6, 8<<20)))
	if !errors.Is(err, blob.ErrFull) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v", err)
	}
	if all := allNames(t, s); len(all) > 0 {
		t.Errorf("files: %q", all)
	}
	noTemporaries(t, s)
	// What fits goes on.
	if _, err := s.Create(t.Context(), "small", blob.Bytes(blobtest.Pattern(7, 1<<20))); err != nil {
		t.Error(err)
	}
}

// breaker breaks the connection to the NameNode at the first call of a method: before it is sent, or before its reply arrives.
type breaker struct {
	method string
	reply  bool
	done   counter
}

func (b *breaker) wrap(c net.Conn) net.Conn { return &breaking{Conn: c, breaker: b} }

type breaking struct {
	net.Conn
	breaker *breaker
	cut     bool
}

var errBroken = errors.New("the connection was broken on purpose")

func (c *breaking) Write(p []byte) (int, error) {
	// The name in a request has its length before it: "create" is not part of another one.
	name := append([]byte{byte(len(c.breaker.method))}, c.breaker.method...)
	if !bytes.Contains(p, name) || c.breaker.done.Add(1) != 1 {
		return c.Conn.Write(p)
	}
	if !c.breaker.reply {
		return 0, errBroken
	}
	c.cut = true
	return c.Conn.Write(p)
}

func (c *breaking) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.cut {
		return 0, errBroken // the call was carried out; its reply is lost
	}
	return n, err
}

// Whatever call to the NameNode is lost, on its way there or on its way back: each operation has its effect, once.
func TestLostCalls(t *testing.T) {
	for _, method := range []string{"getServerDefaults", "getFileInfo", "create", "addBlock", "updateBlockForPipeline", "complete", "getBlockLocations", "mkdirs", "rename2", "getListing", "delete"} {
		for _, reply := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,reply=%v", method, reply), func(t *testing.T) {
				opts := options(t)
				s := open(t, opts)
				b, c := &breaker{method: method, reply: reply}, s.client(t)
				s.opts.dialed = b.wrap
				c.broken.Store(true) // connect again, through the breaker
				data := blobtest.Pattern(8, 1<<20+100)
				name := "folder/file"
				if method == "rename2" {
					name = "file" // the first rename of the other one fails: its folder is missing
				}
				if _, err := s.Create(t.Context(), name, blob.Bytes(data)); err != nil {
					t.Error(err)
				}
				if err := blobtest.Verify(t.Context(), s, name, data); err != nil {
					t.Error(err)
				}
				if all := allNames(t, s); !slices.Equal(all, []string{name}) {
					t.Errorf("files: %q", all)
				}
				if _, err := s.Create(t.Context(), name, blob.Bytes(nil)); !errors.Is(err, fs.ErrExist) {
					t.Errorf("a second create: %v", err)
				}
				if err := s.Remove(t.Context(), name); err != nil {
					t.Error(err)
				}
				if all := allNames(t, s); len(all) > 0 {
					t.Errorf("files after the remove: %q", all)
				}
				if b.done.Load() == 0 {
					t.Error("no call was broken")
				}
			})
		}
	}
}

// The NameNode's rename refuses an existing target, also for another client; the library's own would replace it.
func TestRenameIsExclusive(t *testing.T) {
	c, n := superuser(t)
	dir := folder(t)
	if err := c.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"from", "to"} {
		w, err := c.CreateFile(dir+"/"+name, 1, 1<<20, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	err := renameExclusive(n, dir+"/from", dir+"/to")
	if meaning, _ := translate(err); !errors.Is(meaning, fs.ErrExist) {
		t.Errorf("got %v", err)
	}
	if err := renameExclusive(n, dir+"/from", dir+"/free"); err != nil {
		t.Error(err)
	}
}

// A file that a dead process has left open is removed when it is old enough, and what is in use is not.
func TestStaleTemporaries(t *testing.T) {
	s := open(t, options(t))
	if _, err := s.Create(t.Context(), "first", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	// The dead process is a client that never closes its file.
	dead, err := hdfs.NewClient(hdfs.ClientOptions{Addresses: []string{cluster.Address}, User: "tester"})
	if err != nil {
		t.Fatal(err)
	}
	w, err := dead.CreateFile(s.path(".tmp/LEFT"), 1, 1<<20, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	dead.Close()

	if _, err := s.Create(t.Context(), "second", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	if left := temporaries(t, s); !slices.Equal(left, []string{"LEFT"}) {
		t.Errorf("a young temporary file was not left alone: %q", left)
	}
	opts := options(t)
	opts.staleAfter = time.Nanosecond
	next := open(t, opts)
	if _, err := next.Create(t.Context(), "third", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	noTemporaries(t, next)
	if all := allNames(t, next); !slices.Equal(all, []string{"first", "second", "third"}) {
		t.Errorf("files: %q", all)
	}
	_ = w.Close() // ends the library's goroutines
}

// A temporary file that somebody removes while it is written costs an attempt, and nothing else.
func TestTemporaryRemovedMeanwhile(t *testing.T) {
	c, _ := superuser(t)
	s := open(t, options(t))
	data := blobtest.Pattern(9, 3<<20)
	content := &hook{data: data, offset: 2<<20 + 7, at: func() {
		if err := c.RemoveAll(s.path(temporaryDir)); err != nil {
			t.Error(err)
		}
	}}
	if _, err := s.Create(t.Context(), "file", content.open); err != nil {
		t.Fatal(err)
	}
	if content.starts.Load() != 2 {
		t.Errorf("%d attempts", content.starts.Load())
	}
	whole(t, s, "file", data)
}

// A root that somebody removed is an error, not an empty store, and is not made anew.
func TestRootThatIsGone(t *testing.T) {
	c, _ := superuser(t)
	s := open(t, options(t))
	if err := c.RemoveAll(s.opts.root); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Create(t.Context(), "folder/file", blob.Bytes(nil)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("create: %v", err)
	}
	for _, err := range s.List(t.Context(), "") {
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("list: %v", err)
		}
	}
	if _, err := c.Stat(s.opts.root); !os.IsNotExist(err) {
		t.Errorf("the folder was made anew: %v", err)
	}
}

func TestSeveralNameNodes(t *testing.T) {
	opts := options(t)
	opts.URL = "hdfs://127.0.0.1:1," + cluster.Address + folder(t)
	s := open(t, opts)
	if _, err := s.Create(t.Context(), "file", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	// By the configuration directory that the cluster hands out, and by a nameservice.
	opts.URL, opts.ConfDir = "hdfs://"+folder(t), cluster.ConfDir
	whole(t, open(t, opts), "file", []byte("x"))
	opts.URL = "hdfs://service" + folder(t)
	opts.ConfDir = confDir(t, "dfs.ha.namenodes.service", "a,b", "dfs.namenode.rpc-address.service.a", "127.0.0.1:1", "dfs.namenode.rpc-address.service.b", cluster.Address)
	whole(t, open(t, opts), "file", []byte("x"))
}

// The first NameNode never answers: the second one is used long before a call times out, and stays in use.
func TestSilentNameNodeIsPassed(t *testing.T) {
	for kind, silent := range tcpproxy.Silent {
		t.Run(kind, func(t *testing.T) {
			opts := options(t)
			opts.URL, opts.CallTimeout = "hdfs://"+silent(t)+","+cluster.Address+folder(t), time.Hour
			s := open(t, opts)
			c := s.client(t)
			if _, err := s.Create(t.Context(), "file", blob.Bytes([]byte("x"))); err != nil {
				t.Fatal(err)
			}
			if s.client(t) != c {
				t.Error("the connection was replaced")
			}
		})
	}
}

// Many calls while no NameNode answers: they share an attempt to connect, and Close waits for no more than that.
func TestCallsShareAnAttemptToConnect(t *testing.T) {
	still, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer still.Close()
	s := open(t, options(t))
	c := s.client(t)
	s.opts.client.Addresses, s.opts.CallTimeout = []string{still.Addr().String()}, 3*time.Second
	var attempts counter
	s.opts.dialed = func(c net.Conn) net.Conn { attempts.Add(1); return c }
	c.broken.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var calls sync.WaitGroup
	for range 20 {
		calls.Go(func() {
			if _, err := s.Stat(ctx, "file"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		})
	}
	calls.Wait()
	start := time.Now()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if n := attempts.Load(); n > 2 { // a call may have come late
		t.Errorf("%d attempts, close took %v", n, time.Since(start))
	}
}

func TestPermissions(t *testing.T) {
	s := open(t, options(t))
	if _, err := s.Create(t.Context(), "file", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	opts := options(t)
	opts.User = "stranger"
	stranger, err := Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stranger.Close() })
	if _, err := stranger.Create(t.Context(), "other", blob.Bytes(nil)); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("create: %v", err)
	}
	if err := stranger.Remove(t.Context(), "file"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("remove: %v", err)
	}
	opts.URL = "hdfs://" + cluster.Address + "/forbidden"
	if _, err := Open(t.Context(), opts); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "/forbidden: permission denied to user stranger") {
		t.Errorf("open: %v", err)
	}
}

func TestTheSuperuserLeavesFoldersToTheirOwner(t *testing.T) {
	s, opts := open(t, options(t)), options(t)
	opts.User = hadoop.OSUser()
	admin, err := Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { admin.Close() })
	if _, err := admin.Create(t.Context(), "a/b/first", blob.Bytes(nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Create(t.Context(), "a/b/second", blob.Bytes(nil)); err != nil {
		t.Error(err)
	}
	if err := s.Remove(t.Context(), "a/b/first"); err != nil {
		t.Error(err)
	}
}

// Encryption zones and erasure-coded folders are refused by name: the library would read and write raw bytes there.
func TestEncryptedAndErasureCoded(t *testing.T) {
	c, n := superuser(t)
	const policy = "XOR-2-1-1024k"
	if err := execute(n, "enableErasureCodingPolicy", "EnableErasureCodingPolicy", map[string]any{"ecPolicyName": policy}); err != nil {
		t.Fatal(err)
	}
	for want, set := range map[string]func(dir string) error{
		"encryption zone": func(dir string) error {
			return execute(n, "createEncryptionZone", "CreateEncryptionZone", map[string]any{"src": dir, "keyName": encryptionKey})
		},
		"erasure-coded (policy " + policy + ")": func(dir string) error {
			return execute(n, "setErasureCodingPolicy", "SetErasureCodingPolicy", map[string]any{"src": dir, "ecPolicyName": policy})
		},
	} {
		dir := folder(t) + "/" + strings.Fields(want)[0]
		if err := c.MkdirAll(dir, 0o777); err != nil {
			t.Fatal(err)
		}
		if err := set(dir); err != nil {
			t.Fatal(err)
		}
		opts := options(t)
		// The folder itself, and one that would be made below it.
		for _, below := range []string{"", "/below"} {
			opts.URL, opts.User = "hdfs://"+cluster.Address+dir+below, hadoop.OSUser()
			if _, err := Open(t.Context(), opts); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), want) || !strings.HasSuffix(err.Error(), "use webhdfs://127.0.0.1:9870"+dir+below) {
				t.Errorf("%s%s: got %v", want, below, err)
			}
		}
	}
	// A zone below a folder that is in use: a file is not renamed into it.
	opts := options(t)
	opts.User = hadoop.OSUser()
	s := open(t, opts)
	_, err := s.Create(t.Context(), "encryption/file", blob.Bytes([]byte("x")))
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("create in a zone: %v", err)
	}
	// A file that lies in one already, however it came there.
	w, err := c.CreateFile("/.reserved/raw"+folder(t)+"/encryption/raw", 1, 1<<20, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Open(t.Context(), "encryption/raw", 0, -1); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("open in a zone: %v", err)
	}
}

// blockFiles are the files in which DataNodes keep the blocks of at least this size.
func blockFiles(t *testing.T, bytes int64) []string {
	t.Helper()
	var found []string
	for _, dir := range cluster.DataDirs {
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !strings.HasPrefix(entry.Name(), "blk_") || strings.HasSuffix(entry.Name(), ".meta") {
				return nil // what is removed meanwhile is not ours
			}
			if info, err := entry.Info(); err == nil && info.Size() == bytes {
				found = append(found, path)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}

// Damage on a DataNode's disk is an error of the reader, never other bytes; a second copy is used instead.
func TestDamagedBlocks(t *testing.T) {
	for i, c := range []struct {
		name   string
		copies int
		damage func(t *testing.T, block string)
		reads  bool
	}{
		{"a flipped bit", 1, flip, false},
		{"a flipped bit, second copy", 2, flip, true},
		{"cut", 1, func(t *testing.T, block string) {
			if err := os.Truncate(block, 300_000); err != nil {
				t.Fatal(err)
			}
		}, false},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "_"), func(t *testing.T) {
			opts := options(t)
			opts.RetryFor, opts.Replication = time.Millisecond, c.copies
			s := open(t, opts)
			size := 600_001 + i // tells its block from all others
			data := blobtest.Pattern(uint64(20+i), size)
			if _, err := s.Create(t.Context(), "file", blob.Bytes(data)); err != nil {
				t.Fatal(err)
			}
			blocks := blockFiles(t, int64(size))
			if len(blocks) != c.copies {
				t.Fatalf("block files: %q", blocks)
			}
			c.damage(t, blocks[0])
			for range 6 { // of two copies, either may be asked first
				r, err := s.Open(t.Context(), "file", 0, -1)
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(r)
				r.Close()
				if c.reads && (err != nil || !bytes.Equal(got, data)) {
					t.Errorf("with a good copy: %d bytes, %v", len(got), err)
				}
				if !c.reads && (!errors.Is(err, blob.ErrCorrupt) && !errors.Is(err, blob.ErrUnavailable)) {
					t.Errorf("got %d bytes, %v", len(got), err)
				}
				if !bytes.HasPrefix(data, got) {
					t.Error("other bytes than were written")
				}
			}
		})
	}
}

func flip(t *testing.T, block string) {
	t.Helper()
	data, err := os.ReadFile(block)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	if err := os.WriteFile(block, data, 0o644); err != nil {
		t.Fatal(err)
	}
}

// A reader that is open while its file is replaced does not go on in the other one.
func TestReplacedWhileRead(t *testing.T) {
	s := open(t, options(t))
	data := blobtest.Pattern(10, 3<<20)
	if _, err := s.Create(t.Context(), "file", blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	r, err := s.Open(t.Context(), "file", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := s.Remove(t.Context(), "file"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Create(t.Context(), "file", blob.Bytes(blobtest.Pattern(11, 3<<20))); err != nil {
		t.Fatal(err)
	}
	// DataNodes may still have all of it.
	got, err := io.ReadAll(r)
	if err != nil && !errors.Is(err, fs.ErrNotExist) || err == nil && len(got) < len(data) || !bytes.HasPrefix(data, got) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// Many small files at once on one connection: HDFS often has not completed a file when it is closed, which is no failure.
func TestSmallFiles(t *testing.T) {
	const workers, each = 4, 15
	var waits, repeats counter
	opts := options(t)
	opts.Logger = slog.New(logHandler{t, func(r slog.Record) {
		if r.Level == slog.LevelDebug {
			waits.Add(1)
		} else {
			repeats.Add(1)
		}
	}})
	s := open(t, opts)
	start := time.Now()
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for i := range each {
				if _, err := s.Create(t.Context(), fmt.Sprintf("%d/%d", w, i), blob.Bytes(blobtest.Pattern(uint64(i), 1000))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	t.Logf("report: %d small files in %v, %d closes said \"replicating\", %d attempts were repeated", workers*each, time.Since(start).Round(time.Millisecond), waits.Load(), repeats.Load())
	if n := len(allNames(t, s)); n != workers*each {
		t.Errorf("%d files", n)
	}
	// The library forgets connections instead of closing them; the garbage collector does.
	var open int
	for limit := time.Now().Add(time.Minute); time.Now().Before(limit); time.Sleep(20 * time.Millisecond) {
		runtime.GC()
		if open = sockets(t); open <= workers {
			break
		}
	}
	if open > workers {
		t.Errorf("%d connections are open after %d files", open, workers*each)
	}
}

// sockets counts those of this process, but for the UDP sockets that reserve ports.
func sockets(t *testing.T) int {
	t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, fd := range fds {
		number, _ := strconv.Atoi(fd.Name())
		if kind, err := syscall.GetsockoptInt(number, syscall.SOL_SOCKET, syscall.SO_TYPE); err == nil && kind == syscall.SOCK_STREAM {
			n++
		}
	}
	return n
}
