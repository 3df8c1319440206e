package linker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

const (
	checksAtOnce = 8
	// remoteCheckTimeout bounds the check of one remote cluster, which may be down.
	remoteCheckTimeout = 3 * time.Second
)

// Preflight tries this node's credentials for links and feeds. Only the data role uses Kafka, and
// only the meta role a witness.
func Preflight(ctx context.Context, q *admin.LinkCheck, own Own, data, meta bool) []admin.LinkProblem {
	p := &preflight{query: q, tried: map[string]bool{}, found: []admin.LinkProblem{}}
	p.checks.SetLimit(checksAtOnce)
	for _, r := range q.Remotes {
		if r.NodeCA != "" { // also without a link, as in a pair without tables
			p.once("trust "+r.Name, admin.LinkProblem{Link: firstLinkWith(q, r.Name)}, func() ([]string, error) { return own.checkRemote(ctx, r) })
		}
	}
	for _, k := range q.Links {
		about := admin.LinkProblem{Link: k.Name}
		p.once("remote "+k.Remote+fmt.Sprint(k.Inbound != nil), about, func() ([]string, error) { return checkRemote(ctx, q, &k) })
		if w := k.Witness; w != nil && meta {
			p.once("witness "+w.Name, about, func() ([]string, error) { return checkWitness(ctx, own.node(), w) })
		}
		if k.Stream != nil && data {
			p.checkStream(ctx, about, &k, own)
		}
		if k.Inbound != nil && data {
			p.checkInbound(ctx, about, &k)
		}
	}
	for _, f := range q.Feeds {
		if c, err := links.ParseFeedConfig(f.Stream.Config); err == nil && data {
			p.topic("feed", &c.Kafka, c.Topic, admin.LinkProblem{Feed: f.Name}, func() ([]string, error) {
				warnings, _, err := linkplan.CheckFeedTopic(ctx, c)
				return warnings, err
			})
		}
	}
	_ = p.checks.Wait() // errors are findings
	slices.SortStableFunc(p.found, func(a, b admin.LinkProblem) int { return strings.Compare(a.Link+a.Feed+a.What, b.Link+b.Feed+b.What) })
	return p.found
}

type preflight struct {
	query  *admin.LinkCheck
	checks errgroup.Group
	tried  map[string]bool
	// topicInUse is set once a topic is found to be another cluster's. That takes seconds, and one is enough.
	topicInUse atomic.Bool

	mu    sync.Mutex // guards found
	found []admin.LinkProblem
}

// once starts a check, unless one with that key has been started. Its error blocks the link.
func (p *preflight) once(key string, about admin.LinkProblem, check func() (warnings []string, err error)) {
	if p.tried[key] {
		return
	}
	p.tried[key] = true
	p.checks.Go(func() error {
		warnings, err := check()
		if errcode.Of(err) == errcode.NotJoined { // the command may be about to do that
			about.Code = errcode.NotJoined
			warnings = []string{err.Error()}
			err = nil
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, about.What = range warnings {
			p.found = append(p.found, about)
		}
		if errcode.Of(err) == errcode.TopicInUse {
			about.Code = errcode.TopicInUse
		}
		if few, is := errors.AsType[*linkplan.FewBrokersError](err); is {
			about.Brokers = few.Brokers
		}
		if err != nil {
			about.What, about.Blocks = strings.TrimSuffix(err.Error(), linkplan.FromNodes), true
			p.found = append(p.found, about)
		}
		return nil
	})
}

func (p *preflight) topic(use string, k *links.Kafka, topic string, about admin.LinkProblem, check func() ([]string, error)) {
	key := use + " " + k.Name
	if p.query.EveryTopic {
		key += " " + topic
	}
	p.once(key, about, func() ([]string, error) {
		if err := k.Readable(); err != nil {
			return nil, fmt.Errorf("the credentials of Kafka %s cannot be read: %w", k.Name, err)
		}
		return check()
	})
}

func (p *preflight) checkStream(ctx context.Context, about admin.LinkProblem, k *admin.LinkPart, own Own) {
	c, err := links.ParseStreamConfig(k.Stream.Config)
	if err != nil {
		return
	}
	p.topic("publish", &c.Kafka, c.Topic, about, func() ([]string, error) {
		warnings, err := linkplan.CheckTopic(ctx, c, p.query.Partitions[k.Table], min(own.Version, cmp.Or(p.query.ReaderVersion, own.Version)))
		if err != nil || !p.query.EveryTopic || own.Publishes == nil || p.topicInUse.Load() {
			return warnings, err
		}
		if err = checkTopicUnused(ctx, c, p.query.Cluster, own.Publishes); err != nil && p.topicInUse.Swap(true) {
			return warnings, nil
		}
		return warnings, err
	})
}

func (p *preflight) checkInbound(ctx context.Context, about admin.LinkProblem, k *admin.LinkPart) {
	if c, err := links.ParseInboundConfig(k.Inbound.Config); err == nil {
		p.topic("receive", &c.Kafka, c.Topic, about, func() ([]string, error) {
			return linkplan.TryReader(ctx, c, links.ConsumerGroup(p.query.Cluster, k.Name))
		})
	}
}

// checkRemote makes the requests with which an initial sync begins, or for a source only the first.
// A cluster that is down blocks nothing for good.
func checkRemote(ctx context.Context, q *admin.LinkCheck, k *admin.LinkPart) (warnings []string, _ error) {
	i := slices.IndexFunc(q.Remotes, func(r admin.Remote) bool { return r.Name == k.Remote })
	if i < 0 || q.Remotes[i].NodeCA != "" {
		return nil, nil
	}
	reach, err := readCredentials(nil, q.Remotes[i])
	if err == nil && reach.Token != nil && k.Inbound != nil {
		_, err = reach.Token()
	}
	if err != nil {
		return nil, fmt.Errorf("the credentials for cluster %s cannot be read: %w", k.Remote, err)
	}
	ctx, cancel := context.WithTimeout(ctx, remoteCheckTimeout)
	defer cancel()
	if _, err = reach.Control(remoteCheckTimeout).Info(ctx); err == nil && k.Inbound != nil && k.Inbound.Source != "" {
		err = tryExport(ctx, reach, k.Inbound.Source)
	}
	refusal := refusalIn(err, reach.Secured)
	switch refused, _ := errors.AsType[*export.RefusedError](err); {
	case err == nil, refused != nil && refused.Status == http.StatusForbidden: // only an applied link opens a table to its peer
		return nil, nil
	case refused != nil && refused.Status == http.StatusUnauthorized, errors.Is(err, client.ErrDenied):
		refusal = err
	case refusal == nil:
		return []string{fmt.Sprintf("cluster %s cannot be reached, so the link may not start: %v", k.Remote, err)}, nil
	}
	return nil, fmt.Errorf("cluster %s rejects the token or TLS settings of its entry in the links file: %w", k.Remote, refusal)
}

func tryExport(ctx context.Context, reach direct.Options, name string) error {
	cluster, err := direct.Open(ctx, reach)
	if err != nil {
		return err
	}
	defer cluster.Close()
	table, err := cluster.Table(ctx, name)
	if err == nil {
		_, err = cluster.Heads(ctx, table, false)
	}
	return err
}
