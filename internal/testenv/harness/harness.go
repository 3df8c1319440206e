// Package harness runs Pegasus nodes as real processes on loopback addresses. Every test and test
// program that needs processes uses it.
package harness

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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

// ProcValue reads a "key: number" line of /proc/PID/file. It returns 0 if the process has exited.
func ProcValue(pid int, file, key string) (n int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	_, rest, _ := strings.Cut(string(text), key+":")
	_, _ = fmt.Sscan(rest, &n)
	return n
}
