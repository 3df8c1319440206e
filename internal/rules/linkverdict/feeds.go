package linkverdict

import (
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// judgeFeed judges a change feed, whose consumers report nothing.
func judgeFeed(source *End) *Direction {
	d := &Direction{Source: source, Near: source, Target: &End{Cluster: "the change feed"}, HealthyText: "every partition keeps up"}
	d.judgeStates()
	d.judgeLag()
	return d
}

// adviseFeed replaces the remedies that differ for a change feed, which never resyncs by itself.
func adviseFeed(f *Finding, feed *End) {
	switch f.Code {
	case metaapi.FeedStopped:
		f.Fix = RestartCommand(feed.Link, feed.clusterFlag())
	case "failing":
		f.Stage, f.Fix = stageProduce, "correct the error; the feed retries by itself while its log is retained"
		if w := feed.Out.Worst; w != nil && w.Cause() == errcode.TopicReplaced {
			f.Fix = "pegasus link resync {link} {source}"
		}
	}
}

// RestartCommand returns the advice for restarting a feed that has stopped, and so has not
// published some deletes.
//
// From cluster version 3 on, a resync makes up for those: it reads the topic, and publishes a
// delete for each row that the table lacks. Below that version it publishes only a snapshot, and no
// later resync publishes the missing deletes either. So the upgrade must come first.
func RestartCommand(k admin.Link, clusterFlag string) string {
	resync := strings.TrimSpace("pegasus link resync " + k.Name + " --yes " + clusterFlag)
	const sole = ". Rows from below cluster version 3 get a delete only with --sole-publisher. " +
		"Never add it if another cluster has used the topic: consumers could lose that cluster's rows"
	f := k.FeedStatus
	if f == nil { // the feed's status is unknown
		return resync
	}
	// ResyncLoss says which deletes a resync would not publish. A stopped feed always has such a
	// text, except in release 0.2.0, which lacks the field and is below cluster version 3 too.
	isOlderRelease := f.ResyncLoss == ""
	awaitsFinalize := errcode.OfCondition(f.ResyncLossCode, f.ResyncLoss) == errcode.NotFinalized
	// Records from below cluster version 3 do not name the cluster that has published them, so a
	// resync cannot tell whether their rows are this table's. UnnamedGeneration is the feed's last
	// stream generation with such records, or 0.
	hasUnnamedRecords := f.UnnamedGeneration != 0
	switch {
	case isOlderRelease || awaitsFinalize:
		return "first run pegasus cluster upgrade finalize, because an earlier resync loses deletes for good; then " + resync + sole
	case hasUnnamedRecords:
		return resync + sole
	}
	return resync
}

// StandbyFeedTrouble says why a change feed at a standby would not continue after a failover, and returns the
// arguments of the command to run there. trouble is "" if the feed runs.
func StandbyFeedTrouble(f *admin.Feed, cluster string) (trouble string, command []string) {
	switch {
	case f.Paused != "":
		return fmt.Sprintf("feed %s is paused at %s", f.Name, cluster), []string{"link", "resume", f.Name}
	case !f.Out.All(admin.LinkRunning):
		return fmt.Sprintf("feed %s at %s is %s", f.Name, cluster, f.Out.State), []string{"link", "status", f.Name}
	}
	return "", nil
}
