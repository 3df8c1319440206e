package kafka

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// A request costs this node and the broker far more than one more partition in it, so partitions
// share their requests to a broker. Each partition still has at most one request in flight (K1),
// and gets its own result.

const (
	// joinWait is the longest that a partition waits for others which have not asked yet.
	joinWait = time.Millisecond
	// joinMost bounds the partitions of a request by default, and joinBytes their data, beyond the
	// first partition.
	joinMost  = 64
	joinBytes = 16 << 20
	// regularFor is how long a partition is expected to ask again after it last did.
	regularFor = time.Second
)

// joiner combines the calls of partitions into requests. Q is what one partition asks, and A is its
// answer. It is safe for concurrent use.
//
// A request is ready once all regular partitions of its broker have joined it, or after joinWait.
// It may then be held back by hold or rest, and keeps growing meanwhile. A full one goes at once.
type joiner[Q, A any] struct {
	// ask makes a request to one broker, and fails if it stalls. It returns an answer for each
	// question, or one error for all.
	ask func(ctx context.Context, questions []Q) ([]A, error)
	// most bounds the partitions of a request; 0 = joinMost.
	most int
	// hold is how long after it was sent an unanswered request holds back the next one.
	hold time.Duration
	// rest returns how long after a request for some partitions the next one may follow, even if
	// the first is answered; nil = at once.
	rest func(partitions int) time.Duration

	mu      sync.Mutex // guards brokers, and all queues and joints
	brokers map[int32]*queue[Q, A]
}

// queue is a joiner's state for one broker.
type queue[Q, A any] struct {
	open      *joint[Q, A] // the next request; nil = none
	holding   *joint[Q, A] // the last one sent, while it is unanswered
	held      time.Time    // when holding stops holding back the next
	rested    time.Time    // no request is sent before
	regulars  map[place]regular[Q, A]
	forgetsAt time.Time // when to remove the regulars that have stopped asking
}

// regular is a partition that has asked lately.
type regular[Q, A any] struct {
	at time.Time
	in *joint[Q, A]
}

// joint is a request, and the calls that wait for it.
type joint[Q, A any] struct {
	calls  []*call[Q, A]
	bytes  int
	ready  time.Time
	timer  *time.Timer        // sends it; nil = not scheduled
	left   int                // calls that are not given up
	cancel context.CancelFunc // nil = it has not been sent
}

// call is the question of one partition.
type call[Q, A any] struct {
	place
	question Q
	bytes    int // that it sends or expects
	done     chan struct{}
	answer   A // valid once done is closed, like err
	err      error
}

// do asks a broker, in a shared request or alone, and waits for the answer. A question that was sent
// may still arrive after ctx has ended.
func (j *joiner[Q, A]) do(ctx context.Context, broker int32, alone bool, c *call[Q, A]) (answer A, err error) {
	c.done = make(chan struct{})
	q, r := j.join(broker, alone, c)
	select {
	case <-c.done:
		return c.answer, c.err
	case <-ctx.Done():
		j.giveUp(q, r, c)
		return answer, ctx.Err()
	}
}

// join adds a call to the next request, or begins one.
func (j *joiner[Q, A]) join(broker int32, alone bool, c *call[Q, A]) (*queue[Q, A], *joint[Q, A]) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := time.Now()
	q := j.queueOf(broker, now)
	if alone {
		r := &joint[Q, A]{calls: []*call[Q, A]{c}, left: 1}
		j.send(q, r)
		return q, r
	}
	// A request names a partition once: a broker would take one of two batches, and answer for both.
	before, known := q.regulars[c.place]
	if r := q.open; r != nil && (before.in == r || len(r.calls) >= cmp.Or(j.most, joinMost) || r.bytes+c.bytes > joinBytes) {
		j.flush(q, now)
	}
	if q.open == nil {
		q.open = &joint[Q, A]{ready: now.Add(joinWait)}
	}
	r := q.open
	r.calls = append(r.calls, c)
	r.bytes += c.bytes
	r.left++
	q.regulars[c.place] = regular[Q, A]{now, r}
	if known && len(r.calls) == len(q.regulars) {
		r.ready = now
		j.schedule(q, now)
	} else if r.timer == nil {
		j.schedule(q, now)
	}
	return q, r
}

// queueOf returns a broker's queue, without the regulars that have stopped asking.
func (j *joiner[Q, A]) queueOf(broker int32, now time.Time) *queue[Q, A] {
	q := j.brokers[broker]
	if q == nil {
		if j.brokers == nil {
			j.brokers = map[int32]*queue[Q, A]{}
		}
		q = &queue[Q, A]{regulars: map[place]regular[Q, A]{}}
		j.brokers[broker] = q
	}
	if now.After(q.forgetsAt) {
		q.forgetsAt = now.Add(regularFor)
		maps.DeleteFunc(q.regulars, func(_ place, p regular[Q, A]) bool { return p.in != q.open && now.Sub(p.at) > regularFor })
	}
	return q
}

// schedule sends the open request if it is due, or else sets its timer. The caller holds mu.
func (j *joiner[Q, A]) schedule(q *queue[Q, A], now time.Time) {
	r := q.open
	switch wait := max(r.ready.Sub(now), q.held.Sub(now), q.rested.Sub(now)); {
	case wait <= 0:
		j.flush(q, now)
	case r.timer != nil:
		r.timer.Reset(wait)
	default:
		r.timer = time.AfterFunc(wait, func() {
			j.mu.Lock()
			defer j.mu.Unlock()
			if q.open == r {
				j.schedule(q, time.Now())
			}
		})
	}
}

// giveUp takes back a call that was not sent, and cancels a request that nobody waits for.
func (j *joiner[Q, A]) giveUp(q *queue[Q, A], r *joint[Q, A], c *call[Q, A]) {
	j.mu.Lock()
	defer j.mu.Unlock()
	r.left--
	if r.cancel == nil {
		r.calls = slices.DeleteFunc(r.calls, func(other *call[Q, A]) bool { return other == c })
		delete(q.regulars, c.place)
	} else if r.left == 0 {
		r.cancel()
	}
}

// flush sends the open request. The caller holds mu.
func (j *joiner[Q, A]) flush(q *queue[Q, A], now time.Time) {
	r := q.open
	q.open = nil
	if r.timer != nil {
		r.timer.Stop()
	}
	if len(r.calls) == 0 {
		return
	}
	q.holding, q.held = r, now.Add(j.hold)
	if j.rest != nil {
		q.rested = now.Add(j.rest(len(r.calls)))
	}
	j.send(q, r)
}

// send makes the request, and answers all its calls. The caller holds mu.
func (j *joiner[Q, A]) send(q *queue[Q, A], r *joint[Q, A]) {
	ctx, cancel := context.WithCancel(context.Background())
	calls := r.calls
	r.cancel, r.calls = cancel, nil // the regulars refer to r, and must not retain its data
	questions := make([]Q, len(calls))
	for i, c := range calls {
		questions[i] = c.question
	}
	go func() {
		defer cancel()
		answers, err := j.ask(ctx, questions)
		j.answered(q, r)
		for i, c := range calls {
			c.err = err
			if err == nil {
				c.answer = answers[i]
			}
			close(c.done)
		}
	}()
}

// answered releases the request that r held back, once the partitions of r had time to join it.
func (j *joiner[Q, A]) answered(q *queue[Q, A], r *joint[Q, A]) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if q.holding != r {
		return
	}
	now := time.Now()
	held := q.held.After(now)
	q.holding, q.held = nil, time.Time{}
	if held && q.open != nil {
		q.open.ready = now.Add(joinWait)
		j.schedule(q, now)
	}
}
