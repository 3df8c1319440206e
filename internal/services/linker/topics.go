package linker

import (
	"fmt"
	"log/slog"
	"sync"

	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// topics are this node's connections to the topics that it reads. Partitions share their topic's.
type topics struct {
	log   *slog.Logger
	feeds *kafka.Feeds // of the publishers, whose connections the readers share

	mu   sync.Mutex // guards what follows
	open map[string]*topic
}

// topic is the connection to one topic.
type topic struct {
	in     *topics
	key    string
	client *kafka.Client
	users  int // guarded by in.mu
}

// use returns the connection to a topic. The caller closes it.
func (ts *topics) use(k links.Kafka, name string) (*topic, error) {
	key := fmt.Sprintf("%+v/%s", k, name) // names of secrets, no secrets
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.open == nil {
		ts.open = map[string]*topic{}
	}
	t := ts.open[key]
	if t == nil {
		client, err := ts.feeds.OpenShared(k, name)
		if err != nil {
			return nil, err
		}
		t = &topic{in: ts, key: key, client: client}
		ts.open[key] = t
	}
	t.users++
	return t, nil
}

// close gives up the connection when nobody else uses it.
func (t *topic) close() {
	t.in.mu.Lock()
	defer t.in.mu.Unlock()
	t.users--
	if t.users > 0 {
		return
	}
	delete(t.in.open, t.key)
	if err := t.client.Close(); err != nil {
		t.in.log.Debug("cannot close the connections to Kafka", "topic", t.client.Topic(), "error", err)
	}
}
