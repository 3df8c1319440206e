package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/linker/feedverify"
)

// fedTable is the table of a change feed, to be compared with its topic.
type fedTable struct {
	cluster direct.Options
	kafka   *links.Kafka // of a links file; nil = as the feed was applied
}

// feedInFile returns the comparison of a file's feed, if it has one of that name.
func feedInFile(a *app.App, file *links.File, name string) (comparison, bool) {
	i := slices.IndexFunc(file.Feeds, func(x links.Feed) bool { return x.Name == name })
	if i < 0 {
		return comparison{}, false
	}
	x := &file.Feeds[i]
	from := &file.Clusters[slices.IndexFunc(file.Clusters, func(c links.Cluster) bool { return c.Name == x.From })]
	a.AsOperator(from)
	return comparison{name: name, feed: &fedTable{direct.To(from), &file.FeedConfig(x, 0).Kafka}}, true
}

// compare reads the topic and the table of a feed from this machine.
func (t *fedTable) compare(ctx context.Context, a *app.App, name string, f *verifyFlags) (_ verified, err error) {
	if *f.repair {
		return verified{}, app.Preconditionf("%s is a change feed, and only its nodes write to its topic: to repair that, run pegasus link resync %[1]s", name)
	}
	control := t.cluster.Control(a.Client.Timeout)
	opts := feedverify.Options{
		Parallel: *f.parallel, Patience: *f.patience, MaxNamed: *f.named,
		Status: func(ctx context.Context) (admin.Feed, error) { return admin.FeedRoute.At(name).Call(ctx, control, nil) },
	}
	if opts.Feed, err = opts.Status(ctx); err != nil {
		return verified{}, err
	}
	topic, err := t.openTopic(&opts.Feed)
	if err != nil {
		return verified{}, err
	}
	defer topic.Close()
	if opts.TopicPartitions, err = topic.Partitions(ctx); errors.Is(err, kafka.ErrDeleted) {
		return verified{}, fmt.Errorf("topic %s does not exist: a new feed creates it within seconds; if it was deleted, run pegasus link resync %s", topic.Topic(), name)
	} else if err != nil {
		return verified{}, err
	}
	info, err := control.Info(ctx)
	if err != nil {
		return verified{}, err
	}
	opts.Cluster, opts.ClusterUUID = uint8(info.ID), info.UUID
	if info.ClusterVersion < metaapi.Version3 { // release 0.2.0 does not report it
		opts.Feed.UnnamedGeneration = opts.Feed.Out.Generation
	}
	cluster, err := direct.Open(ctx, t.cluster)
	if err != nil {
		return verified{}, err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	table, err := cluster.Table(ctx, opts.Feed.Table)
	if err != nil {
		return verified{}, err
	}
	bar := a.Progress("compare "+name, 0)
	defer bar.Done()
	var drawing sync.Mutex
	opts.Topic, opts.Table = topic, verify.Side{Reader: cluster, Table: table.ID, Partitions: table.Partitions}
	opts.Progress = func(rows int) {
		drawing.Lock()
		defer drawing.Unlock()
		bar.Add(int64(rows))
	}
	r, err := feedverify.Run(ctx, opts)
	if err != nil {
		return verified{}, err
	}
	return verified{
		Link: name, Way: "to topic " + topic.Topic(), Report: r.Report, Feed: true,
		Foreign: r.Foreign, Unattributed: r.Unattributed, lasting: r.Lasting, version: info.ClusterVersion,
	}, nil
}

func (t *fedTable) openTopic(f *admin.Feed) (*kafka.Client, error) {
	config, err := links.ParseFeedConfig(f.Stream.Config)
	if err != nil {
		return nil, err
	}
	if t.kafka != nil {
		config.Kafka = *t.kafka
	}
	if err := config.Kafka.Readable(); err != nil {
		return nil, app.Preconditionf("this machine lacks the credentials of Kafka %s: %v; run this on a node, or name others in a links file (-f)",
			config.Kafka.Name, err)
	}
	return kafka.Open(config.Kafka, config.Topic)
}

// feedNotes are the lines that only the comparison of a feed has.
func (v *verified) feedNotes() (lines []string) {
	if v.Foreign > 0 {
		lines = append(lines, fmt.Sprintf("the topic has %s of another producer, format or encoding: add a feed with a new topic",
			units.Plural(v.Foreign, "record")))
	}
	if v.lasting > 0 {
		lines = append(lines, fmt.Sprintf("a resync leaves %s of another source, generation, partition or prefix: add a feed with a new topic",
			units.Plural(v.lasting, "key")))
	}
	resync := "pegasus link resync " + v.Link
	if v.version < metaapi.Version3 { // an earlier resync would put the missing deletes out of reach
		resync = "pegasus cluster upgrade finalize, then " + resync
	}
	if v.Unattributed > 0 {
		lines = append(lines,
			units.Plural(v.Unattributed, "key")+" may be of another cluster that has the same links file: if so, add a feed with a new topic",
			"only if this table once had those rows, and no other cluster has used the topic: "+resync+" --sole-publisher")
	}
	if v.Feed && v.Report.Different > v.lasting+v.Unattributed {
		lines = append(lines, "to publish the table's rows and the missing deletes: "+resync)
	}
	return lines
}
