package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// maxLifetime caps the lifetime that the other side states for a token or a session.
	maxLifetime = 24 * time.Hour
	// issuerTimeout bounds one request for a credential.
	issuerTimeout = 20 * time.Second
	// renewalWait is how long a login waits for a new credential while the old one is still valid.
	renewalWait = time.Second
	// minReissue and maxReissue bound the backoff after the issuer fails or a broker rejects its
	// credential. Logins are retried far more often than an issuer should be asked.
	minReissue, maxReissue = 250 * time.Millisecond, 30 * time.Second
)

// credential caches a token or ticket. The first login in the second half of its lifetime renews
// it, and it stays in use until it expires if that fails. It is safe for concurrent use.
type credential[T any] struct {
	// issue gets a new value. It runs in its own goroutine, one call at a time.
	issue func(ctx context.Context) (value T, lifetime time.Duration, err error)

	mu               sync.Mutex // guards what follows
	value            T
	renewAt, expires time.Time
	err              error         // of the last call of issue
	issuing          chan struct{} // closed when the running call ends; nil = none runs
	backoff          retry.Backoff
	suspect          bool // a broker rejected value
}

// get returns a valid value, or the reason why there is none.
func (c *credential[T]) get(ctx context.Context) (value T, err error) {
	if done, valid := c.renew(); done != nil {
		var enough <-chan time.Time
		if valid {
			enough = time.After(renewalWait)
		}
		select {
		case <-done:
		case <-enough:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil && !time.Now().Before(c.expires) {
		return value, c.err
	}
	return c.value, nil
}

// renew starts a renewal if one is due. It returns the end of the running one, and whether the
// present value will outlast renewalWait.
func (c *credential[T]) renew() (done <-chan struct{}, valid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.issuing == nil && !time.Now().Before(c.renewAt) {
		c.issuing = make(chan struct{})
		go c.replace()
	}
	return c.issuing, time.Until(c.expires) > 2*renewalWait
}

func (c *credential[T]) replace() {
	ctx, cancel := context.WithTimeout(context.Background(), issuerTimeout)
	defer cancel()
	began := time.Now()
	value, lifetime, err := c.issue(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	if err != nil {
		c.renewAt = time.Now().Add(c.backoff.Next(minReissue, maxReissue))
	} else {
		c.value, c.suspect = value, false
		c.renewAt, c.expires = began.Add(max(lifetime/2, minReissue)), began.Add(lifetime)
	}
	close(c.issuing)
	c.issuing = nil
}

// judged takes a broker's verdict. A rejected value is replaced early, because the issuer's or the
// broker's keys may have changed.
func (c *credential[T]) judged(accepted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case accepted && c.err == nil:
		c.backoff.Reset()
	case !accepted && !c.suspect:
		c.suspect = true
		if at := time.Now().Add(c.backoff.Next(minReissue, maxReissue)); at.Before(c.renewAt) {
			c.renewAt = at
		}
	}
}
