package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// Of the hot rows.
const (
	hotClients = 32
	hotPause   = 40 * time.Millisecond // between two rounds
	hotOpTime  = 2 * time.Second
)

const hotCounter, hotRegister = "hot counter", "hot register"

// hot is two rows that many clients write at the same moment, again and again: a counter, and a register by check_and_set. Each client has
// connections of its own, since a node evaluates what comes over one connection in turn: here it evaluates writes of one row on several
// goroutines at once. Their histories are longer than a search for an order bears, so they are checked by what must follow from each answer.
type hot struct {
	clients []*client.Client
	tables  []*client.Table
	start   time.Time
	counts  counts

	mu       sync.Mutex // guards what follows
	incrs    []increment
	doubtful int             // increments
	replaced map[string]bool // values of the register that a check_and_set has found
	written  map[string]bool // values that were, or may have been
	problems []string
	round    int
}

// increment is one that was answered. Times are since the start.
type increment struct {
	count        int64
	began, ended time.Duration
}

func openHot(ctx context.Context, metas []string, table string) (_ *hot, err error) {
	h := &hot{start: time.Now(), replaced: map[string]bool{}, written: map[string]bool{"0": true}}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("open the clients of the hot rows: %w", err), h.close())
		}
	}()
	for range hotClients {
		cl, err := client.Open(ctx, client.Options{Metas: metas})
		if err != nil {
			return nil, err
		}
		h.clients = append(h.clients, cl)
		t, err := cl.Table(ctx, table)
		if err != nil {
			return nil, err
		}
		h.tables = append(h.tables, t)
	}
	return h, h.tables[0].Set(ctx, []byte(hotRegister), rowSort, []byte("0"))
}

func (h *hot) close() (err error) {
	for _, cl := range h.clients {
		err = errors.Join(err, cl.Close())
	}
	return err
}

// run does rounds until ctx ends, and waits for the last one.
func (h *hot) run(ctx context.Context) {
	for retry.Sleep(ctx, hotPause) == nil {
		h.once()
	}
}

// once has all clients do one operation each: half of them increment, the others try to replace the same value.
func (h *hot) once() {
	ctx, cancel := context.WithTimeout(context.Background(), hotOpTime)
	defer cancel()
	h.round++
	old, err := get(ctx, h.tables[0], hotRegister)
	var all sync.WaitGroup
	for i, t := range h.tables {
		switch {
		case i%2 == 0:
			all.Go(func() { h.increment(ctx, t) })
		case err == nil:
			all.Go(func() { h.replace(ctx, t, old, fmt.Sprintf("%d by %d", h.round, i)) })
		}
	}
	all.Wait()
}

func (h *hot) increment(ctx context.Context, t *client.Table) {
	in, began := history.Input{Kind: history.Incr, Key: hotCounter}, time.Since(h.start)
	out, err := do(ctx, t, in)
	ended := time.Since(h.start)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts.add(in, err) {
		h.doubtful++
	}
	if err == nil {
		h.incrs = append(h.incrs, increment{out.Count, began, ended})
	}
}

func (h *hot) replace(ctx context.Context, t *client.Table, old, value string) {
	in := history.Input{Kind: history.CheckAndSet, Key: hotRegister, Old: old, New: value}
	out, err := do(ctx, t, in)
	h.mu.Lock()
	defer h.mu.Unlock()
	if doubtful := h.counts.add(in, err); doubtful || out.Passed {
		h.written[value] = true
	}
	if !out.Passed {
		return
	}
	if h.replaced[old] { // each value is written at most once
		h.problems = append(h.problems, fmt.Sprintf("hot register: %q was replaced twice, not linearizable", old))
	}
	h.replaced[old] = true
}

// finish reads the rows, and returns what is wrong.
func (h *hot) finish(ctx context.Context) []string {
	var counter, register string
	err := testenv.Retry(ctx, readTime, func(ctx context.Context) (err error) {
		if counter, err = get(ctx, h.tables[0], hotCounter); err == nil {
			register, err = get(ctx, h.tables[0], hotRegister)
		}
		return err
	})
	if err != nil {
		return append(h.problems, fmt.Sprintf("the hot rows were not readable: %v", err))
	}
	final, _ := strconv.ParseInt(counter, 10, 64)
	problems := append(h.problems, checkCounter(h.incrs, h.doubtful, final)...)
	if !h.written[register] || h.replaced[register] {
		problems = append(problems, fmt.Sprintf("hot register: it holds %q in the end, which nobody wrote, or somebody has replaced: not linearizable", register))
	}
	return problems
}

// checkCounter says what is wrong with the answers to increments by one, and the count in the end. Where it has nothing to say, putting them
// in the order of their counts, with doubtful ones in the gaps, is an order that explains all of them.
func checkCounter(incrs []increment, doubtful int, final int64) (problems []string) {
	incrs = slices.SortedFunc(slices.Values(incrs), func(a, b increment) int { return cmp.Compare(a.count, b.count) })
	twice := 0
	earliest := time.Duration(1<<63 - 1) // end of an increment with a larger count
	for i := len(incrs) - 1; i >= 0; i-- {
		n := incrs[i]
		if i > 0 && incrs[i-1].count == n.count {
			twice++
			if twice == 1 {
				problems = append(problems, fmt.Sprintf("hot counter: %d was answered twice, not linearizable", n.count))
			}
		}
		if earliest < n.began {
			return append(problems, fmt.Sprintf("hot counter: %d was answered to who began at %v, a larger count at %v: not linearizable", n.count, n.began, earliest))
		}
		earliest = min(earliest, n.ended)
	}
	acknowledged := int64(len(incrs))
	if final < acknowledged || final > acknowledged+int64(doubtful) || acknowledged > 0 && final < incrs[acknowledged-1].count {
		problems = append(problems, fmt.Sprintf("hot counter: it is %d in the end, after %d acknowledged increments and %d doubtful ones: not linearizable", final, acknowledged, doubtful))
	}
	return problems
}
