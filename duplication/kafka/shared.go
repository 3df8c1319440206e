package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// hubs opens clients that share their connections and small requests, so that the number of connections follows
// the brokers and not the topics. See K9. The zero value is ready, and it is safe for concurrent use.
type hubs struct {
	mu      sync.Mutex // guards byKafka, and each hub's users
	byKafka map[string]*hub
}

func (s *hubs) open(k links.Kafka, topic string) (*Client, error) {
	c, err := Open(k, topic)
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("%+v", k) // names of secrets, no secrets
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKafka == nil {
		s.byKafka = map[string]*hub{}
	}
	h := s.byKafka[key]
	if h == nil {
		h = newHub(c.transport)
		s.byKafka[key] = h
	}
	h.users++
	c.hub = h
	c.transport.dialer = h.mixed.dialer
	c.transport.shared = &h.pools
	c.leave = sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		h.users--
		if h.users == 0 {
			delete(s.byKafka, key)
			h.each((*pool).close)
		}
	})
	return c, nil
}

const (
	// smallBatch is the largest batch that shares a request with other topics.
	smallBatch = 16 << 10
	// overdueAfter is how long a request for several topics may take, beyond a long poll and two round trips.
	overdueAfter = 200 * time.Millisecond
	// activeFor is how long after its last rows a partition is polled apart from the idle ones.
	activeFor = 10 * time.Second
	// A long poll holds a connection. Beyond longPolls of a kind at a broker, a poll waits only for shortPoll.
	longPolls, shortPoll = 4, 20 * time.Millisecond
)

// errOverdue ends a request for several topics that one of them may be delaying.
var errOverdue = errors.New("the request is overdue")

// pools are the connections of a client, by purpose, so that none waits behind requests of another kind.
type pools struct {
	mixed   *pool // for the requests that topics share
	records *pool // for the produces and fetches of one topic
	control *pool // for all else
}

func (p *pools) each(do func(*pool)) {
	for _, one := range []*pool{p.mixed, p.records, p.control} {
		do(one)
	}
}

// hub is what the clients of one Kafka share.
type hub struct {
	pools
	produces     joiner[batchFor, offsetOr]
	idle, active poller
	users        int
}

func newHub(t *transport) *hub {
	h := &hub{pools: pools{newPool(t.dialer), newPool(t.dialer), newPool(t.dialer)}}
	h.mixed.growth = growth{free: 24}
	h.records.growth = growth{free: 8}
	h.control.growth = growth{free: 4, patience: time.Second}
	h.produces.hold = produceHold
	h.produces.ask = func(ctx context.Context, batches []batchFor) ([]offsetOr, error) {
		return produceAll(ctx, h.requester(batches[0].addr, severalTopics(batches)), t.brokerTimeoutMS(), batches)
	}
	for _, p := range []*poller{&h.idle, &h.active} {
		p.hub = h
		p.waiting = map[string]int{}
		p.ask = p.fetch
		p.most = pollMost
		p.rest = pollRest
	}
	return h
}

// requester makes requests to a broker. One for several topics fails with errOverdue if it is slow.
func (h *hub) requester(addr string, several bool) requester {
	return func(ctx context.Context, request kafka.Request) (kafka.Response, error) {
		return h.mixed.exchangeInTime(ctx, addr, request, several)
	}
}

// slow reports whether a request that began at some time would have been overdue.
func (h *hub) slow(began time.Time) bool {
	return h != nil && time.Since(began) > overdueAfter+2*time.Duration(h.records.roundTrip.Load())
}

// poller joins the polls of partitions that are at the end of their topics.
type poller struct {
	joiner[wanted, fetched]
	hub  *hub
	size fetchLimit

	counting sync.Mutex     // guards waiting
	waiting  map[string]int // long polls, by broker
}

func (p *poller) fetch(ctx context.Context, list []wanted) ([]fetched, error) {
	addr := list[0].addr
	if p.count(addr, 1) <= longPolls {
		defer p.count(addr, -1)
	} else {
		p.count(addr, -1)
		list[0].wait = min(list[0].wait, shortPoll)
	}
	return fetchAll(ctx, p.hub.requester(addr, severalTopics(list)), &p.size, list)
}

func (p *poller) count(addr string, by int) int {
	p.counting.Lock()
	defer p.counting.Unlock()
	p.waiting[addr] += by
	return p.waiting[addr]
}

// poll waits for records. It asks again if only other partitions had some, for at least half of the time.
func (p *poller) poll(ctx context.Context, leader int32, w wanted) (fetched, error) {
	for began, most := time.Now(), w.wait; ; {
		f, err := p.do(ctx, leader, false, &call[wanted, fetched]{place: w.place, question: w})
		if w.wait = most - time.Since(began); err != nil || f.err != nil || f.batches != nil || f.end != w.offset || w.wait < most/2 {
			return f, err
		}
	}
}

// requester makes one request.
type requester func(context.Context, kafka.Request) (kafka.Response, error)

// place is a partition of a topic.
type place struct {
	topic     string
	partition int
}

func (p place) where() place { return p }

// byTopic groups the partitions of a request, in the order of their topics' first mention.
func byTopic[Q interface{ where() place }, P any](list []Q, part func(Q) P) (topics []string, parts map[string][]P) {
	parts = map[string][]P{}
	for _, q := range list {
		topic := q.where().topic
		if parts[topic] == nil {
			topics = append(topics, topic)
		}
		parts[topic] = append(parts[topic], part(q))
	}
	return topics, parts
}

func severalTopics[Q interface{ where() place }](list []Q) bool {
	return slices.ContainsFunc(list, func(q Q) bool { return q.where().topic != list[0].where().topic })
}

// sharedAddress returns the address of a broker for a shared request, or "" if the client shares none.
func (c *Client) sharedAddress(ctx context.Context, broker int32) string {
	if c.hub == nil {
		return ""
	}
	if _, r, err := c.transport.router(ctx); err == nil && r.routes.Brokers[broker].Host != "" {
		return hostPort(r.routes.Brokers[broker].Host, r.routes.Brokers[broker].Port)
	}
	return ""
}
