package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Waits is the annotation of a command that waits without a --wait flag. Like the commands with that
// flag, it gets --wait-timeout.
const Waits = "waits"

var errWaitOver = errors.New("stopped waiting")

// Await calls check at an interval until it fails or reports nothing pending. It gives up after
// --wait-timeout, which all waits of a command share, or else after limit (0: never). The pending text
// then becomes the error, so it should say what continues and how to watch it.
func (a *App) Await(ctx context.Context, every, limit time.Duration, check func() (pending string, err error)) error {
	began, code := time.Now(), ExitFailed // the released status of --wait DURATION
	if a.WaitTimeout > 0 {
		a.firstWait = cmp.Or(a.firstWait, began)
		began = a.firstWait
		limit = a.WaitTimeout
		code = ExitUnhealthy
	}
	for {
		pending, err := check()
		if pending == "" || err != nil {
			return err
		}
		pause := every
		if limit > 0 {
			if pause = min(pause, limit-time.Since(began)); pause <= 0 {
				return WithCode(code, fmt.Errorf("%w after %s: %s", errWaitOver, limit, pending))
			}
		}
		if retry.Sleep(ctx, pause) != nil {
			return errors.New(pending)
		}
	}
}
