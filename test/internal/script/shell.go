package script

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// stepTimeout bounds a command with all its repetitions. It is generous, for a busy machine.
const stepTimeout = 2 * time.Minute

// prologue carries variables and functions over from one step to the next, as in one shell.
const prologue = "source ~/variables || exit 99; set -a; trap '{ export -p; declare -f; } >~/variables' EXIT\n"

// Shell runs steps in a directory, which is also their home. What they leave running is killed when
// the test ends.
type Shell struct {
	t     *testing.T
	dir   string
	env   []string
	group int // the process group of all commands
}

// NewShell returns a shell whose PATH begins with dir/bin, and that has the further variables env.
func NewShell(t *testing.T, dir string, env ...string) *Shell {
	t.Helper()
	// The leader kills its group when its input closes, even if the test is killed.
	leader := exec.Command("bash", "-c", "read; kill -KILL 0")
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := leader.StdinPipe()
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "variables"), nil, 0o600)
	}
	if err == nil {
		err = leader.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = input.Close()
		_ = leader.Wait() // it kills itself
	})
	env = append([]string{"PATH=" + dir + "/bin:" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir}, env...)
	return &Shell{t: t, dir: dir, env: env, group: leader.Process.Pid}
}

// Run executes a step and checks its outcome.
func (s *Shell) Run(step Step) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	for {
		cmd := exec.CommandContext(ctx, "bash", "-c", prologue+step.Command)
		cmd.Dir = s.dir
		cmd.Env = s.env
		cmd.WaitDelay = time.Second
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: s.group}
		output, err := cmd.CombinedOutput()
		if cmd.ProcessState != nil {
			err = step.check(cmd.ProcessState.ExitCode(), string(output))
		}
		if err == nil {
			s.t.Logf("$ %s\n%s", step.Command, output)
			return nil
		}
		if deadline, _ := ctx.Deadline(); !step.repeat || time.Until(deadline) < 10*time.Second ||
			retry.Sleep(ctx, 250*time.Millisecond) != nil {
			return fmt.Errorf("line %d: %w\n$ %s\n%s", step.Line, err, step.Command, output)
		}
	}
}
