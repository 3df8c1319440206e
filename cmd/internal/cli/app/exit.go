package app

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// Exit codes. Scripts rely on them.
const (
	ExitOK           = 0
	ExitFailed       = 1
	ExitUsage        = 2
	ExitPrecondition = 3  // nothing was done: what was asked does not fit the state of the cluster or the machine
	ExitUnhealthy    = 10 // it worked, and what it looked at is not well
	ExitPending      = 11 // a revocation is in effect here, and not yet at the other site of the pair
)

// CodeError is an error that decides the exit code.
type CodeError struct {
	code int
	err  error
}

func (e *CodeError) Error() string { return e.err.Error() }
func (e *CodeError) Unwrap() error { return e.err }

// WithCode gives err an exit code.
func WithCode(code int, err error) error { return &CodeError{code, err} }

// Usagef returns an error with the status ExitUsage.
func Usagef(format string, args ...any) error {
	return &CodeError{ExitUsage, fmt.Errorf(format, args...)}
}

// Preconditionf returns an error with the status ExitPrecondition.
func Preconditionf(format string, args ...any) error {
	return &CodeError{ExitPrecondition, fmt.Errorf(format, args...)}
}

// ErrUnhealthy ends a command whose output says already what is wrong.
var ErrUnhealthy = &CodeError{ExitUnhealthy, errors.New("unhealthy")}

// ExitCode is the code of an error that a command returned.
func ExitCode(err error) int {
	var coded *CodeError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, new(remote.URLError)):
		return ExitUsage
	}
	return ExitFailed
}

const Interrupted = "interrupted"

// Explained is what is printed for an error; what errors.Join put together is indented below the first line.
func Explained(err error) string {
	if err == context.Canceled { // and no error around it, which may say what is half done
		return Interrupted
	}
	return strings.ReplaceAll(err.Error(), "\n", "\n  ")
}
