package links

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Pair links all tables of two clusters, also future ones. It stays as it was written: File.PairLink
// fills in the defaults.
type Pair struct {
	// The pair's name, which is also the `group` of its links. It cannot change. Required.
	Name string `yaml:"name"`
	// The cluster that is the writer when the pair begins. Leave `from` and `to` as they are after a switchover.
	// Required.
	From string `yaml:"from"`
	// The other cluster. Required.
	To string `yaml:"to"`
	// `standby`, or `both` for [active-active](links.md#active-active). Before you change `both` to `standby`, switch
	// over to one cluster.
	Direction Direction `yaml:"direction,omitempty"`
	// The tables to leave out: names, or prefixes followed by `*`. A table that leaves the pair keeps its link, as a
	// single link.
	Exclude []string `yaml:"exclude,omitempty"`
	// For each cluster, the folder in which it runs its copies of the other's backup schedules, as in `{rome: URL}`.
	BackupTo map[string]string `yaml:"backup_to,omitempty"`

	// The fields without a comment are as in a Link.

	Kafka string `yaml:"kafka"`
	// The Kafka that carries the writes of `to`. Default: the value of `kafka`.
	ReverseKafka string        `yaml:"reverse_kafka,omitempty"`
	Mode         Mode          `yaml:"mode,omitempty"`
	CutEvery     time.Duration `yaml:"cut_every,omitempty"`
	// `refuse` or `merge`: what happens if a table has rows at both clusters. `merge` keeps the newer version of each
	// row.
	OnExisting OnExisting `yaml:"on_existing,omitempty"`
	// `best-effort`, or [`strict`](links.md#strict-fencing), with which the writer needs a write lease. Default:
	// `strict` with a witness, otherwise `best-effort`.
	Fence             Fence         `yaml:"fence,omitempty"`
	FenceTimeout      time.Duration `yaml:"fence_timeout,omitempty"`
	Witness           string        `yaml:"witness,omitempty"`
	MaxLoss           time.Duration `yaml:"max_loss,omitempty"`
	ReplicationFactor int           `yaml:"replication_factor,omitempty"`
	MinInSync         int           `yaml:"min_in_sync,omitempty"`
	BatchBytes        Size          `yaml:"batch_bytes,omitempty"`
	Linger            time.Duration `yaml:"linger,omitempty"`
	Compression       Compression   `yaml:"compression,omitempty"`
	RetainBytes       Size          `yaml:"retain_bytes,omitempty"`
	RetainTime        time.Duration `yaml:"retain_time,omitempty"`
	RateBytes         Size          `yaml:"rate_bytes,omitempty"`
	VerifyEvery       time.Duration `yaml:"verify_every,omitempty"`
}

func (x *Pair) has(cluster string) bool { return cluster == x.From || cluster == x.To }

func (x *Pair) covers(at place) bool {
	return x.has(at.cluster) && (&admin.PairPart{Exclude: x.Exclude}).Covers(at.table)
}

// link completes own, as in PairLink, with the pair's settings.
func (x *Pair) link(own Link) Link {
	k := Link{
		Name: own.Name, Table: own.Table, RemoteTable: own.RemoteTable, From: x.From, To: x.To, Group: x.Name,
		Direction: cmp.Or(x.Direction, Standby), Kafka: x.Kafka, ReverseKafka: x.ReverseKafka, Mode: x.Mode, CutEvery: x.CutEvery,
		OnExisting: x.OnExisting, Fence: x.Fence, FenceTimeout: x.FenceTimeout, Witness: x.Witness, MaxLoss: x.MaxLoss,
		ReplicationFactor: x.ReplicationFactor, MinInSync: x.MinInSync, BatchBytes: x.BatchBytes, Linger: x.Linger,
		Compression: x.Compression, RetainBytes: x.RetainBytes, RetainTime: x.RetainTime, RateBytes: x.RateBytes, VerifyEvery: x.VerifyEvery,
	}
	if own.From != x.From {
		k.From = x.To
		k.To = x.From
		k.Kafka = cmp.Or(x.ReverseKafka, x.Kafka)
		k.ReverseKafka = x.Kafka
	}
	if x.Witness != "" {
		k.Fence = cmp.Or(k.Fence, Strict)
	}
	k.Topic, k.ReverseTopic = cmp.Or(own.Topic, "pegasus."+k.From+"."+k.Name), cmp.Or(own.ReverseTopic, "pegasus."+k.To+"."+k.Name)
	return k
}

// PairOf returns the pair that a cluster is in, or nil.
func (f *File) PairOf(cluster string) *Pair {
	if i := slices.IndexFunc(f.Pairs, func(x Pair) bool { return x.has(cluster) }); i >= 0 {
		return &f.Pairs[i]
	}
	return nil
}

