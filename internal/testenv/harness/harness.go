// Package harness runs Pegasus nodes as real processes on loopback addresses. Every test and test
// program that needs processes uses it.
package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/retry"
)

// environment is the one that the process started with. Tests may change where Go finds its settings.
var environment = os.Environ()

// Build compiles the pegasus command into dir, with further flags of go build, and returns its path.
func Build(ctx context.Context, dir string, flags ...string) (string, error) {
	binary := filepath.Join(dir, "pegasus")
	args := slices.Concat([]string{"build", "-o", binary}, flags, []string{"github.com/pegasuskv/pegasus/cmd/pegasus"})
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = environment
	_, err := Output(cmd)
	return binary, err
}

// Output runs a command and returns its standard output. An error includes all that it printed.
func Output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s: %w\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return out, nil
}

// given has the addresses that FreeAddr has returned: a node that is down keeps its own.
var given sync.Map

// FreeAddr returns a loopback address that nothing listens on. Its port is below the ephemeral
// range, so that no outgoing connection takes it while a node is down.
func FreeAddr() (string, error) {
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 15000+rand.IntN(17000))
		if _, taken := given.LoadOrStore(addr, true); taken {
			continue
		}
		if l, err := net.Listen("tcp", addr); err == nil {
			return addr, l.Close()
		}
	}
	return "", errors.New("no free port between 15000 and 32000")
}

// Eventually repeats try until it succeeds. After limit it returns the last error.
func Eventually(ctx context.Context, limit time.Duration, try func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if err := try(ctx); err == nil || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

// ProcValue reads a "key: number" line of /proc/PID/file. It returns 0 if the process has exited.
func ProcValue(pid int, file, key string) (n int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	_, rest, _ := strings.Cut(string(text), key+":")
	_, _ = fmt.Sscan(rest, &n)
	return n
}
