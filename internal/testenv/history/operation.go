package history

import (
	"fmt"
	"strconv"
	"time"
)

// Kind is what an operation does to its row. A row is a register or a counter, never both.
type Kind uint8

// The kinds of operations.
const (
	Get Kind = iota
	Put
	CheckAndSet
	Delete
	Incr // by one
)

func (k Kind) String() string { return [...]string{"get", "put", "cas", "del", "incr"}[k] }

// Input is a request. The value "" stands for an absent row, here and in Output.
type Input struct {
	Kind Kind
	Key  string
	Old  string // what a CheckAndSet expects
	New  string // what a Put or a CheckAndSet writes
}

// Output is an answer.
type Output struct {
	// Unknown marks a write that may take effect at any time after its call, or never.
	Unknown bool
	Value   string // what a Get or a CheckAndSet found
	Passed  bool   // whether a CheckAndSet wrote
	Count   int64  // the result of an Incr
}

// Op is an operation as its client saw it. A history omits failed reads, and writes that certainly
// had no effect.
type Op struct {
	Client int
	Input
	Output
	// Call and Return count from any common start. Return is ignored if the outcome is unknown.
	Call, Return time.Duration
}

// forever is when an operation with an unknown outcome ends.
const forever = time.Duration(1) << 62

func (op Op) end() time.Duration {
	if op.Unknown {
		return forever
	}
	return op.Return
}

// apply is the sequential model of a row. It reports whether the answer fits the row's value, and
// returns the next value.
func (op Op) apply(value string) (fits bool, next string) {
	switch op.Kind {
	case Put:
		return true, op.New
	case Delete:
		return true, ""
	case CheckAndSet:
		match := value == op.Old
		next = value
		if match {
			next = op.New
		}
		return op.Unknown || op.Passed == match && op.Value == value, next
	case Incr:
		n, _ := strconv.ParseInt(value, 10, 64) // an absent counter is 0
		return op.Unknown || op.Count == n+1, strconv.FormatInt(n+1, 10)
	default:
		return op.Value == value, value
	}
}

// String describes the request and its answer.
func (op Op) String() string {
	request, answer := op.Kind.String()+" "+op.Key, ""
	switch op.Kind {
	case Get:
		answer = fmt.Sprintf(" -> %q", op.Value)
	case Put:
		request += " := " + op.New
	case CheckAndSet:
		request += fmt.Sprintf(" %q := %s", op.Old, op.New)
		answer = fmt.Sprintf(" -> %v, was %q", op.Passed, op.Value)
	case Incr:
		answer = fmt.Sprintf(" -> %d", op.Count)
	case Delete:
	}
	if op.Unknown {
		answer = " -> ?"
	}
	return request + answer
}
