package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// SinkOptions say how records are sent. The zero value takes the defaults.
type SinkOptions struct {
	// BatchBytes of records go into one request, or one record if it is larger. Default 1 MiB.
	BatchBytes int
	// Compression is none, gzip, snappy, lz4 or zstd; "" = none.
	Compression string
	// Partitions is how many partitions the topic must have at least: those of the table.
	Partitions int
	// Prepare, when set, is called before the first request, and again when the topic is gone. Until it succeeds nothing is sent.
	Prepare func(context.Context) error

	fragments func() bool // whether a record may be divided; nil = never
}

// Sink sends the records of one partition to one partition of a topic: see the package's K1 and K2. It is a stream.Sink. Publish, Reset and Err
// are safe for concurrent use; Run is called once.
type Sink struct {
	client    *Client
	partition int
	opts      SinkOptions
	keyed     *keyed // nil unless it is the sink of a change feed
	owner     *Sink  // of a sink for resolved timestamps: it sends through this one, and shows its errors

	wake chan struct{} // capacity 1

	mu       sync.Mutex // guards what follows
	queue    []job      // in order
	broken   error      // why nothing more is taken until Reset
	session  uint64     // counts Reset
	abandon  context.CancelFunc
	err      error // of the last request, nil once one was acknowledged
	errSince time.Time
	ended    bool

	// Of Run alone.
	packer   packer
	producer producer
	prepared bool
	slow     bool // its last request was, so the next one is not shared with other topics
}

// job is one call of Publish.
type job struct {
	records []message       // encoded
	source  []stream.Record // in their place, if the sink is keyed
	bytes   int
	done    func(error)
}

// producer is how the broker knows our requests. Sequence is that of the next record.
type producer struct {
	known    bool
	id       int64
	epoch    int16
	sequence int32
}

// Sink returns what sends to one partition of the topic. Nothing is sent before Run.
func (c *Client) Sink(partition int, opts SinkOptions) (*Sink, error) {
	opts.BatchBytes = cmp.Or(opts.BatchBytes, 1<<20)
	s := &Sink{client: c, partition: partition, opts: opts, wake: make(chan struct{}, 1)}
	if opts.Compression != "" && opts.Compression != "none" {
		if err := s.packer.codec.UnmarshalText([]byte(opts.Compression)); err != nil {
			return nil, fmt.Errorf("compression %q: %w", opts.Compression, err)
		}
	}
	return s, nil
}

// Publish takes records, in order, and never blocks: the caller bounds what is under way. Done is called once, from another goroutine or
// from this one: with nil once all of them are acknowledged by the replicas in sync. After an error nothing that was published later is
// sent, until Reset. Publish encodes the records; only the sink of a change feed keeps them until they are sent.
func (s *Sink) Publish(records []stream.Record, done func(error)) {
	j := job{done: done}
	var headers timelineHeaders
	for i := range records {
		size := stream.HeaderBytes + len(records[i].Body)
		j.bytes += size
		if s.keyed != nil {
			j.source = append(j.source, records[i])
		} else {
			j.records = append(j.records, message{value: stream.Append(make([]byte, 0, size), &records[i]), header: headers.of(records[i].Timelines)})
		}
	}
	s.mu.Lock()
	err := s.broken
	if err == nil {
		s.queue = append(s.queue, j)
	}
	s.mu.Unlock()
	if err != nil {
		done(err)
		return
	}
	s.signal()
}

// Reset gives up what is queued and under way, with ErrReset, and takes records again. What is under way may still land.
func (s *Sink) Reset() {
	s.mu.Lock()
	queue := s.queue
	s.queue, s.broken = nil, nil
	if s.ended {
		s.broken = context.Canceled
	}
	s.session++
	if s.abandon != nil {
		s.abandon()
	}
	s.mu.Unlock()
	for _, j := range queue {
		j.done(ErrReset)
	}
}

// Err is what keeps records from being acknowledged, and since when; nil if nothing does.
func (s *Sink) Err() (since time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.errSince, s.err
}

func (s *Sink) signal() { wake.Signal(s.wake) }

