package kerberos

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// I2: of concurrent copies one is accepted, and none later, even if the client's clock is ahead.
func TestReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newKey(aes256)
		a, c := must(Open(save(t, keytabOf(key)))), newClient(key)
		c.auth.CTime = c.auth.CTime.Add(maxClockSkew)
		in := wire.NegotiationMessage{Status: wire.NegotiationInitiate, Msg: c.request()}
		var accepted atomic.Int32
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				if _, _, err := begin(a).Step(&in); err == nil {
					accepted.Add(1)
				}
			})
		}
		wg.Wait()
		if accepted.Load() != 1 {
			t.Fatalf("%d copies were accepted", accepted.Load())
		}
		if _, err := c.authenticate(t, a); err != nil {
			t.Fatalf("another request with the same timestamp: %v", err)
		}
		time.Sleep(replayWindow)
		_, _, err := begin(a).Step(&in)
		wantError(t, err, "replay")
		time.Sleep(time.Second)
		_, _, err = begin(a).Step(&in)
		wantError(t, err, "clocks")
	})
}

//suite:norace
func TestReplayCacheIsBounded(t *testing.T) {
	var c replayCache
	now := time.Now()
	for p := range maxReplayEntries / maxPrincipalEntries {
		principal := fmt.Sprint(p)
		for i := range maxPrincipalEntries {
			check(c.add(principal, fmt.Append(nil, p, i), now))
		}
		wantError(t, c.add(principal, nil, now), "too many")
	}
	wantError(t, c.add("another", nil, now), "too many")
	check(c.add("another", nil, now.Add(replayWindow+time.Second)))
	if len(c.queue) != 1 || len(c.seen) != 1 || len(c.counts) != 1 {
		t.Errorf("kept %d entries, %d digests and %d counts", len(c.queue), len(c.seen), len(c.counts))
	}
}
