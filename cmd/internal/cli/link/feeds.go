package link

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Change feeds share the subcommands of links, and their namespace.

// asLink presents a feed as a link that only publishes.
func asLink(f admin.Feed) admin.Link {
	return admin.Link{
		LinkPart: admin.LinkPart{Name: f.Name, Table: f.Table, Spec: f.Spec, Stream: &f.Stream},
		TableID:  f.TableID, Paused: f.Paused, PausedAt: f.PausedAt, Out: &f.Out, Feed: true,
	}
}

// findLink returns a link or a feed, with a report of each partition.
func findLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := c.Link(ctx, name)
	if !notFound(err) {
		return k, err
	}
	f, feedErr := c.Feed(ctx, name)
	if notFound(feedErr) {
		return k, err
	}
	return asLink(f), feedErr
}

func notFound(err error) bool {
	refused, ok := errors.AsType[*admin.RefusedError](err)
	return ok && refused.Status == http.StatusNotFound
}

// onlyLink returns a link, for the subcommands that do not apply to feeds.
func onlyLink(ctx context.Context, c app.Cluster, name string) (admin.Link, error) {
	k, err := findLink(ctx, c, name)
	if err == nil && k.Feed {
		err = app.Preconditionf("%s is a change feed, and this command needs a link between clusters: see pegasus link status %[1]s", name)
	}
	return k, err
}

// linksAndFeeds lists the links, and then the feeds.
func linksAndFeeds(ctx context.Context, c app.Cluster) (statusList, error) {
	list, err := c.Links(ctx)
	if err != nil {
		return nil, err
	}
	all := append(statusList{}, list...)
	feeds, err := c.Feeds(ctx)
	for _, f := range feeds {
		all = append(all, asLink(f))
	}
	return all, err
}

// destination names where a link or a feed publishes to.
func destination(k admin.Link) string {
	if !k.Feed {
		return k.Remote
	}
	if c, err := links.ParseFeedConfig(k.Stream.Config); err == nil {
		return "topic " + c.Topic
	}
	return "Kafka"
}

// stoppedText tells the operator how to restart a feed that has stopped, or is "".
func stoppedText(k admin.Link) string {
	if !k.Feed || k.Out.States[stream.StateStopped] == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d partitions have STOPPED, and consumers miss their changes. To restart the feed with a snapshot: "+
		"pegasus link resync %s", k.Out.States[stream.StateStopped], k.Out.Partitions, k.Name)
}

// diagnoseFeed is `link why` for a feed.
func diagnoseFeed(cluster string, k admin.Link) WhyView {
	s := k.Out
	d := linkDiagnosis{Link: k.Name, From: cluster, To: destination(k), LagMS: s.LagMS, What: "every partition keeps up"}
	if s.Worst == nil || s.State == admin.LinkRunning && s.LagMS < enoughLagMS {
		return WhyView{d}
	}
	d.Stage, d.What = stageLog, strings.TrimSuffix(fmt.Sprintf("partition %d is %s: %s", s.Worst.Partition, s.State, s.Worst.Why), ": ")
	switch s.State {
	case admin.LinkRunning:
		d.Stage, d.What = stageProduce, fmt.Sprintf("partition %d publishes more slowly than it is written", s.Worst.Partition)
		d.Fix = "raise the feed's rate_bytes or batch_bytes, and check the brokers' load and the network to them"
	case admin.LinkPaused:
		d.Fix = "pegasus link resume " + k.Name
	case stream.StateStopped:
		d.Fix = "pegasus link resync " + k.Name
	case stream.StateFailing:
		d.Stage, d.Fix = stageProduce, "correct the error; the feed retries by itself while its log is retained"
	case admin.LinkUnreported:
		d.Fix = "pegasus cluster health"
	default:
		d.Fix = "none needed: this state passes by itself"
	}
	return WhyView{d}
}
