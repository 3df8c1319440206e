// Package script runs the Lua scripts of Redis clients, with github.com/yuin/gopher-lua.
//
// Scripts run in child processes, which are this executable again. Within a Go process, nothing can
// bound what one goroutine allocates, or stop it in the middle of a pattern match. A child has no
// environment and no descriptors but its pipes, and gives each script a new interpreter without access
// to files or the network.
package script

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// Limits of one run of a script.
const (
	MaxCPU         = time.Second
	MaxMemoryBytes = 128 << 20
)

// maxWorkers bounds the memory of all scripts.
const maxWorkers = 8

// Script is one run of a script.
type Script struct {
	Source     string
	Keys, Args [][]byte
	RESP3      bool // is the protocol of the result
	CheckOnly  bool // compiles it, and does not run it
}

// Error is a fault of the script. Text is an error reply, beginning with its code.
type Error struct {
	Text   string
	Syntax bool // it cannot be compiled
}

func (e *Error) Error() string { return e.Text }

// message is from a worker. It has a Call, which wants an answer, or ends the script.
type message struct {
	Call   [][]byte
	Reply  []byte
	Failed *Error
}

// Pool starts workers when they are first needed. It is safe for concurrent use.
type Pool struct {
	idle chan *worker // nil stands for one that may be started
}

// NewPool returns a pool, which the caller closes.
func NewPool() *Pool {
	p := &Pool{idle: make(chan *worker, min(max(runtime.GOMAXPROCS(0), 2), maxWorkers))}
	for range cap(p.idle) {
		p.idle <- nil
	}
	return p
}

// Close waits for the running scripts, and ends the workers.
func (p *Pool) Close() {
	for range cap(p.idle) {
		if w := <-p.idle; w != nil {
			w.stop()
		}
	}
}

// Run returns a script's encoded reply. call runs one of its commands, and returns the reply in RESP2.
// The error is an *Error if the script is at fault.
func (p *Pool) Run(ctx context.Context, s Script, call func(args [][]byte) []byte) (reply []byte, err error) {
	var w *worker
	select {
	case w = <-p.idle:
		defer func() { p.idle <- w }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for other scripts to end: %w", ctx.Err())
	}
	if w != nil && w.requests.Encode(s) != nil { // it was killed while it was idle
		w.stop()
		w = nil
	}
	if w == nil {
		if w, err = startWorker(); err != nil {
			return nil, fmt.Errorf("start a process for scripts: %w", err)
		}
		_ = w.requests.Encode(s) // converse notices a failure
	}
	process := w.cmd.Process
	spare := context.AfterFunc(ctx, func() { _ = process.Kill() })
	end, err := w.converse(call)
	if spared := spare(); err != nil || !spared {
		err, w = explainExit(ctx, w.stop()), nil
		return nil, err
	}
	if end.Failed != nil {
		return nil, end.Failed
	}
	return end.Reply, nil
}

func explainExit(ctx context.Context, exit error) error {
	code := -1
	if exited, ok := errors.AsType[*exec.ExitError](exit); ok {
		code = exited.ExitCode()
	}
	switch {
	case code == exitCPU:
		return &Error{Text: fmt.Sprintf("ERR the script was stopped after %v of CPU time, and has changed nothing", MaxCPU)}
	case code == exitMemory:
		return &Error{Text: fmt.Sprintf("ERR the script was stopped at %d MiB of memory, and has changed nothing", MaxMemoryBytes>>20)}
	case ctx.Err() != nil:
		return fmt.Errorf("run the script: %w", ctx.Err())
	}
	return fmt.Errorf("the process of the script has ended (%v), and the script has changed nothing", exit)
}

// worker is a child process.
type worker struct {
	cmd      *exec.Cmd
	requests *gob.Encoder
	messages *gob.Decoder
}

func startWorker() (*worker, error) {
	path := "/proc/self/exe" // is still this release after an upgrade has replaced the file
	if _, err := os.Stat(path); err != nil {
		if path, err = os.Executable(); err != nil {
			return nil, err
		}
	}
	cmd := &exec.Cmd{Path: path, Args: []string{workerName}, Env: []string{"GOMAXPROCS=2"}, Dir: "/"}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	return &worker{cmd, gob.NewEncoder(in), gob.NewDecoder(out)}, nil
}

// converse answers the calls of a script, and returns its last message.
func (w *worker) converse(call func([][]byte) []byte) (*message, error) {
	for {
		var m message
		if err := w.messages.Decode(&m); err != nil || m.Call == nil {
			return &m, err
		}
		if err := w.requests.Encode(call(m.Call)); err != nil {
			return nil, err
		}
	}
}

// stop returns how the process has ended.
func (w *worker) stop() error {
	_ = w.cmd.Process.Kill() // it may have exited
	return w.cmd.Wait()
}
