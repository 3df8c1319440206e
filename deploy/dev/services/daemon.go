package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	pollEvery = 50 * time.Millisecond
	// stopLimit bounds an orderly stop. A Kafka node that has lost its quorum would otherwise take minutes.
	stopLimit = 15 * time.Second
)

// Daemon is one server process, which can be started again after it ended: on the same ports and data. Its methods may be called
// from several goroutines.
type Daemon struct {
	Name string // for people: "broker 1"
	Log  string // the file that takes what the process prints; appended to

	command  []string
	detached bool // survives this process
	process  harness.Process
}

// Start starts the process. It does not wait until the service answers: what the daemon belongs to has a Ready for that.
func (d *Daemon) Start() error {
	cmd := exec.Command(d.command[0], d.command[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: d.detached}
	return d.process.Exec(d.Name, d.Log, cmd)
}

// launch starts daemons and calls ready, which waits for them. On failure nothing is left running.
func launch(ctx context.Context, ready func(context.Context) error, daemons ...*Daemon) error {
	for _, d := range daemons {
		if err := d.Start(); err != nil {
			return errors.Join(err, killAll(daemons...))
		}
	}
	if err := ready(ctx); err != nil {
		return errors.Join(err, killAll(daemons...))
	}
	return nil
}

// Running says whether the process lives; a paused one does.
func (d *Daemon) Running() bool { return d.process.Alive() }

// Pid is the process id of the last start, 0 before the first.
func (d *Daemon) Pid() int { return d.process.Pid() }

func (d *Daemon) signal(s syscall.Signal) error {
	if d.Pid() == 0 {
		return fmt.Errorf("%s was never started", d.Name)
	}
	if err := d.process.Ended(); err != nil {
		return err
	}
	d.process.Signal(s)
	return nil
}

// Kill ends the process as kill -9 does, and waits until it is gone. A process that has ended already is no error.
func (d *Daemon) Kill() error {
	d.process.Kill()
	return nil
}

// Pause stops the process where it is (SIGSTOP): its connections stay open, and nothing answers once it returns.
func (d *Daemon) Pause() error {
	err := d.signal(syscall.SIGSTOP)
	for err == nil && d.Running() && !stands(d.Pid()) {
		time.Sleep(time.Millisecond)
	}
	return err
}

// stands says whether all threads of a process have stopped: those on other processors go on for a moment behind the signal. Where there is no /proc they are
// taken to stand.
func stands(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	return !slices.ContainsFunc(threads, func(thread string) bool {
		text, err := os.ReadFile(thread)
		_, state, _ := strings.Cut(string(text), ") ") // behind the name of the program
		return err == nil && !strings.HasPrefix(state, "T")
	})
}

// Resume lets a paused process go on.
func (d *Daemon) Resume() error { return d.signal(syscall.SIGCONT) }

// Stop asks the process to end (SIGTERM) and kills it when it has not done so after a while.
func (d *Daemon) Stop() error {
	d.process.Terminate(stopLimit)
	return nil
}

func killAll(daemons ...*Daemon) error {
	var errs []error
	for _, d := range daemons {
		errs = append(errs, d.Kill())
	}
	return errors.Join(errs...)
}

// Tail returns the last bytes of the log.
func (d *Daemon) Tail(bytes int) string { return harness.Tail(d.Log, bytes) }

func poll(ctx context.Context, try func() error) error { return harness.Poll(ctx, pollEvery, try) }

// freePorts returns n ports of 127.0.0.1 on which nobody listens.
func freePorts(n int) (ports []int, err error) {
	ports = make([]int, n)
	for i := 0; i < n && err == nil; i++ {
		ports[i], err = testenv.ReservePort()
	}
	return ports, err
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// processStart is the moment a process was started, as /proc shows it: with the pid it names a process for good.
func processStart(pid int) (string, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "", err
	}
	_, rest, _ := strings.Cut(string(data), ") ") // the name in brackets may contain spaces
	fields := strings.Fields(rest)
	if len(fields) < 20 {
		return "", fmt.Errorf("/proc/%d/stat: unreadable: %q", pid, data)
	}
	return fields[19], nil
}
