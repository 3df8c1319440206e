package gateway

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/wire"
)

// redisError is the whole text of an error reply, beginning with its code.
type redisError string

func (e redisError) Error() string { return string(e) }

// These have the words of Redis, which clients match.
const (
	errSyntax     = redisError("ERR syntax error")
	errNotInteger = redisError("ERR value is not an integer or out of range")
	errNoAuth     = redisError("NOAUTH Authentication required.")
)

// errorf returns an error with the code ERR.
func errorf(format string, args ...any) error {
	return redisError("ERR " + fmt.Sprintf(format, args...))
}

// errorText returns the reply to a failed command (R3).
//
// No failure is reported as TRYAGAIN or LOADING. Some clients then send the whole pipeline again,
// including the commands that succeeded.
func errorText(err error) string {
	if own, ok := errors.AsType[redisError](err); ok {
		return string(own)
	}
	switch {
	case errors.As(err, new(keyNeeded)):
		return errSecondKey.Error()
	case errors.Is(err, client.ErrOutcomeUnknown):
		return "OUTCOMEUNKNOWN the write may or may not take effect: " + err.Error()
	case errors.Is(err, client.ErrTableNotFound):
		return "ERR " + ExplainMissingTable(err).Error()
	case errors.Is(err, client.ErrDenied):
		return "NOPERM " + explainDenial(err)
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrBusy), errors.Is(err, context.DeadlineExceeded):
		return "UNAVAILABLE " + err.Error()
	case errors.Is(err, client.ErrUnsupported) && isOfRows(err):
		return "ERR --hashes needs nodes of a release after 0.3.0: " + err.Error()
	case errors.Is(err, client.ErrTooLarge) && isOfRows(err):
		return "ERR " + explainSize(err)
	case exceedsWriteLimit(err):
		return errValueTooLarge.Error()
	case errors.Is(err, client.ErrDisabled) && isOfRows(err):
		return "ERR " + explainDisabled(err)
	case errors.Is(err, client.ErrUnsupported):
		return "ERR this command needs nodes of release 0.3.0 or later: " + err.Error()
	}
	return "ERR " + err.Error()
}

// isOfRows reports whether an error is one of client.Table.UpdateRows.
func isOfRows(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && (failed.Op == "update_rows" || failed.Op == "read_rows")
}

// exceedsWriteLimit reports whether a request was refused for its own size, and not for that of its answer.
func exceedsWriteLimit(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && (failed.Code == client.Code(wire.ErrInvalidData) || failed.Code == client.CodeTooLarge)
}

// explainDisabled gives the refusal during a bulk load without the addresses and codes of the request.
func explainDisabled(err error) string {
	if failed, _ := errors.AsType[*client.Error](err); failed.Code == "STATUS_BUSY" {
		return failed.Hint
	}
	return err.Error()
}

// explainSize names the limit of client.Table.UpdateRows that a command has met.
func explainSize(err error) string {
	if !exceedsWriteLimit(err) {
		failed, _ := errors.AsType[*client.Error](err)
		return "the command must read too much at once: " + failed.Hint
	}
	return "the command must write more than limits.write_request_bytes at once (1 MiB by default), or 31 MiB with the key for each field: " +
		"write smaller values or fewer fields, whose names count twice, or use UNLINK instead of DEL"
}

// explainDenial says what the caller lacks, without the addresses and codes of the request.
func explainDenial(err error) string {
	failed, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err.Error()
	}
	if failed.Code == client.Code(wire.ErrUnauthenticated) {
		return "the cluster does not accept the token: it has expired or was revoked"
	}
	roles := "the role read"
	switch failed.Op {
	case "set", "delete":
		roles = "the role write"
	case "incr", "check_and_set", "check_and_mutate", "update", "update_rows":
		roles = "the roles read and write"
	case "open_table":
		roles = "the role read or write"
	}
	return fmt.Sprintf("this command needs %s on table %s", roles, failed.Table)
}

// ExplainMissingTable adds the remedy to an error that says that a table does not exist. It returns
// other errors as they are.
func ExplainMissingTable(err error) error {
	failed, ok := errors.AsType[*client.Error](err)
	if !ok || !errors.Is(err, client.ErrTableNotFound) {
		return err
	}
	return fmt.Errorf("%w: create it with pegasus table create %[2]s, "+
		"or if it was dropped, run pegasus table recall %[2]s",
		client.ErrTableNotFound, failed.Table)
}
