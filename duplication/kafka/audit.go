package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

const (
	// idleCheck is the pause between two checks of a topic that nothing is sent to.
	idleCheck = 3 * time.Second
	// adoptOffsets is how much of its end a topic is searched for abandoned records without a receipt.
	adoptOffsets = 1000
)

// audit keeps the receipt of a change feed's sink, and compares the topic with it (K6).
type audit struct {
	client    *Client
	partition int
	feed      string // its name

	mu      sync.Mutex // guards what follows
	receipt stream.Receipt
	denied  bool // the brokers do not let the feed read its topic

	// Of Run alone.
	session  *tenure // of the last read-back
	vantage  vantage // likewise
	diverged error
}

// vantage is what must stay the same for a read-back to remain valid. A log loses records only when
// its broker restarts, which breaks the connections, or gets another leader, or is recreated.
type vantage struct {
	cluster, topic string
	leader, epoch  int32
	address        string
	breaks         uint64
}

func (a *audit) get() stream.Receipt {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.receipt
}

func (a *audit) set(r stream.Receipt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.receipt = r
}

// begin takes over the receipt of a new session, unless the sink has a later one.
func (a *audit) begin(from stream.Receipt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.receipt == (stream.Receipt{}) || a.receipt.Resynced || !from.Resynced && from.End > a.receipt.End {
		a.receipt = from
	}
}

// doubt makes the next check read the topic back.
func (a *audit) doubt() { a.session = nil }

// caveat implements stream.CheckedSink.
func (a *audit) caveat() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.denied {
		return ""
	}
	return "only the topic's ids and length are checked, and a resync publishes no deletes for lost changes: allow " +
		a.client.topicACL(kafka.ACLOperationTypeRead).String()
}

// recognize fails unless the cached metadata is of the receipt's topic. That is not final: the
// address may lead to the right cluster again.
func (a *audit) recognize(ctx context.Context) error {
	_, r, err := a.client.transport.router(ctx)
	if err != nil || a.diverged != nil {
		return a.diverged // the request that follows explains err
	}
	return a.recognizeIn(r.listing, a.get())
}

func (a *audit) recognizeIn(l *listing, r stream.Receipt) error {
	var what string
	switch {
	case r == (stream.Receipt{}) || r.Resynced:
		return nil
	case l.response.ClusterID != r.Cluster:
		what = fmt.Sprintf("is in Kafka cluster %s, and the feed's earlier records are in %s: correct the brokers, or", l.response.ClusterID, r.Cluster)
	case l.lacksTopic():
		what = "was deleted with the feed's earlier records:"
	case !sameTopic(l.topicID, r.Topic):
		what = "was deleted with the feed's earlier records, and recreated:"
	default:
		return nil
	}
	return replacedError(fmt.Sprintf("topic %s at %s %s run pegasus link resync %s", a.client.topic, a.client.brokers, what, a.feed))
}

// replacedError reports a topic that is not the receipt's.
type replacedError string

func (e replacedError) Error() string { return string(e) }

// ErrorCode implements errcode.Coder.
func (replacedError) ErrorCode() errcode.Code { return errcode.TopicReplaced }

// sameTopic compares topic ids, of which brokers may have none.
func sameTopic(a, b string) bool { return a == "" || b == "" || a == b }

func (a *audit) currentVantage(ctx context.Context) (vantage, error) {
	_, r, err := a.client.transport.router(ctx)
	if err != nil {
		return vantage{}, err
	}
	v := vantage{cluster: r.response.ClusterID, topic: r.topicID}
	for _, t := range r.response.Topics {
		if v.leader, err = leaderOf(t.Partitions, a.partition); err != nil {
			return vantage{}, err
		}
		v.epoch = t.Partitions[a.partition].LeaderEpoch
	}
	broker := r.routes.Brokers[v.leader]
	v.address = hostPort(broker.Host, broker.Port)
	v.breaks = r.pool.breaksOf(v.address)
	return v, nil
}

// check reads the topic back unless the last read-back is still valid.
func (a *audit) check(ctx context.Context, session *tenure) error {
	v, err := a.currentVantage(ctx)
	if err != nil || session == a.session && v == a.vantage {
		return err
	}
	return a.readBack(ctx, session, v)
}

// probe is check, but first asks the broker for the end of the partition, so that a loss shows even if
// nothing else has been sent to it. settled: no batch of the session is unconfirmed.
func (a *audit) probe(ctx context.Context, session *tenure, settled bool) error {
	v, err := a.currentVantage(ctx)
	if err != nil {
		return err
	}
	end, err := a.client.offsetOf(ctx, v.leader, edge{a.partition, endOffset})
	if err != nil {
		return err
	}
	if end < a.get().End {
		a.doubt()
	}
	if v, err = a.currentVantage(ctx); err != nil {
		return err
	}
	if session != a.session || v != a.vantage {
		return a.readBack(ctx, session, v)
	}
	if r := a.get(); settled { // the partitions of a split share the topic's, and may have written much
		r.End = end
		a.set(r)
	}
	return nil
}

