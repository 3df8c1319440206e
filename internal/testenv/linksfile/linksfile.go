// Package linksfile writes the links files that tests apply to running clusters. It does not encode
// the types of duplication/links, because earlier releases must read the files too, and reject keys
// that they do not know.
//
// Each Keys field has further keys of its entry as YAML, such as "fence: strict, group: shop".
package linksfile

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// File is a links file. Its links and feeds all use one Kafka, with a replication factor of 1.
type File struct {
	Clusters []Cluster
	Kafka    Kafka
	Witness  string // the address of the witness named "third", if any
	Links    []Link
	Feeds    []Feed
	Pairs    []Pair
	// Verbatim has further sections, for tests of the manual's own text.
	Verbatim string
}

// Cluster is an entry of the section clusters.
type Cluster struct {
	Name  string
	ID    int
	Metas []string
	Keys  string
}

// Kafka is the entry of the section kafka.
type Kafka struct{ Name, Broker, Keys string }

// Link is an entry of the section links. Name defaults to Table, and other empty fields are omitted.
type Link struct{ Name, Table, From, To, Direction, Topic, ReverseTopic, Keys string }

// Feed is an entry of the section feeds.
type Feed struct{ Name, Table, From, Keys string }

// Pair is an entry of the section pairs.
type Pair struct{ Name, From, To, Keys string }

// New returns a file without links or feeds, whose Kafka is named "main".
func New(broker string, clusters ...Cluster) *File {
	return &File{Clusters: clusters, Kafka: Kafka{Name: "main", Broker: broker}}
}

// Link adds a link, and returns f. From and To default to the first and the second cluster.
func (f *File) Link(l Link) *File {
	l.From, l.To = cmp.Or(l.From, f.Clusters[0].Name), cmp.Or(l.To, f.Clusters[1].Name)
	f.Links = append(f.Links, l)
	return f
}

// Feed adds a feed, and returns f. From defaults to the first cluster.
func (f *File) Feed(feed Feed) *File {
	feed.From = cmp.Or(feed.From, f.Clusters[0].Name)
	f.Feeds = append(f.Feeds, feed)
	return f
}

// Pair adds a pair, and returns f. Name defaults to "pair", and From and To as in a link.
func (f *File) Pair(p Pair) *File {
	f.Pairs = append(f.Pairs, Pair{cmp.Or(p.Name, "pair"), cmp.Or(p.From, f.Clusters[0].Name), cmp.Or(p.To, f.Clusters[1].Name), p.Keys})
	return f
}

// Write creates or replaces the file at path.
func (f *File) Write(path string) error { return os.WriteFile(path, []byte(f.String()), 0o644) }

// String returns the file as YAML, with one line for each entry.
func (f *File) String() string {
	var text strings.Builder
	current := ""
	entry := func(section, name string, keys ...string) {
		if section != current {
			current = section
			fmt.Fprintf(&text, "%s:\n", section)
		}
		fmt.Fprintf(&text, "  - {name: %s, %s}\n", name, Join(keys...))
	}
	for _, c := range f.Clusters {
		entry("clusters", c.Name, key("id", strconv.Itoa(c.ID)), key("meta", list(c.Metas...)), c.Keys)
	}
	entry("kafka", f.Kafka.Name, key("brokers", list(f.Kafka.Broker)), f.Kafka.Keys)
	if f.Witness != "" {
		entry("witnesses", "third", key("address", strconv.Quote(f.Witness)))
	}
	kafka := Join(key("kafka", f.Kafka.Name), "replication_factor: 1")
	for _, l := range f.Links {
		entry("links", cmp.Or(l.Name, l.Table), key("table", l.Table), key("from", l.From), key("to", l.To),
			key("direction", l.Direction), kafka, key("topic", l.Topic), key("reverse_topic", l.ReverseTopic), l.Keys)
	}
	for _, feed := range f.Feeds {
		entry("feeds", feed.Name, key("table", feed.Table), key("from", feed.From), kafka, feed.Keys)
	}
	for _, p := range f.Pairs {
		entry("pairs", p.Name, key("from", p.From), key("to", p.To), kafka, p.Keys)
	}
	return text.String() + f.Verbatim
}

// Join combines values of Keys fields, of which any may be empty.
func Join(keys ...string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(keys), func(k string) bool { return k == "" }), ", ")
}

// Secured returns the Keys of a cluster that requires TLS and a token.
func Secured(caFile, tokenFile string) string {
	return fmt.Sprintf("secured: true, tls: {ca_file: %q}, token: {file: %q}", caFile, tokenFile)
}

func key(name, value string) string {
	if value == "" {
		return ""
	}
	return name + ": " + value
}

func list(addrs ...string) string { return `["` + strings.Join(addrs, `", "`) + `"]` }
