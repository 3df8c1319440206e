package kerberos

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// replayWindow is the longest that an authenticator stays acceptable after it first arrives.
	replayWindow = 2 * maxClockSkew
	// maxReplayEntries bounds the cache to about 40 MB. When it is full, authentication is refused:
	// forgetting an entry early would allow its replay.
	maxReplayEntries = 1 << 18
	// maxPrincipalEntries keeps one principal from filling the cache and locking out the others.
	maxPrincipalEntries = maxReplayEntries / 4
)

// digest is a truncated SHA-256.
type digest [16]byte

func digestOf(data []byte) digest {
	sum := sha256.Sum256(data)
	return digest(sum[:len(digest{})])
}

type replayEntry struct {
	authenticator, principal digest
	expiresUnix              int64 // by the wall clock, as authenticators are
}

// replayCache remembers verified authenticators (I2). It compares their ciphertexts, not their
// timestamps, which collide when a client opens connections in parallel. The zero value is empty.
type replayCache struct {
	mu     sync.Mutex    // guards the fields below
	queue  []replayEntry // in order of arrival
	seen   map[digest]struct{}
	counts map[digest]int // entries by principal
}

// add records an encrypted authenticator. It fails if that is a replay or there is no room.
func (c *replayCache) add(principal string, authenticator []byte, now time.Time) error {
	e := replayEntry{digestOf(authenticator), digestOf([]byte(principal)), now.Add(replayWindow).Unix()}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire(now)
	if _, seen := c.seen[e.authenticator]; seen {
		return errors.New("the request is a replay of an earlier one: check who can read this client's traffic")
	}
	if len(c.queue) >= maxReplayEntries || c.counts[e.principal] >= maxPrincipalEntries {
		return fmt.Errorf("too many authentications in %s (%d by this principal, %d in all): reuse connections",
			replayWindow, c.counts[e.principal], len(c.queue))
	}
	c.queue = append(c.queue, e)
	c.seen[e.authenticator] = struct{}{}
	c.counts[e.principal]++
	return nil
}

func (c *replayCache) expire(now time.Time) {
	for ; len(c.queue) > 0 && c.queue[0].expiresUnix < now.Unix(); c.queue = c.queue[1:] {
		e := c.queue[0]
		delete(c.seen, e.authenticator)
		c.counts[e.principal]--
		if c.counts[e.principal] == 0 {
			delete(c.counts, e.principal)
		}
	}
	if len(c.queue) == 0 { // also releases the memory of a burst
		c.queue = nil
		c.seen = map[digest]struct{}{}
		c.counts = map[digest]int{}
	}
}
