//suite:norace
package services

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// A machine without the tools gets the line that installs them, not a skipped test.
func TestMissingTools(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("JAVA_HOME", "")
	t.Setenv(CacheVariable, t.TempDir())
	if _, err := StartHDFS(t.Context(), HDFSOptions{Dir: t.TempDir()}); err == nil || !strings.Contains(err.Error(), jars.InstallLine) {
		t.Errorf("without Java: got %v, want the install line", err)
	}
	if _, err := jars.Kafka.Fetch(t.Context()); err == nil || !strings.Contains(err.Error(), jars.InstallLine) {
		t.Errorf("without Maven: got %v, want the install line", err)
	}
}

func TestFreePorts(t *testing.T) {
	ports, err := freePorts(20)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int]bool{}
	for _, port := range ports {
		if seen[port] {
			t.Errorf("port %d came twice", port)
		}
		seen[port] = true
		listener, err := net.Listen("tcp", loopback(port))
		if err != nil {
			t.Error(err)
			continue
		}
		listener.Close()
	}
}

func sleeper(t *testing.T, seconds string) *Daemon {
	return &Daemon{Name: "sleeper", Log: filepath.Join(t.TempDir(), "log"), command: []string{"sh", "-c", "echo started; exec sleep " + seconds}}
}

func TestDaemon(t *testing.T) {
	d := sleeper(t, "600")
	if err := d.Kill(); err != nil {
		t.Errorf("kill before the start: %v", err)
	}
	if err := d.Pause(); err == nil {
		t.Error("a daemon that does not run was paused")
	}
	for i, end := range []func() error{d.Kill, d.Stop, func() error { return errors.Join(d.Pause(), d.Stop()) }} {
		if err := d.Start(); err != nil {
			t.Fatal(err)
		}
		// The log is looked at below: a process that ends before it has written anything leaves nothing there.
		err := poll(t.Context(), func() error {
			if lines := strings.Count(d.Tail(4000), "started\n"); lines != i+1 {
				return fmt.Errorf("%d starts in the log, want %d", lines, i+1)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Start(); err == nil {
			t.Error("it was started twice")
		}
		pid := d.Pid()
		if err := end(); err != nil {
			t.Error(err)
		}
		if d.Running() || syscall.Kill(pid, 0) == nil {
			t.Errorf("process %d still runs", pid)
		}
	}
	if err := d.Resume(); err == nil || !strings.Contains(err.Error(), "signal: terminated") || !strings.Contains(err.Error(), "started") {
		t.Errorf("the error of an ended daemon lacks its exit status or log: %v", err)
	}
}

func TestPause(t *testing.T) {
	d := sleeper(t, "600")
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	defer d.Kill()
	for _, act := range []struct {
		do   func() error
		want bool
	}{{d.Pause, true}, {d.Resume, false}, {d.Pause, true}} {
		err := act.do()
		if !act.want && err == nil { // to go on takes it a moment
			err = poll(t.Context(), func() error {
				if stands(d.Pid()) {
					return errors.New("it still stands")
				}
				return nil
			})
		}
		if err != nil || stands(d.Pid()) != act.want {
			t.Errorf("it stands: %v, want %v, %v", !act.want, act.want, err)
		}
	}
}

func TestDaemonThatCannotStart(t *testing.T) {
	d := &Daemon{Name: "nothing", Log: filepath.Join(t.TempDir(), "log"), command: []string{"/no/such/program"}}
	if err := d.Start(); err == nil || !strings.Contains(err.Error(), "nothing") {
		t.Errorf("got %v", err)
	}
	if d.Running() {
		t.Error("it runs")
	}
}

// No daemon outlives a test process that was killed (D3). The test starts itself as that process.
func TestDaemonsDieWithTheirStarter(t *testing.T) {
	const variable = "SERVICES_TEST_STARTER"
	if dir := os.Getenv(variable); dir != "" {
		d := &Daemon{Name: "orphan", Log: filepath.Join(dir, "log"), command: []string{"sleep", "600"}}
		if err := d.Start(); err != nil {
			t.Fatal(err)
		}
		fmt.Println("pid", d.Pid())
		select {} // until killed
	}
	starter := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	starter.Env = append(os.Environ(), variable+"="+t.TempDir())
	starter.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := starter.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := starter.Start(); err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Fscanf(out, "pid %d\n", &pid); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, 0); err != nil {
		t.Fatalf("the daemon does not run: %v", err)
	}
	if err := starter.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = starter.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = poll(ctx, func() error {
		// Its new parent may take a moment to bury it.
		if stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
			return fmt.Errorf("process %d still runs", pid)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
