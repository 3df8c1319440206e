package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Process is a server that can be started again after it has ended. The zero value has not been
// started yet. Its methods are safe for concurrent use.
type Process struct {
	mu        sync.Mutex // guards what follows
	name, log string
	process   *os.Process
	exited    chan struct{} // closed when the process is gone
	state     *os.ProcessState
	doomed    bool // its exit is expected
	paused    bool
	surprises []string
}

// errRunning is the error of Exec for a process that has not ended.
var errRunning = errors.New("already runs")

// Exec starts cmd, and appends its output to the file log. name is for messages. The process dies
// with this one, unless cmd asks for a session of its own.
func (p *Process) Exec(name, log string, cmd *exec.Cmd) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running() {
		return fmt.Errorf("%s %w, as process %d", name, errRunning, p.process.Pid)
	}
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	if !cmd.SysProcAttr.Setsid {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	started, exited := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // its state says the same
			p.noteExit(cmd.ProcessState, exited)
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	p.name = name
	p.log = log
	p.process = cmd.Process
	p.exited = exited
	p.doomed = false
	p.paused = false
	return nil
}

func (p *Process) noteExit(state *os.ProcessState, exited chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = state
	if !p.doomed {
		p.surprises = append(p.surprises, fmt.Sprintf("%s ended by itself at %s: %v", p.name, time.Now().UTC().Format(time.TimeOnly), state))
	}
	close(exited)
}

// running is called with mu held.
func (p *Process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.process != nil
	}
}

// Alive reports whether the process exists, paused or not.
func (p *Process) Alive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running()
}

// Pid returns the id of the last process, or 0 before the first.
func (p *Process) Pid() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.process == nil {
		return 0
	}
	return p.process.Pid
}

// Exited returns a channel that is closed when the current process, if any, is gone.
func (p *Process) Exited() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.exited == nil {
		p.exited = make(chan struct{})
		close(p.exited)
	}
	return p.exited
}

// Signal sends a signal to the process, if it is running. The process must not exit because of it:
// see Stop.
func (p *Process) Signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running() {
		return
	}
	_ = p.process.Signal(s) // it may be exiting
	if s == syscall.SIGSTOP || s == syscall.SIGCONT {
		p.paused = s == syscall.SIGSTOP
	} else if p.paused && s == syscall.SIGTERM {
		_ = p.process.Signal(syscall.SIGCONT)
	}
}

// Pause stops the process where it is, and Resume continues it.
func (p *Process) Pause()  { p.Signal(syscall.SIGSTOP) }
func (p *Process) Resume() { p.Signal(syscall.SIGCONT) }

// Stop sends a signal that ends the process, and returns Exited.
func (p *Process) Stop(s syscall.Signal) <-chan struct{} {
	exited := p.Doom()
	p.Signal(s)
	return exited
}

// Kill ends the process with SIGKILL, and returns when it is gone.
func (p *Process) Kill() { <-p.Stop(syscall.SIGKILL) }

// Terminate sends SIGTERM and reports whether the process ends within limit. If not, it kills it.
func (p *Process) Terminate(limit time.Duration) bool {
	select {
	case <-p.Stop(syscall.SIGTERM):
		return true
	case <-time.After(limit):
		p.Kill()
		return false
	}
}

// Doom declares that the process is expected to exit, and returns Exited.
func (p *Process) Doom() <-chan struct{} {
	p.mu.Lock()
	p.doomed = true
	p.mu.Unlock()
	return p.Exited()
}

// Spare takes Doom back.
func (p *Process) Spare() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.doomed = !p.running()
}

// Surprises describes the exits that were not expected.
func (p *Process) Surprises() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.surprises
}

// tailBytes is how much of a log is shown with an error.
const tailBytes = 6000

// Ended returns an error with the end of the log, unless the process is running.
func (p *Process) Ended() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running() {
		return nil
	}
	return fmt.Errorf("%s has ended (%v); the end of its log %s:\n%s", p.name, p.state, p.log, Tail(p.log, tailBytes))
}

// Await calls ready at each interval until it succeeds. It fails when the process or ctx ends.
func (p *Process) Await(ctx context.Context, interval time.Duration, ready func() error) error {
	err := Poll(ctx, interval, func() error {
		if !p.Alive() {
			return nil
		}
		return ready()
	})
	if err := p.Ended(); err != nil {
		return err
	}
	if err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		return fmt.Errorf("%s is not ready: %w; the end of its log:\n%s", p.name, err, Tail(p.log, tailBytes))
	}
	return nil
}
