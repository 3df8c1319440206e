package gateway

import (
	"sync"
	"sync/atomic"
)

// maxIdleWorkers wait for work. Further ones exit.
const maxIdleWorkers = 1024

// workers reuses goroutines: growing a new stack for each pipelined write took a quarter of the CPU.
type workers struct {
	tasks chan func() // unbuffered, so a send succeeds only if a worker is idle
	idle  atomic.Int32
	all   sync.WaitGroup
}

func newWorkers() *workers { return &workers{tasks: make(chan func())} }

// start runs task on an idle goroutine, or on a new one.
func (w *workers) start(task func()) {
	select {
	case w.tasks <- task:
	default:
		w.all.Go(func() {
			for ; task != nil; task = w.next() {
				task()
			}
		})
	}
}

// next returns nil if the worker is to exit.
func (w *workers) next() func() {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > maxIdleWorkers {
		return nil
	}
	return <-w.tasks
}

// close waits until all workers have exited. No task may be started afterwards.
func (w *workers) close() {
	close(w.tasks)
	w.all.Wait()
}

// inKeyOrder calls do for the items 0 to n-1 on up to parallel goroutines, and returns when all calls
// have. Items with equal keys run one after the other, in order.
func (w *workers) inKeyOrder(n, parallel int, key func(i int) []byte, do func(i int)) {
	if n == 1 {
		do(0)
		return
	}
	var heads []int        // the first item of each key
	next := make([]int, n) // the next item with the same key, or 0
	last := make(map[string]int, n)
	for i := range n {
		if previous, seen := last[string(key(i))]; seen {
			next[previous] = i
		} else {
			heads = append(heads, i)
		}
		last[string(key(i))] = i
	}
	var taken atomic.Int64
	var running sync.WaitGroup
	work := func() {
		defer running.Done()
		for h := taken.Add(1); h <= int64(len(heads)); h = taken.Add(1) {
			for i, more := heads[h-1], true; more; i, more = next[i], next[i] != 0 {
				do(i)
			}
		}
	}
	for range min(parallel, len(heads)) {
		running.Add(1)
		w.start(work)
	}
	running.Wait()
}
