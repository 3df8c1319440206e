package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// valuesOf reads the first partition of a topic from an offset on, a message per page.
func valuesOf(t *testing.T, c *Client, from int64) (values []string) {
	for {
		taken := len(values)
		page, err := c.ReadPage(t.Context(), 0, from, func(m Message) bool {
			if len(values) > taken {
				return false
			}
			values = append(values, string(m.Value))
			return true
		})
		if testenv.Must(t, err); page.Next >= page.End {
			return values
		}
		from = page.Next
	}
}

// (K7) Each record of the test has a change and a resolved timestamp.
func TestResolvedTimestampsFollowTheirChanges(t *testing.T) {
	k, _ := fake(t, embedded.Options{})
	l := newFeedLeader(t, k.Addresses, true, func(c *links.FeedConfig, o *KeyedOptions) {
		c.ResolvedTopic = "resolved"
		o.Resolves = func(key []byte) bool { return string(key) == "resolved" }
		o.Locate = func(value []byte, end int64) []byte { return fmt.Appendf(value, " below %d", end) }
		o.Encode = func(r *stream.Record, emit func(key, value []byte) error) error {
			return errors.Join(emit([]byte("key"), r.Body), emit([]byte("resolved"), r.Body))
		}
	})
	resolved := open(t, links.Kafka{Brokers: k.Addresses}, "resolved")
	expect := func(c *Client, want ...string) {
		t.Helper()
		if got := valuesOf(t, c, 0); !slices.Equal(got, want) {
			t.Fatalf("topic %s has %q, want %q", c.topic, got, want)
		}
	}
	_ = l.try(t, "a", nil)
	_ = l.try(t, "b", nil)
	expect(l.client, "a", "b")
	expect(resolved, "a below 1", "b below 2")

	// While either topic refuses, the sink names it, and no resolved timestamp passes the change.
	large := strings.Repeat("x", 2000)
	for _, c := range []*Client{l.client, resolved} {
		alter(t, c, "max.message.bytes", "1000")
	}
	refusedBy := func(topic string) func(error) bool {
		return func(err error) bool {
			return errors.Is(err, ErrTooLarge) && strings.Contains(err.Error(), "topic "+topic)
		}
	}
	if err := l.try(t, large, refusedBy("changes")); err == nil {
		t.Fatal("a change that was refused is acknowledged")
	}
	expect(resolved, "a below 1", "b below 2")
	alter(t, l.client, "max.message.bytes", "5000")
	waitFor(t, func() bool { _, err := l.Err(); return refusedBy("resolved")(err) })
	alter(t, resolved, "max.message.bytes", "5000")
	_ = l.try(t, "c", nil)
	expect(resolved, "a below 1", "b below 2", large+" below 3", "c below 4")

	testenv.Must(t, k.Cluster.DeleteTopic("resolved"))
	_ = l.try(t, "d", nil)
	expect(open(t, links.Kafka{Brokers: k.Addresses}, "resolved"), "d below 5")
}

func TestPagesBeginAfterRetention(t *testing.T) {
	k, _ := fake(t, embedded.Options{})
	l := newFeedLeader(t, k.Addresses, true)
	for _, value := range []string{"a", "b", "c"} {
		_ = l.try(t, value, nil)
	}
	testenv.Must(t, k.Cluster.DeleteRecords("changes", 0, 1))
	if got := valuesOf(t, l.client, 0); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("read %q", got)
	}
	if _, err := l.client.ReadPage(t.Context(), 0, 9, nil); err == nil {
		t.Error("an offset after the end passes for the end")
	}
}
