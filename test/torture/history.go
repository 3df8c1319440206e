package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pegasuskv/pegasus/core/client"
)

// The kinds of operations in a history. What a key holds is a register, a counter or a group, never two of them.
const (
	opGet   = iota // of a register or a counter
	opSet          // of a register
	opDel          // of a register
	opCas          // check_and_set of a register
	opIncr         // of a counter
	opRead         // multi_get of a group: all rows under one hash key
	opWrite        // multi_put of a group: the same value in all its rows
)

var opNames = [...]string{"get", "set", "del", "check_and_set", "incr", "multi_get", "multi_put"}

type input struct {
	op       int
	key      string
	old, new string
}

type output struct {
	unknown bool
	value   string // that was read, "" = absent
	passed  bool   // of a check_and_set
	count   int64  // of an incr
}

func (i input) reads() bool { return i.op == opGet || i.op == opRead }

// rowModel is one key. The state is its value, "" = absent. A group has one value as well: rows that differ are no value that was
// ever written.
var rowModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return slices.Collect(maps.Values(byKey(history)))
	},
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) { return step(state.(string), in.(input), out.(output)) },
	DescribeOperation: func(in, out any) string {
		i, o := in.(input), out.(output)
		return fmt.Sprintf("%s %s old=%q new=%q -> %+v", opNames[i.op], i.key, i.old, i.new, o)
	},
}

func step(s string, i input, o output) (bool, any) {
	switch i.op {
	case opSet, opWrite:
		return true, i.new
	case opDel:
		return true, ""
	case opCas:
		match := s == i.old
		if match {
			s = i.new
		}
		return o.unknown || o.passed == match, s
	case opIncr:
		n, _ := strconv.ParseInt(s, 10, 64)
		n++
		return o.unknown || o.count == n, strconv.FormatInt(n, 10)
	}
	return o.value == s, s
}

func byKey(history []porcupine.Operation) map[string][]porcupine.Operation {
	out := map[string][]porcupine.Operation{}
	for _, op := range history {
		key := op.Input.(input).key
		out[key] = append(out[key], op)
	}
	return out
}

// forever is when an operation of unknown outcome ends: it may take effect at any time.
const forever = int64(1) << 60

// counts of operations, over all generations.
type counts struct {
	done, unknown, failed atomic.Int64
}

// Counts is what became of operations.
type Counts struct {
	Done    int64 `json:"done"`
	Unknown int64 `json:"unknown"` // writes that may have been done
	Failed  int64 `json:"failed"`  // certainly without an effect
}

func (c *counts) read() Counts { return Counts{c.done.Load(), c.unknown.Load(), c.failed.Load()} }

// add counts an operation, and says whether it is a write that may or may not have been done.
func (c *counts) add(in input, err error) (doubtful bool) {
	switch {
	case err == nil:
		c.done.Add(1)
	case !in.reads() && errors.Is(err, client.ErrOutcomeUnknown):
		c.unknown.Add(1)
		return true
	default:
		c.failed.Add(1)
	}
	return false
}

// generation is the history of one set of keys. A long run uses several after each other, so that each can be checked and let go.
type generation struct {
	number int
	start  time.Time // of the run
	counts *counts

	// closing is held for reading by whoever does an operation on these keys, so that close can wait for them.
	closing sync.RWMutex
	closed  bool // guarded by closing

	mu  sync.Mutex // guards ops
	ops []porcupine.Operation
}

func (g *generation) now() int64 { return int64(time.Since(g.start)) }

// key names a key of the generation.
func (g *generation) key(kind string, n int) string { return fmt.Sprintf("%s%d.%d", kind, g.number, n) }

// record adds an operation. One that certainly had no effect is left out; one that may still take effect ends after all others.
func (g *generation) record(who int, in input, call int64, out output, err error) {
	op := porcupine.Operation{ClientId: who, Input: in, Call: call, Output: out, Return: g.now()}
	if g.counts.add(in, err) {
		op.Output, op.Return = output{unknown: true}, forever
	} else if err != nil {
		return
	}
	g.mu.Lock()
	g.ops = append(g.ops, op)
	g.mu.Unlock()
}

// checkTime bounds the search for an order of a generation's operations.
const checkTime = 5 * time.Minute

// check looks for an order that explains the history, and says what is wrong where there is none.
func check(history []porcupine.Operation) (problems []string) {
	result, _ := porcupine.CheckOperationsVerbose(rowModel, history, checkTime)
	switch result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return []string{fmt.Sprintf("a history of %d operations could not be checked in %s", len(history), checkTime)}
	}
	for _, ops := range rowModel.Partition(history) {
		if !porcupine.CheckOperations(rowModel, ops) {
			problems = append(problems, illegalPrefix(ops))
		}
	}
	return problems
}

// illegalPrefix draws the end of the shortest prefix of a row's history that is not linearizable: the operation that cannot be explained is
// the last one that returned. Times are ms.
func illegalPrefix(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	// Operations that had not returned at a moment are of unknown outcome then.
	prefix := func(n int) []porcupine.Operation {
		out := slices.Clone(ops[:n])
		end := ops[n-1].Return
		for _, op := range ops[n:] {
			if op.Call < end && !op.Input.(input).reads() {
				op.Output, op.Return = output{unknown: true}, forever
				out = append(out, op)
			}
		}
		return out
	}
	n := 1 + sort.Search(len(ops)-1, func(i int) bool { return !porcupine.CheckOperations(rowModel, prefix(i+1)) })
	shown := prefix(n)
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d operations, not linearizable at the %dth that returned:\n", ops[0].Input.(input).key, len(ops), n)
	for _, op := range shown[max(0, n-25):] {
		fmt.Fprintf(&b, "  client %2d %9.2f .. %9.2f  %s\n", op.ClientId, float64(op.Call)/1e6, float64(op.Return)/1e6, rowModel.DescribeOperation(op.Input, op.Output))
	}
	return b.String()
}

// residue is what must be kept of a checked history so that later reads of its keys can be checked: the last read of each key, as if
// it had been written then, and the operations that may still take effect.
func residue(history []porcupine.Operation) (kept []porcupine.Operation) {
	for _, ops := range byKey(history) {
		reads := slices.DeleteFunc(slices.Clone(ops), func(op porcupine.Operation) bool { return !op.Input.(input).reads() })
		if len(reads) == 0 {
			continue
		}
		last := slices.MaxFunc(reads, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		in := last.Input.(input)
		kept = append(kept, porcupine.Operation{
			ClientId: last.ClientId, Input: input{op: opSet, key: in.key, new: last.Output.(output).value},
			Call: last.Call, Output: output{}, Return: last.Return,
		})
		for _, op := range ops {
			if op.Output.(output).unknown {
				op.Call = last.Return
				kept = append(kept, op)
			}
		}
	}
	return kept
}
