package kafka

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Whatever a broker answers that may pass, the sink goes on by itself: nothing is lost, nothing comes early. Where the request had landed and
// its answer was lost, the broker drops the second one.
func TestSinkOutlivesErrors(t *testing.T) {
	testenv.Slow(t)
	produce := []kmsg.Key{kmsg.Produce}
	for _, c := range []struct {
		name string
		keys []kmsg.Key
		err  *kerr.Error
	}{
		{"answer lost", produce, kerr.RequestTimedOut},
		{"too few replicas, after it was appended", produce, kerr.NotEnoughReplicasAfterAppend},
		{"too few replicas", produce, kerr.NotEnoughReplicas},
		{"not the leader", produce, kerr.NotLeaderForPartition},
		{"out of order", produce, kerr.OutOfOrderSequenceNumber},
		{"fenced", produce, kerr.InvalidProducerEpoch},
		{"forgotten", produce, kerr.UnknownProducerID},
		{"not allowed", produce, kerr.TopicAuthorizationFailed},
		{"disk", produce, kerr.KafkaStorageError},
		{"no producer id", []kmsg.Key{kmsg.InitProducerID}, kerr.CoordinatorLoadInProgress},
	} {
		t.Run(c.name, func(t *testing.T) {
			k, client := fake(t, embedded.Options{})
			ensure(t, client, spec())
			s := run(t, client, 0, SinkOptions{BatchBytes: 2000})
			handle := k.Cluster.Fault(kfake.Fault{Keys: c.keys, Err: c.err, Count: 3, TopLevel: c.keys[0] == kmsg.InitProducerID})
			for i := uint64(1); i <= 91; i += 10 {
				if err := publish(t, s, log(0, i, i+9, 100)...); err != nil {
					t.Fatal(err)
				}
			}
			if handle.Hits() == 0 {
				t.Fatal("nothing failed")
			}
			if dropped := take(t, client.Source(SourceOptions{Of: of(0)}), 0, 100); dropped > 0 {
				t.Errorf("%d records are there twice", dropped)
			}
			if _, err := s.Err(); err != nil {
				t.Errorf("in the end: %v", err)
			}
		})
	}
}

// A batch that was handed to the library stays as it is: a request that was given up may still be read when its records go to another producer.
func TestBatchIsNotChangedUnderWay(t *testing.T) {
	data, err := encode([]message{{value: []byte("a")}}, 0, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	b := batch{data: data, count: 1}
	first := b.stamp(producer{known: true, id: 1})
	before := slices.Clone(first)
	if again := b.stamp(producer{known: true, id: 1}); &again[0] != &first[0] {
		t.Error("the same producer: copied")
	}
	second := b.stamp(producer{known: true, id: 2, sequence: 7})
	if !bytes.Equal(first, before) || bytes.Equal(first, second) {
		t.Error("another producer is written into bytes that may be on their way")
	}
}

// Reset gives up what is under way, which lands late: what is sent after it comes twice at most, and never early.
func TestResetWhileUnderWay(t *testing.T) {
	k, client := fake(t, embedded.Options{})
	ensure(t, client, spec())
	s := run(t, client, 0, SinkOptions{})
	if err := publish(t, s, log(0, 1, 5, 10)...); err != nil {
		t.Fatal(err)
	}
	held, release := make(chan struct{}), make(chan struct{})
	var second atomic.Bool // a control that sleeps is called for the next request as well
	k.Cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		if !second.Swap(true) {
			k.Cluster.DropControl()
			close(held)
			k.Cluster.SleepControl(func() { <-release })
		}
		return nil, nil, false
	})
	done := make(chan error, 2)
	s.Publish(log(0, 6, 8, 10), func(err error) { done <- err })
	s.Publish(log(0, 9, 9, 10), func(err error) { done <- err })
	<-held
	s.Reset()
	for range 2 {
		select {
		case err := <-done:
			if err != ErrReset {
				t.Errorf("got %v", err)
			}
		case <-time.After(time.Minute):
			t.Fatal("what was given up is not answered")
		}
	}
	go func() { close(release) }()
	if err := publish(t, s, log(0, 6, 12, 10)...); err != nil {
		t.Fatal(err)
	}
	take(t, client.Source(SourceOptions{Of: of(0)}), 0, 12)
}
