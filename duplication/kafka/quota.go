package kafka

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/produce"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// A broker enforces a quota by naming a throttle time in its response, and reads nothing from that
// connection until the time has passed. A throttled produce has landed. A throttled fetch is empty.

// throttleOf returns the throttle time of a response.
func throttleOf(response kafka.Response) time.Duration {
	var ms int64
	switch r := response.(type) {
	case *fetchResponse:
		ms = r.throttleMS
	case *produce.Response:
		ms = int64(r.ThrottleTimeMs)
	default: // the library's types share the field, but no method
		if field := reflect.Indirect(reflect.ValueOf(response)).FieldByName("ThrottleTimeMs"); field.CanInt() {
			ms = field.Int()
		}
	}
	return time.Duration(max(ms, 0)) * time.Millisecond
}

// throttleShown is how long a client still counts as throttled after a throttle time has passed. A
// backlog alternates between requests that pass and requests that are throttled.
const throttleShown = 5 * time.Second

// quotas remembers until when brokers throttle each kind of request. A quota covers all connections
// of a client, so the next request waits instead of taking another one. The zero value is ready, and
// it is safe for concurrent use.
type quotas struct {
	mu    sync.Mutex // guards until
	until map[quota]time.Time
}

type quota struct {
	broker string
	api    protocol.ApiKey
}

func (q *quotas) note(of quota, until time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.until == nil {
		q.until = map[quota]time.Time{}
	}
	if until.After(q.until[of]) {
		q.until[of] = until
	}
}

// await returns once the throttle time has passed.
func (q *quotas) await(ctx context.Context, of quota) error {
	q.mu.Lock()
	wait := time.Until(q.until[of])
	q.mu.Unlock()
	if wait <= 0 {
		return nil
	}
	return retry.Sleep(ctx, wait)
}

// throttled reports whether any broker has lately throttled a kind of request.
func (q *quotas) throttled(api protocol.ApiKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for of, until := range q.until {
		if of.api == api && time.Since(until) < throttleShown {
			return true
		}
	}
	return false
}

// Throttled reports whether a quota of the brokers delays the topic's fetches. That is no failure:
// Next waits, and records arrive at the quota's rate. Unlike the other methods, it may be called
// from any goroutine.
func (s *Source) Throttled() bool { return s.client.transport.quotas.throttled(protocol.Fetch) }

// Throttled reports whether a quota of the brokers delays the topic's produce requests. That is no
// failure: records are confirmed at the quota's rate.
func (s *Sink) Throttled() bool { return s.client.transport.quotas.throttled(protocol.Produce) }

// leastFetchBytes is the smallest size that a fetchLimit sets.
const leastFetchBytes = 64 << 10

// fetchLimit bounds the size of fetches under a quota. A broker discards a response that would
// exceed the quota, so a large fetch may never pass while small ones keep using part of it. The
// zero value sets no bound, and it is safe for concurrent use.
type fetchLimit struct {
	mu    sync.Mutex // guards bytes
	bytes int        // 0 = no bound
}

func (l *fetchLimit) bound(size int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes == 0 {
		return size
	}
	return min(size, l.bytes)
}

// discarded halves the bound after a fetch of some size was throttled.
func (l *fetchLimit) discarded(size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes = max(size/2, leastFetchBytes)
}

// passed raises the bound after a fetch was answered.
func (l *fetchLimit) passed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes += l.bytes / 16
	if l.bytes >= joinBytes {
		l.bytes = 0
	}
}
