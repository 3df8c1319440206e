package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// Load is clients that use a table, and a history of what they did: an Actor.
type Load struct {
	Table   *Table
	Clients int
	Think   time.Duration // between two operations of a client, on average

	c       *Cluster
	ops     []history.Op
	unknown int // operations without an outcome
	values  int
	stopped bool
	busy    int
	idle    func()

	journal  []input        // acknowledged writes of rows that are written once
	counters map[string]int // acknowledged increments
	doubtful map[string]int // those with an unknown outcome
	Done     int            // operations with an outcome
	Failed   int            // operations that certainly did nothing
	lastDone time.Duration
}

// Start implements Actor.
func (l *Load) Start(c *Cluster) {
	l.c = c
	l.counters, l.doubtful = map[string]int{}, map[string]int{}
	for i := range l.Clients {
		cl := c.NewClient(i+1, l.Table)
		c.W.After(c.W.Between(0, l.Think), func() { l.next(cl) })
	}
}

// Rows of a load. Registers and counters are given up for new ones after a while, so that the history of one stays short.
const (
	registers   = 4
	counters    = 2
	generations = 3 * time.Second
	opLimit     = 6 * time.Second
)

// next does one operation, and asks for the next one.
func (l *Load) next(cl *Client) {
	if l.stopped {
		return
	}
	if quiet := l.c.quietUntil - l.c.W.Now(); quiet > 0 {
		l.c.W.After(quiet+l.c.W.Between(0, l.Think), func() { l.next(cl) })
		return
	}
	l.do(cl, l.choose(), func() {
		l.c.W.After(l.c.W.Between(0, 2*l.Think), func() { l.next(cl) })
	})
}

func (l *Load) choose() input {
	r := l.c.W.Rand
	generation := int(l.c.W.Now() / generations)
	register := fmt.Sprintf("r%d.%d", r.IntN(registers), generation)
	l.values++
	value := "v" + strconv.Itoa(l.values)
	switch r.IntN(12) {
	case 0, 1, 2:
		return input{kind: history.Get, key: register}
	case 3, 4:
		return input{kind: history.Put, key: register, new: value}
	case 5, 6:
		return input{kind: history.CheckAndSet, key: register, old: l.guess(register), new: value}
	case 7:
		return input{kind: history.Delete, key: register}
	case 8, 9:
		return input{kind: history.Incr, key: fmt.Sprintf("c%d.%d", r.IntN(counters), generation)}
	case 10:
		return input{kind: history.Get, key: fmt.Sprintf("c%d.%d", r.IntN(counters), generation)}
	}
	return input{kind: history.Put, key: "j" + strconv.Itoa(l.values), new: value}
}

// guess is a value that a register may hold.
func (l *Load) guess(register string) string {
	for _, op := range slices.Backward(l.ops[max(0, len(l.ops)-40):]) {
		if op.Key != register {
			continue
		}
		if op.Kind == history.Put || (op.Kind == history.CheckAndSet && op.Passed) {
			return op.New
		}
		return op.Value
	}
	return ""
}

func (l *Load) do(cl *Client, in input, then func()) {
	w := l.c.W
	began := w.Now()
	l.busy++
	cl.Do(in, opLimit, func(out output, ok bool) {
		l.busy--
		l.record(cl, in, began, out, ok)
		then()
		if l.busy == 0 && l.idle != nil {
			l.idle()
		}
	})
}

func (l *Load) record(cl *Client, in input, began time.Duration, out output, ok bool) {
	w := l.c.W
	if !ok {
		l.Failed++
		w.Trace.Printf("client %d: %s failed", cl.id, operation(in, output{unknown: true}))
		return
	}
	op := operation(in, out)
	op.Client = cl.id
	op.Call = began
	op.Return = w.Now()
	l.ops = append(l.ops, op)
	w.Trace.Printf("client %d: %s", cl.id, op)
	if out.unknown {
		l.unknown++
		if in.kind == history.Incr {
			l.doubtful[in.key]++
		}
		return
	}
	l.Done++
	l.lastDone = w.Now()
	switch {
	case in.kind == history.Incr:
		l.counters[in.key]++
	case in.kind == history.Put && in.key[0] == 'j':
		l.journal = append(l.journal, in)
	}
}

// Stop ends the load; idle is called once no operation is under way.
func (l *Load) Stop(idle func()) {
	l.stopped = true
	l.idle = idle
	if l.busy == 0 {
		idle()
	}
}

// Audit reads every row that was written, with as many clients as the load had, and then calls done.
func (l *Load) Audit(done func()) {
	var rows []input
	seen := map[string]bool{}
	for _, op := range l.ops {
		if k := op.Key; !seen[k] {
			seen[k] = true
			rows = append(rows, input{kind: history.Get, key: k})
		}
	}
	found := map[string]string{}
	left := len(rows)
	l.stopped, l.idle = true, nil
	var next func(cl *Client)
	next = func(cl *Client) {
		if len(rows) == 0 {
			return
		}
		in := rows[0]
		rows = rows[1:]
		began := l.c.W.Now()
		cl.Do(in, opLimit, func(out output, ok bool) {
			if !ok {
				l.c.W.Fail(CheckServing, "row %s cannot be read after the last fault", in.key)
				return
			}
			l.record(cl, in, began, out, ok)
			found[in.key] = out.value
			left--
			if left == 0 {
				l.verify(found)
				done()
				return
			}
			next(cl)
		})
	}
	if left == 0 {
		done()
	}
	for i := range l.Clients {
		next(l.c.NewClient(1000+i, l.Table))
	}
}

// verify says whether every acknowledged write is there.
func (l *Load) verify(found map[string]string) {
	w := l.c.W
	for _, in := range l.journal {
		if found[in.key] != in.new {
			w.Fail(CheckDurable, "row %s was acknowledged with %s and holds %q", in.key, in.new, found[in.key])
		}
	}
	for key, acked := range l.counters {
		n, _ := strconv.Atoi(found[key]) // an absent counter is 0
		if n < acked || n > acked+l.doubtful[key] {
			w.Fail(CheckDurable, "counter %s is %d after %d acknowledged and %d doubtful increments", key, n, acked, l.doubtful[key])
		}
	}
}

// checkTime bounds the search for an order of one row's operations.
const checkTime = 20 * time.Second

// Check looks for an order of everything that clients have seen.
func (l *Load) Check() {
	if problems := history.Check(l.ops, checkTime); len(problems) > 0 {
		l.c.W.Fail(CheckLinearizable, "%s", problems[0])
	}
}
