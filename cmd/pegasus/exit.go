package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Exit codes. Scripts rely on them.
const (
	exitOK           = 0
	exitFailed       = 1
	exitUsage        = 2
	exitPrecondition = 3  // nothing was done: what was asked does not fit the state of the cluster or the machine
	exitUnhealthy    = 10 // it worked, and what it looked at is not well
)

// codeError is an error that decides the exit code.
type codeError struct {
	code int
	err  error
}

func (e *codeError) Error() string { return e.err.Error() }
func (e *codeError) Unwrap() error { return e.err }

// withCode gives err an exit code.
func withCode(code int, err error) error { return &codeError{code, err} }

func usagef(format string, args ...any) error {
	return &codeError{exitUsage, fmt.Errorf(format, args...)}
}

func preconditionf(format string, args ...any) error {
	return &codeError{exitPrecondition, fmt.Errorf(format, args...)}
}

// errUnhealthy ends a verb whose output says already what is wrong.
var errUnhealthy = &codeError{exitUnhealthy, errors.New("unhealthy")}

// exitCode is the code of an error that a verb returned.
func exitCode(err error) int {
	var coded *codeError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &coded):
		return coded.code
	}
	return exitFailed
}

const interrupted = "interrupted"

// explained is what is printed for an error; what errors.Join put together is indented below the first line.
func explained(err error) string {
	if err == context.Canceled { // and no error around it, which may say what is half done
		return interrupted
	}
	return strings.ReplaceAll(err.Error(), "\n", "\n  ")
}
