package harness

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Node is a node that runs as a process. Its methods are safe for concurrent use.
type Node struct {
	ID                   int
	Meta, Data, Peer     string // addresses of its listeners
	Binary               string
	Config, Log, DataDir string // the node's output is appended to Log

	// These are optional, and are set before Cluster.Configure.
	MetaOnly bool
	Label    string // such as rack=r1
	Proxy    string // the peer address that it advertises
	// These are optional, and are set before Start.
	Env  []string
	Wrap []string // a command that runs the node's command line, in a mount namespace of its own

	mu        sync.Mutex // guards what follows
	process   *os.Process
	exited    chan struct{} // closed when the process is gone
	doomed    bool          // its exit is expected
	paused    bool
	surprises []string
}

// Start starts the process with further flags, unless it is running.
func (n *Node) Start(flags ...string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running() {
		return nil
	}
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	args := slices.Concat(n.Wrap, []string{n.Binary, "server", "--config", n.Config}, flags)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env, cmd.SysProcAttr = log, log, append(os.Environ(), n.Env...), n.attributes()
	started, exited := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			n.noteExit(cmd.Wait(), exited)
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start node %d: %w", n.ID, err)
	}
	n.process, n.exited, n.doomed, n.paused = cmd.Process, exited, false, false
	return nil
}

func (n *Node) attributes() *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a node must not outlive a test that is killed
	if n.Wrap != nil {
		a.Unshareflags = syscall.CLONE_NEWNS
		if uid, gid := os.Getuid(), os.Getgid(); uid != 0 {
			a.Cloneflags = syscall.CLONE_NEWUSER
			a.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
			a.GidMappings = []syscall.SysProcIDMap{{HostID: gid, Size: 1}}
		}
	}
	return a
}

func (n *Node) noteExit(err error, exited chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.doomed {
		n.surprises = append(n.surprises, fmt.Sprintf("node %d ended by itself at %s: %v", n.ID, time.Now().UTC().Format(time.TimeOnly), err))
	}
	close(exited)
}

// running is called with mu held.
func (n *Node) running() bool {
	select {
	case <-n.exited:
		return false
	default:
		return n.process != nil
	}
}

// Alive reports whether the process exists, paused or not.
func (n *Node) Alive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running()
}

// Pid returns the id of the last process. The node must have been started.
func (n *Node) Pid() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process.Pid
}

// Exited returns a channel that is closed when the current process, if any, is gone.
func (n *Node) Exited() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.exited == nil {
		n.exited = make(chan struct{})
		close(n.exited)
	}
	return n.exited
}

// Signal sends a signal to the process, if it is running. The process must not exit because of it:
// see Stop.
func (n *Node) Signal(s syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.running() {
		return
	}
	_ = n.process.Signal(s) // it may be exiting
	if s == syscall.SIGSTOP || s == syscall.SIGCONT {
		n.paused = s == syscall.SIGSTOP
	} else if n.paused && s == syscall.SIGTERM {
		_ = n.process.Signal(syscall.SIGCONT)
	}
}

// Pause stops the process where it is, and Resume continues it.
func (n *Node) Pause()  { n.Signal(syscall.SIGSTOP) }
func (n *Node) Resume() { n.Signal(syscall.SIGCONT) }

// Stop sends a signal that ends the process, and returns Exited.
func (n *Node) Stop(s syscall.Signal) <-chan struct{} {
	exited := n.Doom()
	n.Signal(s)
	return exited
}

// Kill ends the process with SIGKILL, and returns when it is gone.
func (n *Node) Kill() { <-n.Stop(syscall.SIGKILL) }

// Doom declares that the process is expected to exit, and returns Exited.
func (n *Node) Doom() <-chan struct{} {
	n.mu.Lock()
	n.doomed = true
	n.mu.Unlock()
	return n.Exited()
}

// Spare takes Doom back.
func (n *Node) Spare() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.doomed = !n.running()
}

// Surprises describes the exits that were not expected.
func (n *Node) Surprises() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.surprises
}

// AwaitReady waits until the node's /readyz succeeds, or its process exits.
func (n *Node) AwaitReady(ctx context.Context) error {
	err := testenv.Retry(ctx, testenv.Patience, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Data+"/readyz", nil)
		if err != nil || !n.Alive() {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		if response.Body.Close(); response.StatusCode != http.StatusOK {
			return fmt.Errorf("/readyz: %s", response.Status)
		}
		return nil
	})
	if err != nil || !n.Alive() {
		return fmt.Errorf("node %d is not ready (running: %t): %v\n%s", n.ID, n.Alive(), err, n.Tail())
	}
	return nil
}

// Tail returns the end of the node's log.
func (n *Node) Tail() string {
	log, _ := os.ReadFile(n.Log)
	return string(log[max(0, len(log)-6000):])
}
