package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Errors to test for with [errors.Is]. Most are wrapped in an [*Error] that has the details.
var (
	// ErrNotFound means that the row does not exist or has expired. It is returned unwrapped.
	ErrNotFound = errors.New("not found")
	// ErrConditionFailed means that the check of a conditional write failed, and nothing was
	// written. It is returned unwrapped.
	ErrConditionFailed = errors.New("condition failed")
	// ErrOutcomeUnknown means that the write may have been applied, or may still be (client.I1).
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrTableNotFound means that the table does not exist or was dropped.
	ErrTableNotFound = errors.New("table not found")
	// ErrTableExists means that a table with that name already exists.
	ErrTableExists = errors.New("table exists")
	// ErrTableChanged means that the table was recreated or restored during a scan of it.
	ErrTableChanged = errors.New("table changed during a scan")
	// ErrInvalid means that the client or the server rejected the arguments. Do not retry.
	ErrInvalid = errors.New("invalid request")
	// ErrTooLarge means that the request exceeds a size limit, by default 1 MiB for a write.
	ErrTooLarge = errors.New("request too large")
	// ErrBusy means that throttling or a full queue rejected the request. Reads and writes are
	// retried until the deadline before they fail with it.
	ErrBusy = errors.New("busy")
	// ErrUnavailable means that the partition's leader or the meta leader did not serve the request
	// in time.
	ErrUnavailable = errors.New("unavailable")
	// ErrDenied means that the credentials are missing or invalid, or lack the required role.
	ErrDenied = errors.New("denied")
	// ErrDisabled means that the table does not currently accept this operation, such as a write to
	// the target of a one-way link.
	ErrDisabled = errors.New("operation disabled")
	// ErrDiskFull means that a replica of the partition is low on disk space. Reads still work.
	ErrDiskFull = errors.New("disk full")
	// ErrUnsupported means that the server does not implement the operation.
	ErrUnsupported = errors.New("unsupported operation")
	// ErrInternal means that the server failed or sent a malformed response.
	ErrInternal = errors.New("internal error")
	// ErrClosed means that [Client.Close] was called.
	ErrClosed = errors.New("client closed")
)

// Error describes a failed operation. Use [errors.Is] with the package's Err variables to classify
// it, and [errors.As] to read its fields. If the context ended the operation, the error usually
// also matches the context's error.
type Error struct {
	Op        string // "get", "check_and_set", "create_table", ...
	Table     string // empty if the operation has no table
	Partition int32  // -1 if no partition was involved
	Addr      string // host:port of the last server contacted, or empty
	Attempt   int    // number of the last attempt, from 1; 0 if none was made
	Code      Code   // result of the last attempt; empty if there is none
	Hint      string // suggested remedy, or empty
	Outcome   error  // one of the Err variables; may be nil if the context ended
	Unknown   bool   // an attempt may have been applied; the error matches ErrOutcomeUnknown
	Cause     error  // underlying error from the transport, context or server; may be nil
}

// Error returns the operation, its location, and the outcome, code, cause and hint.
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

// Unwrap returns Outcome and Cause unless they are nil, and [ErrOutcomeUnknown] if Unknown is set.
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

// BatchError reports the items that failed in [Table.BatchGet], [Table.BatchSet] or
// [Table.BatchDelete]. The other items succeeded. [errors.Is] matches the error of any item.
type BatchError struct {
	// Items has one element for each item of the call, in order: its error, or nil on success.
	Items []error
}

// Error returns the number of failed items and the first failure.
func (e *BatchError) Error() string {
	failed := e.Unwrap()
	if len(failed) == 0 {
		return "no item failed"
	}
	return fmt.Sprintf("%d of %d items failed, the first: %v", len(failed), len(e.Items), failed[0])
}

// Unwrap returns the errors of the failed items.
func (e *BatchError) Unwrap() []error {
	var failed []error
	for _, err := range e.Items {
		if err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// batchError returns a *BatchError, or nil if no item failed.
func batchError(items []error) error {
	for _, err := range items {
		if err != nil {
			return &BatchError{Items: items}
		}
	}
	return nil
}

// invalid returns the error for arguments that the client rejects before sending anything.
func invalid(op, table, format string, args ...any) error {
	return &Error{Op: op, Table: table, Partition: -1, Outcome: ErrInvalid, Cause: fmt.Errorf(format, args...)}
}

// contextOver reports whether err is a context's cancellation or deadline.
func contextOver(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
