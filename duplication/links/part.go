package links

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// Part is what one cluster has to do for a link: publish, receive, or both.
type Part struct {
	Link  *Link
	Table string // at this cluster
	// Remote is the cluster at the other end, RemoteTable its table.
	Remote      *Cluster
	RemoteTable string
	Publish     *Publish
	// Receive lacks SourceTableID and SourcePartitions, which only the source knows.
	Receive *InboundConfig
	// ReadOnly is why clients may not write to the table as far as this link goes, "" = they may.
	ReadOnly string
	// RoleTime is how long clients may write here without the other cluster's word, 0 = for ever.
	RoleTime time.Duration
}

// Publish is what a cluster publishes for a link.
type Publish struct {
	Stream      string // its name: links of a table with the same one share it
	Carries     string // of its links
	RetainBytes uint64
	RetainTime  time.Duration
	CutEvery    time.Duration // how often the table is to be cut, 0 = the target needs no cuts
	Config      StreamConfig
}

// Cluster returns the cluster with an id, nil if the file has none.
func (f *File) Cluster(id uint8) *Cluster {
	for i := range f.Clusters {
		if f.Clusters[i].ID == id {
			return &f.Clusters[i]
		}
	}
	return nil
}

// Parts is what a cluster has to do, in the order of the file. What it returns refers to f.
func (f *File) Parts(cluster string) (list []Part) {
	for i := range f.Links {
		x := &f.Links[i]
		switch cluster {
		case x.From:
			list = append(list, f.sourcePart(x))
		case x.To:
			list = append(list, f.targetPart(x))
		default:
			continue
		}
		if x.Fence == Strict {
			list[len(list)-1].RoleTime = x.FenceTimeout
		}
	}
	return list
}

func (f *File) sourcePart(x *Link) Part {
	p := Part{Link: x, Table: x.Table, Remote: f.cluster(x.To), RemoteTable: x.RemoteTable, Publish: f.publish(x, x.Kafka, x.Topic)}
	if x.BothWays() {
		p.Receive = f.receive(x, x.To, x.RemoteTable, x.ReverseKafka, x.ReverseTopic)
	}
	return p
}

func (f *File) targetPart(x *Link) Part {
	p := Part{Link: x, Table: x.RemoteTable, Remote: f.cluster(x.From), RemoteTable: x.Table, Receive: f.receive(x, x.From, x.Table, x.Kafka, x.Topic)}
	p.Receive.SeedFrom, p.Receive.VerifyEveryMS = x.SeedFrom, x.VerifyEvery.Milliseconds() // not on the way back: one comparison sees both sides
	if x.BothWays() {
		p.Publish = f.publish(x, x.ReverseKafka, x.ReverseTopic)
	}
	if x.Direction != Both {
		p.ReadOnly = fmt.Sprintf("the table is the target of link %s: write at cluster %s", x.Name, x.From)
	}
	return p
}

// StreamName is what the stream to a topic is called: a table may use topics of one name at several Kafka clusters.
func StreamName(kafka, topic string) string { return "kafka/" + kafka + "/" + topic }

// Carries says which rows a link takes, whatever the order in which the file names them: where that changes, targets begin anew.
func (x *Link) Carries() string {
	return strings.Join(slices.Sorted(slices.Values(x.HashKeyPrefixes)), "\x00")
}

func (f *File) publish(x *Link, kafka, topic string) *Publish {
	return &Publish{
		Stream: StreamName(kafka, topic), Carries: x.Carries(), RetainBytes: uint64(x.RetainBytes), RetainTime: x.RetainTime,
		CutEvery: x.CutEvery, Config: *streamConfig(*f.kafka(kafka), topic, x),
	}
}

func streamConfig(kafka Kafka, topic string, x *Link) *StreamConfig {
	return &StreamConfig{
		Kafka: kafka, Topic: topic, ReplicationFactor: x.ReplicationFactor, MinInSync: x.MinInSync, BatchBytes: int64(x.BatchBytes),
		LingerMS: x.Linger.Milliseconds(), Compression: x.Compression, RateBytes: int64(x.RateBytes),
		HashKeyPrefixes: slices.Sorted(slices.Values(x.HashKeyPrefixes)),
	}
}

func (f *File) receive(x *Link, source, table, kafka, topic string) *InboundConfig {
	c := &InboundConfig{
		Kafka: *f.kafka(kafka), Topic: topic, Source: *f.cluster(source), SourceTable: table, Mode: x.Mode, OnExisting: x.OnExisting, Fence: x.Fence,
		Both: x.BothWays(), HashKeyPrefixes: slices.Sorted(slices.Values(x.HashKeyPrefixes)),
	}
	c.Source.NodeCA = "" // it is stored once, and not with each table
	if x.Fence == Strict {
		c.FenceTimeoutMS = x.FenceTimeout.Milliseconds()
	}
	return c
}

// cluster and kafka find what Parse has found to be there.
func (f *File) cluster(name string) *Cluster {
	return &f.Clusters[slices.IndexFunc(f.Clusters, func(c Cluster) bool { return c.Name == name })]
}

func (f *File) kafka(name string) *Kafka {
	return &f.Kafka[slices.IndexFunc(f.Kafka, func(k Kafka) bool { return k.Name == name })]
}

// Spec is the link as the file has it, its defaults filled in, as JSON with the names of the file.
func (l *Link) Spec() (json.RawMessage, error) { return specOf(l, "link "+l.Name) }

func specOf(v any, what string) (json.RawMessage, error) {
	text, err := yamltext.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", what, err)
	}
	raw, err := yamltext.ToJSON(text)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", what, err)
	}
	return raw, nil
}
