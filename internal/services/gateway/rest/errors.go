package rest

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/wire"
)

// ErrUnauthenticated is matched by the error of Options.Table for a missing or wrong token.
var ErrUnauthenticated = errors.New("unauthenticated")

// code names an error for programs. None is ever renamed.
type code string

// The codes of errors. codeOK stands for any success in Options.Observe.
const (
	codeOK              code = "ok"
	codeInvalid         code = "invalid"
	codeUnauthenticated code = "unauthenticated"
	codeDenied          code = "denied"
	codeNotFound        code = "not_found"
	codeNoRoute         code = "no_route"
	codeMethod          code = "method_not_allowed"
	codeReadOnly        code = "read_only"
	codeNotAnInteger    code = "not_an_integer"
	codeConditionFailed code = "condition_failed"
	codeTooLarge        code = "too_large"
	codeNotJSON         code = "not_json"
	codeOutcomeUnknown  code = "outcome_unknown"
	codeInternal        code = "internal"
	codeUnsupported     code = "unsupported"
	codeUnavailable     code = "unavailable"
	codeNoTable         code = "table_not_found"
	codeDiskFull        code = "disk_full"
)

var statuses = map[code]int{
	codeInvalid:         http.StatusBadRequest,
	codeNoRoute:         http.StatusBadRequest, // 404 would pass for a missing row
	codeUnauthenticated: http.StatusUnauthorized,
	codeDenied:          http.StatusForbidden,
	codeNotFound:        http.StatusNotFound,
	codeMethod:          http.StatusMethodNotAllowed,
	codeReadOnly:        http.StatusConflict,
	codeNotAnInteger:    http.StatusConflict,
	codeConditionFailed: http.StatusPreconditionFailed,
	codeTooLarge:        http.StatusRequestEntityTooLarge,
	codeNotJSON:         http.StatusUnsupportedMediaType,
	codeOutcomeUnknown:  http.StatusFailedDependency, // retry policies cover 408, 409, 429 and 5xx (H1)
	codeInternal:        http.StatusInternalServerError,
	codeUnsupported:     http.StatusNotImplemented,
	codeUnavailable:     http.StatusServiceUnavailable,
	codeNoTable:         http.StatusServiceUnavailable,
	codeDiskFull:        http.StatusInsufficientStorage,
}

// failure is the body of an error.
type failure struct {
	Code    code   `json:"code"`
	Message string `json:"error"`
}

func (f *failure) Error() string { return f.Message }

func fail(c code, format string, args ...any) error { return &failure{c, fmt.Sprintf(format, args...)} }

// outcomes lists the code of each error of the SDK. The first match counts.
var outcomes = []struct {
	err  error
	code code
}{
	{client.ErrOutcomeUnknown, codeOutcomeUnknown},
	{ErrUnauthenticated, codeUnauthenticated},
	{client.ErrDenied, codeDenied},
	{client.ErrTableNotFound, codeNoTable},
	{client.ErrTooLarge, codeTooLarge},
	{client.ErrInvalid, codeInvalid},
	{client.ErrDisabled, codeReadOnly},
	{client.ErrDiskFull, codeDiskFull},
	{client.ErrUnsupported, codeUnsupported},
	{client.ErrBusy, codeUnavailable},
	{client.ErrUnavailable, codeUnavailable},
	{client.ErrTableChanged, codeUnavailable},
	{context.DeadlineExceeded, codeUnavailable},
}

// failureOf keeps H1. An error that it does not know may have left a write behind.
func failureOf(err error, writes bool) *failure {
	if own, ok := errors.AsType[*failure](err); ok {
		return own
	}
	f := &failure{codeInternal, err.Error()}
	if writes {
		f.Code = codeOutcomeUnknown
	}
	for _, o := range outcomes {
		if errors.Is(err, o.err) {
			f.Code = o.code
			break
		}
	}
	if writes && f.Code == codeTooLarge {
		return &failure{f.Code, "the write exceeds limits.write_request_bytes (1 MiB by default), with the hash key for each row: send fewer or smaller rows"}
	}
	if failed, ok := errors.AsType[*client.Error](err); ok && f.Code == codeDenied && failed.Code == client.Code(wire.ErrUnauthenticated) {
		f.Code = codeUnauthenticated
	}
	return f
}
