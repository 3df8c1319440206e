package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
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

	mu     sync.Mutex // guards what follows
	pid    int        // 0 = not running
	exited chan struct{}
	state  string // how the process ended
}

// Start starts the process. It does not wait until the service answers: what the daemon belongs to has a Ready for that.
func (d *Daemon) Start() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running() {
		return fmt.Errorf("%s already runs, as process %d", d.Name, d.pid)
	}
	out, err := os.OpenFile(d.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	cmd := exec.Command(d.command[0], d.command[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if d.detached {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	}
	started, exited := make(chan error, 1), make(chan struct{})
	go func() {
		// The signal at the parent's death is sent when the *thread* that started the process ends, so that one is kept.
		runtime.LockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
			d.mu.Lock()
			d.state = cmd.ProcessState.String()
			d.mu.Unlock()
		}
		out.Close()
		close(exited)
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", d.Name, err)
	}
	d.pid, d.exited = cmd.Process.Pid, exited
	return nil
}

// running needs mu.
func (d *Daemon) running() bool {
	if d.exited == nil {
		return false
	}
	select {
	case <-d.exited:
		return false
	default:
		return true
	}
}

// Running says whether the process lives; a paused one does.
func (d *Daemon) Running() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.running()
}

// Pid is the process id of the last start, 0 before the first.
func (d *Daemon) Pid() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pid
}

func (d *Daemon) signal(s syscall.Signal) (exited <-chan struct{}, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.running() {
		return nil, fmt.Errorf("%s does not run", d.Name)
	}
	return d.exited, syscall.Kill(d.pid, s)
}

// Kill ends the process as kill -9 does, and waits until it is gone. A process that has ended already is no error.
func (d *Daemon) Kill() error {
	exited, err := d.signal(syscall.SIGKILL)
	if err != nil {
		if !d.Running() {
			return nil
		}
		return err
	}
	<-exited
	return nil
}

// Pause stops the process where it is (SIGSTOP): its connections stay open, and nothing answers once it returns.
func (d *Daemon) Pause() error {
	exited, err := d.signal(syscall.SIGSTOP)
	for err == nil && !stands(d.Pid()) {
		select {
		case <-exited:
			return nil
		case <-time.After(time.Millisecond):
		}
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
func (d *Daemon) Resume() error {
	_, err := d.signal(syscall.SIGCONT)
	return err
}

// Stop asks the process to end (SIGTERM) and kills it when it has not done so after a while.
func (d *Daemon) Stop() error { return stopAll(d) }

// stopAll asks all to end at once: Kafka's last node waits for its quorum if the others went before it.
func stopAll(daemons ...*Daemon) error {
	limit := time.After(stopLimit)
	var all []<-chan struct{}
	for _, d := range daemons {
		if exited, err := d.signal(syscall.SIGTERM); err == nil {
			_ = d.Resume() // a paused one would never see the signal
			all = append(all, exited)
		}
	}
	for _, exited := range all {
		select {
		case <-exited:
		case <-limit:
			return killAll(daemons...)
		}
	}
	return nil
}

func killAll(daemons ...*Daemon) error {
	var errs []error
	for _, d := range daemons {
		errs = append(errs, d.Kill())
	}
	return errors.Join(errs...)
}

// failed returns an error with the end of the log if the process has ended.
func (d *Daemon) failed() error {
	if d.Running() {
		return nil
	}
	d.mu.Lock()
	state := d.state
	d.mu.Unlock()
	return fmt.Errorf("%s has ended (%s); the end of its log %s:\n%s", d.Name, state, d.Log, d.Tail(4000))
}

// Tail returns the last bytes of the log.
func (d *Daemon) Tail(bytes int) string {
	data, err := os.ReadFile(d.Log)
	if err != nil {
		return err.Error()
	}
	return string(data[max(0, len(data)-bytes):])
}

// poll calls try until it returns nil, which ends it, or until ctx ends: then the last error is part of the result.
func poll(ctx context.Context, try func() error) error {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return nil
		}
		var fatal fatalError
		if errors.As(err, &fatal) {
			return fatal.error
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; last: %w", context.Cause(ctx), err)
		case <-tick.C:
		}
	}
}

// fatalError ends a poll at once.
type fatalError struct{ error }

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
