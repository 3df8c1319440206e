package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/produce"
	"github.com/segmentio/kafka-go/protocol/rawproduce"
)

// What partitions want of Kafka comes at the same moments: their publishers go together, and their readers are answered together. A request costs
// us and the broker far more than one more partition in it, so those for the same broker are joined. Each partition still has one request under way
// (K1), and gets an answer of its own.

const (
	// joinWait is how long the first of several waits for the others.
	joinWait = time.Millisecond
	// joinMost bounds the partitions of a request, and joinBytes what they bring or ask for, beyond the first.
	joinMost  = 64
	joinBytes = 16 << 20
)

// joiner makes one request of several. Q is what one partition asks, A what it is answered. It is safe for concurrent use.
type joiner[Q, A any] struct {
	// ask makes a request to one broker, and fails if it stalls. It returns an answer for each question, or why there is none for any.
	ask func(ctx context.Context, questions []Q) ([]A, error)

	mu   sync.Mutex             // guards what follows, and all joints
	open map[int32]*joint[Q, A] // by broker: what the next request to it has so far
}

// joint is a request, and who waits for it.
type joint[Q, A any] struct {
	calls  []*call[Q, A]
	bytes  int
	left   int                // calls that are not given up
	cancel context.CancelFunc // nil = it has not been sent
}

// call is the question of one partition.
type call[Q, A any] struct {
	partition int
	question  Q
	bytes     int // that it brings or asks for
	done      chan struct{}
	answer    A // once done is closed, like err
	err       error
}

// do asks a broker, together with whoever asks it within joinWait, or alone, and waits for the answer. When ctx ends a question that was sent may still
// get there.
func (j *joiner[Q, A]) do(ctx context.Context, broker int32, alone bool, c *call[Q, A]) (answer A, err error) {
	c.done = make(chan struct{})
	r := j.join(broker, alone, c)
	select {
	case <-c.done:
		return c.answer, c.err
	case <-ctx.Done():
		j.giveUp(r, c)
		return answer, ctx.Err()
	}
}

// join adds a call to the next request, or begins one.
func (j *joiner[Q, A]) join(broker int32, alone bool, c *call[Q, A]) *joint[Q, A] {
	j.mu.Lock()
	defer j.mu.Unlock()
	if alone {
		r := &joint[Q, A]{calls: []*call[Q, A]{c}, left: 1}
		j.send(r)
		return r
	}
	r := j.open[broker]
	if r != nil && !r.takes(c) {
		j.close(broker, r)
		r = nil
	}
	if r == nil {
		r = &joint[Q, A]{}
		if j.open == nil {
			j.open = map[int32]*joint[Q, A]{}
		}
		j.open[broker] = r
		time.AfterFunc(joinWait, func() {
			j.mu.Lock()
			defer j.mu.Unlock()
			j.close(broker, r)
		})
	}
	r.calls = append(r.calls, c)
	r.bytes += c.bytes
	r.left++
	return r
}

// takes says whether a call fits. A request names a partition once: a broker would take one of two batches, and answer for both.
func (r *joint[Q, A]) takes(c *call[Q, A]) bool {
	return len(r.calls) < joinMost && r.bytes+c.bytes <= joinBytes &&
		!slices.ContainsFunc(r.calls, func(other *call[Q, A]) bool { return other.partition == c.partition })
}

// giveUp takes back a call that was not sent. A request that nobody waits for is cut off.
func (j *joiner[Q, A]) giveUp(r *joint[Q, A], c *call[Q, A]) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.left--; r.cancel == nil {
		r.calls = slices.DeleteFunc(r.calls, func(other *call[Q, A]) bool { return other == c })
	} else if r.left == 0 {
		r.cancel()
	}
}

// close sends the open request of a broker, if it still is that. The caller holds mu.
func (j *joiner[Q, A]) close(broker int32, r *joint[Q, A]) {
	if j.open[broker] != r {
		return
	}
	delete(j.open, broker)
	if len(r.calls) > 0 {
		j.send(r)
	}
}

// send makes the request, and answers all calls. The caller holds mu.
func (j *joiner[Q, A]) send(r *joint[Q, A]) {
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	calls := r.calls // which nobody changes any more
	questions := make([]Q, len(calls))
	for i, c := range calls {
		questions[i] = c.question
	}
	go func() {
		defer cancel()
		answers, err := j.ask(ctx, questions)
		for i, c := range calls {
			if c.err = err; err == nil {
				c.answer = answers[i]
			}
			close(c.done)
		}
	}()
}

// batchFor is a record batch for a partition, as it is sent.
type batchFor struct {
	partition int
	data      []byte
}

// produce sends batches to the broker that leads their partitions, and returns what it says of each.
func (c *Client) produce(ctx context.Context, batches []batchFor) ([]error, error) {
	parts := make([]rawproduce.RequestPartition, len(batches))
	for i, b := range batches {
		parts[i] = rawproduce.RequestPartition{Partition: int32(b.partition), RecordSet: protocol.RawRecordSet{Reader: bytes.NewReader(b.data)}}
	}
	answer, err := c.roundTrip(ctx, &rawproduce.Request{
		Acks: int16(kafka.RequireAll), Timeout: c.transport.brokerTimeoutMS(),
		Topics: []rawproduce.RequestTopic{{Topic: c.topic, Partitions: parts}},
	})
	if err != nil {
		return nil, err
	}
	said := map[int32]error{}
	for _, t := range answer.(*produce.Response).Topics {
		for _, p := range t.Partitions {
			said[p.Partition] = c.topicACL(kafka.ACLOperationTypeWrite).explain(codeError(p.ErrorCode, p.ErrorMessage))
		}
	}
	out := make([]error, len(batches))
	for i, b := range batches {
		err, ok := said[int32(b.partition)]
		if !ok {
			err = errNotAnswered
		}
		out[i] = err
	}
	return out, nil
}

var errNotAnswered = errors.New("the broker's response omits the partition")

// codeError is the error of Kafka that a number stands for.
func codeError(code int16, message string) error {
	switch {
	case code == 0:
		return nil
	case message == "":
		return kafka.Error(code)
	}
	return fmt.Errorf("%w: %s", kafka.Error(code), message)
}
