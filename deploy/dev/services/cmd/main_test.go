package main

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Up prints addresses that answer, refuses a second start, and Down leaves nothing behind.
func TestUpAndDown(t *testing.T) {
	testenv.Slow(t)
	dir := filepath.Join(t.TempDir(), "services")
	command := func(args ...string) (int, string) {
		var out bytes.Buffer
		code := run(t.Context(), append([]string{"-dir", dir, "-datanodes", "0"}, args...), &out, &out)
		return code, out.String()
	}
	t.Cleanup(func() { _, _ = services.Down(context.Background(), dir) })
	code, out := command("up")
	if code != 0 {
		t.Fatalf("up: %d\n%s", code, out)
	}
	written, err := os.ReadFile(filepath.Join(dir, services.AddressFile))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out, string(written)) {
		t.Errorf("printed %q, the file has %q", out, written)
	}
	_, address, ok := strings.Cut(strings.TrimSpace(string(written)), "KAFKA_BROKERS=")
	if !ok {
		t.Fatalf("no KAFKA_BROKERS in %q", written)
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if code, out := command("up"); code != 1 || !strings.Contains(out, "run already") {
		t.Errorf("a second up: %d %s", code, out)
	}
	if code, out := command("down"); code != 0 || !strings.Contains(out, "broker 1") {
		t.Errorf("down: %d %s", code, out)
	}
	if conn, err := net.Dial("tcp", address); err == nil {
		conn.Close()
		t.Errorf("%s still answers", address)
	}
	if code, out := command("down"); code != 0 || !strings.Contains(out, "0 ended") {
		t.Errorf("a second down: %d %s", code, out)
	}
}

func TestUsage(t *testing.T) {
	for _, args := range [][]string{{}, {"sideways"}, {"-no-such-flag", "up"}, {"up", "down"}} {
		var out bytes.Buffer
		if code := run(t.Context(), args, &out, &out); code != 2 || !strings.Contains(out.String(), "usage:") {
			t.Errorf("%v: %d %s", args, code, out.String())
		}
	}
	var out bytes.Buffer
	if code := run(t.Context(), []string{"-dir", t.TempDir(), "-brokers", "2", "up"}, &out, &out); code != 1 || !strings.Contains(out.String(), "2 brokers") {
		t.Errorf("two brokers: %d %s", code, out.String())
	}
}
