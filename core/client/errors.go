package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Outcomes that a caller branches on with errors.Is. Most come wrapped in an *Error that says where and why.
var (
	// ErrNotFound: the row does not exist, or has expired. It is returned as it is.
	ErrNotFound = errors.New("not found")
	// ErrConditionFailed: the check of CheckAndSet or CheckAndMutate did not hold, nothing was written. It is returned as it is.
	ErrConditionFailed = errors.New("condition failed")
	// ErrOutcomeUnknown: the write was sent and not answered, so it may have been carried out, or may still be. See (I1).
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrTableNotFound: the cluster has no table of that name, or it was dropped.
	ErrTableNotFound = errors.New("table not found")
	// ErrTableExists: a table of that name exists already.
	ErrTableExists = errors.New("table exists")
	// ErrTableChanged: the table was dropped and made anew, or restored, while a scan of it was under way.
	ErrTableChanged = errors.New("table changed during a scan")
	// ErrInvalid: the arguments can't be carried out, by the client's or by the server's judgement. Repeating it won't help.
	ErrInvalid = errors.New("invalid request")
	// ErrTooLarge: the request is larger than the server takes.
	ErrTooLarge = errors.New("request too large")
	// ErrBusy: refused by throttling or by a full queue, on every attempt until the context ended.
	ErrBusy = errors.New("busy")
	// ErrUnavailable: no leader of the partition, or no leading meta server, could be reached in time.
	ErrUnavailable = errors.New("unavailable")
	// ErrDenied: access control refused it.
	ErrDenied = errors.New("denied")
	// ErrDisabled: the table does not take this operation now.
	ErrDisabled = errors.New("operation disabled")
	// ErrDiskFull: a replica of the partition is short of disk space; reads still work.
	ErrDiskFull = errors.New("disk full")
	// ErrUnsupported: the server does not know this operation.
	ErrUnsupported = errors.New("unsupported operation")
	// ErrInternal: the server failed, or answered what can't be understood.
	ErrInternal = errors.New("internal error")
	// ErrClosed: the Client was closed.
	ErrClosed = errors.New("client closed")
)

// Error says where an operation failed, and why. Use errors.Is with the outcomes above to branch, and errors.As to get at the fields.
type Error struct {
	Op        string // "get", "check_and_set", "create_table", ...
	Table     string // "" for an operation that has none
	Partition int32  // -1 when no partition was involved
	Addr      string // host:port that was asked last, "" if none was
	Attempt   int    // number of the last attempt, from 1; 0 when none was made
	Code      Code   // of the last attempt, "" when the request was refused by the client itself
	Hint      string // what to do about it, "" when there is nothing to say
	Outcome   error  // one of the outcomes above
	Unknown   bool   // an attempt may have been carried out: errors.Is(err, ErrOutcomeUnknown) holds
	Cause     error  // what the transport, the context or the server said, may be nil
}

// Error is one line: operation, place, outcome, cause and hint.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Op)
	if e.Table != "" {
		fmt.Fprintf(&b, " on table %q", e.Table)
	}
	if e.Partition >= 0 {
		fmt.Fprintf(&b, " partition %d", e.Partition)
	}
	if e.Addr != "" {
		fmt.Fprintf(&b, " at %s", e.Addr)
	}
	if e.Attempt > 1 {
		fmt.Fprintf(&b, " (attempt %d)", e.Attempt)
	}
	for _, part := range e.reasons() {
		b.WriteString(": ")
		b.WriteString(part)
	}
	if e.Hint != "" {
		fmt.Fprintf(&b, " (%s)", e.Hint)
	}
	return b.String()
}

func (e *Error) reasons() []string {
	var parts []string
	if e.Unknown {
		parts = append(parts, ErrOutcomeUnknown.Error())
	}
	if e.Outcome != nil && !(e.Unknown && errors.Is(e.Outcome, ErrOutcomeUnknown)) {
		parts = append(parts, e.Outcome.Error())
	}
	if e.Code != "" {
		parts = append(parts, string(e.Code))
	}
	if e.Cause != nil {
		parts = append(parts, e.Cause.Error())
	}
	return parts
}

// Unwrap gives errors.Is the outcome, ErrOutcomeUnknown where it holds, and the cause.
func (e *Error) Unwrap() []error {
	var all []error
	for _, err := range []error{e.Outcome, e.Cause} {
		if err != nil {
			all = append(all, err)
		}
	}
	if e.Unknown {
		all = append(all, ErrOutcomeUnknown)
	}
	return all
}

// BatchError is what BatchGet, BatchSet and BatchDelete return when some of their items failed; the others were carried out.
type BatchError struct {
	// Items has one element per item of the call, nil for those that were carried out.
	Items []error
}

// Error counts the failures and quotes the first one.
func (e *BatchError) Error() string {
	failed := e.Unwrap()
	if len(failed) == 0 {
		return "no item failed"
	}
	return fmt.Sprintf("%d of %d items failed, the first: %v", len(failed), len(e.Items), failed[0])
}

// Unwrap lists the errors of the items that failed.
func (e *BatchError) Unwrap() []error {
	var failed []error
	for _, err := range e.Items {
		if err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// batchError is nil when no item failed.
func batchError(items []error) error {
	for _, err := range items {
		if err != nil {
			return &BatchError{Items: items}
		}
	}
	return nil
}

// invalid is the error of arguments that are refused before anything is sent.
func invalid(op, table, format string, args ...any) error {
	return &Error{Op: op, Table: table, Partition: -1, Outcome: ErrInvalid, Cause: fmt.Errorf(format, args...)}
}

// contextOver says whether err is the end of a context rather than a failure of what ran under it.
func contextOver(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
