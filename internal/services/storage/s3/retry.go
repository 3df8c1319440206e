package s3

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	firstWait, maxWait = 50 * time.Millisecond, 5 * time.Second
	// minAttempts are made even if they take longer than Options.RetryFor.
	minAttempts = 4
	// throttledFactor stays below the ten minutes in which a backup job expects a call to return.
	throttledFactor = 4
)

// call is what the messages about a request say.
type call struct {
	op, name string
	action   string // the permission that it needs
	// impatient gives up early on what is more often a mistake than an outage.
	impatient bool
}

// request is one attempt.
type request func(c *session) error

// do repeats a request until it succeeds, is refused, or has failed for too long.
func (s *Store) do(ctx context.Context, c call, send request) error {
	return s.repeat(ctx, c, func() error { return s.once(ctx, c.action, send) })
}

func (s *Store) repeat(ctx context.Context, c call, attempt func() error) error {
	var since time.Time // of the first failure
	for n := 1; ; n++ {
		err := attempt()
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if _, refused := errors.AsType[*refusal](err); err == nil || refused {
			if n > 1 && !errors.Is(err, blob.ErrUnavailable) {
				blob.ReportRetry(ctx, nil)
			}
			return err
		}
		if n == 1 {
			since = time.Now()
		}
		if took := time.Since(since); n >= minAttempts && took >= s.patience(c, err) {
			return final(fmt.Errorf("%w: tried %d times in %v: %v", blob.ErrUnavailable, n, took.Round(time.Second), err))
		}
		blob.ReportRetry(ctx, s.failed(c.op, c.name, err))
		s.logger.Warn("retrying a request to S3", "op", c.op, "file", s.address(c.name), "attempt", n, "err", err)
		if err := retry.Sleep(ctx, retry.Jitter(retry.Nth(n, firstWait, maxWait))); err != nil {
			return err
		}
	}
}

func (s *Store) patience(c call, err error) time.Duration {
	switch {
	case errors.Is(err, errThrottled):
		return throttledFactor * s.client.opts.RetryFor
	case c.impatient && (errors.Is(err, errNoAnswer) || errors.Is(err, errNoCredentials) || errors.Is(err, errExpired)):
		return 0
	}
	return s.client.opts.RetryFor
}

// once sends a request. If the server rejects the credentials, they are read again.
func (s *Store) once(ctx context.Context, action string, send request) error {
	c, err := s.client.current(ctx)
	if err != nil {
		return err
	}
	used, err := c.keys(ctx)
	if err == nil {
		err = c.explain(send(c), s.bucket, action)
	}
	if !errors.Is(err, errKeys) && !errors.Is(err, errExpired) && !errors.Is(err, errNoCredentials) {
		return err
	}
	s.client.forget(c)
	if !errors.Is(err, errKeys) {
		return err
	}
	if c, _ := s.client.current(ctx); c != nil {
		if now, failed := c.keys(ctx); failed != nil || now != used {
			return errors.New(err.Error()) // no refusal: the keys are being rotated
		}
	}
	return err
}
