package kafka

import (
	"sync"
	"time"
)

const (
	// calmInterval replaces metadataInterval while a topic's requests succeed, which shows that its leaders
	// are known. A node has a client for each topic, so the refreshes would be most of its idle requests.
	calmInterval = 20 * time.Second
	// evidenceFor is how long a failure counts, and after which a request without an outcome is slow.
	evidenceFor = 3 * time.Second
	// successFor is how long a success counts. It exceeds the pauses of an idle table that publishes with its cuts.
	successFor = 8 * time.Second
)

// traffic is how a topic's produces and fetches have fared lately. It is safe for concurrent use.
type traffic struct {
	mu                sync.Mutex // guards what follows
	succeeded, failed time.Time
	pending           map[*error]time.Time // since when an answer is due
}

// watch notes a request. The caller calls end once result is final.
func (t *traffic) watch(result *error) (end func()) { return t.watchPoll(result, 0) }

// watchPoll is watch for a request that the broker may hold for some time.
func (t *traffic) watchPoll(result *error, held time.Duration) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending == nil {
		t.pending = map[*error]time.Time{}
	}
	t.pending[result] = time.Now().Add(held)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.pending, result)
		if *result == nil {
			t.succeeded = time.Now()
		} else {
			t.failed = time.Now()
		}
	}
}

// calm reports whether requests succeed, and none has failed or is slow.
func (t *traffic) calm() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, began := range t.pending {
		if time.Since(began) > evidenceFor {
			return false
		}
	}
	return time.Since(t.succeeded) < successFor && time.Since(t.failed) > evidenceFor
}
