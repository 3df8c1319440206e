// Package seeds runs simulations for many seeds, in one process per CPU: worlds cannot share one.
//
// This package is not meant for applications, which use package core/client.
package seeds

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Work is what a worker does: it runs the seeds that come on standard input, and writes what comes of each to standard output, as JSON.
func Work[R any](run func(seed uint64) R) {
	out, in := json.NewEncoder(os.Stdout), bufio.NewScanner(os.Stdin)
	for in.Scan() {
		var seed uint64
		if _, err := fmt.Sscan(in.Text(), &seed); err != nil {
			panic(err)
		}
		if err := out.Encode(run(seed)); err != nil {
			panic(err)
		}
	}
}

// Run runs count seeds, from first on, in workers: this program, with args by which it calls Work. each is told what came of one after the other, in no
// order, until it returns false: then what else is under way is dropped. died is how a worker has ended at a seed, nil if it has not.
func Run[R any](ctx context.Context, first uint64, count int, args []string, each func(seed uint64, result R, died error) (more bool)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p := pool[R]{ctx: ctx, stop: stop, args: args, each: each, next: first, end: first + uint64(count)}
	var workers errgroup.Group
	for range min(runtime.NumCPU(), count) {
		workers.Go(p.run)
	}
	return workers.Wait()
}

type pool[R any] struct {
	ctx  context.Context
	stop func()
	args []string

	mu        sync.Mutex // guards next, and is held while each runs
	next, end uint64
	each      func(uint64, R, error) bool
}

func (p *pool[R]) take() (seed uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == p.end || p.ctx.Err() != nil {
		return 0, false
	}
	p.next++
	return p.next - 1, true
}

func (p *pool[R]) tell(seed uint64, result R, died error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() == nil && !p.each(seed, result, died) {
		p.stop()
	}
}

// run feeds a worker, and another one when that has died.
func (p *pool[R]) run() error {
	for seed, ok := p.take(); ok; {
		w, err := start(p.ctx, p.args)
		if err != nil {
			p.stop()
			return err
		}
		for ok && err == nil {
			var result R
			if err = w.run(seed, &result); err != nil {
				err = errors.Join(err, w.end())
			}
			p.tell(seed, result, err)
			seed, ok = p.take()
		}
		if err == nil {
			if err := w.end(); err != nil && p.ctx.Err() == nil {
				return err
			}
		}
	}
	return nil
}

type worker struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *json.Decoder
	stderr bytes.Buffer
}

func start(ctx context.Context, args []string) (*worker, error) {
	w := &worker{cmd: exec.CommandContext(ctx, os.Args[0], args...)}
	// A world does one thing at a time: with a second processor each step through a goroutine of Pebble only wakes another thread.
	w.cmd.Env, w.cmd.Stderr = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400"), &w.stderr
	out, err := w.cmd.StdoutPipe()
	if err == nil {
		w.in, err = w.cmd.StdinPipe()
	}
	if err == nil {
		err = w.cmd.Start()
	}
	w.out = json.NewDecoder(out)
	return w, err
}

func (w *worker) run(seed uint64, result any) error {
	if _, err := fmt.Fprintln(w.in, seed); err != nil {
		return err
	}
	return w.out.Decode(result)
}

// end waits for the end of a worker that has no more to do, or has died.
func (w *worker) end() error {
	_ = w.in.Close()
	if err := w.cmd.Wait(); err != nil {
		return fmt.Errorf("the worker has ended with %w: %.6000s", err, w.stderr.String())
	}
	return nil
}