// Run sends until ctx ends. Then every done has been called.
func (s *Sink) Run(ctx context.Context) error {
	defer s.end(ctx)
	for ctx.Err() == nil {
		if s.sendBatch(ctx) {
			continue
		}
		var idle <-chan time.Time
		if s.keyed != nil {
			idle = time.After(idleCheck)
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-idle:
			s.checkIdle(ctx)
		}
	}
	return ctx.Err()
}

// end fails what is left.
func (s *Sink) end(ctx context.Context) {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.fail(context.Cause(ctx))
}

// fail breaks the sink: everything queued and everything after it fails.
func (s *Sink) fail(err error) {
	s.mu.Lock()
	queue := s.queue
	s.queue, s.broken = nil, err
	s.mu.Unlock()
	for _, j := range queue {
		j.done(err)
	}
}

// sendBatch takes whole jobs, as many as fit, sends their records and answers them. It returns false when there are none.
func (s *Sink) sendBatch(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	if len(s.queue) == 0 {
		s.mu.Unlock()
		return false
	}
	n, size := 0, 0
	for n < len(s.queue) && (n == 0 || size+s.queue[n].bytes <= s.opts.BatchBytes) {
		size += s.queue[n].bytes
		n++
	}
	jobs := slices.Clone(s.queue[:n])
	s.queue = s.queue[n:]
	session := s.session
	s.abandon = cancel
	send := func() error { return s.send(ctx, jobs) }
	if s.keyed != nil {
		begun := s.keyed.begun
		send = func() error { return s.sendKeyed(ctx, begun, jobs) }
	}
	s.mu.Unlock()
	err := send()

	s.mu.Lock()
	s.abandon = nil
	reset := s.session != session
	s.mu.Unlock()
	switch {
	case reset && err != nil:
		err = ErrReset // its queue was answered by Reset
		s.producer = producer{}
	case err != nil:
		s.fail(err) // K2
		s.producer = producer{}
	}
	for _, j := range jobs {
		j.done(err)
	}
	return true
}

// send brings records into the topic, in order. It returns when they are acknowledged, ctx has ended, or a record is too large.
func (s *Sink) send(ctx context.Context, jobs []job) error {
	var records []message
	for _, j := range jobs {
		records = append(records, j.records...)
	}
	return s.sendAll(ctx, records)
}

// batchBytes is BatchBytes, or less if the topic's limit needs that.
func (s *Sink) batchBytes() int {
	if limit := int(s.client.messageLimit.Load()); limit > 0 && limit < s.opts.BatchBytes+batchSlack {
		return max(min(limit-limit/8, s.opts.BatchBytes), leastFragment)
	}
	return s.opts.BatchBytes
}

