package diagnosis

import (
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
)

// FeedAsLink presents a feed as a link that only publishes.
func FeedAsLink(f admin.Feed) admin.Link {
	return admin.Link{
		LinkPart: admin.LinkPart{Name: f.Name, Table: f.Table, Spec: f.Spec, Stream: &f.Stream},
		TableID:  f.TableID, Paused: f.Paused, PausedAt: f.PausedAt, Out: &f.Out, Feed: true, FeedStatus: &f,
	}
}

// Destination names where a link or a feed publishes to.
func Destination(k admin.Link) string {
	if !k.Feed {
		return k.Remote
	}
	if c, err := links.ParseFeedConfig(k.Stream.Config); err == nil {
		return "topic " + c.Topic
	}
	return "Kafka"
}

// Stopped reports whether k is a feed that has stopped in some partition.
func Stopped(k admin.Link) bool { return k.Feed && k.Out.States[stream.StateStopped] > 0 }

// stoppedText tells the operator how to restart a feed that has stopped, or what one that runs cannot
// check, or is "".
func (w Wording) stoppedText(k admin.Link) string {
	if k.Feed && k.Out.State == admin.LinkRunning && k.Out.Worst != nil {
		return k.Out.Worst.Why
	}
	if !Stopped(k) {
		return ""
	}
	return fmt.Sprintf("%d of %d partitions have STOPPED, and consumers miss their changes. To restart the feed with a snapshot "+
		"(--dry-run says which deletes it lacks): %s", k.Out.States[stream.StateStopped], k.Out.Partitions, restartCommand(k, w.Metas))
}

// restartCommand restarts a feed that has stopped. A resync below cluster version 3 puts the missing
// deletes out of reach.
func restartCommand(k admin.Link, metas []string) string {
	resync := "pegasus link resync " + k.Name + " --yes" + metaFlag(metas)
	const sole = ". Rows from below cluster version 3 get a delete only with --sole-publisher. " +
		"Never add it if another cluster has used the topic: consumers could lose that cluster's rows"
	switch f := k.FeedStatus; {
	case f == nil:
	case f.ResyncLoss == "" || f.ResyncLoss == admin.ResyncDropsDeletes: // release 0.2.0 names no loss
		return "first run pegasus cluster upgrade finalize, because an earlier resync loses deletes for good; then " + resync + sole
	case f.UnnamedGeneration != 0:
		return resync + sole
	}
	return resync
}

// OfFeed diagnoses a change feed of the cluster whose control plane is at metas.
func OfFeed(cluster string, metas []string, k admin.Link) admin.Diagnosis {
	s := k.Out
	d := admin.Diagnosis{Link: k.Name, From: cluster, To: Destination(k), LagMS: s.LagMS, What: "every partition keeps up"}
	d.LagUnknown = s.LagMS == 0 && s.Reached.IsZero()
	if s.Worst == nil || s.State == admin.LinkRunning && s.LagMS < enoughLagMS {
		return d
	}
	if q, ok := ofQuota(s, nil); ok {
		d.Stage, d.What, d.Fix = q.Stage, q.What, q.Fix
		return d
	}
	d.Stage, d.What = stageLog, strings.TrimSuffix(fmt.Sprintf("partition %d is %s: %s", s.Worst.Partition, s.State, s.Worst.Why), ": ")
	switch s.State {
	case admin.LinkRunning:
		d.Stage, d.What = stageProduce, fmt.Sprintf("partition %d publishes more slowly than it is written", s.Worst.Partition)
		d.Fix = "raise the feed's rate_bytes or batch_bytes, and check the brokers' load and the network to them"
	case admin.LinkPaused:
		d.Fix = "pegasus link resume " + k.Name + metaFlag(metas)
	case stream.StateStopped:
		d.Fix = restartCommand(k, metas)
	case stream.StateFailing:
		d.Stage, d.Fix = stageProduce, "correct the error; the feed retries by itself while its log is retained"
		if s.Worst.Cause() == errcode.TopicReplaced {
			d.Fix = "pegasus link resync " + k.Name + metaFlag(metas)
		}
	case admin.LinkUnreported:
		d.Fix = "pegasus cluster health" + metaFlag(metas)
	default:
		d.Fix = "none needed: this state passes by itself"
	}
	return d
}
