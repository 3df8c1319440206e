package diagnosis

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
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
		"(--dry-run says which deletes it lacks): %s", k.Out.States[stream.StateStopped], k.Out.Partitions, linkverdict.RestartCommand(k, linkverdict.MetaFlag(w.Metas)))
}