// sendAll sends messages in as few requests as their size allows.
func (s *Sink) sendAll(ctx context.Context, records []message) error {
	for len(records) > 0 {
		n := 0
		size := 0
		most := s.batchBytes()
		for n < len(records) && (n == 0 || size+records[n].bytes() <= most) {
			size += records[n].bytes()
			n++
		}
		if err := s.sendOne(ctx, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	return nil
}

// sendOne sends records in one request, again and again; where the topic's limit is below ours, in halves.
func (s *Sink) sendOne(ctx context.Context, records []message) error {
	data, err := s.packer.encode(records, time.Now())
	if err != nil {
		return fmt.Errorf("encode %s: %w", units.Plural(len(records), "record"), err)
	}
	divisible := len(records) == 1 && len(records[0].value) > leastFragment && s.opts.fragments != nil && s.opts.fragments()
	if limit := s.client.messageLimit.Load(); divisible && limit > 0 && int64(len(data)) > limit {
		return s.sendAll(ctx, divide(records[0], s.batchBytes()))
	}
	b := batch{data: data, count: len(records)}
	if s.keyed != nil {
		s.keyed.describe(&b, records)
	}
	var backoff retry.Backoff
	for {
		err := s.request(ctx, &b)
		if err == nil {
			s.note(nil)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch {
		case !tooLarge(err):
		case len(records) > 1:
			half := len(records) / 2
			if err := s.sendOne(ctx, records[:half]); err != nil {
				return err
			}
			return s.sendOne(ctx, records[half:])
		case divisible:
			return s.sendAll(ctx, divide(records[0], s.batchBytes()))
		default:
			err = fmt.Errorf("topic %s at %s, partition %d: %w: it has %d bytes, %d as sent: raise the topic's max.message.bytes",
				s.client.topic, s.client.brokers, s.partition, ErrTooLarge, records[0].bytes(), len(data))
			if s.keyed == nil && s.owner == nil { // a feed would resend the messages before it at each attempt
				s.note(err)
				return err
			}
		}
		s.note(err)
		_ = retry.Sleep(ctx, backoff.Next(minPause, maxPause))
	}
}

func tooLarge(err error) bool {
	return errors.Is(err, kafka.MessageSizeTooLarge) || errors.Is(err, kafka.RecordListTooLarge)
}

func (s *Sink) failing() bool {
	_, err := s.Err()
	return err != nil
}

// note keeps the newest error for Err.
func (s *Sink) note(err error) {
	if s.owner != nil {
		s.owner.note(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.err == nil {
		s.errSince = time.Now()
	}
	s.err = err
}

// request makes one try. A producer that the broker does not accept is given up, so that the next try takes a new one.
func (s *Sink) request(ctx context.Context, b *batch) (err error) {
	defer s.client.transport.traffic.watch(&err)()
	if s.keyed != nil {
		if err := s.keyed.audit.recognize(ctx); err != nil {
			return err
		}
	}
	if s.opts.Prepare != nil && !s.prepared {
		if err := s.opts.Prepare(ctx); err != nil {
			return err
		}
		s.prepared = true
	}
	partitions, err := s.client.reached(ctx)
	if err != nil {
		s.prepared = s.prepared && !errors.Is(err, ErrDeleted)
		return err
	}
	if len(partitions) < s.opts.Partitions {
		return fmt.Errorf("topic %s at %s has %s, but the table has %d: run %s",
			s.client.topic, s.client.brokers, units.Plural(len(partitions), "partition"), s.opts.Partitions, s.client.growCommand(s.opts.Partitions))
	}
	if !s.producer.known || s.producer.sequence > 1<<31-1-int32(b.count) {
		if err := s.introduce(ctx); err != nil {
			return s.client.explain(ctx, "get a producer id", err)
		}
	}
	if s.keyed != nil {
		if err := s.checkBefore(ctx, b); err != nil {
			return err
		}
	}
	if b.count == 0 {
		return nil
	}
	offset := int64(-1)
	leader, err := leaderOf(partitions, s.partition)
	if err == nil {
		offset, err = s.deliver(ctx, leader, b.stamp(s.producer))
	}
	switch {
	case err == nil, errors.Is(err, kafka.DuplicateSequenceNumber): // the latter: it has landed before, and its answer was lost
		if k := s.keyed; k != nil {
			if err := k.audit.confirm(ctx, k.sending, offset, b.count, b.lastSum); err != nil {
				return s.explainCheck(ctx, err)
			}
		}
		s.producer.sequence += int32(b.count)
		return nil
	case errors.Is(err, kafka.OutOfOrderSequenceNumber), errors.Is(err, kafka.InvalidProducerEpoch), errors.Is(err, kafka.UnknownProducerId), errors.Is(err, kafka.ProducerFenced):
		// The broker has forgotten us, or the records before these: a new producer sends these again. K1 holds: nothing else is under way.
		s.producer = producer{}
		if s.keyed != nil {
			s.keyed.audit.doubt()
		}
	case tooLarge(err):
		return err
	}
	return s.client.explain(ctx, fmt.Sprintf("produce to partition %d", s.partition), err)
}

// introduce takes a producer id.
func (s *Sink) introduce(ctx context.Context) error {
	request := &kafka.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1, TransactionTimeoutMs: 60000}
	if s.keyed != nil {
		if !s.keyed.sending.leading() { // it would only disturb its successor
			return errDeposed
		}
		request.TransactionalID = s.keyed.TransactionalID
	}
	response, err := s.client.kafka.InitProducerID(ctx, request)
	if err == nil {
		err = response.Error
	}
	if s.keyed != nil {
		err = s.keyed.fenced(err)
	}
	if err != nil {
		return s.client.explainProducerID(err)
	}
	s.producer = producer{known: true, id: int64(response.Producer.ProducerID), epoch: int16(response.Producer.ProducerEpoch)}
	return nil
}
