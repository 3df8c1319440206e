package linkplan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// FileOf writes the file of links again that a cluster has applied, as JSON, which YAML can read; nil if it has no links, feeds or pair. What only the file knew is
// missing: how other clusters reach this one. Secrets are named in it and not held, as everywhere.
func FileOf(self admin.Info, pair *admin.Pair, known []admin.Link, remotes []admin.Remote, feeds ...admin.Feed) (json.RawMessage, error) {
	if len(known)+len(feeds) == 0 && pair == nil {
		return nil, nil
	}
	f := written{}
	own := links.Cluster{ID: self.ID}
	for _, m := range self.Metas {
		own.Meta = append(own.Meta, m.Client)
	}
	for _, r := range remotes {
		var c links.Cluster
		if err := c.Load(r); err != nil {
			return nil, err
		}
		f.Clusters = append(f.Clusters, c)
	}
	if pair != nil {
		c, err := ParsePair(&pair.PairPart)
		if err == nil {
			own, err = *c.Cluster(pair.Site), f.addPair(c.File, c.Entry)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, k := range known {
		if pair != nil && k.Pair != "" {
			continue
		}
		var ends struct{ From, To string }
		if err := json.Unmarshal(k.Spec, &ends); err != nil {
			return nil, fmt.Errorf("link %s: %w", k.Name, err)
		}
		if own.Name = ends.From; own.Name == k.Remote {
			own.Name = ends.To
		}
		if slices.ContainsFunc(f.Clusters, func(c links.Cluster) bool { return c.Name == k.Remote && c.Secured && c.NodeCA == "" }) {
			own.NodeCA, own.Secured = "", false // that cluster knows this one by files, which only the links file names
		}
		if err := f.brokers(&k); err != nil {
			return nil, fmt.Errorf("link %s: %w", k.Name, err)
		}
		if w := k.Witness; w != nil && !slices.ContainsFunc(f.Witnesses, func(o json.RawMessage) bool { return bytes.Equal(o, w.Config) }) {
			f.Witnesses = append(f.Witnesses, w.Config)
		}
		f.Links = append(f.Links, k.Spec)
	}
	for _, feed := range feeds {
		c, err := links.ParseFeedConfig(feed.Stream.Config)
		if err != nil {
			return nil, fmt.Errorf("feed %s: %w", feed.Name, err)
		}
		spec, err := feedSpec(&feed.FeedPart)
		if err != nil {
			return nil, err
		}
		spec["partitions"] = c.Partitions // the default is the table's count, which a split has changed
		own.Name, f.Feeds = c.Cluster, append(f.Feeds, spec)
		f.addKafka(c.Kafka)
	}
	f.Clusters = append([]links.Cluster{own}, f.Clusters...)
	return json.Marshal(f)
}

// written is a links.File in JSON.
type written struct {
	Clusters  []links.Cluster   `json:"clusters"`
	Kafka     []placedKafka     `json:"kafka"`
	Links     []json.RawMessage `json:"links,omitempty"`
	Feeds     []map[string]any  `json:"feeds,omitempty"`
	Witnesses []json.RawMessage `json:"witnesses,omitempty"`
	Pairs     []json.RawMessage `json:"pairs,omitempty"`
}

// placedKafka has the key that the nodes' configurations omit.
type placedKafka struct {
	links.Kafka
	At string `json:"at,omitempty"`
}

// brokers adds the Kafka clusters that a link goes through.
func (w *written) brokers(k *admin.Link) error {
	if k.Stream != nil {
		c, err := links.ParseStreamConfig(k.Stream.Config)
		if err != nil {
			return err
		}
		w.addKafka(c.Kafka)
	}
	if k.Inbound != nil {
		c, err := links.ParseInboundConfig(k.Inbound.Config)
		if err != nil {
			return err
		}
		w.addKafka(c.Kafka)
	}
	return nil
}

func (w *written) addKafka(kafka links.Kafka) {
	if !slices.ContainsFunc(w.Kafka, func(o placedKafka) bool { return o.Name == kafka.Name }) {
		w.Kafka = append(w.Kafka, placedKafka{kafka, kafka.At})
	}
}
