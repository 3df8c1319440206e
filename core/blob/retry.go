package blob

import "context"

type retryKey struct{}

// OnRetry returns a context under which a Store reports every failed attempt that it is about to
// repeat, and reports nil when such a call finally succeeds. A store may retry for minutes before it
// returns ErrUnavailable; this lets the caller show the cause in the meantime.
//
// report replaces any function already registered in ctx. It must be safe for concurrent use and
// must not block.
func OnRetry(ctx context.Context, report func(error)) context.Context {
	return context.WithValue(ctx, retryKey{}, report)
}

// ReportRetry calls the function registered with OnRetry, if any. It is for Store implementations.
func ReportRetry(ctx context.Context, err error) {
	if report, ok := ctx.Value(retryKey{}).(func(error)); ok {
		report(err)
	}
}
