package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/server/ports"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func expect(t *testing.T, f Finding, verdict Verdict, found string) {
	t.Helper()
	if f.Verdict != verdict || !strings.Contains(f.Found, found) {
		t.Errorf("%s: %s %q, want %s with %q", f.Check, f.Verdict, f.Found, verdict, found)
	}
	if (f.Verdict == Fail || f.Verdict == Warn) && f.Advice == "" {
		t.Errorf("%s: %s without advice", f.Check, f.Verdict)
	}
}

func TestDataDir(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if f := DataDir(filepath.Join(dir, "new"))(ctx); f.Verdict == Fail {
		t.Errorf("a directory that is to be made: %+v", f)
	}
	expect(t, DataDir(filepath.Join(dir, "no", "where"))(ctx), Fail, "neither")
	expect(t, DataDir(file)(ctx), Fail, "not a directory")
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Errorf("left behind: %v, %v (doctor.D1)", left, err)
	}
}

func TestFsync(t *testing.T) {
	dir := t.TempDir()
	f := Fsync(dir)(context.Background())
	if !strings.Contains(f.Found, "median") {
		t.Errorf("found %+v", f)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v (doctor.D1)", left, err)
	}
	for worst, verdict := range map[time.Duration]Verdict{time.Millisecond: OK, 20 * time.Millisecond: Warn, time.Second: Fail} {
		expect(t, fsyncFinding("fsync", []time.Duration{worst, worst}), verdict, "p99")
	}
}

func TestSpace(t *testing.T) {
	for free, verdict := range map[uint64]Verdict{100: OK, 20: OK, 19: Warn, 5: Warn, 4: Fail, 0: Fail} {
		expect(t, spaceFinding("disk space", "/d", free<<30, 100<<30), verdict, "at /d")
	}
	if f := Space(t.TempDir())(context.Background()); f.Verdict == Unknown {
		t.Errorf("found %+v", f)
	}
}

func TestMemory(t *testing.T) {
	for percent, verdict := range map[uint64]Verdict{10: OK, 50: Warn, 80: Fail, 200: Fail} {
		expect(t, memoryFinding("memory", percent<<20, 100<<20), verdict, "memtables")
	}
}

func TestSharedMemory(t *testing.T) {
	expect(t, sharedMemoryFinding(1<<30, 12<<30, 3), OK, "3 of meta.members")
	f := sharedMemoryFinding(4<<30, 12<<30, 3)
	if expect(t, f, Warn, "100 %"); !strings.Contains(f.Advice, "2048MiB") {
		t.Errorf("advice %q", f.Advice)
	}
}

func TestOpenFiles(t *testing.T) {
	cfg := config.DefaultServer()
	expect(t, OpenFiles(cfg, 65_536, 1000)(t.Context()), OK, "1000 of at most 6656 replicas, 10000 data connections")
	expect(t, OpenFiles(cfg, 4096, 0)(t.Context()), Warn, "1024 data files")
	expect(t, OpenFiles(cfg, 4096, 1000)(t.Context()), Fail, "limit")
	expect(t, OpenFiles(cfg, 256, 0)(t.Context()), Fail, "limit")
}

func TestPort(t *testing.T) {
	ctx := context.Background()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := listener.Addr().String()
	expect(t, Port("listen.data", address, true)(ctx), Warn, "in use")
	expect(t, Port("listen.data", address, false)(ctx), Fail, "in use")
	listener.Close()
	expect(t, Port("listen.data", address, false)(ctx), OK, "free")
	expect(t, Port("listen.data", "192.0.2.1:1", false)(ctx), Fail, "192.0.2.1")
}

func TestOutgoingPorts(t *testing.T) {
	given := ports.Range{First: 32768, Last: 60999}
	expect(t, outgoingFinding("outgoing ports", given, []string{"127.0.0.1:34601", "127.0.0.1:8080", "127.0.0.1:34801"}), Warn, "contains the node's 34601 34801")
	expect(t, outgoingFinding("outgoing ports", given, []string{"127.0.0.1:8080"}), OK, "none of the node's ports")
	if f := OutgoingPorts("127.0.0.1:8080")(context.Background()); f.Verdict == Fail {
		t.Errorf("%+v", f)
	}
}

func TestClock(t *testing.T) {
	const skew = 500 * time.Millisecond
	at := func(offset time.Duration) Finding {
		return Clock("m", skew, func(context.Context) (time.Time, error) { return time.Now().Add(offset), nil })(context.Background())
	}
	expect(t, at(0), OK, "give or take")
	expect(t, at(350*time.Millisecond), Warn, "ahead")
	expect(t, at(-time.Second), Fail, "behind")
	down := Clock("m", skew, func(context.Context) (time.Time, error) { return time.Time{}, errors.New("refused") })
	expect(t, down(context.Background()), Unknown, "refused")
	// An answer that took long says little: it is not held against the clock.
	expect(t, clockFinding("clock", time.Second, 900*time.Millisecond, skew), OK, "1.00s ahead")
}

func TestRunEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	made := 0
	check := func(context.Context) Finding { cancel(); return Finding{} }
	Run(ctx, []Check{check, check}, func(Finding) { made++ })
	if made != 1 {
		t.Errorf("%d checks after the end", made-1)
	}
}
