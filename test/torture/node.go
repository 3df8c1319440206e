package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// node is one node of the cluster, a process of its own. It is safe for concurrent use.
type node struct {
	id                 uint32
	meta, data, peer   string // addresses of its listeners; meta is "" without that role
	proxy              string // what the other nodes are told instead of peer, "" = nothing else
	points             string // address where its fail points are switched, "" = it was built without
	binary             string
	config, log, store string // files, and the data directory

	mu      sync.Mutex // guards what follows
	cmd     *exec.Cmd
	exited  chan struct{}   // closed when the process of cmd is gone
	doomed  bool            // it was killed, or told to crash: its end is no surprise
	stopped bool            // by SIGSTOP
	armed   map[string]bool // fail points of the process that are switched on
	deaths  []string        // ends that were a surprise
}

// start starts the process, unless it runs.
func (n *node) start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running() {
		return nil
	}
	out, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.Command(n.binary, "server", "--config", n.config)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = os.Environ()
	if n.points != "" {
		cmd.Env = append(cmd.Env, "GOFAIL_HTTP="+n.points)
	}
	// A node must not outlive a run that was killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start node %d: %w", n.id, err)
	}
	exited := make(chan struct{})
	n.cmd, n.exited, n.doomed, n.stopped, n.armed = cmd, exited, false, false, map[string]bool{}
	go n.wait(cmd, exited)
	return nil
}

// wait notes how the process ends.
func (n *node) wait(cmd *exec.Cmd, exited chan struct{}) {
	err := cmd.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.doomed {
		n.deaths = append(n.deaths, fmt.Sprintf("node %d ended by itself at %s: %v", n.id, time.Now().UTC().Format(time.TimeOnly), err))
	}
	close(exited)
}

// running is called with mu held.
func (n *node) running() bool {
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

// alive says whether the process is there, stopped or not.
func (n *node) alive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.running()
}

// end sends a signal that ends the process, and returns what is closed when it is gone.
func (n *node) end(s syscall.Signal) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.running() {
		gone := make(chan struct{})
		close(gone)
		return gone
	}
	n.doomed = true
	_ = n.cmd.Process.Signal(s) // it may be ending already
	if n.stopped && s != syscall.SIGKILL {
		_ = n.cmd.Process.Signal(syscall.SIGCONT)
	}
	return n.exited
}

// kill is kill -9. It returns when the process is gone.
func (n *node) kill() { <-n.end(syscall.SIGKILL) }

// pause stops the process where it stands, resume lets it go on.
func (n *node) pause()  { n.freeze(true) }
func (n *node) resume() { n.freeze(false) }

func (n *node) freeze(stop bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.running() || n.stopped == stop {
		return
	}
	s := syscall.SIGCONT
	if stop {
		s = syscall.SIGSTOP
	}
	_ = n.cmd.Process.Signal(s) // it may have ended
	n.stopped = stop
}

// surprises returns the ends that nobody asked for.
func (n *node) surprises() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.deaths
}

// doom makes the next end of the process no surprise, and returns what is closed when it comes.
func (n *node) doom() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.doomed = true
	return n.exited
}

// spare takes doom back. It says whether the process still runs.
func (n *node) spare() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.doomed = !n.running()
	return !n.doomed
}

// switchTimeout bounds a request to the fail points of a node.
const switchTimeout = time.Second

// errNoAnswer: the node is stopped, starting or gone.
var errNoAnswer = errors.New("its fail points do not answer")

// set switches a fail point: terms is what gofail understands, "" switches it off.
func (n *node) set(ctx context.Context, point, terms string) error {
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	method := http.MethodPut
	if terms == "" {
		method = http.MethodDelete
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.points+"/"+point, bytes.NewReader([]byte(terms)))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("node %d: %w: %w", n.id, errNoAnswer, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent && terms != "" {
		return fmt.Errorf("node %d: fail point %s: %s", n.id, point, resp.Status)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.armed[point] = terms != ""
	return nil
}

// disarm switches all fail points off. A process that does not answer is killed: it would take its fail points along.
func (n *node) disarm(ctx context.Context) {
	n.mu.Lock()
	armed := maps.Clone(n.armed)
	n.mu.Unlock()
	for point, on := range armed {
		if on && n.alive() && n.set(ctx, point, "") != nil {
			n.kill()
		}
	}
}
