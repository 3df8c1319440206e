package links

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// place is a table at a cluster.
type place struct{ cluster, table string }

func (p place) String() string { return p.table + " at " + p.cluster }

// edge is one way that rows take, and the link that makes it.
type edge struct {
	from, to place
	link     int
}

// Edges are the one-way connections that the links make: a link that goes both ways makes two.
func (f *File) edges() (out []edge) {
	for i := range f.Links {
		x := &f.Links[i]
		from, to := place{x.From, x.Table}, place{x.To, x.RemoteTable}
		out = append(out, edge{from, to, i})
		if x.BothWays() {
			out = append(out, edge{to, from, i})
		}
	}
	return out
}

// topology checks the links together: none twice, no chains, and topics that mean one stream each.
func (c *checker) topology() {
	edges := c.file.edges()
	type way struct {
		from string // cluster
		to   place
	}
	ways := map[way]edge{}
	for _, e := range edges {
		w := way{e.from.cluster, e.to}
		if other, ok := ways[w]; ok { // a row that is missing in one table would be taken for deleted there
			c.add(fmt.Sprintf("links[%d]", e.link), "%s is already duplicated to %s by link %s, and a table can have only one link from each cluster", other.from, e.to, c.file.Links[other.link].Name)
			continue
		}
		ways[w] = e
	}
	for _, a := range edges {
		for _, b := range edges {
			if a.to != b.from || a.from == b.to {
				continue
			}
			if k := &c.file.Links[b.link]; k.Mode == Consistent {
				c.add(fmt.Sprintf("links[%d].mode", b.link), "consistent needs a source table with no inbound link: %s receives the rows of %s by link %s, and writes that depend on them would reach %s without them",
					b.from, a.from, c.file.Links[a.link].Name, b.to)
				continue
			}
			if a.from.cluster == b.to.cluster {
				c.add(fmt.Sprintf("links[%d]", b.link), "rows of %s would return to the same cluster as %s", a.from, b.to)
			} else if ways[way{a.from.cluster, b.to}].from != a.from {
				c.add(fmt.Sprintf("links[%d]", b.link), "links form a chain: rows of %s reach %s by link %s, but are not forwarded to %s. Add a link from %s to %s%s",
					a.from, a.to, c.file.Links[a.link].Name, b.to, a.from.cluster, b.to.cluster, c.thirdDirection(a, b))
			}
		}
	}
	c.writers()
	c.topics()
}

// thirdDirection advises the direction of the link that a chain of two two-way links lacks.
func (c *checker) thirdDirection(a, b edge) string {
	if x, y := &c.file.Links[a.link], &c.file.Links[b.link]; x.BothWays() && x.Direction == y.Direction {
		return ", or the other way, with direction: " + string(x.Direction)
	}
	return ""
}

// writers checks that each standby has a writer. Links form no chains, so that is one of its sources.
func (c *checker) writers() {
	parts, sources := map[place]linkrole.Links{}, map[place][]place{}
	for _, cluster := range c.file.Clusters {
		for _, p := range c.file.Parts(cluster.Name) {
			at := place{cluster.Name, p.Table}
			k := &linkrole.Link{LinkPart: admin.LinkPart{Remote: p.Remote.Name, ReadOnly: p.ReadOnly, RoleMS: p.RoleTime.Milliseconds()}}
			parts[at] = append(parts[at], k)
			if p.Publish != nil {
				k.Stream = new(admin.LinkStream)
			}
			if p.Receive != nil {
				sources[at] = append(sources[at], place{p.Remote.Name, p.RemoteTable})
			}
		}
	}
	for i, x := range c.file.Links {
		to := place{x.To, x.RemoteTable}
		if len(c.found) == 0 && !slices.ContainsFunc(append(sources[to], to), func(p place) bool { return parts[p].Writer() }) {
			c.add(fmt.Sprintf("links[%d]", i), "no cluster would accept the writes of %s, because each is the standby of another: "+
				"make one cluster the source (from) of all its links", x.Table)
		}
	}
}

// topics checks that all links which name a topic mean the same stream.
func (c *checker) topics() {
	type topic struct{ kafka, name string }
	type stream struct {
		from   place
		takes  string // the prefixes of hash keys, as text
		config string // all settings of it
		link   string
	}
	carries := map[topic]stream{}
	claim := func(field string, t topic, s stream) {
		other, ok := carries[t]
		if ok && (other.from != s.from || other.takes != s.takes) {
			c.add(field, "%q has other rows for link %s: a topic belongs to one table and one filter", t.name, other.link)
			return
		}
		if ok && other.config != s.config {
			c.add(field, "%q is published with other settings for link %s: links that share a topic are published once, so batch_bytes, linger, compression, rate_bytes, replication_factor and min_in_sync must be the same",
				t.name, other.link)
			return
		}
		carries[t] = s
	}
	for i := range c.file.Links {
		x := &c.file.Links[i]
		takes := x.Carries()
		claim(fmt.Sprintf("links[%d].topic", i), topic{x.Kafka, x.Topic}, stream{place{x.From, x.Table}, takes, settings(x), x.Name})
		if x.BothWays() {
			claim(fmt.Sprintf("links[%d].reverse_topic", i), topic{x.ReverseKafka, x.ReverseTopic}, stream{place{x.To, x.RemoteTable}, takes, settings(x), x.Name})
		}
	}
}

// settings is the text of what a link asks for of its topic.
func settings(x *Link) string { return string(Encode(streamConfig(Kafka{}, "", x))) }