// PairLink returns a file whose only link is one of a pair. own has the link's name, tables and source
// cluster, and may have its topics.
func (f *File) PairLink(x *Pair, own Link) (*File, error) {
	if !x.has(own.From) {
		return nil, fmt.Errorf("link %s begins at cluster %q, which is not in pair %s", own.Name, own.From, x.Name)
	}
	c := checker{file: &File{Clusters: f.Clusters, Kafka: f.Kafka, Witnesses: f.Witnesses, Links: []Link{x.link(own)}}}
	c.pairLink("", &c.file.Links[0])
	if len(c.found) > 0 {
		return nil, fmt.Errorf("link %s: %s: %s", own.Name, strings.TrimPrefix(c.found[0].Field, "."), c.found[0].Problem)
	}
	return c.file, nil
}

// pairLink fills in and checks the settings of a pair's link.
func (c *checker) pairLink(at string, k *Link) {
	c.link(at, k, map[string]string{})
	c.witnessed(at, k, map[place]string{})
}

// pairs checks the pairs, each by one of its links.
func (c *checker) pairs(clusters, kafkas map[string]string) {
	names := map[string]string{}
	for i := range c.file.Pairs {
		at, x := fmt.Sprintf("pairs[%d]", i), &c.file.Pairs[i]
		c.unique(at+".name", x.Name, names)
		k := x.link(Link{Name: "table", Table: "table", From: x.From, Topic: "topic", ReverseTopic: "topic"})
		if !c.oneOf(at+".direction", string(k.Direction), string(Standby), string(Both)) {
			k.Direction = Standby
		}
		if !c.oneOf(at+".on_existing", string(cmp.Or(k.OnExisting, Refuse)), string(Refuse), string(Merge)) {
			k.OnExisting = Refuse
		}
		c.pairLink(at, &k)
		c.references(at, &k, clusters, kafkas)
		if c.file.Witness(&k) == nil {
			c.known(at+".witness", x.Witness, "witness", nil)
		}
		c.pairScope(at, x)
		c.pairFolders(at+".backup_to", x)
	}
}

// pairScope checks which tables a pair covers.
func (c *checker) pairScope(at string, x *Pair) {
	for _, cluster := range []string{x.From, x.To} {
		if first := c.file.PairOf(cluster); first != x && cluster != "" {
			c.add(at, "cluster %s is already in pair %s, and can be in only one: use links for a third site", cluster, first.Name)
		}
	}
	for i, pattern := range x.Exclude {
		if (access.Grant{Principal: "any", Role: access.Read, Table: pattern}).Check() != nil {
			c.add(fmt.Sprintf("%s.exclude[%d]", at, i), "%q: want a table's name, or a prefix followed by *", pattern)
		}
	}
	for i, k := range c.file.Links {
		if x.has(k.From) && x.has(k.To) && (x.covers(place{k.From, k.Table}) || x.covers(place{k.To, k.RemoteTable})) {
			c.add(fmt.Sprintf("links[%d]", i), "pair %s covers this table: remove this entry, and the pair adopts the link, or exclude the table from the pair", x.Name)
		}
	}
}

func (c *checker) pairFolders(at string, x *Pair) {
	for _, cluster := range slices.Sorted(maps.Keys(x.BackupTo)) {
		if !x.has(cluster) {
			c.add(at, "%q is not in the pair: name %s or %s", cluster, x.From, x.To)
		} else if err := blob.CheckURL(x.BackupTo[cluster]); err != nil {
			c.add(at+"."+cluster, "%v", err)
		}
	}
	if url := x.BackupTo[x.From]; url != "" && url == x.BackupTo[x.To] && !strings.HasPrefix(url, "file:") {
		c.add(at, "a folder holds the backups of one cluster: give %s and %s one each", x.From, x.To)
	}
}

// topologyWithPairs checks the links together with those that pairs make for the same tables.
func (c *checker) topologyWithPairs() {
	file, entries := *c.file, map[string]string{}
	file.Links = slices.Clone(file.Links)
	for i := range file.Pairs {
		x, linked := &file.Pairs[i], map[string]bool{}
		for _, e := range c.file.edges() {
			for _, end := range []place{e.from, e.to} {
				if !x.covers(end) || linked[end.table] {
					continue
				}
				if one, err := file.PairLink(x, Link{Name: strings.ReplaceAll(end.table, ":", "-"), Table: end.table, From: x.From}); err == nil {
					linked[end.table], entries[fmt.Sprintf("links[%d]", len(file.Links))] = true, fmt.Sprintf("pairs[%d]", i)
					file.Links = append(file.Links, one.Links...)
				}
			}
		}
	}
	whole := checker{file: &file}
	whole.topology()
	for _, e := range whole.found {
		entry, _, _ := strings.Cut(e.Field, ".")
		c.add(cmp.Or(entries[entry], e.Field), "%s", e.Problem)
	}
}