// readBack checks that the topic is the receipt's, has its record, and has none of another history.
func (a *audit) readBack(ctx context.Context, session *tenure, v vantage) error {
	a.doubt()
	l, err := a.client.transport.listAt(ctx, v.address)
	if err != nil {
		return err
	}
	r := a.get()
	if err := a.recognizeIn(l, r); err != nil {
		return err
	}
	if l.lacksTopic() {
		return kafka.UnknownTopicOrPartition
	}
	first, err := a.client.offsetOf(ctx, v.leader, edge{a.partition, firstOffset})
	if err != nil {
		return err
	}
	end, err := a.client.offsetOf(ctx, v.leader, edge{a.partition, endOffset})
	if err != nil {
		return err
	}
	adopted := r == (stream.Receipt{}) || r.Cluster != l.response.ClusterID || !sameTopic(l.topicID, r.Topic)
	if adopted {
		r = stream.Receipt{End: max(first, end-adoptOffsets)}
	}
	err = a.compare(ctx, session, r, adopted, first, end)
	if denied(err) && end < r.End {
		err = a.shortened(r, end)
	}
	if err != nil && !denied(err) {
		return err
	}
	if adopted {
		r.End = end
	}
	r.Cluster = l.response.ClusterID
	r.Topic = l.topicID
	r.Resynced = false
	a.mu.Lock()
	defer a.mu.Unlock()
	a.receipt = r
	a.denied = err != nil
	a.session = session
	a.vantage = v
	return nil
}

// compare reads the record of a receipt, and those after its end. first and end bound the topic.
func (a *audit) compare(ctx context.Context, session *tenure, r stream.Receipt, adopted bool, first, end int64) error {
	// A leader that has just been elected may show too low an end, but knows the offsets beyond it.
	switch _, err := a.fetch(ctx, max(r.End, end), 1); {
	case errors.Is(err, kafka.OffsetOutOfRange) && end < r.End:
		return a.shortened(r, end)
	case err != nil:
		return err
	case end < r.End:
		return errors.New("the partition's leader has not caught up yet")
	}
	if last := r.After - 1; last >= first { // retention removes from the front, compaction leaves holes
		err := a.each(ctx, last, r.After, 1, func(m fetchedRecord) error {
			if sumOf(m.key, m.value, m.origin()) == r.Sum {
				return nil
			}
			return a.diverge("has another record at offset %d than the one that the brokers confirmed, so they have lost records", last)
		})
		if err != nil {
			return err
		}
	}
	return a.each(ctx, max(r.End, first), end, pageBytes, func(m fetchedRecord) error {
		o, ok := parseOrigin(string(m.origin()))
		if !ok || adopted && o.generation < session.Generation {
			return nil
		}
		switch trail, partitions := session.History(); {
		case !o.abandoned(session.Source, trail, partitions):
			return nil
		case !session.leading(): // it is the successor's
			return errDeposed
		}
		return a.diverge("has a change at offset %d (%s) that the table lacks: the cluster was rolled back to an earlier state, "+
			"or a copy of it publishes too", m.offset, o)
	})
}

func (a *audit) shortened(r stream.Receipt, end int64) error {
	return a.diverge("ends at offset %d after it had reached %d, so the brokers have lost records", end, r.End)
}

func (a *audit) diverge(format string, args ...any) error {
	a.diverged = fmt.Errorf("%w: partition %d of topic %s at %s %s",
		stream.ErrDiverged, a.partition, a.client.topic, a.client.brokers, fmt.Sprintf(format, args...))
	return a.diverged
}

// fetch returns the batches from an offset on, without waiting for new ones.
func (a *audit) fetch(ctx context.Context, offset int64, size int) ([]byte, error) {
	got, err := a.client.fetch(ctx, []wanted{{place: place{a.client.topic, a.partition}, offset: offset, bytes: size}})
	if err != nil {
		return nil, err
	}
	return got[0].batches, got[0].err
}

// each calls fn for the records in [from, to), until it fails.
func (a *audit) each(ctx context.Context, from, to int64, size int, fn func(fetchedRecord) error) error {
	for from < to {
		batches, err := a.fetch(ctx, from, size)
		if err != nil || batches == nil { // compaction has left nothing after from
			return err
		}
		damage := eachRecord(batches, func(m fetchedRecord) bool {
			if from <= m.offset && m.offset < to {
				err = fn(m)
			}
			return err == nil
		})
		if err = cmp.Or(err, damage); err != nil {
			return err
		}
		from = max(from+1, endOf(batches))
	}
	return nil
}

// confirm takes in a batch of count messages that the broker has appended at an offset. It fails if
// the batch may follow a loss.
func (a *audit) confirm(ctx context.Context, session *tenure, offset int64, count int, lastSum uint32) error {
	if offset < 0 { // the broker knows the batch, but no longer where it is
		return a.probe(ctx, session, true)
	}
	if err := a.check(ctx, session); err != nil {
		return err
	}
	r := a.get()
	if offset < r.End {
		if err := a.readBack(ctx, session, a.vantage); err != nil { // it tells a recreated topic
			return err
		}
		return a.shortened(r, offset)
	}
	r.End = offset + int64(count)
	r.After, r.Sum = r.End, lastSum
	a.set(r)
	return nil
}

func sumOf(key, value, origin []byte) (sum uint32) {
	for _, part := range [][]byte{key, value, origin} {
		sum = crc32.Update(sum, castagnoli, part)
	}
	return sum
}
