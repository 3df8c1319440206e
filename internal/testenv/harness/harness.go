// Package harness runs Pegasus nodes as real processes on loopback addresses. Every test and test
// program that needs processes uses it, also for other servers.
package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// environment is the one that the process started with. Tests may change where Go finds its settings.
var environment = os.Environ()

// Main is the main function of a test program. SIGINT and SIGTERM end the context of run.
func Main(run func(ctx context.Context, args []string, stdout, stderr io.Writer) int) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// SourceDir returns the root of the source tree.
func SourceDir(ctx context.Context) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/pegasuskv/pegasus")
	cmd.Env = environment
	out, err := Output(cmd)
	return strings.TrimSpace(string(out)), err
}

// Overlay writes sources into dir, and returns the file with which go build -overlay reads each in
// place of its path. The tree itself is not touched.
func Overlay(dir string, sources map[string][]byte) (string, error) {
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = filepath.Join(dir, fmt.Sprintf("overlay%d.go", len(replace)))
		if err := os.WriteFile(replace[path], source, 0o644); err != nil {
			return "", err
		}
	}
	file := filepath.Join(dir, "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": replace}) // of strings
	return file, os.WriteFile(file, text, 0o644)
}

// Build compiles the pegasus command into dir, with further flags of go build, and returns its path.
// A test calls it, and never TestMain: see testenv.DependOnTree.
func Build(ctx context.Context, dir string, flags ...string) (string, error) {
	if err := testenv.DependOnTree(); err != nil {
		return "", err
	}
	binary := filepath.Join(dir, "pegasus")
	args := slices.Concat([]string{"run", "-exec", "cp"}, flags, []string{"github.com/pegasuskv/pegasus/cmd/pegasus", binary}) // go run caches what it links, go build does not
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = environment
	_, err := Output(cmd)
	if err == nil { // tests would wait minutes for a binary that cannot start
		_, err = Output(exec.CommandContext(ctx, binary, "--help"))
	}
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

// ProcValue reads a "key: number" line of /proc/PID/file. It returns 0 if the process has exited.
func ProcValue(pid int, file, key string) (n int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	_, rest, _ := strings.Cut(string(text), key+":")
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// Tail returns the last bytes of a log, or why it cannot be read.
func Tail(log string, bytes int) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-bytes):])
}

// KeysOf returns n hash keys that are all in one of so many partitions.
func KeysOf(prefix string, partition, partitions int32, n int) (all [][]byte) {
	for i := 0; len(all) < n; i++ {
		key := fmt.Appendf(nil, "%s-%09d", prefix, i)
		if keys.PartitionOf(keys.Hash(key), partitions) == partition {
			all = append(all, key)
		}
	}
	return all
}
