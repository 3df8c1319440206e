package kafka

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// (K5) The broker discards every fetch above a size, as one does whose quota is partly used.
func TestThrottledFetchIsNeitherAnErrorNorTheEnd(t *testing.T) {
	t.Parallel()
	const throttle = 50 * time.Millisecond
	k, c := fake(t, embedded.Options{})
	ensure(t, c, spec())
	if err := publish(t, run(t, c, 0, SinkOptions{}), log(0, 1, 10, 100)...); err != nil {
		t.Fatal(err)
	}
	var mutedUntil time.Time // of the broker's goroutine
	var early atomic.Bool
	k.Cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		k.Cluster.KeepControl()
		early.CompareAndSwap(false, time.Now().Before(mutedUntil))
		if request.(*kmsg.FetchRequest).MaxBytes <= 2*leastFetchBytes {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.FetchResponse)
		response.ThrottleMillis, mutedUntil = int32(throttle.Milliseconds()), time.Now().Add(throttle)
		return response, nil, true
	})
	s := c.Source(SourceOptions{Of: of(0), After: at(0)})
	if s.Throttled() {
		t.Error("throttled before the first fetch")
	}
	if records, err := s.Next(t.Context()); err != nil || len(records) != 10 || !s.Throttled() || early.Load() {
		t.Errorf("%d records, %v; throttled %t; a fetch came too early: %t", len(records), err, s.Throttled(), early.Load())
	}
}

// (K5) Both quotas of a real broker apply, in a short window.
//
//suite:norace
func TestRealKafkaQuotasAreNoFailure(t *testing.T) {
	k := services.RunKafka(t, services.KafkaOptions{Properties: map[string]string{"quota.window.num": "2"}})
	c := open(t, links.Kafka{Brokers: k.Addresses}, topic)
	ensure(t, c, spec())
	response, err := c.kafka.AlterClientQuotas(t.Context(), &kafka.AlterClientQuotasRequest{Entries: []kafka.AlterClientQuotaEntry{{
		Entities: []kafka.AlterClientQuotaEntity{{EntityType: "client-id", EntityName: clientID}},
		Ops:      []kafka.AlterClientQuotaOps{{Key: "producer_byte_rate", Value: 100_000}, {Key: "consumer_byte_rate", Value: 100_000}},
	}}})
	if err != nil || response.Entries[0].Error != nil {
		t.Fatalf("set the quotas: %v, %v", response, err)
	}
	sink, last := run(t, c, 0, SinkOptions{}), uint64(1)
	if err := publish(t, sink, record(0, 1, 0, 10)); err != nil {
		t.Fatal(err)
	}
	starting, _ := sink.Err()         // a new broker refuses at first
	for more := 2; more > 0; last++ { // until the quota applies, and beyond
		if err := publish(t, sink, record(0, last+1, last, 40_000)); err != nil {
			t.Fatal(err)
		}
		if sink.Throttled() {
			more--
		}
	}
	source := c.Source(SourceOptions{Of: of(0), After: at(0)})
	for read := 0; read < int(last); {
		records, err := source.Next(t.Context())
		if read += len(records); err != nil {
			t.Fatalf("after %d of %d records: %v", read, last, err)
		}
	}
	if since, _ := sink.Err(); !since.Equal(starting) || !source.Throttled() {
		t.Errorf("the sink failed at %v; the source is throttled: %t", since, source.Throttled())
	}
}
